"""The scheduling queue: it decides which pod gets the next attempt, and when a refused pod gets another.

To try a refused pod again makes sense only after the cluster has changed. So the pod is *parked* with the
events that could help it (queueing hints, KEP-4247). It then backs off, so that it cannot starve other pods.

    add --> GATED --gates removed--> ACTIVE --pop--> IN_FLIGHT --bound--> (removed)
                                       ^              |     |
                               time is over         error   no node fits
                                       |              |     v
                                    BACKOFF <---------+--- UNSCHEDULABLE, on an event or after 5 minutes

While no pod is active, there is nobody to starve. Then `pop` takes pods from back-off early (KEP-5142).

Invariants:

* A pod is in exactly one place, and only `_move` changes that.
* No event is missed. Those that arrive while a pod is in flight count when it is parked.

The queue is pure: the clock is an argument. Upstream: backend/queue/scheduling_queue.go.
"""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from scheduler.framework import ANY_EVENT, NOTHING, ClusterEvent
from scheduler.plugins.priority_sort import PrioritySort
from scheduler.plugins.scheduling_gates import SchedulingGates
from scheduler.podinfo import PodInfo

Gate = Callable[[PodInfo], str | None]
SortKey = Callable[[PodInfo, float], tuple[float, ...]]

# All in seconds.
INITIAL_BACKOFF = 1.0
MAXIMUM_BACKOFF = 10.0
EARLY_DELAY = 0.1  # after a pod has left its back-off early in vain, the others wait this long
UNSCHEDULABLE_TIMEOUT = 300.0  # the last resort, for a plugin that has not named all of its events

# Why a pod enters a place, if no event of the cluster is the cause. These are upstream's labels for metrics.
_POD_ADDED = "UnscheduledPodAdd"
_POD_UPDATED = "TargetPodUpdate"
_GATES_REMOVED = "TargetPodUpdatePodSchedulingGatesEliminated"
_ATTEMPT_FAILED = "ScheduleAttemptFailure"
_BACKOFF_COMPLETE = "BackoffComplete"
_POPPED_EARLY = "PopFromBackoffQ"
_PARKED_TOO_LONG = "UnschedulableTimeout"


class Place(StrEnum):
    """The part of the scheduling queue that a pod is in, which determines what the pod is waiting for."""

    GATED = "gated"  # for the consent of the PreEnqueue plugins
    ACTIVE = "active"  # for its turn
    IN_FLIGHT = "in-flight"  # for the end of its attempt
    UNSCHEDULABLE = "unschedulable"  # for a change of the cluster
    BACKOFF = "backoff"  # for time to pass


@dataclass(slots=True)
class QueuedPod:
    """A pod without a node, and its history in the queue."""

    info: PodInfo
    place: Place
    added_at: float
    ticket: int = 0  # new with each move, so that a heap can tell its outdated entries

    attempts: int = 0
    first_attempt_at: float = 0.0

    # About the last attempt.
    popped_early: bool = False  # it began before the end of the back-off
    events_in_flight: ClusterEvent = NOTHING
    failed_at: float = 0.0
    needs_full_backoff: bool = False  # it failed at the API or in a plugin, and those may need the time
    wakes_on: ClusterEvent = NOTHING


class _PodHeap[Rank: (float, tuple[float, ...])]:
    """A heap of the pods in one part of the queue, lowest rank first. Equal ranks keep their arrival order.

    Removing a pod from the middle of a heap is slow, so its entry stays and is dropped when it reaches the
    top.
    """

    def __init__(self, pods_in_place: dict[str, QueuedPod]) -> None:
        self._pods_in_place = pods_in_place
        self._entries: list[tuple[Rank, int, str]] = []

    def push(self, rank: Rank, queued: QueuedPod) -> None:
        """Add a pod to the heap. Its entry is valid until the pod moves again or is deleted."""
        heapq.heappush(self._entries, (rank, queued.ticket, queued.info.key))
        # A standby scheduler never looks at the top, so it would keep an entry for every pod there ever was.
        if len(self._entries) > 2 * len(self._pods_in_place):
            self._entries = sorted(entry for entry in self._entries if self._pod_of(entry) is not None)

    def _pod_of(self, entry: tuple[Rank, int, str]) -> QueuedPod | None:
        """Return the pod that a heap entry refers to, or None if the entry is outdated."""
        _, ticket, key = entry
        queued = self._pods_in_place.get(key)
        return queued if queued is not None and queued.ticket == ticket else None

    def first(self) -> QueuedPod | None:
        """Return the pod with the lowest rank, or None if the heap is empty."""
        while self._entries:
            if queued := self._pod_of(self._entries[0]):
                return queued
            heapq.heappop(self._entries)
        return None


