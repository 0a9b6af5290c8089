"""What the worker of one pod remembers between two syncs, and the transitions of its state.

`pods/lifecycle.py` explains the states. Only the methods of `Work` change them.

Invariant: all of this may be lost. A restarted kubelet rebuilds what matters from the runtime and from the
pod's status. It forgets only delays, and so tries again sooner.

Upstream: `podSyncStatus` in pod_workers.go.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Any, Protocol

from apimachinery.api import Pod
from componentbase.backoff import Backoff
from componentbase.log import kobj
from kubelet.pods.config import grace_period
from kubelet.pods.facts import Waiting
from kubelet.pods.lifecycle import Admission, Deletion, Failure, WorkerState
from kubelet.pods.observed import PodView
from kubelet.pods.plan import CrashBackoff
from kubelet.pods.resize import ResizeProgress

SANDBOX = "<sandbox>"  # its name among the holds of a pod; no container can have it
FIRST_HOLD = 1.0  # seconds
LONGEST_HOLD = 15.0


class Recorder(Protocol):
    """Records the events that `kubectl describe` shows. It never waits for the API."""

    def event(self, obj: Any, type: str, reason: str, message: str) -> None: ...


def log_fields(pod: Pod, **more: object) -> dict[str, object]:
    """The fields of a log line about a pod. The uid tells apart pods that had the same name."""
    return {"pod": kobj(pod), "podUID": pod["metadata"]["uid"], **more}


@dataclass(frozen=True, slots=True)
class Hold:
    """An action has failed `failures` times with these `inputs`, and waits until `until` (epoch seconds)."""

    inputs: str
    until: float
    failures: int


class Holds:
    """Delays the next attempt at actions that have failed, such as a start without its image.

    A failure changes the pod's status, and that change wakes the worker. Without a hold, it would try again
    at once, in a tight loop. A hold ends early if the action's `inputs` change, because a user who corrects
    the image should not have to wait. A container that starts and then exits has a `CrashBackoff` instead.
    """

    def __init__(self) -> None:
        self._by_action: dict[str, Hold] = {}

    def record_failure(self, action: str, now: float, inputs: str = "", seconds: float | None = None) -> None:
        """Hold an action for `seconds`. By default, the time doubles with each failure in a row."""
        last = self._by_action.get(action)
        earlier_failures = 0
        if last is not None and last.inputs == inputs:
            earlier_failures = last.failures
        if seconds is None:
            doublings = min(earlier_failures, 10)  # without a bound, the float would overflow
            seconds = min(LONGEST_HOLD, FIRST_HOLD * 2**doublings)
        self._by_action[action] = Hold(inputs, now + seconds, earlier_failures + 1)

    def record_success(self, action: str) -> None:
        self._by_action.pop(action, None)

    def release_all(self) -> None:
        self._by_action.clear()

    def is_held(self, action: str, now: float, inputs: str = "") -> bool:
        hold = self._by_action.get(action)
        return hold is not None and hold.inputs == inputs and now < hold.until

    def last_attempt_failed(self, action: str) -> bool:
        return action in self._by_action

    def end_times(self) -> list[float]:
        return [hold.until for hold in self._by_action.values()]


class Refresh(Enum):
    """The state of the task that brings new ConfigMaps, Secrets and tokens into a pod's volumes."""

    IDLE = auto()
    DUE = auto()
    """The task exists, and must begin another pass."""
    RUNNING = auto()


@dataclass
class VolumeProgress:
    """The part of `Work` that belongs to `mounting.py`."""

    refresh: Refresh = Refresh.IDLE
    last_error: str = ""
    repeat_error_at: float = 0.0
    """The same error is not reported again before this time (monotonic)."""


