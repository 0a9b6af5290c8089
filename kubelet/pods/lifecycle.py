"""The states that a pod passes through on its node. Pure.

A pod's *phase* is what the API shows. The states here are the kubelet's own, and decide what the pod's worker
does next (upstream: `PodWorkerState` in pod_workers.go).

                deleted, evicted, rejected, past its              no container
                deadline, or all containers are done              runs any more
    SYNCING ───────────────────────────────────────> TERMINATING ───────────────> TERMINATED

There is no way back. So other parts may free a pod's volumes and resources once it has terminated.

Termination and deletion are independent. The pod of a Job terminates, and may be deleted days later. A pod
that is deleted by force has left the API before its containers get their signal.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

TERMINAL_PHASES = ("Succeeded", "Failed")

# The reasons with which the kubelet ends a pod that has done nothing wrong.
EVICTED = "Evicted"
PREEMPTING = "Preempting"
NODE_SHUTDOWN = "Terminated"
DISRUPTION_REASONS = (EVICTED, PREEMPTING, NODE_SHUTDOWN)


class WorkerState(Enum):
    """What the worker of a pod is trying to achieve."""

    SYNCING = auto()
    """The containers should run."""
    TERMINATING = auto()
    """No container will be started again, but some may still run."""
    TERMINATED = auto()
    """Nothing runs any more. Only the cleanup is left."""


class Admission(Enum):
    """The node's own decision about a pod that was bound to it. It is made once."""

    PENDING = auto()
    ADMITTED = auto()
    REJECTED = auto()


class Deletion(Enum):
    """How far the deletion of the pod's API object has come."""

    NOT_REQUESTED = auto()
    REQUESTED = auto()
    """The object has a `deletionTimestamp`. It stays until the kubelet confirms that nothing runs."""
    DONE = auto()
    """The object is gone, or the file of a static pod. Only a mirror pod can still show a status."""


class Refusal(NamedTuple):
    """Why the node does not accept a pod, or its new size."""

    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Failure:
    """The kubelet's decision to end a pod. Its phase becomes Failed, whatever its containers exit with."""

    reason: str
    message: str
    is_disruption: bool = False
    """True if the cause lies with the node. A Job's failure policy can then choose not to count the pod."""
