"""Rules for ReplicaSets, ReplicationControllers, Deployments and disruption budgets."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.api import Deployment, ReplicaSet
from hardway.chaos.simulation.judges.history import Change, History, describe
from hardway.chaos.simulation.judges.rules.common import (
    Findings,
    compare_status,
    disruption_reason,
    is_active,
    is_deleted_by_controller,
    is_deleted_by_user,
    is_finished,
    is_healthy,
    recent_pods,
    selects,
    working,
)

REPLICA_KINDS = ("ReplicaSet", "ReplicationController")
EVICTED = "EvictionByEvictionAPI"


def replicas_are_not_overshot(change: Change, history: History) -> Iterator[str]:
    """A controller remembers its own creations and deletions until its cache shows them."""
    owner = history.controller_of(change.object, *REPLICA_KINDS)
    if owner is None:
        return
    wanted = [o.replicas(version) for version in history.recent_versions(owner)]
    active = sum(is_active(pod) and selects(owner, pod) for pod in history.controlled_by(owner))
    if change.old is None and active >= max(wanted):
        yield f"was created, although {describe(owner)} has {active} of {max(wanted)} pods"
    if is_deleted_by_controller(change, history) and active <= min(wanted):
        # The controller may still have counted a pod that was lost in another way.
        has_lost_a_pod = any(
            disruption_reason(pod)
            or not selects(owner, pod)
            or (is_finished(pod) and not o.is_terminating(pod))
            for pod in recent_pods(owner, history)
        )
        if not has_lost_a_pod:
            yield f"was deleted, although {describe(owner)} has only {active} of {min(wanted)} pods"


def availability_takes_time(change: Change, history: History) -> Iterator[str]:
    if not change.is_update or _available(change.new) <= _available(change.old):
        return
    ready_by = history.now - change.new["spec"].get("minReadySeconds", 0)
    available = {
        o.uid(pod)
        for pod in history.recent_objects("Pod")
        if selects(change.new, pod) and is_healthy(pod)
        if o.parse_time(o.dig(o.condition(pod, "Ready"), "lastTransitionTime")) <= ready_by
    }
    if _available(change.new) > len(available):
        yield f"reports {_available(change.new)} available pods, and has {len(available)}"


def ownerless_pods_stay(change: Change, history: History) -> Iterator[str]:
    if not is_deleted_by_controller(change, history):
        return
    # A StatefulSet deletes by name, so it may hit the successor of its pod.
    namesakes = [pod for pod in history.recent_objects("Pod") if o.key(pod) == o.key(change.old)]
    if not any(o.owner_references(pod) for pod in namesakes):
        yield "was deleted, although it has no owner and nobody asked for that"


def selectors_decide_ownership(history: History) -> Findings:
    """A controller adopts the orphans that it selects, and releases what it does not select."""
    for kind in (*REPLICA_KINDS, "StatefulSet", "DaemonSet", "Deployment"):
        for owner in history.living(kind):
            for obj in history.living("ReplicaSet" if kind == "Deployment" else "Pod"):
                if is_finished(obj):
                    continue
                if o.controller_of(obj) is None and selects(owner, obj):
                    yield owner, f"has not adopted {describe(obj)}"
                if o.is_controlled_by(obj, owner) and not selects(owner, obj):
                    yield owner, f"has not released {describe(obj)}"


def replica_sets_converge(history: History) -> Findings:
    for kind in REPLICA_KINDS:
        for owner in working(kind, history):
            pods = [pod for pod in history.controlled_by(owner) if is_active(pod)]
            if len(pods) != o.replicas(owner):
                yield owner, f"has {len(pods)} pods instead of {o.replicas(owner)}"
            ready = sum(map(is_healthy, pods))
            yield from compare_status(owner, replicas=len(pods), readyReplicas=ready, availableReplicas=ready)
            yield from compare_status(owner, observedGeneration=o.generation(owner))


def _is_current(replica_set: ReplicaSet, deployment: Deployment) -> bool:
    return replica_set["spec"]["template"]["spec"] == deployment["spec"]["template"]["spec"]


def _available(replica_set: ReplicaSet) -> int:
    return o.status(replica_set).get("availableReplicas", 0)


def _rollout_bounds(deployment: Deployment) -> tuple[int, int]:
    """The fewest available replicas and the most replicas of a rolling update."""
    replicas = o.replicas(deployment)
    limits = deployment["spec"]["strategy"]["rollingUpdate"]
    surge = o.scaled_value(limits["maxSurge"], replicas, round_up=True)
    unavailable = o.scaled_value(limits["maxUnavailable"], replicas, round_up=False)
    return max(replicas - unavailable, 0), replicas + surge


def rollout_stays_in_bounds(change: Change, history: History) -> Iterator[str]:
    deployment: Deployment | None = history.controller_of(change.object, "Deployment")
    if deployment is None or not _has_steady_goal(deployment, history):
        return
    if change.begins_deletion and o.replicas(change.old) and not is_deleted_by_user(change.old, history):
        yield f"was deleted, although it has replicas and {describe(deployment)} lives"
    if change.new is None:
        return
    step = o.replicas(change.new) - (o.replicas(change.old) if change.old else 0)
    replica_sets: list[ReplicaSet] = history.controlled_by(deployment, "ReplicaSet")
    others = [other for other in replica_sets if o.uid(other) != o.uid(change.new)]
    if deployment["spec"]["strategy"]["type"] == "Recreate":
        old_pods = [pod for other in others for pod in history.controlled_by(other) if not is_finished(pod)]
        if step > 0 and old_pods:
            yield f"was scaled up by a Recreate rollout while {describe(old_pods[0])} still ran"
        return
    fewest, most = _rollout_bounds(deployment)
    total = sum(map(o.replicas, replica_sets)) + step
    if step > 0 and total > most:
        yield f"was scaled up to a total of {total} replicas, and maxSurge allows {most}"
    if step < 0 and not _is_current(change.new, deployment):
        # Old replicas count in full here, because their status may lag behind their spec.
        for current in (other for other in others if _is_current(other, deployment)):
            total -= o.replicas(current) - max(map(_available, history.recent_versions(current)))
        if total < fewest:
            yield f"was scaled down to at most {total} available replicas, and maxUnavailable needs {fewest}"


def _has_steady_goal(deployment: Deployment, history: History) -> bool:
    """False while a Deployment is scaled or created, or gets one template after another."""
    new_templates = 0
    for change in history.recent_changes("Deployment"):
        if o.uid(change.object) != o.uid(deployment):
            continue
        if change.old is None or o.replicas(change.old) != o.replicas(deployment):
            return False
        if change.old["spec"]["template"] != change.new["spec"]["template"]:
            is_rolled_out = o.status(change.old).get("updatedReplicas") == o.status(change.old).get(
                "replicas"
            )
            new_templates += 1 if is_rolled_out else 2
    return new_templates < 2 and not deployment["spec"].get("paused")


def deployments_converge(history: History) -> Findings:
    for deployment in history.living("Deployment"):
        replica_sets: list[ReplicaSet] = history.controlled_by(deployment, "ReplicaSet")
        yield from compare_status(deployment, observedGeneration=o.generation(deployment))
        for field in ("replicas", "readyReplicas", "availableReplicas"):
            total = sum(o.dig(replica_set, "status", field) or 0 for replica_set in replica_sets)
            yield from compare_status(deployment, **{field: total})
        if not deployment["spec"].get("paused"):
            yield from _rollout_goes_on(deployment, replica_sets)


def _rollout_goes_on(deployment: Deployment, replica_sets: list[ReplicaSet]) -> Findings:
    current = [replica_set for replica_set in replica_sets if _is_current(replica_set, deployment)]
    if not current:
        yield deployment, "has no ReplicaSet for its template"
        return
    wanted, updated = o.replicas(deployment), sum(map(o.replicas, current))
    total = sum(map(o.replicas, replica_sets))
    # A rolling update rightly waits for new pods that do not become available.
    is_waiting = sum(map(_available, current)) < updated
    is_rolling = deployment["spec"]["strategy"]["type"] == "RollingUpdate"
    if total < wanted or (not (is_waiting and is_rolling) and not updated == total == wanted):
        yield (
            deployment,
            f"wants {wanted} replicas, and stays at {updated} new and {total - updated} old ones",
        )
    elif not is_waiting and len(replica_sets) - 1 > deployment["spec"]["revisionHistoryLimit"]:
        yield deployment, f"keeps {len(replica_sets) - 1} old ReplicaSets"


def evictions_respect_budgets(change: Change, history: History) -> Iterator[str]:
    if not change.begins_deletion or disruption_reason(change.old) != EVICTED:
        return
    versions = history.recent_versions(change.old)
    if not all(map(is_healthy, versions)) or all(map(disruption_reason, versions)):
        return
    pods = history.recent_objects("Pod")
    evicted = {o.uid(pod) for pod in pods if disruption_reason(pod) == EVICTED and o.is_terminating(pod)}
    created = [each.new for each in history.recent_changes("PodDisruptionBudget") if each.old is None]
    for budget in history.all("PodDisruptionBudget"):
        if o.uid(budget) in map(o.uid, created) or not selects(budget, change.old):
            continue
        healthy = {o.uid(pod) for pod in pods if selects(budget, pod) and is_healthy(pod)}
        left = len(healthy - evicted) - 1
        if left < budget["spec"]["minAvailable"]:
            yield f"was evicted, which leaves {left} healthy pods for {describe(budget)}"


def budgets_converge(history: History) -> Findings:
    for budget in history.living("PodDisruptionBudget"):
        disrupted = o.status(budget).get("disruptedPods", {})
        pods = [pod for pod in history.all("Pod") if selects(budget, pod) and o.name(pod) not in disrupted]
        healthy = sum(map(is_healthy, pods))
        allowed = max(healthy - budget["spec"]["minAvailable"], 0)
        yield from compare_status(budget, currentHealthy=healthy, disruptionsAllowed=allowed)
