"""Decides which ports of an application get requests, and reports everything that a run does not test."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import cast

from apimachinery.api import Service
from apimachinery.objects import Object
from hardway.application.inputs.config import Config
from hardway.application.verdict.findings import Cause, Judgement
from hardway.chaos.checks.observed import DNS_DELAY, PROXY_DELAY, Remark, Requests, Snapshot, Via
from hardway.chaos.checks.record import Run
from hardway.chaos.objects import argocd, pods, references, services
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient.resources import SERVICES
from kubelet.pods.behaviour import serving_container

# Custom resource kinds, by API group, that neither create pods nor affect requests. The operators for some of
# them create a Secret. A run does not include these operators, so a pod that needs such a Secret does not
# start, and the verdict reports that pod.
PASSIVE = {
    "monitoring.coreos.com": {
        "ServiceMonitor",
        "PodMonitor",
        "PrometheusRule",
        "Probe",
        "ScrapeConfig",
        "AlertmanagerConfig",
    },
    "monitoring.googleapis.com": {"PodMonitoring", "Rules"},
    "operator.victoriametrics.com": {"VMServiceScrape", "VMPodScrape", "VMRule"},
    "grafana.integreatly.org": {"GrafanaDashboard", "GrafanaDatasource"},
    "cert-manager.io": {"Certificate", "Issuer", "ClusterIssuer"},
    "external-secrets.io": {"ExternalSecret", "SecretStore", "ClusterSecretStore"},
    "bitnami.com": {"SealedSecret"},
}
ASSUMED_IN = {
    "drain": (
        "Each drain waits for the pods that the previous drain evicted. "
        "A drained worker is uncordoned immediately."
    ),
    "upgrade": "Each version can read the data that the other has written.",
}
HELM_3 = "The upgrade uses a three-way merge, like Helm 3. Use `--server-side` to upgrade like Helm 4."
HELM_4 = "The upgrade uses server-side apply without `--force-conflicts`, like Helm 4."


def may_make_pods(obj: Object) -> bool:
    """Return True for a custom resource that is not known to be harmless, and so might create pods."""
    is_passive = obj["kind"] in PASSIVE.get(obj["apiVersion"].rpartition("/")[0], ())
    return workloads.is_custom(obj) and not is_passive and not references.is_route(obj)


@dataclass
class Chosen:
    ports: list[Requests] = field(default_factory=list)
    reached: set[Ref] = field(default_factory=set)
    """The workloads that serve the chosen ports."""
    skipped: list[tuple[Remark, set[Ref]]] = field(default_factory=list)
    """A remark for each Service or port that gets no requests, with the workloads behind it."""
    unjudged: list[Remark] = field(default_factory=list)


def choose_ports(run: Run, snapshot: Snapshot, config: Config) -> Chosen:
    """Choose the Service ports to send requests to, from Services whose endpoints are the application's pods.

    Headless Services are considered last, because they get requests only if no other Service covers their
    pods.
    """
    chosen = Chosen()
    all_services = [
        cast("Service", obj) for obj in snapshot.objects.values() if workloads.is_a(obj, SERVICES)
    ]
    for service in sorted(all_services, key=services.is_headless):
        ref = Ref.to(dict(service))
        ports = pods.items(service, "spec", "ports")
        if ports and all(config.ignores(ref, port) for port in ports):
            continue
        behind = {each.workload for each in snapshot.behind(ref)}
        # A Service that selects pods by role, such as a database's primary, cannot be covered by another
        # Service.
        has_role = snapshot.has_some_pods(ref) and not services.is_for_one_pod(service)
        if remark := _why_unjudged(run, snapshot, service):
            chosen.unjudged.append(remark)
        elif reason := _why_no_requests(service, behind, is_needed=has_role or not behind <= chosen.reached):
            if has_role:
                chosen.unjudged.append(_no_requests(ref, reason))
            else:
                chosen.skipped.append((_no_requests(ref, reason), behind))
        else:
            for port in ports:
                if not config.ignores(ref, port):
                    _choose_port(chosen, run, service, port, behind)
    return chosen


def _no_requests(service: Ref, reason: str) -> Remark:
    return Remark(service, f"The Service received no requests, because {reason}.", "no-requests")


def _why_unjudged(run: Run, snapshot: Snapshot, service: Service) -> Remark | None:
    """Explain why one of the application's Services cannot be tested, or return None if it can."""
    ref, spec = Ref.to(dict(service)), service["spec"]
    behind, has_selector = snapshot.behind(ref), bool(spec.get("selector"))
    # EndpointSlices do not list pods that have no IP address.
    meant = [*behind, *(each for each in snapshot.pods if workloads.selects(service, each.pod))]
    if any(each.workload in run.application.not_started for each in meant):
        return _no_requests(ref, "its pods did not start")
    if not has_selector and ref in snapshot.with_foreign_endpoints:
        return _no_requests(ref, "some of its endpoints are outside the application") if behind else None
    if behind or spec["type"] == "ExternalName" or not (has_selector or spec.get("ports")):
        return None
    if has_selector:
        reason, action = "its selector does not match any workload's pods", "sets these labels"
    else:
        reason, action = "it has no selector and no endpoints", "writes its endpoints"
    if run.simulated:
        reason += f". If your program {action}, a run without `--simulate` can judge it"
    return _no_requests(ref, reason)


