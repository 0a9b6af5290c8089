"""Rules for PodDisruptionBudgets."""

from __future__ import annotations

from collections.abc import Sequence

from apimachinery import objects as o
from apimachinery.api import (
    Pod,
    PodDisruptionBudget,
)
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    compare_status,
    is_active,
    is_healthy,
    is_ready,
    selects,
)

BUDGET = "PodDisruptionBudget"
SCALABLE = ("ReplicaSet", "ReplicationController", "StatefulSet", "Deployment")


def _expected_pods(pods: Sequence[Pod], history: History) -> int | None:
    """Return the total replicas of the workloads that own these pods.

    Returns None if an owner is missing or does not have a replica count.
    """
    replicas = {}
    for pod in pods:
        if o.controller_of(pod) is None:
            continue
        owner = history.controller_of(pod, *SCALABLE)
        if owner is not None and o.controller_of(owner):
            owner = history.controller_of(owner, "Deployment")
        if owner is None:
            return None
        replicas[o.uid(owner)] = o.replicas(owner)
    return sum(replicas.values())


def _desired_healthy(budget: PodDisruptionBudget, history: History) -> int | None:
    """Return how many healthy pods a disruption budget requires.

    Returns None if the budget expects no pods or cannot count them, in which case it allows no disruption.
    """
    spec = budget["spec"]
    minimum = spec.get("minAvailable")
    if isinstance(minimum, int):
        return minimum
    expected = _expected_pods([pod for pod in history.all("Pod") if selects(budget, pod)], history)
    if expected and minimum is not None:
        return o.scaled_value(minimum, expected, round_up=True)
    if expected and "maxUnavailable" in spec:
        return max(expected - o.scaled_value(spec["maxUnavailable"], expected, round_up=True), 0)
    return None


def _is_eviction(change: Change) -> bool:
    return change.begins_deletion and change.writer.path.endswith("/eviction")


def evictions_respect_budgets(change: Change, history: History) -> Objections:
    """Check that an eviction leaves as many healthy pods as each PodDisruptionBudget requires.

    The API server relies on the budget's status, so the check allows for the lag of the disruption
    controller.
    """
    if not _is_eviction(change) or not all(map(is_healthy, history.recent_versions(change.old))):
        return
    lag = history.lag_of("controllers")
    for budget in history.all(BUDGET, o.namespace(change.old)):
        is_new = history.now - history.created_at(budget) < history.lag
        if is_new or not all(selects(budget, version) for version in history.recent_versions(change.old)):
            continue
        yield excuses.RESTORED if history.now - lag < history.restored_at else excuses.unless_late(change)
        # Each eviction of a healthy pod has already been deducted from the budget's status.
        evictions = [each for each in history.recent_changes("Pod", lag) if _is_eviction(each)]
        evicted = {o.uid(each.old) for each in evictions if _was_charged(each, budget, history, lag)}
        pods = history.recent_objects("Pod", lag)
        healthy = {o.uid(pod) for pod in pods if selects(budget, pod) and is_healthy(pod)}
        left = len(healthy - evicted) - 1
        # `budgets_converge` checks desiredHealthy. Unlike the pod count, an eviction does not change it.
        versions = history.recent_versions(budget)
        if all(left < o.status(version).get("desiredHealthy", 0) for version in versions):
            yield f"was evicted, which leaves {left} healthy pods for {describe(budget)}"


def _was_charged(eviction: Change, budget: PodDisruptionBudget, history: History, lag: float) -> bool:
    versions = history.recent_versions(eviction.old, lag)
    was_protected = all(is_ready(pod) and selects(budget, pod) for pod in filter(is_active, versions))
    return was_protected and history.created_at(budget) < eviction.writer.current_at


def budgets_converge(history: History) -> Findings:
    for budget in history.living(BUDGET):
        desired = _desired_healthy(budget, history)
        if desired is None:
            continue
        disrupted = o.status(budget).get("disruptedPods", {})
        pods = [pod for pod in history.all("Pod") if selects(budget, pod) and o.name(pod) not in disrupted]
        healthy = sum(map(is_healthy, pods))
        yield from compare_status(budget, currentHealthy=healthy)
        if not has_unseen_replicas(budget, history):
            allowed = max(healthy - desired, 0)
            yield from compare_status(budget, desiredHealthy=desired, disruptionsAllowed=allowed)


def has_unseen_replicas(budget: PodDisruptionBudget, history: History) -> bool:
    """Return True if a workload was scaled or changed owner after the budget's pods last changed.

    The disruption controller does not watch workloads, so it sees new replica counts only when a pod changes.
    """
    pods = [pod for pod in history.all("Pod") if selects(budget, pod)]
    if isinstance(budget["spec"].get("minAvailable"), int) or not pods:
        return False
    seconds = min(map(history.unchanged_for, pods))
    for kind in SCALABLE:
        for change in history.recent_changes(kind, seconds):
            if change.is_update and o.replicas(change.old) != o.replicas(change.new):
                return True
            if change.is_update and o.controller_of(change.old) != o.controller_of(change.new):
                return True
    return False
