"""How a pod shows that Hardway, and not the program itself, has ended one of its containers. Pure.

An *interrupted* container was running when `down` stopped its host, when a backup was taken that has now been
restored, or when a command drained its node. It has not succeeded, whatever its exit code, and it does not
use up a Job's `backoffLimit`.
"""

import copy

from apimachinery import objects as o
from apimachinery.api import ContainerStateTerminated, ContainerStateWaiting, ContainerStatus, PodCondition
from apimachinery.objects import AnyObject, Object

REASON = "Interrupted"  # in the state of such a container
EXIT_CODE = 128 + 15  # replaces 0, because many clients read only the code
WAITING: ContainerStateWaiting = {"reason": "ContainerCreating"}  # until the container runs again
DRAINED = "hardway.dev/drained"  # an annotation: if the pod is deleted, the cause is a drain by Hardway
RESTARTS = "hardway.dev/RestartedAfterInterruption"  # a condition: its message is the number of such restarts


def is_drained(pod: AnyObject) -> bool:
    """Return True if the pod is terminating because a Hardway command has evicted it."""
    return o.is_terminating(pod) and DRAINED in o.annotations_of(pod)


def restarts(pod: AnyObject) -> int:
    """Return how many restarts of the pod's containers were caused by interruptions."""
    count = str((o.condition(pod, RESTARTS) or {}).get("message", ""))
    return int(count) if count.isdecimal() and len(count) < 10 else 0


def restarts_condition(count: int) -> PodCondition:
    return {"type": RESTARTS, "status": "True", "reason": REASON, "message": str(count)}


def after_restore(pod: Object) -> Object:
    """Return a copy of a pod from a backup, in which the containers that were running are interrupted."""
    changed = copy.deepcopy(pod)
    for kind in ("initContainerStatuses", "containerStatuses") if not o.is_finished(pod) else ():
        for status in changed.get("status", {}).get(kind) or ():
            _interrupt(status)
    return changed


def _interrupt(status: ContainerStatus) -> None:
    running = (status.get("state") or {}).get("running")
    if running is None or not status.get("containerID"):
        return
    ended: ContainerStateTerminated = {
        "exitCode": EXIT_CODE,
        "reason": REASON,
        "message": "The container was running when the backup was taken",
        "containerID": status["containerID"],
    }
    if started_at := running.get("startedAt"):
        ended["startedAt"] = started_at
    # The API would not let a terminated container of a pod with the restart policy Never run again.
    status["state"], status["lastState"] = {"waiting": WAITING.copy()}, {"terminated": ended}
    status["ready"] = status["started"] = False