class SchedulingQueue:
    """All pods that wait for a node, by their key `namespace/name`."""

    def __init__(
        self,
        now: Callable[[], float],
        gate: Gate | None = None,
        sort_key: SortKey | None = None,
        backoff: tuple[float, float] = (INITIAL_BACKOFF, MAXIMUM_BACKOFF),
    ) -> None:
        """Make an empty queue. `gate` runs the PreEnqueue plugins, and `sort_key` the QueueSort plugin."""
        self.now = now
        self._gate = gate or SchedulingGates().pre_enqueue
        self._sort_key = sort_key or PrioritySort().sort_key
        self._initial_backoff, self._maximum_backoff = backoff
        # For metrics. It gets the place where a pod begins to wait, and the cause.
        self.on_arrival: Callable[[Place, str], None] = lambda place, cause: None

        self._pods: dict[str, QueuedPod] = {}
        self._pods_in: dict[Place, dict[str, QueuedPod]] = {place: {} for place in Place}  # oldest first
        self._tickets = itertools.count(1)
        self._active_by_priority = _PodHeap[tuple[float, ...]](self._pods_in[Place.ACTIVE])
        self._backoff_by_end = _PodHeap[float](self._pods_in[Place.BACKOFF])
        # Only the pods that may leave their back-off early.
        self._backoff_by_priority = _PodHeap[tuple[float, ...]](self._pods_in[Place.BACKOFF])
        self._no_early_pop_until = 0.0

    def __len__(self) -> int:
        return len(self._pods)

    def count_in(self, place: Place) -> int:
        """Return the number of pods in one part of the queue."""
        return len(self._pods_in[place])

    def get(self, key: str) -> QueuedPod | None:
        """Return the queued pod with this key, in any part of the queue, or None."""
        return self._pods.get(key)

    def is_current(self, queued: QueuedPod) -> bool:
        """Return False if the pod has been bound, deleted or replaced since it was popped."""
        return self._pods.get(queued.info.key) is queued

    # -- news from the watch ---------------------------------------------------------------------------------

    def add(self, info: PodInfo) -> None:
        """Add a pod that needs a node, or update it if it is already queued."""
        queued = self._pods.get(info.key)
        if queued is not None:
            if queued.info.uid == info.uid:
                self._update(queued, info)
                return
            self.delete(info.key)  # a new pod with an old name does not inherit the history
        queued = QueuedPod(info, Place.GATED, added_at=self.now())
        self._pods[info.key] = queued
        self._pods_in[Place.GATED][info.key] = queued
        if self._gate(info) is None:
            self._move_to_active(queued, _POD_ADDED)
        else:
            self.on_arrival(Place.GATED, _POD_ADDED)

    def _update(self, queued: QueuedPod, info: PodInfo) -> None:
        """Update a queued pod, and requeue it if the change may have made it schedulable."""
        # The comparison ignores the status. Otherwise the scheduler's report of a refusal would wake the pod.
        has_changed = info != queued.info
        queued.info = info
        if queued.place is Place.GATED and self._gate(info) is None:
            self._move_to_active(queued, _GATES_REMOVED)
        elif queued.place is Place.UNSCHEDULABLE and has_changed:
            self._unpark(queued, _POD_UPDATED)
        elif queued.place is Place.IN_FLIGHT and has_changed:
            queued.events_in_flight = ANY_EVENT

    def delete(self, key: str) -> None:
        """Remove a pod from the queue, if it is there."""
        queued = self._pods.pop(key, None)
        if queued is not None:
            del self._pods_in[queued.place][key]

    def wake_pods(
        self, event: ClusterEvent, cause: str, only: Callable[[PodInfo], bool] = lambda pod: True
    ) -> None:
        """Requeue the unschedulable pods that this cluster event may help. `cause` is passed to `on_arrival`.

        `only` filters the pods further, for a change to an object that few pods use.
        """
        for queued in self._pods_in[Place.IN_FLIGHT].values():
            queued.events_in_flight |= event
        for queued in list(self._pods_in[Place.UNSCHEDULABLE].values()):
            if queued.wakes_on & event and only(queued.info):
                self._unpark(queued, cause)

    # -- an attempt: `pop` begins it, and `finish`, `park` or `retry_after_backoff` ends it ------------------

    def pop(self) -> QueuedPod | None:
        """Return the next pod to schedule and mark it as in flight, or return None if all pods must wait."""
        now = self.now()
        self._activate_after_backoff(now)
        self._unpark_after_timeout(now)
        queued = self._active_by_priority.first()
        if queued is None and now >= self._no_early_pop_until:
            queued = self._backoff_by_priority.first()
        if queued is None:
            return None

        queued.popped_early = queued.place is Place.BACKOFF
        if queued.popped_early:
            self.on_arrival(Place.ACTIVE, _POPPED_EARLY)  # upstream counts it as passing through
        if queued.attempts == 0:
            queued.first_attempt_at = now
        queued.attempts += 1
        queued.events_in_flight = NOTHING
        self._move(queued, Place.IN_FLIGHT)
        return queued

    def finish(self, queued: QueuedPod) -> None:
        """Remove a pod that needs no further attempt."""
        if self.is_current(queued):
            self.delete(queued.info.key)

    def park(self, queued: QueuedPod, wakes_on: ClusterEvent, *, needs_full_backoff: bool = False) -> None:
        """Mark a rejected pod as unschedulable until one of the events in `wakes_on` occurs."""
        if not self.is_current(queued):
            return
        queued.failed_at = self.now()
        queued.needs_full_backoff = needs_full_backoff
        queued.wakes_on = wakes_on
        if queued.popped_early:
            # In a full cluster, one deleted pod wakes all the waiting ones. The rest would fail too.
            self._no_early_pop_until = queued.failed_at + EARLY_DELAY
        if queued.events_in_flight & wakes_on:
            self._move_to_backoff(queued, _ATTEMPT_FAILED)  # its event has come already, and may not repeat
        else:
            self._move(queued, Place.UNSCHEDULABLE)
            self.on_arrival(Place.UNSCHEDULABLE, _ATTEMPT_FAILED)

    def retry_after_backoff(self, queued: QueuedPod) -> None:
        """Retry a pod after back-off. This is for errors such as a lost connection, which no
        event resolves.
        """
        if self.is_current(queued):
            queued.failed_at = self.now()
            queued.needs_full_backoff = True
            self._move_to_backoff(queued, _ATTEMPT_FAILED)

    # -- the passing of time ---------------------------------------------------------------------------------

    def next_deadline(self) -> float | None:
        """Return the next time at which `pop` may return a pod without a new event, or None if
        there is none.
        """
        deadlines = []
        if first_in_backoff := self._backoff_by_end.first():
            deadlines.append(self._backoff_end(first_in_backoff))
        if self._backoff_by_priority.first():
            deadlines.append(self._no_early_pop_until)
        if longest_parked := self._longest_parked():
            deadlines.append(longest_parked.failed_at + UNSCHEDULABLE_TIMEOUT)
        return min(deadlines, default=None)

    def _activate_after_backoff(self, now: float) -> None:
        """Move the pods whose back-off has ended to the active queue."""
        while queued := self._backoff_by_end.first():
            if self._backoff_end(queued) > now:
                return
            self._move_to_active(queued, _BACKOFF_COMPLETE)

    def _unpark_after_timeout(self, now: float) -> None:
        """Requeue the pods that have been unschedulable for longer than UNSCHEDULABLE_TIMEOUT."""
        while queued := self._longest_parked():
            if now - queued.failed_at < UNSCHEDULABLE_TIMEOUT:
                return
            self._unpark(queued, _PARKED_TOO_LONG)

    def _longest_parked(self) -> QueuedPod | None:
        """Return the pod that has been unschedulable the longest, which is the first in insertion order."""
        parked = self._pods_in[Place.UNSCHEDULABLE].values()
        return next(iter(parked), None)

    def _backoff_end(self, queued: QueuedPod) -> float:
        """Return when the pod's back-off ends. It doubles with each attempt, and runs from the
        last failure.
        """
        doublings = min(queued.attempts - 1, 63)  # without a limit, the power would overflow in the end
        seconds = min(self._initial_backoff * 2.0**doublings, self._maximum_backoff)
        return queued.failed_at + seconds

    # -- transitions -----------------------------------------------------------------------------------------

    def _unpark(self, queued: QueuedPod, cause: str) -> None:
        """Move an unschedulable pod to the active queue, or to the back-off queue if its back-off has not
        ended.
        """
        if self._backoff_end(queued) <= self.now():
            self._move_to_active(queued, cause)
        else:
            self._move_to_backoff(queued, cause)

    def _move_to_active(self, queued: QueuedPod, cause: str) -> None:
        """Move the pod to the active queue. It keeps its age, so newer pods of equal priority
        stay behind it.
        """
        self._move(queued, Place.ACTIVE)
        self._active_by_priority.push(self._sort_key(queued.info, queued.added_at), queued)
        self.on_arrival(Place.ACTIVE, cause)

    def _move_to_backoff(self, queued: QueuedPod, cause: str) -> None:
        """Let the pod wait until its back-off ends or, if that is allowed, until the scheduler is idle."""
        self._move(queued, Place.BACKOFF)
        end = self._backoff_end(queued)
        self._backoff_by_end.push(end, queued)
        if not queued.needs_full_backoff:
            self._backoff_by_priority.push(self._sort_key(queued.info, end), queued)
        self.on_arrival(Place.BACKOFF, cause)

    def _move(self, queued: QueuedPod, place: Place) -> None:
        """Move the pod to another part of the queue. Its new ticket invalidates all of its heap entries."""
        key = queued.info.key
        del self._pods_in[queued.place][key]
        self._pods_in[place][key] = queued
        queued.place = place
        queued.ticket = next(self._tickets)
