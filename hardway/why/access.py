"""Diagnoses role bindings, APIServices and CertificateSigningRequests that have no effect."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.advice import kubectl
from hardway.why import components as by
from hardway.why import daemons, general, references, statuses, webhooks
from hardway.why.chain import Chain, Step
from hardway.why.clusterstate import ClusterState
from kubeclient.resources import CLUSTERROLES, NAMESPACES, ROLES, SERVICEACCOUNTS


def binding(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose a RoleBinding or ClusterRoleBinding whose role or ServiceAccount does not exist."""
    kind, name = obj["roleRef"]["kind"], obj["roleRef"]["name"]
    if cluster.lacks(ROLES if kind == "Role" else CLUSTERROLES, o.namespace(obj), name):
        advice = "Create the role, or recreate the binding, since its `roleRef` cannot be changed."
        return [Step(obj, f"Its {kind} {name} does not exist", by.RBAC, advice=advice)]
    if o.labels(obj).get("kubernetes.io/bootstrapping") == "rbac-defaults":
        return []  # the API server also creates these for optional components
    subjects = obj.get("subjects") or []
    for subject in subjects:
        namespace, name = subject.get("namespace") or o.namespace(obj), subject["name"]
        if subject["kind"] != "ServiceAccount" or not cluster.lacks(SERVICEACCOUNTS, namespace, name):
            continue
        title = f"Its ServiceAccount {namespace}/{name} does not exist"
        hint = references.lookalike(cluster, SERVICEACCOUNTS, namespace, name)
        # Manifests often grant rights to an optional component, such as a monitoring system.
        if len(subjects) > 1 or (not hint and cluster.lacks(NAMESPACES, "", namespace)):
            cluster.doubt(f"{obj['kind']} {o.name(obj)}: {title}. {hint}".rstrip())
            continue
        advice = f"Create it, or correct the subject's name and namespace. {hint}".rstrip()
        return [Step(obj, title, by.RBAC, "", advice, may_be_meant=not hint)]
    return []


def api_service(cluster: ClusterState, obj: Object) -> Chain:
    chain, wanted = general.anything(cluster, obj), o.spec(obj).get("service")
    return [*chain, *webhooks.served_by(cluster, obj, wanted, by.AGGREGATION)] if chain and wanted else chain


def signing_request(cluster: ClusterState, obj: Object) -> Chain:
    if o.status(obj).get("certificate"):
        return []
    if not statuses.conditions(obj):
        advice = f"`{kubectl('certificate approve', o.name(obj))}` approves the request."
        return [Step(obj, "It has not been approved", by.SIGNING, advice=advice)]
    title = f"It is waiting for its signer {o.spec(obj).get('signerName')}"
    return general.anything(cluster, obj) or daemons.awaited(cluster, obj, title, by.SIGNING)
