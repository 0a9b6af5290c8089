"""Explains why a PodDisruptionBudget allows no eviction, and why a node drain does not finish."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why.chain import Chain, Step, count, listed
from hardway.why.clusterstate import ClusterState
from kubeclient import resources as r

MAX_PODS = 10


def _selects(budget: Object, labels: Object | None) -> bool:
    return selectors.label_selector_from(o.spec(budget).get("selector")).matches(labels or {})


def _numbers(obj: Object) -> str:
    key = "maxUnavailable" if "maxUnavailable" in o.spec(obj) else "minAvailable"
    status = o.status(obj)
    return (
        f"With `{key}: {o.spec(obj).get(key)}`, {status.get('desiredHealthy', 0)} of "
        f"{count(status.get('expectedPods', 0), 'pod')} must be ready; now ready: "
        f"{status.get('currentHealthy', 0)}."
    )


def budget(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose a PodDisruptionBudget.

    A budget that allows no eviction counts as a fault only if one of its pods is broken or it blocks a drain.
    """
    status, condition = o.status(obj), o.condition(obj, "DisruptionAllowed") or {}
    if condition.get("reason") == "SyncFailed":
        advice = "For pods without a scalable controller, only an integer `minAvailable` works."
        title = "It cannot count its pods, so it blocks all evictions"
        return [Step(obj, title, by.DISRUPTION, condition.get("message", ""), advice)]
    found = cluster.find(r.PODS, o.namespace(obj))
    pods = [pod for pod in found or () if not o.is_finished(pod) and _selects(obj, dict(o.labels(pod)))]
    if not pods:
        return [] if found is None else _without_pods(cluster, obj)
    if status.get("disruptionsAllowed"):
        cluster.note(f"Budget {o.name(obj)} allows {count(status['disruptionsAllowed'], 'eviction')}.")
        return []
    step = Step(obj, "It does not allow any evictions", by.DISRUPTION, _numbers(obj))
    if status.get("expectedPods", 0) > status.get("desiredHealthy", 0):
        unready = [pod for pod in pods if o.condition_status(pod, "Ready") != "True"]
        return [step, *cluster.worst(unready[:MAX_PODS])]
    advice = "Add a replica, or let the budget allow one unavailable pod."
    cordoned = {o.name(node) for node in cluster.all(r.NODES) if o.spec(node).get("unschedulable")}
    if drained := sorted(cordoned & {o.spec(pod).get("nodeName") for pod in pods}):
        title = f"It never allows an eviction, so a drain of {listed(drained)} cannot finish"
        return [Step(obj, title, by.DISRUPTION, step.words, advice)]
    cluster.note(
        f"Budget {o.name(obj)} never allows an eviction, so it will block a drain. {step.words} {advice}"
    )
    return []


def _without_pods(cluster: ClusterState, obj: Object) -> Chain:
    for kind in (r.DEPLOYMENTS, r.STATEFULSETS):
        for each in cluster.all(kind, o.namespace(obj)):
            if _selects(obj, o.dig(each, "spec", "template", "metadata", "labels")):
                cluster.note(
                    f"Budget {o.name(obj)} selects {each['kind']} {o.name(each)}, which has no pods."
                )
                return []
    words = f"Its selector is {selectors.format_label_selector(o.spec(obj).get('selector') or {})}."
    advice = (
        "Compare the selector with the labels of the pods. A budget selects pods only in its own namespace."
    )
    return [Step(obj, "It does not select any pods, so it protects nothing", by.DISRUPTION, words, advice)]


def blocking(cluster: ClusterState, pod: Object) -> Chain:
    """Return the cause if a PodDisruptionBudget would block the eviction of this pod."""
    found = cluster.all(r.PODDISRUPTIONBUDGETS, o.namespace(pod))
    found = [each for each in found if _selects(each, dict(o.labels(pod)))]
    if not found or o.status(pod).get("phase") != "Running":
        return []
    if len(found) > 1:
        words = f"They are {listed(map(o.name, found))}."
        advice = "Change their selectors, so that each pod has only one budget."
        return [
            Step(pod, "It cannot be evicted, because several budgets select it", by.DISRUPTION, words, advice)
        ]
    status = o.status(found[0])
    is_always_allowed = o.spec(found[0]).get("unhealthyPodEvictionPolicy") == "AlwaysAllow"
    has_enough = 0 < status.get("desiredHealthy", 0) <= status.get("currentHealthy", 0)
    if o.condition_status(pod, "Ready") != "True" and (is_always_allowed or has_enough):
        return []
    cause = [] if status.get("disruptionsAllowed") else cluster.why(found[0])
    return (
        [Step(pod, f"Budget {o.name(found[0])} forbids its eviction", by.DISRUPTION), *cause] if cause else []
    )


def drain(cluster: ClusterState, node: Object) -> Chain:
    """Return the cause if a pod prevents the drain of a cordoned node from finishing."""
    pods = [
        pod
        for pod in cluster.all(r.PODS, fields=f"spec.nodeName={o.name(node)}")
        if (o.controller_of(pod) or {}).get("kind") not in ("DaemonSet", "Node")
    ]
    for pod in pods:
        cause = cluster.why(pod) if o.is_terminating(pod) else blocking(cluster, pod)
        if cause and (not cause[-1].passing or not o.is_terminating(pod)):
            return [
                Step(node, f"It is cordoned, and a drain is blocked by pod {o.key(pod)}", by.CORDON),
                *cause,
            ]
    active = [pod for pod in pods if not o.is_finished(pod)]
    if bare := [o.key(pod) for pod in active if not o.controller_of(pod)]:
        cluster.note(f"A drain needs `--force` for pods that no controller replaces: {listed(bare)}.")
    if local := [
        o.key(p) for p in active if any("emptyDir" in each for each in o.spec(p).get("volumes") or ())
    ]:
        cluster.note(f"A drain needs `--delete-emptydir-data` for {listed(local)}.")
    return []
