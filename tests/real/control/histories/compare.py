"""Runs a history on both sides in lockstep, and shrinks one that ends differently."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from apimachinery import errors
from apimachinery import objects as o
from kubeclient.resources import STATEFULSETS
from tests.apiserver import devserver
from tests.real.control import runner, steps, tables
from tests.real.control.histories import generate, snapshot
from tests.real.control.histories.generate import Action, Row
from tests.real.control.plane import minor_of
from tests.real.control.session import SHARED, Failed, Session

CONCURRENCY = 25
QUIET = 2.0
"""Seconds without a change after which equal sides are at rest. The real Job controller waits for 1 s."""
SETTLED = 20.0
"""Seconds without a change after which unequal sides will stay so."""
NUDGED = ("PodDisruptionBudget", "StatefulSet", "DaemonSet")
"""Their real controllers do not watch all that they read, and notice it at the object's next change."""
BEFORE_37 = ("--feature-gates=MaxUnavailableStatefulSet=false",)
"""The flags that make our side update StatefulSets as the real controller did before 1.37."""


@dataclass
class Difference:
    """The steps up to the difference, how many actions they were, and the unequal kinds on each side."""

    rows: list[Row]
    length: int
    ours: snapshot.Snapshot
    real: snapshot.Snapshot

    def scenario(self, name: str) -> str:
        """A scenario that expects what the real controllers did."""
        rows = [*self.rows, *({f"keep {kind}": items} for kind, items in self.real.items())]
        lines = [yaml.safe_dump(row, default_flow_style=True, width=10**6, sort_keys=False) for row in rows]
        ours = yaml.safe_dump(self.ours, default_flow_style=True, width=10**6, sort_keys=False)
        return f"{name}:\n" + "".join(f"- {line}" for line in lines) + f"# ours: {ours}"


async def _perform(session: Session, rows: Sequence[Row]) -> None:
    """A step may be refused, as an eviction is. If only one side refuses it, the states will differ."""
    for step in tables.parse("", list(rows)).steps:
        with contextlib.suppress(Failed):
            await steps.perform(session, step)


async def _nudge(session: Session) -> None:
    patch = {"metadata": {"annotations": {"sync": str(time.time())}}}
    for kind in NUDGED:
        for obj in list(session.view.objects[kind].values()):
            with contextlib.suppress(errors.StatusError):
                await session.cache.client.patch(
                    await session.cache.watch(kind), o.name(obj), patch, o.namespace(obj)
                )


async def _complete_updates(session: Session) -> bool:
    """Complete the finished updates under OnDelete, as the real controller does from 1.37. True if any."""
    has_written = False
    for stateful_set in list(session.view.objects["StatefulSet"].values()):
        status = o.status(stateful_set)
        counts = {status.get(name, 0) for name in ("replicas", "readyReplicas", "updatedReplicas")}
        is_finished = counts == {o.replicas(stateful_set)}
        is_on_delete = o.dig(stateful_set, "spec", "updateStrategy", "type") == "OnDelete"
        if is_on_delete and is_finished and status.get("currentRevision") != status.get("updateRevision"):
            completed = o.with_status(stateful_set, {**status, "currentRevision": status["updateRevision"]})
            with contextlib.suppress(errors.StatusError):
                await session.cache.client.update(STATEFULSETS, completed, subresource="status")
                has_written = True
    return has_written


async def _drain_budgets(session: Session) -> None:
    """One worker serves all budgets, and may be far behind. It has caught up once it has synced a new one."""
    probe = "PodDisruptionBudget/probe"
    synced = {f"expect {probe}": {"status.observedGeneration": 1}, "within": 180}
    await _perform(session, [{f"create {probe}": None}, synced, {f"delete {probe}": None}])


