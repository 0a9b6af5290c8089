"""Recalls containers from a pod's status after someone has removed them from the runtime. Pure.

Without them, a container that must run only once would run again, and restart counts would begin at zero.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from apimachinery import interruptions
from apimachinery import objects as o
from kubelet.pods.observed import EXITED, ContainerView, PodView

KINDS = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
WHILE_RUNNING = {
    "exitCode": 137,
    "reason": "ContainerStatusUnknown",
    "message": "The container could not be located when the pod was deleted.  "
    "The container used to be Running",
}


def with_lost(view: PodView, status: Mapping[str, Any]) -> PodView:
    """The view with the containers that only the status has. They have exited, and are in no sandbox."""
    there = {(each.name, each.attempt) for each in view.containers}
    lost = [
        _recalled(reported, attempt, termination)
        for kind in KINDS
        for reported in status.get(kind) or ()
        for attempt, termination in _runs(reported)
        if (reported["name"], attempt) not in there and termination.get("containerID")
    ]
    if not lost:
        return view
    return replace(view, containers=tuple(sorted((*view.containers, *lost), key=lambda each: -each.attempt)))


def _runs(reported: Mapping[str, Any]) -> Iterator[tuple[int, Mapping[str, Any]]]:
    """The last two runs in a container's status, each with its number and the exit that it has if lost."""
    attempt, state = int(reported.get("restartCount") or 0), reported.get("state") or {}
    if "running" in state:
        yield attempt, {**WHILE_RUNNING, **state["running"], "containerID": reported.get("containerID")}
    elif "terminated" in state:
        yield attempt, state["terminated"]
    if last := (reported.get("lastState") or {}).get("terminated"):
        own = "waiting" in state and last.get("containerID") == reported.get("containerID")
        yield attempt if own else attempt - 1, last


def _recalled(reported: Mapping[str, Any], attempt: int, termination: Mapping[str, Any]) -> ContainerView:
    began = o.parse_time(termination.get("startedAt") or None)
    return ContainerView(
        id=termination["containerID"].rpartition("/")[2],
        name=reported["name"],
        sandbox_id="",
        attempt=attempt,
        state=EXITED,
        created_at=began,
        started_at=began,
        finished_at=o.parse_time(termination.get("finishedAt") or None),
        exit_code=int(termination.get("exitCode") or 0),
        reason=termination.get("reason") or "",
        message=termination.get("message") or "",
        image=reported.get("image") or "",
        image_ref=reported.get("imageID") or "",
        interrupted=termination.get("reason") == interruptions.REASON,
    )
