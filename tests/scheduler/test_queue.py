"""The scheduling queue, tested with a transcript: order by priority and age, back-off, queueing hints."""

from __future__ import annotations

import tracemalloc
from dataclasses import replace

import pytest

from scheduler.framework import NOTHING, ClusterEvent
from scheduler.podinfo import PodInfo, compile_pod
from scheduler.queue import EARLY_DELAY, Place, SchedulingQueue
from tests.scheduler.objects import pod


class Clock:
    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


def info(name: str, priority: int = 0, gates: tuple[str, ...] = ()) -> PodInfo:
    return replace(compile_pod(pod(name)), priority=priority, gates=gates)


def popped(queue: SchedulingQueue) -> str | None:
    queued = queue.pop()
    return queued.info.name if queued else None


def test_priority_first_then_age() -> None:
    clock = Clock()
    queue = SchedulingQueue(clock)
    for name, priority in (("low", 0), ("old", 5), ("high", 9), ("young", 5)):
        queue.add(info(name, priority))
        clock.now += 1
    assert [popped(queue) for _ in range(5)] == ["high", "old", "young", "low", None]


def test_a_parked_pod_wakes_only_for_its_events_and_lets_others_go_first() -> None:
    clock = Clock()
    queue = SchedulingQueue(clock)
    queue.add(info("a", priority=5))
    for number in range(5):
        queued = queue.pop()
        assert queued is not None and queued.info.name == "a"
        queue.park(queued, ClusterEvent.NODE_ADDED)
        queue.wake_pods(ClusterEvent.POD_REMOVED, "Test")
        assert queued.place is Place.UNSCHEDULABLE and queue.pop() is None
        queue.wake_pods(ClusterEvent.NODE_ADDED, "Test")
        assert queued.place is Place.BACKOFF
        queue.add(info(f"new-{number}"))
        assert popped(queue) == f"new-{number}"
        clock.now += EARLY_DELAY


def test_back_off_ends_early_while_pods_find_their_nodes() -> None:
    clock = Clock()
    queue = SchedulingQueue(clock)
    for name in "abcd":
        queue.add(info(name))
    for queued in [queue.pop() for _ in range(4)]:
        assert queued is not None
        queue.park(queued, ClusterEvent.NODE_ADDED)
    queue.wake_pods(ClusterEvent.NODE_ADDED, "Test")
    assert [popped(queue), popped(queue)] == ["a", "b"]
    queue.finish(queue.get("default/a"))
    vain = queue.get("default/b")
    assert vain is not None
    queue.park(vain, ClusterEvent.NODE_ADDED)
    assert popped(queue) is None and queue.next_deadline() == clock.now + EARLY_DELAY
    clock.now += EARLY_DELAY
    assert popped(queue) == "c"


@pytest.mark.parametrize("refused", [False, True])
def test_a_pod_that_had_a_node_waits_until_the_end_of_its_back_off(refused: bool) -> None:
    clock = Clock()
    queue = SchedulingQueue(clock)
    queue.add(info("a"))
    for wait in (1.0, 2.0, 4.0, 8.0, 10.0, 10.0):
        queued = queue.pop()
        assert queued is not None
        if refused:
            queue.park(queued, ~NOTHING, needs_full_backoff=True)
            queue.wake_pods(ClusterEvent.NODE_ADDED, "Test")
        else:
            queue.retry_after_backoff(queued)
        assert queue.next_deadline() == clock.now + wait
        clock.now += wait - 0.1
        assert queue.pop() is None
        clock.now += 0.1
    assert popped(queue) == "a"


def test_an_event_during_the_flight_is_not_missed() -> None:
    queue = SchedulingQueue(Clock())
    queue.add(info("a"))
    queued = queue.pop()
    assert queued is not None
    queue.wake_pods(ClusterEvent.NODE_TAINTS, "Test")
    queue.park(queued, ClusterEvent.NODE_TAINTS)
    assert queued.place is Place.BACKOFF