async def _rest(ours: Session, real: Session, minor: int) -> tuple[snapshot.Snapshot, snapshot.Snapshot]:
    """Wait until both sides rest, and return their states."""
    began, nudges = time.monotonic(), 2
    while True:
        quiet = time.monotonic() - max(began, ours.view.last_change, real.view.last_change)
        if quiet < QUIET:
            await asyncio.sleep(QUIET - quiet)
            continue
        if minor < 37 and await _complete_updates(real):
            await asyncio.sleep(QUIET)
        left, right = (snapshot.take(each.view.objects, each.namespace) for each in (ours, real))
        behind = any(snapshot.is_behind(each.view.objects) for each in (ours, real))
        if (
            (left == right and not behind)
            or (quiet > SETTLED and not behind)
            or time.monotonic() - began > 10 * SETTLED
        ):
            return left, right
        if nudges and not behind:
            nudges -= 1
            await _nudge(real)
            if left["PodDisruptionBudget"] != right["PodDisruptionBudget"]:
                await asyncio.gather(_drain_budgets(ours), _drain_budgets(real))
        await asyncio.sleep(1.0)


async def play(runners: Sequence[runner.Runner], actions: Sequence[Action]) -> Difference | None:
    own_nodes = any("nodes" in row for action in actions for row in action.rows)
    ours, real = [await each.session("" if own_nodes else SHARED) for each in runners]
    done: list[Row] = []
    try:
        for number, action in enumerate(actions, 1):
            if not (rows := snapshot.rows_of(action, real.view.objects, real.namespace)):
                continue
            await asyncio.gather(_perform(ours, rows), _perform(real, rows))
            left, right = await _rest(ours, real, runners[1].daemons.minor)
            done += rows
            if kinds := [kind for kind in left if left[kind] != right[kind]]:
                return Difference(done, number, {k: left[k] for k in kinds}, {k: right[k] for k in kinds})
            done.append(
                {
                    "keep Pod": [
                        {k: v for k, v in pod.items() if k in snapshot.SELECTING and v is not None}
                        for pod in right["Pod"]
                    ]
                }
            )
        return None
    finally:
        await asyncio.gather(steps.clean_up(ours), steps.clean_up(real))


async def shrink[T](items: Sequence[T], fails: Callable[[Sequence[T]], Awaitable[bool]]) -> list[T]:
    """Leave out items, except the first, as long as the rest still fails."""
    kept = list(items)
    for position in reversed(range(1, len(kept))):
        if await fails(shorter := kept[:position] + kept[position + 1 :]):
            kept = shorter
    return kept


@dataclass
class Outcome:
    """`difference` is a scenario if the sides differ twice. `raced` is one if they differed only once."""

    seed: int
    difference: str = ""
    raced: str = ""


async def check(runners: Sequence[runner.Runner], seed: int, *, shrinking: bool) -> Outcome:
    actions, name = generate.history(seed), f"seed-{seed}"
    if (first := await play(runners, actions)) is None:
        return Outcome(seed)
    if (found := await play(runners, actions)) is None:
        return Outcome(seed, raced=first.scenario(name))

    async def fails(shorter: Sequence[Action]) -> bool:
        nonlocal found
        found = (again := await play(runners, shorter)) or found
        return again is not None

    if shrinking:
        await shrink(actions[: found.length], fails)
    return Outcome(seed, found.scenario(name))


def run(
    seeds: Iterable[int], folder: Path, done: Callable[[Outcome], None], *, shrinking: bool = True
) -> None:
    """Start both sides with their logs in `folder`, and call `done` for each seed."""
    flags = BEFORE_37 if minor_of("real") < 37 else ()

    async def one(runners: Sequence[runner.Runner], slots: asyncio.Semaphore, seed: int) -> None:
        async with slots:
            done(await check(runners, seed, shrinking=shrinking))

    async def main(servers: Sequence[devserver.Running]) -> None:
        async with runner.started("ours", servers[0]) as ours, runner.started("real", servers[1]) as real:
            for each, manager in ((ours, flags), (real, ())):
                await each.prepare(tables.Scenario("", (), manager=manager))
                await asyncio.gather(*map(each.cache.watch, snapshot.FIELDS))
            slots = asyncio.Semaphore(CONCURRENCY)
            await asyncio.gather(*(one((ours, real), slots, seed) for seed in seeds))

    with (
        devserver.running(folder / "ours", overrides=flags) as ours,
        devserver.running(folder / "real") as real,
    ):
        asyncio.run(main([ours, real]))