@dataclass
class Work:
    """The memory of one pod's worker."""

    wanted: Pod
    """The newest version from the API."""
    pod: Pod
    """The version to run: `wanted`, but with the resources that the node has granted."""

    state: WorkerState = WorkerState.SYNCING
    admission: Admission = Admission.PENDING
    deletion: Deletion = Deletion.NOT_REQUESTED
    failure: Failure | None = None
    max_grace: float = math.inf
    """The most seconds that the node can give the pod to stop, whatever the pod asks for."""
    is_reclaimed: bool = False
    """True if the pod has finished, and the node needs the space of its containers."""
    restored: Pod | None = None
    """The pod as the API has it again, after a restore of etcd has undone its deletion."""

    # The loop in workers.py
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    running_sync: asyncio.Task[float | None] | None = None
    retry: Backoff = field(default_factory=lambda: Backoff(1.0, 20.0))
    """The delay after a sync that has failed as a whole."""
    repeat_deletion_at: float = 0.0
    """The kubelet has asked the API to remove the object, and does not ask again before this (monotonic)."""

    # Containers in trouble, by name
    waiting: dict[str, Waiting] = field(default_factory=dict)
    holds: Holds = field(default_factory=Holds)
    backoffs: dict[str, CrashBackoff] = field(default_factory=dict)
    killed_by_probe: dict[str, str] = field(default_factory=dict)
    """The id of the last container that was killed for a probe. It has failed even if it exits with 0."""

    stopped_sandboxes: frozenset[str] = frozenset()
    """Their ids. After a restart, the kubelet may stop them once more, which does no harm."""

    sandbox_with_policies: str = ""
    """The id of the sandbox whose NetworkPolicies are known to be in force."""

    resize: ResizeProgress = field(default_factory=ResizeProgress)
    volumes: VolumeProgress = field(default_factory=VolumeProgress)

    # Every sync sees the same containers again, but metrics and logs must count each start and exit once.
    starting_since: float | None = None
    counted_exits: set[str] = field(default_factory=set)

    @property
    def uid(self) -> str:
        return self.wanted["metadata"]["uid"]

    @property
    def grace(self) -> float:
        """The seconds that the containers get to stop before they are killed."""
        return min(float(grace_period(self.wanted)), self.max_grace)

    def should_run(self) -> bool:
        return self.state is WorkerState.SYNCING

    def note_stopped_sandboxes(self, view: PodView) -> None:
        self.stopped_sandboxes = frozenset(sandbox.id for sandbox in view.sandboxes)

    def mark_stopped_sandboxes(self, view: PodView) -> PodView:
        """The view, with `stopped` set on each dead sandbox that needs no further call."""
        if view.sandbox is not None or not view.sandboxes:
            return view
        # The runtime undoes a failed creation itself. If the network plugin is broken, our call would
        # fail too, and its error would hide the cause.
        creation_failed = self.holds.last_attempt_failed(SANDBOX)
        sandboxes = tuple(
            replace(sandbox, stopped=creation_failed or sandbox.id in self.stopped_sandboxes)
            for sandbox in view.sandboxes
        )
        return replace(view, sandboxes=sandboxes)

    # -- transitions -----------------------------------------------------------------------------------------

    def become_admitted(self) -> None:
        self.admission = Admission.ADMITTED

    def become_terminating(self) -> None:
        """Start no container any more. A pod that has terminated stays so."""
        if self.state is WorkerState.SYNCING:
            self.state = WorkerState.TERMINATING

    def become_terminated(self) -> None:
        """The caller has seen in the runtime that nothing of the pod runs."""
        self.state = WorkerState.TERMINATED

    def become_failed(self, failure: Failure, max_grace: float = math.inf) -> None:
        """End the pod by the kubelet's own decision. Before its admission, that is a rejection."""
        self.failure = failure
        self.max_grace = max_grace
        if self.admission is Admission.PENDING:
            self.admission = Admission.REJECTED
        self.become_terminating()

    def become_deleted(self, deletion: Deletion) -> None:
        """End the pod because of its deletion. A late update does not bring back an object that is gone."""
        if self.deletion is not Deletion.DONE:
            self.deletion = deletion
        self.become_terminating()

    def interrupt_sync(self) -> None:
        """Begin a new sync at once. The present one may be waiting for a pull, a hook or a grace period."""
        if self.running_sync is not None:
            self.running_sync.cancel()
        self.wake.set()
