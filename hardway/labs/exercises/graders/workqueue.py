"""Grades the work queue exercise by observable behaviour only, so the queue may keep any internal state."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator
from typing import Any

from hardway.labs.exercises.cases import Case, combinations, expect, require, sequences
from kubeclient.workqueue import FailureLimiter, QueueShutDown, WorkQueue

TURNS = 6  # event loop iterations within which a woken worker must receive its key


class _CountingLoop(asyncio.SelectorEventLoop):
    """An event loop that counts the steps of all tasks, to detect a worker that polls instead of waiting."""

    steps = 0

    def call_soon(self, *arguments: Any, **options: Any) -> asyncio.Handle:  # type: ignore[override]
        self.steps += 1
        return super().call_soon(*arguments, **options)


async def _others_are_busy() -> bool:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, _CountingLoop)
    before = loop.steps
    await asyncio.sleep(0)
    return loop.steps > before + 1


class _Observer:
    """Calls the learner's work queue and tracks which keys it should hand to its workers."""

    def __init__(self) -> None:
        self.queue: WorkQueue[str] = WorkQueue()
        self.workers: list[asyncio.Task[None]] = []
        self.due: list[str] = []
        self.held: set[str] = set()
        self.added_while_held: set[str] = set()
        self.is_shut_down = False

    def perform(self, call: str) -> str:
        """Perform a call on the queue, and return the name of the lab rule that specifies its behaviour."""
        verb, _, key = call.partition(" ")
        if verb == "add":
            return self._add(key)
        if verb == "done":
            return self._done(key)
        if verb == "shut_down":
            self.is_shut_down = True
            self.queue.shut_down()
            return "shutdown"
        if verb == "cancel":
            self.workers.pop(0).cancel()
            return "wake-up"
        self._start_worker()
        return "in-order"

    def _start_worker(self) -> None:
        self.workers.append(asyncio.get_running_loop().create_task(self._get()))  # the runner cancels it

    def _add(self, key: str) -> str:
        self.queue.add(key)
        if self.is_shut_down:
            return "shutdown"
        if key in self.held:
            self.added_while_held.add(key)
            return "one-worker"
        if key in self.due:
            return "once"
        self.due.append(key)
        return "in-order"

    def _done(self, key: str) -> str:
        self.queue.done(key)
        self.held.discard(key)
        if key not in self.added_while_held:
            return "done"
        self.added_while_held.remove(key)
        self.due.append(key)
        return "no-lost-change"

    async def _get(self) -> None:
        try:
            key = await self.queue.get()
        except QueueShutDown:
            require("shutdown", self.is_shut_down and not self.due, "get raised QueueShutDown too early")
            return
        require("one-worker", key not in self.held, f"a second worker got {key!r}")
        require("wake-up", self.due, f"get returned {key!r}, though no key was queued")
        expect("in-order", "get", key, self.due.pop(0))
        self.held.add(key)

    async def check(self, rule: str) -> None:
        for _ in range(TURNS):
            await asyncio.sleep(0)
        errors = [worker.exception() for worker in self.workers if worker.done()]
        for error in filter(None, errors):
            raise error
        self.workers = [worker for worker in self.workers if not worker.done()]
        expect(rule, "len(queue)", len(self.queue), len(self.due))
        expect("done", "queue.idle", self.queue.idle, not self.due and not self.held)
        if self.workers:
            require("wake-up", not self.due, f"a worker still waits, though {self.due} is queued")
            require("shutdown", not self.is_shut_down, "a worker still waits")
            require("wake-up", not await _others_are_busy(), "an idle worker is polling instead of waiting")


def check_calls(calls: list[str]) -> None:
    """These calls are made on a new queue. Each `get` starts a new worker.
    `cancel` cancels the first waiting worker. No worker runs between calls that are joined by `+`.
    """

    async def play() -> None:
        observer = _Observer()
        for burst in calls:
            rules = [observer.perform(call) for call in burst.split(" + ")]
            await observer.check(rules[-1])

    with asyncio.Runner(loop_factory=_CountingLoop) as runner:
        runner.run(play())


def check_backoff(failures: int, base: float, maximum: float) -> None:
    """Key a fails `failures` times, once a second. Then key b fails, and a is forgotten and fails again."""
    limiter: FailureLimiter[str] = FailureLimiter(base=base, maximum=maximum)
    wanted = base
    for count in range(1, failures + 1):
        expect(
            "back-off", f"the delay after failure {count}", limiter.delay_after_failure("a", count), wanted
        )
        expect("back-off", "failures('a')", limiter.failures("a"), count)
        wanted = min(2 * wanted, maximum)
    expect("back-off", "the delay of b", limiter.delay_after_failure("b", failures), base)
    limiter.forget("a")
    expect("back-off", "the delay after forget", limiter.delay_after_failure("a", failures), base)


def check_overall_rate(keys: int, interval: float, base: float) -> None:
    """`keys` different keys fail, `interval` seconds apart, with maximum=1, rate=1 and burst=1."""
    limiter: FailureLimiter[int] = FailureLimiter(base=base, maximum=1, rate=1, burst=1)
    for key in range(keys):
        delay, wanted = limiter.delay_after_failure(key, key * interval), max(key * (1 - interval), base)
        require("overall-rate", math.isclose(delay, wanted), f"delay {key + 1}: {delay}, must be {wanted}")


def _prefixes(*stories: str) -> list[list[str]]:
    calls = [story.split(", ") for story in stories]
    return [story[:length] for story in calls for length in range(1, len(story) + 1)]


def plain_cases() -> Iterator[Case]:
    stories = _prefixes("add a, add a, get, done a, add a", "add a, add b, get, get", "get, add a")
    yield from combinations(check_calls, calls=stories)
    yield from combinations(check_backoff, failures=[1, 2, 3], base=[1.0], maximum=[100.0])


def edge_cases() -> Iterator[Case]:
    yield from combinations(check_calls, calls=sequences(["add a", "add b", "get", "done a", "shut_down"], 4))
    stories = _prefixes(
        "add a, get, add a, add a, done a, get, done a, get",
        "add a, get, add a, add b, done a, get, get",
        "add a, get, get, add a, done a",
        "add a, get, add a, done a, add a, done a, get",
        "add a, get, add a, shut_down, done a, get, get",
        "get, get + add a, add b",  # the new worker is faster than the woken one
        "get, get, get, add a + add b + add c",
        "get, get, add a + cancel",
        "get, get, add a + shut_down",
        "add b, add a, add c, add b, get, get, done a, add b, get, done b, get",
        "add a, add b, get, get, get, get, add a + add b, done b + done a",
        "get, get, cancel, add a",
    )
    yield from combinations(check_calls, calls=stories)
    yield from combinations(check_backoff, failures=[4, 1100], base=[0.5], maximum=[0.5, 3.0, 1e6])
    yield from combinations(check_overall_rate, keys=[3], interval=[0.0, 0.5, 2.0], base=[0.25, 1.0])