def test_a_parked_pod_is_tried_again_after_five_minutes() -> None:
    clock = Clock()
    queue = SchedulingQueue(clock)
    queue.add(info("a"))
    queued = queue.pop()
    assert queued is not None
    queue.park(queued, ClusterEvent(0))
    clock.now += 299
    assert queue.pop() is None
    clock.now += 1
    assert popped(queue) == "a"


def test_gates_hold_a_pod_until_they_are_gone() -> None:
    queue = SchedulingQueue(Clock())
    queue.add(info("a", gates=("wait",)))
    assert queue.pop() is None
    queue.add(info("a"))
    assert popped(queue) == "a"


def test_deleted_and_settled_pods_are_gone() -> None:
    queue = SchedulingQueue(Clock())
    queue.add(info("a"))
    queue.add(info("b"))
    queue.delete("default/a")
    assert popped(queue) == "b"
    queue.finish(queue.get("default/b"))
    assert len(queue) == 0


def test_a_pod_of_the_same_name_is_a_new_pod() -> None:
    queue = SchedulingQueue(Clock())
    queue.add(info("a"))
    first = queue.pop()
    assert first is not None
    second = replace(info("a"), uid="other")
    queue.add(second)
    queue.park(first, ClusterEvent(0))
    again = queue.pop()
    assert again is not None
    assert again.info.uid == "other"


def test_the_most_important_pod_leaves_its_back_off_first() -> None:
    clock = Clock()
    queue = SchedulingQueue(clock)
    for name, priority in (("low", 0), ("high", 9)):
        queue.add(info(name, priority))
        queued = queue.pop()
        assert queued is not None
        queue.park(queued, ClusterEvent.POD_REMOVED)
        clock.now += 0.25
    queue.wake_pods(ClusterEvent.POD_REMOVED, "Test")
    assert [popped(queue) for _ in range(3)] == ["high", "low", None]
    assert queue.next_deadline() is None


def test_a_gated_pod_is_not_woken_in_place_of_an_earlier_pod_of_its_name() -> None:
    queue = SchedulingQueue(Clock())
    queue.add(info("a"))
    queue.park(queue.pop(), ClusterEvent.NODE_ADDED)
    queue.add(replace(info("a", gates=("wait",)), uid="other"))
    assert queue.next_deadline() is None
    queue.wake_pods(ClusterEvent.NODE_ADDED, "NodeAdd")
    assert {place for place in Place if queue.count_in(place)} == {Place.GATED}


def test_each_arrival_is_reported_with_its_cause() -> None:
    clock = Clock()
    queue = SchedulingQueue(clock)
    arrivals: list[str] = []
    queue.on_arrival = lambda place, cause: arrivals.append(f"{place} {cause}")
    queue.add(info("a"))
    queue.park(queue.pop(), ClusterEvent.NODE_ADDED)
    queue.wake_pods(ClusterEvent.NODE_ADDED, "NodeAdd")
    queue.retry_after_backoff(queue.pop())
    clock.now += 2
    queue.park(queue.pop(), NOTHING)
    clock.now += 300
    queue.pop()
    assert arrivals == [
        "active UnscheduledPodAdd",
        "unschedulable ScheduleAttemptFailure",
        "backoff NodeAdd",
        "active PopFromBackoffQ",
        "backoff ScheduleAttemptFailure",
        "active BackoffComplete",
        "unschedulable ScheduleAttemptFailure",
        "active UnschedulableTimeout",
    ]


def test_a_standby_that_never_pops_forgets_the_pods_that_have_left() -> None:
    queue = SchedulingQueue(Clock())
    queue.add(info("stays"))
    passing = info("passes")
    tracemalloc.start()
    try:
        for _ in range(5000):
            queue.add(passing)
            queue.delete(passing.key)
        kept_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kept_bytes < 100_000
    assert [popped(queue), popped(queue)] == ["stays", None]