def _why_no_requests(service: Service, behind: set[Ref], *, is_needed: bool) -> str:
    spec = service["spec"]
    if not spec.get("ports") and spec["type"] != "ExternalName":
        return "it has no ports"
    if not behind:
        return "it points outside the application"
    if services.is_headless(service) and not is_needed:
        return "it is headless, and another Service covers its pods"
    if spec.get("internalTrafficPolicy") == "Local":
        return "it serves only clients on the nodes that run its pods"
    return ""


def _choose_port(chosen: Chosen, run: Run, service: Service, port: Object, behind: set[Ref]) -> None:
    ref = Ref.to(dict(service))
    if port["protocol"] != "TCP":
        text = (
            f"The Service's port {port['port']}/{port['protocol']} received no requests, "
            "because the run tests only TCP."
        )
        chosen.skipped.append((Remark(ref, text, "no-requests"), behind))
        return
    via = Via.DNS if services.is_headless(service) else Via.CLUSTER_IP
    chosen.ports.append(Requests(service, port["port"], port["targetPort"], via=via))
    chosen.reached |= behind
    if run.simulated and services.local_node_port(service, port["port"]):
        chosen.ports.append(Requests(service, port["port"], port["targetPort"], via=Via.LOAD_BALANCER))
    elif service["spec"].get("externalTrafficPolicy") == "Local":
        text = (
            "With `externalTrafficPolicy: Local`, "
            "a worker that has none of the Service's pods drops external requests."
        )
        chosen.unjudged.append(Remark(ref, f"{text} The run sent no such requests.", "unknown-clients"))


def judge(judgement: Judgement) -> None:
    snapshot = judgement.observed.newest
    for ref, obj in snapshot.objects.items():
        if references.is_route(obj):
            _judge_route(judgement, obj)
        elif may_make_pods(obj):
            text = "This is a custom resource. The run does not test what its operator would do with it."
            judgement.cannot_judge("custom-resource", ref, text)
        elif workloads.is_custom(obj):
            judgement.note(ref, "This custom resource creates no pods, so it does not affect the result.")
    if judgement.observed.snapshots:
        _judge_coverage(judgement, choose_ports(judgement.run, snapshot, judgement.config))
    for port in judgement.observed.requests:
        if judgement.run.simulated:
            _judge_target_port(judgement, port)
        if port.via == Via.DNS:
            judgement.assumptions.append(
                f"The clients of {port.ref} notice changes to its ready pods within {DNS_DELAY:g} s."
            )
    judgement.assumptions += [
        text for fault, text in ASSUMED_IN.items() if fault in judgement.run.scenario.faults
    ]
    if "upgrade" in judgement.run.scenario.faults:
        _judge_installer(judgement)


