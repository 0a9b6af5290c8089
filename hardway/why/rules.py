"""Maps each kind to its diagnosis rule, and builds an explanation.

docs/contributing/adding.md shows how to add a rule.
"""

from __future__ import annotations

from collections.abc import Mapping

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import (
    access,
    autoscalers,
    budgets,
    certificates,
    claimuse,
    deletion,
    devices,
    general,
    history,
    images,
    ingresses,
    jobs,
    kinds,
    migrations,
    namespaces,
    nodes,
    permissions,
    pitfalls,
    pods,
    services,
    volumes,
    webhooks,
    workloads,
)
from hardway.why.chain import Chain, Explanation, Ref, Step, count
from hardway.why.clusterstate import ClusterState, Rule

# The maximum number of pods whose logs, warnings and restarts are checked when no rule finds a fault.
MAX_PODS = 3
# The kinds whose diagnosis also covers the application that runs in their pods.
RUN_PODS = ("Pod", "Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job")
# The rule for each API group and kind. All other kinds use `general.anything`.
RULES: Mapping[tuple[str, str], Rule] = {
    ("", "Pod"): pods.pod,
    ("", "Node"): nodes.node,
    ("", "Namespace"): namespaces.namespace,
    ("", "ResourceQuota"): namespaces.quota,
    ("", "ConfigMap"): pitfalls.configuration,
    ("", "Secret"): pitfalls.configuration,
    ("", "ServiceAccount"): permissions.service_account,
    ("", "Service"): services.service,
    ("", "PersistentVolumeClaim"): volumes.claim,
    ("", "PersistentVolume"): volumes.volume,
    ("", "ReplicationController"): workloads.replicated,
    ("apps", "Deployment"): workloads.deployment,
    ("apps", "ReplicaSet"): workloads.replicated,
    ("apps", "StatefulSet"): workloads.stateful_set,
    ("apps", "DaemonSet"): workloads.daemon_set,
    ("batch", "Job"): jobs.job,
    ("batch", "CronJob"): jobs.cron_job,
    ("autoscaling", "HorizontalPodAutoscaler"): autoscalers.autoscaler,
    ("policy", "PodDisruptionBudget"): budgets.budget,
    ("storage.k8s.io", "StorageClass"): volumes.class_of_volumes,
    ("resource.k8s.io", "ResourceClaim"): devices.claim,
    ("networking.k8s.io", "Ingress"): ingresses.ingress,
    (ingresses.GROUP, "Gateway"): ingresses.gateway,
    (ingresses.GROUP, "HTTPRoute"): ingresses.route,
    (ingresses.GROUP, "GRPCRoute"): ingresses.route,
    ("rbac.authorization.k8s.io", "RoleBinding"): access.binding,
    ("rbac.authorization.k8s.io", "ClusterRoleBinding"): access.binding,
    ("apiregistration.k8s.io", "APIService"): access.api_service,
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration"): webhooks.configuration,
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration"): webhooks.configuration,
    ("certificates.k8s.io", "CertificateSigningRequest"): access.signing_request,
    ("certificates.k8s.io", "PodCertificateRequest"): certificates.request,
    ("storagemigration.k8s.io", "StorageVersionMigration"): migrations.migration,
}


def rule(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose any object with the rule for its kind, and return the chain of causes."""
    if o.is_terminating(obj):
        return deletion.deleted(cluster, obj)
    group = obj["apiVersion"].rpartition("/")[0]
    return RULES.get((group, obj["kind"]), general.anything)(cluster, obj)


def explain(cluster: ClusterState, obj: Object) -> Explanation:
    """Explain an object: return its chain of causes, with notes on its owners, warnings and restarts."""
    cluster.notes, cluster.checked, cluster.unchecked, cluster.examined = [], {}, {}, {}
    cluster.pods, cluster.failed, cluster.missed = {}, {}, {}
    chain = cluster.why(obj) or _in_logs(cluster, obj)
    checked = [_examined(cluster), *cluster.checked]
    _add_notes(cluster, obj, chain)
    return Explanation(
        obj,
        chain,
        cluster.notes,
        missed=list(cluster.missed),
        failed=list(cluster.failed),
        checked=checked,
        unchecked=list(cluster.unchecked),
    )


def _runs_pods(obj: Object) -> bool:
    return obj["kind"] in RUN_PODS and general.is_built_in(obj)


def _in_logs(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if all pods are ready but the log or an event of one of them shows a fault."""
    is_service = Ref.to(obj)[:2] == ("v1", "Service")
    for pod in list(cluster.pods.values())[:MAX_PODS] if _runs_pods(obj) or is_service else ():
        # A conflict on the machine does not affect the clients of a Service.
        if cause := pods.in_logs(cluster, pod) or ([] if is_service else pods.port_conflict(cluster, pod)):
            is_own = Ref.to(pod) == Ref.to(obj)
            return (
                cause
                if is_own
                else [Step(obj, "One of its pods is not working", general.writer(obj)), *cause]
            )
    return []


def _add_notes(cluster: ClusterState, obj: Object, chain: Chain) -> None:
    in_chain = list({Ref.to(each): each for each in (*(step.obj for step in chain), obj)}.values())
    found = (
        [each for each in in_chain if Ref.to(each) in cluster.pods] if chain else list(cluster.pods.values())
    )
    examined = found[:MAX_PODS]
    if examined and (chain or _runs_pods(obj)):
        pitfalls.note_pitfalls(cluster, examined[0], chain)
        claimuse.note_claims(cluster, examined[0])
    history.note_restarts(cluster, examined)
    images.note_substitutes(cluster, found)
    if not chain and _runs_pods(obj):
        autoscalers.note_autoscaler(cluster, obj)
        services.note_near_misses(cluster, obj, examined)
    if not chain and Ref.to(obj)[:2] == ("v1", "Service"):
        services.note_ping(cluster, obj)
    if owners := kinds.owners(cluster, obj):
        line = ", which belongs to ".join(f"{each['kind']} {o.name(each)}" for each in owners)
        cluster.note(f"It belongs to {line}.")
    others = {Ref.to(each): each for each in (*in_chain, *examined) if Ref.to(each) != Ref.to(obj)}
    history.note_warnings(cluster, [obj, *others.values()], chain)


def _examined(cluster: ClusterState) -> str:
    """Describe the objects that the rules have examined, for the "Checked" list."""
    pods = sum(each[:2] == ("v1", "Pod") for each in list(cluster.examined)[1:])
    return f"its status and events and those of {count(pods, 'pod')}" if pods else "its status and events"
