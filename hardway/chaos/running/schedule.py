"""Executes the steps of a scenario: chooses their targets, then injects, undoes and records each fault.

The schedule is independent of the load, which is either the built-in load (`running/runner.py`) or the user's
application (`hardway/application/run/runner.py`).
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field, replace

from apimachinery.errors import StatusError
from deploy.access.host import HOST_ERRORS
from hardway.chaos import targets
from hardway.chaos.catalogue import CLUSTER, MAINTENANCE
from hardway.chaos.checks.record import NOT_UNDONE, Run, Strike
from hardway.chaos.faults.fault import FaultError, NothingToBreak
from hardway.chaos.overlaps import Overlap
from hardway.chaos.running.maintenance.faults import Maintenance
from hardway.chaos.running.testbed import READY_TIMEOUT, Hosts, NotReady, Undo
from hardway.chaos.scenarios.schema import Moment, Step
from hardway.chaos.targets import CHOICE_TIMEOUT
from kubeclient.rest import ConnectionFailed

POLL = 0.1
OVERLAP_TIMEOUT, OVERLAP_POLL = 20.0, 0.25
INJECTING = (FaultError, *HOST_ERRORS, OSError, ValueError, StatusError, ConnectionFailed)
Say = Callable[[str], None]


def _no_target_message(step: Step) -> str:
    """Return the error message for a step that found no host in the required role, such as no leader."""
    role = step.target if targets.needs_leaders([step.target]) else step.values.get("from", step.target)
    return f"no host matched `{role}` within {CHOICE_TIMEOUT:g} s"


@dataclass
class Schedule:
    """Runs a scenario's fault steps on a testbed.

    `hold` waits while a fault is active, and returns whether its `until` condition came true.
    """

    testbed: Hosts
    run: Run
    say: Say
    hold: Callable[[Step, Strike], Awaitable[bool | None]]
    wait_for_moment: Callable[[Moment], Awaitable[None]] | None = None
    maintenance: Maintenance | None = None
    preferred_workers: Callable[[], set[str]] = set
    """Returns the workers that `any-worker` should prefer, since losing an empty worker tests nothing."""
    _maintenance_turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    @contextlib.asynccontextmanager
    async def prepared(self) -> AsyncIterator[None]:
        """Keep the scenario's `prepare` faults active during the block.

        After injecting a fault into each target, this waits until all etcd members are healthy.
        """
        async with contextlib.AsyncExitStack() as undo_stack:
            for index, planned in enumerate(self.run.scenario.prepare):
                step, chosen = await self.choose(planned, random.Random(self.run.seed), [])
                if not chosen:
                    raise NotReady(f"prepare[{index}]: {_no_target_message(step)}")
                for group in [chosen] if step.entry.target == CLUSTER else [(each,) for each in chosen]:
                    strike = Strike(index, step.fault, tuple(map(str, group)), time.monotonic())
                    strike.parameters = step.parameters
                    undo = await self._inject_when_free(step, group)
                    strike.began = time.monotonic()
                    if step.entry.lasting:
                        undo_stack.push_async_callback(undo)
                        strike.ended = math.inf
                        self.run.prepared.append(strike)
                    else:
                        await undo()
                    await self.wait_for(f"the members after {strike}", self.members_problem, READY_TIMEOUT)
            yield

    async def members_problem(self) -> str | None:
        """Describe the first unhealthy etcd member, or return None if all members are healthy."""
        for host in self.testbed.hosts("controller"):
            found = await self.testbed.member_problem(host)
            if found is not None:
                return f"{host}: {found}"
        return None

    async def wait_for(
        self, what: str, find_problem: Callable[[], Awaitable[str | None]], timeout: float
    ) -> None:
        """Poll until `find_problem` reports no problem by returning None. Raises NotReady on timeout."""
        deadline = time.monotonic() + timeout
        while (found := await find_problem()) is not None:
            if time.monotonic() > deadline:
                raise NotReady(f"timed out after {timeout:g} s waiting for {what}: {found}")
            await asyncio.sleep(self.run.scenario.work.probe_interval / 5)

    async def sleep_until(self, at: float) -> None:
        await asyncio.sleep(max(0.0, self.run.start + at - time.monotonic()))

    async def follow(self, index: int, step: Step) -> None:
        """Run one step of the schedule, with all its repetitions."""
        chance = random.Random(f"{self.run.seed}/{index}")
        struck: list[str] = []
        for number in range(step.times):
            await self.sleep_until(step.at + number * step.every)
            if step.moment and self.wait_for_moment:
                await self.wait_for_moment(step.moment)
            resolved, chosen = await self.choose(step, chance, struck)
            if chosen and step.fault in MAINTENANCE:
                struck += [target.host for target in chosen]
                await self.maintain(index, step, chosen)
                continue
            strike = Strike(index, step.fault, tuple(str(target) for target in chosen), time.monotonic())
            self.run.strikes.append(strike)
            struck += strike.hosts
            if chosen:
                strike.parameters = resolved.parameters
                await self.strike(step, strike, functools.partial(self.inject, resolved, chosen))
            elif step.optional:
                self.run.strikes.remove(strike)
            else:
                strike.began = strike.ended = strike.asked
                strike.error = _no_target_message(step)

    async def inject(self, step: Step, chosen: tuple[targets.Target, ...]) -> Undo:
        """Inject a fault on all its targets, and roll it back if it fails on any of them."""
        async with contextlib.AsyncExitStack() as undo_stack:
            for group in step.entry.groups(chosen):
                undo_stack.push_async_callback(await self._inject_when_free(step, group))
            return undo_stack.pop_all().aclose

    async def _inject_when_free(self, step: Step, group: tuple[targets.Target, ...]) -> Undo:
        """Inject a fault. If another fault is in its way, wait briefly, because that one may be ending."""
        deadline = time.monotonic() + OVERLAP_TIMEOUT
        while True:
            try:
                return await self.testbed.inject(step, group)
            except Overlap:
                if time.monotonic() > deadline:
                    raise
            await asyncio.sleep(OVERLAP_POLL)

    async def maintain(self, index: int, step: Step, chosen: tuple[targets.Target, ...]) -> None:
        """Run a rollout or drain step. These steps have no fixed duration, so they run one after another."""
        assert self.maintenance is not None
        names = list(map(str, chosen)) if step.fault == "drain" else [str(step.values.get("workload", "all"))]
        async with self._maintenance_turn:
            for name in names:
                strike = Strike(index, step.fault, (name,), time.monotonic())
                self.run.strikes.append(strike)
                await self.strike(step, strike, functools.partial(self.maintenance.inject, step, name))
                await self.maintenance.settle()

    async def choose(
        self, step: Step, chance: random.Random, struck: list[str]
    ) -> tuple[Step, tuple[targets.Target, ...]]:
        """Resolve a step's selectors, and return the step with `from` resolved, along with its targets.

        If a selector needs a leader, this waits for one. On timeout it returns no targets.
        """
        deadline = time.monotonic() + CHOICE_TIMEOUT
        leaders = targets.needs_leaders([step.target], step.values)
        while True:
            view = await self.testbed.view(leaders=leaders)
            faulty = [target for each in self.run.strikes if not each.undone for target in each.targets]
            choice = targets.Choice(view, chance, struck, faulty)
            if targets.split(step.target)[0] == "any-worker":
                preferred = sorted(self.preferred_workers().intersection(view.workers))
                view = replace(view, workers=tuple(preferred) or view.workers)
            try:
                chosen = targets.resolve(step.target, replace(choice, view=view), step.entry.only)
                peers = targets.resolve_peers(step.values, chosen, choice)
                return replace(step, values={**step.values, **peers}), chosen
            except targets.TargetError:
                if step.optional or time.monotonic() > deadline:
                    return step, ()
            await asyncio.sleep(POLL)

    async def strike(self, step: Step, strike: Strike, inject: Callable[[], Awaitable[Undo]]) -> None:
        """Inject a fault, wait, and undo it. An error is recorded, and does not end the run."""
        self.say(f"{strike.asked - self.run.start:6.1f} s  {self.run.describe(strike)}")
        undo: Undo | None = None
        try:
            undo = await inject()
            strike.began = time.monotonic()
            if step.duration is not None:
                strike.met = await self.hold(step, strike)
        except INJECTING as error:
            strike.error = f"{type(error).__name__}: {error}"
            strike.had_nothing_to_break = isinstance(error, NothingToBreak)
        finally:
            # Record the end before undoing, so that the checks cover only the time when the fault was active.
            strike.ended = time.monotonic()
            if undo is not None:
                await self.end(undo, strike)
            strike.began = strike.began or strike.ended
            strike.undone = time.monotonic()

    async def end(self, undo: Undo, strike: Strike) -> None:
        try:
            await undo()
        except INJECTING as error:
            strike.error = f"{NOT_UNDONE}: {type(error).__name__}: {error}"