def _judge_installer(judgement: Judgement) -> None:
    observed = judgement.observed
    judgement.assumptions.append(HELM_4 if observed.server_side else HELM_3)
    for ref, obj in observed.objects.items():
        if argocd.changes_upgrade(obj):
            text = (
                "The object has Argo CD annotations. Unlike Helm, "
                "the run keeps objects that have `Prune=false`, "
                "and recreates a hook's Job. Unlike Argo CD, it ignores sync phases, waves and other options."
            )
            judgement.cannot_judge("argo-cd", ref, text)


def _judge_coverage(judgement: Judgement, chosen: Chosen) -> None:
    """Report the Services, ports and workloads that received no requests.

    A Service or port becomes a note if its pods were tested in another way. Otherwise it is reported as not
    judged.
    """
    observed, scenario = judgement.observed, judgement.run.scenario.name
    running = dict.fromkeys(
        pod.workload for pod in observed.newest.pods if pod.workload not in observed.not_started
    )
    covered = chosen.reached | {ref for ref in running if judgement.config.min_ready_of(ref, scenario)}
    judgement.unjudged += chosen.unjudged
    for remark, behind in chosen.skipped:
        remarks = judgement.notes if behind <= covered else judgement.unjudged
        remarks.append(remark)
    for workload in running:
        if workload not in covered:
            judgement.note(
                workload,
                "No requests were sent to the workload's pods. The run shows only whether they are replaced.",
            )
    if observed.newest.step == "upgrade":
        tested = {(port.ref, port.label) for port in observed.requests}
        for port in chosen.ports:
            if (port.ref, port.label) not in tested:
                text = (
                    f"The Service's port {port.label} was not serving before the upgrade, "
                    "so its requests are not counted."
                )
                judgement.note(port.ref, text)


def _judge_target_port(judgement: Judgement, port: Requests) -> None:
    """Report a `targetPort` that the container does not declare as not judged.

    A simulated container serves every port, so the run cannot tell whether the real one would.
    """
    since = 0.0
    for until, _, target_port in port.versions:
        # EndpointSlices lag behind a change to the Service.
        start, since = since, until + PROXY_DELAY
        behind = [each.pod for each in judgement.observed.pods if each.was_behind(port.ref, start, until)]
        declared = [
            each["containerPort"]
            for pod in behind
            for each in serving_container(pod, target_port).get("ports", ())
        ]
        if declared and isinstance(target_port, int) and target_port not in declared:
            text = (
                f"No container declares the Service's targetPort {target_port}. Correct the port, "
                "or declare it."
            )
            judgement.cannot_judge("undeclared-port", port.ref, text)


def _judge_route(judgement: Judgement, route: Object) -> None:
    ref = Ref.to(route)
    judgement.assumptions.append(
        "An ingress controller or gateway reacts to pod changes as quickly as kube-proxy."
    )
    for backend in references.backends(route):
        service = judgement.observed.newest.objects.get(backend.service)
        ports = [
            port.get(key) for port in pods.items(service or {}, "spec", "ports") for key in ("port", "name")
        ]
        if service is None and not judgement.config.is_external(backend.service):
            seen = f"The application has no {backend.service}."
            change = "Correct the name, or list that Service under `external` in the `--config` file."
        elif service and service["spec"]["type"] != "ExternalName" and backend.port not in ports:
            seen = f"{backend.service} has no port {backend.port}."
            change = "Specify one of the Service's ports, not a container port."
        else:
            continue
        text = "External requests to one of the route's backends do not reach any pod."
        judgement.add(Cause("broken-route", ref, text, change, "spec.rules"), seen)
