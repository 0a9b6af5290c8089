"""Summarizes a pod's state in one word, for `hardway status` and the console. No I/O."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import AnyObject

WELL = ("Ready", "Succeeded")


def state(pod: AnyObject) -> str:
    """Return the pod's phase, or a more specific reason if there is one, like kubectl's STATUS column."""
    status = o.status(pod)
    if o.is_terminating(pod):
        return "Terminating"
    if status.get("reason"):
        return str(status["reason"])
    phase = str(status.get("phase") or "Unknown")
    for each in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
        if reason := o.dig(each, "state", "waiting", "reason"):
            return str(reason)
        # A crashing container has no waiting reason between its exit and the start of its back-off.
        has_crashed_again = o.dig(each, "state", "terminated", "exitCode") and each.get("restartCount")
        if has_crashed_again and phase in ("Pending", "Running"):
            return "CrashLoopBackOff"
    return phase


def state_by_readiness(pod: AnyObject) -> str:
    """Return the pod's state as `state` does, but with `Ready` or `NotReady` instead of `Running`."""
    word = state(pod)
    if word != "Running":
        return word
    return "Ready" if o.condition_status(pod, "Ready") == "True" else "NotReady"
