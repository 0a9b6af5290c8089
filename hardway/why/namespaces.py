"""Finds the unhealthy objects in a namespace, and reports ResourceQuotas that are used up."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import kinds
from hardway.why.chain import Chain, Ref, Step, count, listed, shorten
from hardway.why.clusterstate import ClusterState
from kubeclient import resources as r

MAX_OBJECTS = 200
GATEWAY_API = "gateway.networking.k8s.io/v1"
# Workloads come first, because the other objects usually fail only as a result of a broken workload.
KINDS = (
    *(
        r.DEPLOYMENTS,
        r.STATEFULSETS,
        r.DAEMONSETS,
        r.CRONJOBS,
        r.JOBS,
        r.REPLICASETS,
        r.REPLICATIONCONTROLLERS,
    ),
    *(r.PODS, r.PERSISTENTVOLUMECLAIMS, r.SERVICES, r.INGRESSES, r.HORIZONTALPODAUTOSCALERS),
    *(r.PODDISRUPTIONBUDGETS, r.ROLEBINDINGS, r.RESOURCEQUOTAS),
)


def namespace(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose a namespace: list each unhealthy object with its cause, and explain the first in detail."""
    objects = _contents(cluster, o.name(obj))
    cluster.has_checked(f"{count(len(objects[:MAX_OBJECTS]), 'object')} in it")
    cluster.cannot_check(
        "custom resources, the logs of ready pods" if len(objects) <= MAX_OBJECTS else "its other objects"
    )
    chains = [chain for each in objects[:MAX_OBJECTS] if (chain := cluster.why_separately(each))]
    broken = [chain for chain in chains if not chain[-1].passing and not chain[-1].may_be_meant]
    for chain in chains:
        if chain not in broken:
            cluster.note(_line(chain))
    if not broken:
        return []
    title = f"{count(len(broken), 'object')} in it {'is' if len(broken) == 1 else 'are'} not healthy"
    return [Step(obj, title, by.NAMESPACE, "\n".join(map(_line, broken))), *broken[0]]


def _contents(cluster: ClusterState, name: str) -> list[Object]:
    """Return the objects in a namespace, except those that are diagnosed through their controller."""
    routing = (kinds.of(cluster, GATEWAY_API, each) for each in ("Gateway", "HTTPRoute", "GRPCRoute"))
    found = [each for kind in (*KINDS, *filter(None, routing)) for each in cluster.all(kind, name)]
    uids = set(map(o.uid, found))

    def is_covered(each: Object) -> bool:
        is_stuck = o.is_terminating(each) and bool(o.finalizers(each))
        return (o.controller_of(each) or {}).get("uid") in uids and not is_stuck

    return [each for each in found if not is_covered(each)]


def _line(chain: Chain) -> str:
    first, cause = chain[0].obj, chain[-1]
    where = "" if Ref.to(cause.obj) == Ref.to(first) else f"{cause.obj['kind']} {o.name(cause.obj)}: "
    return f"{first['kind']} {o.name(first)}: {where}{cause.title}. {shorten(cause.words)}".rstrip()


def quota(cluster: ClusterState, obj: Object) -> Chain:
    """Add a note if a ResourceQuota is used up.

    This is not a fault of the quota. It is reported as a fault of the workload whose pods are rejected.
    """
    hard, used = o.status(obj).get("hard") or {}, o.status(obj).get("used") or {}
    full = [
        f"{name} ({used[name]} of {limit})"
        for name, limit in hard.items()
        if name in used and not quantity.parse(used[name]) < quantity.parse(limit)
    ]
    if full:
        cluster.note(f"ResourceQuota {o.name(obj)} is used up for {listed(full)}.")
    return []
