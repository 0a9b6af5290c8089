"""A Deployment's status: counts, and the conditions that `kubectl rollout status` waits for. Pure.

The counts are sums over the ReplicaSets. The conditions answer three questions:

    Available        do enough pods serve, of whichever template?
    Progressing      is the rollout moving or complete, or has it stood still for `progressDeadlineSeconds`?
    ReplicaFailure   can a ReplicaSet not create or delete its pods?

Invariants:

- If nothing has changed, the new status equals the old one, times included. Each write causes another sync.
- The `lastUpdateTime` of Progressing is the time of the last progress. The deadline counts from there.

Upstream: `progress.go`, and `calculateStatus` in `sync.go`, in `pkg/controller/deployment`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, cast

from apimachinery import objects
from apimachinery.api import (
    Deployment,
    DeploymentCondition,
    DeploymentStatus,
    ReplicaSet,
)
from controllers.deployment.rollout import bounds, new_and_old

NO_DEADLINE = 2**31 - 1  # the field has a default, so this value is the only way to switch it off
PROGRESSING = "Progressing"
COMPLETE = "NewReplicaSetAvailable"
TIMED_OUT = "ProgressDeadlineExceeded"
PAUSED = "DeploymentPaused"


def make_condition(kind: str, status: str, reason: str, message: str, now: float) -> DeploymentCondition:
    stamp = objects.format_time(now)
    return {
        "type": kind,
        "status": status,
        "reason": reason,
        "message": message,
        "lastUpdateTime": stamp,
        "lastTransitionTime": stamp,
    }


def put_condition(
    conditions: Sequence[DeploymentCondition], new: DeploymentCondition
) -> list[DeploymentCondition]:
    """Replace the condition of that type, unless status and reason are the same.

    If only the status is the same, lastTransitionTime is kept.
    """
    old = objects.find_condition(conditions, new["type"])
    if old is not None and old.get("status") == new["status"]:
        if old.get("reason") == new["reason"]:
            return list(conditions)
        new = _with_transition_time_of(old, new)
    return [*objects.drop_condition(conditions, new["type"]), new]


def has_deadline(deployment: Deployment) -> bool:
    seconds = objects.spec(deployment).get("progressDeadlineSeconds")
    return seconds is not None and int(seconds) != NO_DEADLINE


def compute_status(
    deployment: Deployment,
    new: ReplicaSet | None,
    old: Sequence[ReplicaSet],
    now: float,
    *,
    rolling_out: bool,
) -> DeploymentStatus:
    """The complete new `status`.

    `deployment.status` may already carry conditions set earlier in the same sync. `rolling_out` is False
    while the Deployment is paused or only being scaled; then the progress conditions stay as they are.
    """
    all_sets = new_and_old(new, old)
    new_status = _count_pods(deployment, new, all_sets)
    stored_conditions = objects.status(deployment).get("conditions") or []
    conditions = put_condition(stored_conditions, _judge_availability(deployment, new_status, now))
    if rolling_out:
        conditions = _judge_progress(deployment, new_status, conditions, new, now)
        conditions = _copy_replica_failure(conditions, new, old, now)
    new_status["conditions"] = conditions
    return new_status


def _count_pods(
    deployment: Deployment, new: ReplicaSet | None, all_sets: Sequence[ReplicaSet]
) -> DeploymentStatus:
    available = _sum_over_sets(all_sets, "availableReplicas")
    wanted = sum(objects.replicas(replica_set) for replica_set in all_sets)
    counts: DeploymentStatus = {
        "replicas": _sum_over_sets(all_sets, "replicas"),
        "updatedReplicas": _sum_over_sets([new], "replicas") if new else 0,
        "readyReplicas": _sum_over_sets(all_sets, "readyReplicas"),
        "availableReplicas": available,
        "unavailableReplicas": max(wanted - available, 0),
        "observedGeneration": objects.generation(deployment),
        "collisionCount": objects.status(deployment).get("collisionCount") or 0,
    }
    # A stored status has no zeros in these fields, and ours must be able to equal it.
    new_status = cast("DeploymentStatus", {name: count for name, count in counts.items() if count})
    # A set without this field has not been synced yet, and then the sum is unknown.
    if all("terminatingReplicas" in objects.status(replica_set) for replica_set in all_sets):
        new_status["terminatingReplicas"] = _sum_over_sets(all_sets, "terminatingReplicas")
    return new_status


def _judge_availability(
    deployment: Deployment, new_status: DeploymentStatus, now: float
) -> DeploymentCondition:
    """The condition Available. It allows for maxUnavailable, so a healthy rollout never makes it False."""
    minimum = objects.replicas(deployment) - bounds(deployment).unavailable
    if new_status.get("availableReplicas", 0) >= minimum:
        text = "Deployment has minimum availability."
        return make_condition("Available", "True", "MinimumReplicasAvailable", text, now)
    text = "Deployment does not have minimum availability."
    return make_condition("Available", "False", "MinimumReplicasUnavailable", text, now)


def is_complete(deployment: Deployment, new_status: DeploymentStatus) -> bool:
    """True if every pod has the new template and is available, and no old one is left."""
    wanted = objects.replicas(deployment)
    for field in ("updatedReplicas", "replicas", "availableReplicas"):
        if new_status.get(field, 0) != wanted:
            return False
    return new_status.get("observedGeneration", 0) >= objects.generation(deployment)


def _judge_progress(
    deployment: Deployment,
    new_status: DeploymentStatus,
    conditions: list[DeploymentCondition],
    new: ReplicaSet | None,
    now: float,
) -> list[DeploymentCondition]:
    """The conditions, with Progressing saying: complete, moving or timed out. Otherwise it stays as it is."""
    if not has_deadline(deployment):
        return objects.drop_condition(conditions, PROGRESSING)
    current = objects.find_condition(conditions, PROGRESSING)
    if _count_old_pods(new_status) == 0 and current is not None and current.get("reason") == COMPLETE:
        # A finished rollout stays finished. A pod that fails later concerns only the condition Available.
        return conditions
    subject = f'ReplicaSet "{objects.name(new)}"' if new else f'Deployment "{objects.name(deployment)}"'
    if is_complete(deployment, new_status):
        text = f"{subject} has successfully progressed."
        return put_condition(conditions, make_condition(PROGRESSING, "True", COMPLETE, text, now))
    if _has_progressed(objects.status(deployment), new_status):
        text = f"{subject} is progressing."
        progressing = make_condition(PROGRESSING, "True", "ReplicaSetUpdated", text, now)
        if current is not None and current.get("status") == "True":
            progressing = _with_transition_time_of(current, progressing)
        # `put_condition` would keep the old one. But only a new lastUpdateTime restarts the deadline.
        return [*objects.drop_condition(conditions, PROGRESSING), progressing]
    if timed_out(deployment, current, now):
        text = f"{subject} has timed out progressing."
        return put_condition(conditions, make_condition(PROGRESSING, "False", TIMED_OUT, text, now))
    return conditions


def _has_progressed(before: DeploymentStatus, after: DeploymentStatus) -> bool:
    """True if there are more new, ready or available pods than before, or fewer old ones."""
    return (
        after.get("updatedReplicas", 0) > before.get("updatedReplicas", 0)
        or after.get("readyReplicas", 0) > before.get("readyReplicas", 0)
        or after.get("availableReplicas", 0) > before.get("availableReplicas", 0)
        or _count_old_pods(after) < _count_old_pods(before)
    )


def _count_old_pods(counts: DeploymentStatus) -> int:
    return counts.get("replicas", 0) - counts.get("updatedReplicas", 0)


def _with_transition_time_of(old: DeploymentCondition, new: DeploymentCondition) -> DeploymentCondition:
    """`lastTransitionTime` says since when a condition has its status, whatever the reason."""
    return {**new, "lastTransitionTime": old.get("lastTransitionTime") or new["lastTransitionTime"]}


def timed_out(deployment: Deployment, current: DeploymentCondition | None, now: float) -> bool:
    """True if the Progressing condition has not been updated for `progressDeadlineSeconds`."""
    if current is None or current.get("reason") in (COMPLETE, PAUSED):
        return False
    if current.get("reason") == TIMED_OUT:
        return True
    since = objects.parse_time(current.get("lastUpdateTime"))
    return since + int(objects.spec(deployment)["progressDeadlineSeconds"]) < now


def deadline_in(deployment: Deployment, new_status: DeploymentStatus, now: float) -> float | None:
    """Seconds until the progress deadline passes; None when there is none to wait for."""
    current = objects.find_condition(new_status.get("conditions") or (), PROGRESSING)
    if not has_deadline(deployment) or current is None or is_complete(deployment, new_status):
        return None
    if current.get("reason") in (COMPLETE, TIMED_OUT, PAUSED):
        return None
    since = objects.parse_time(current.get("lastUpdateTime"))
    # One more second, so that the deadline has surely passed at that sync.
    return max(since + int(objects.spec(deployment)["progressDeadlineSeconds"]) - now, 0.0) + 1.0


def _copy_replica_failure(
    conditions: list[DeploymentCondition], new: ReplicaSet | None, old: Sequence[ReplicaSet], now: float
) -> list[DeploymentCondition]:
    """Copy the first ReplicaFailure condition to the Deployment; the new ReplicaSet is checked first."""
    for replica_set in new_and_old(new, old):
        failure = objects.condition(replica_set, "ReplicaFailure")
        if failure is not None:
            reason = failure.get("reason", "")
            message = failure.get("message", "")
            return put_condition(conditions, make_condition("ReplicaFailure", "True", reason, message, now))
    return objects.drop_condition(conditions, "ReplicaFailure")


def paused_condition(deployment: Deployment, now: float) -> list[DeploymentCondition] | None:
    """The conditions after a pause or a resume; None when nothing has changed.

    Both restart the progress deadline, because it must not pass while the Deployment is paused.
    """
    if not has_deadline(deployment):
        return None
    conditions = objects.status(deployment).get("conditions") or []
    current = objects.find_condition(conditions, PROGRESSING)
    if current is not None and current.get("reason") == TIMED_OUT:
        return None  # a rollout that already failed stays failed
    was_paused = current is not None and current.get("reason") == PAUSED
    paused = bool(objects.spec(deployment).get("paused"))
    if paused and not was_paused:
        text = "Deployment is paused"
        return put_condition(conditions, make_condition(PROGRESSING, "Unknown", PAUSED, text, now))
    if not paused and was_paused:
        text = "Deployment is resumed"
        return put_condition(
            conditions, make_condition(PROGRESSING, "Unknown", "DeploymentResumed", text, now)
        )
    return None


def _sum_over_sets(
    sets: Sequence[ReplicaSet],
    field: Literal["replicas", "readyReplicas", "availableReplicas", "terminatingReplicas"],
) -> int:
    return sum((objects.status(replica_set).get(field) or 0) for replica_set in sets)
