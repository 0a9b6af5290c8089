"""Runs scenarios on one side, as many at once as their settings allow."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import time
import zlib
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from apimachinery import objects as o
from kubeclient.resources import NAMESPACES, NODES
from kubeclient.rest import RestClient
from tests.apiserver import devserver
from tests.real.control import manifests, metrics, steps
from tests.real.control.cache import Cache
from tests.real.control.kubelet import Kubelet
from tests.real.control.paths import Target
from tests.real.control.plane import Daemons
from tests.real.control.session import SHARED, Failed, Session
from tests.real.control.tables import Scenario, Step

TIMEOUT = 60.0
CONCURRENCY = 40
START_TIMEOUT = 180.0


@dataclass
class Result:
    name: str
    failure: str = ""
    seconds: float = 0.0
    output: list[str] = field(default_factory=list)
    events: list[str] = field(default_factory=list)


class Barrier:
    """Stops or starts a daemon once all scenarios of a batch have come to that step, or have finished."""

    def __init__(self, daemons: Daemons, parties: int) -> None:
        self._daemons, self._parties = daemons, parties
        self._waiting: list[tuple[str, str, asyncio.Event]] = []

    async def control(self, verb: str, daemon: str) -> None:
        self._waiting.append((verb, daemon, done := asyncio.Event()))
        self._release()
        await done.wait()

    def leave(self) -> None:
        self._parties -= 1
        self._release()

    def _release(self) -> None:
        if self._waiting and len(self._waiting) == self._parties:
            verb, daemon, _ = self._waiting[0]
            (self._daemons.stop if verb == "stop" else self._daemons.start)(daemon)
            while self._waiting:
                self._waiting.pop()[2].set()


def batches(scenarios: Sequence[Scenario]) -> list[list[Scenario]]:
    """The scenarios that can run together. Those with long waits come first.

    The others are shuffled, because one controller sends its events one at a time.
    """
    found: dict[tuple[object, ...], list[Scenario]] = {}
    for each in sorted(scenarios, key=lambda s: (-_longest_wait(s), zlib.crc32(s.name.encode()))):
        settings = json.dumps([each.manager, each.scheduler], sort_keys=True)
        key = (settings, each.name if each.alone else "", _deletes_a_namespace(each), *each.daemon_steps)
        found.setdefault(key, []).append(each)
    return [found[key] for key in sorted(found)]


def _deletes_a_namespace(scenario: Scenario) -> bool:
    """Such scenarios run apart from the others.

    The real controller sends more than 100 requests for a namespace, one after another, and may need several
    passes. On an API server that is busy with a full batch, one pass takes more than a minute.
    """
    return any(step.verb == "delete" and step.target.startswith("Namespace/") for step in scenario.steps)


def _longest_wait(scenario: Scenario) -> float:
    return sum(step.options.get(key, 0) for step in scenario.steps for key in ("within", "after", "for"))


class Runner:
    def __init__(self, cache: Cache, daemons: Daemons, timeout: float) -> None:
        self.cache, self.daemons, self.timeout = cache, daemons, timeout
        self._numbers = itertools.count(1)

    async def run(self, scenarios: Sequence[Scenario], done: Callable[[Result], None]) -> None:
        async def one(scenario: Scenario, barrier: Barrier, slots: asyncio.Semaphore) -> None:
            async with slots:
                done(await self._play(scenario, barrier))

        for batch in batches(scenarios):
            await self.prepare(batch[0])
            barrier = Barrier(self.daemons, len(batch))
            slots = asyncio.Semaphore(len(batch) if batch[0].daemon_steps else CONCURRENCY)
            async with asyncio.TaskGroup() as group:
                for scenario in batch:
                    group.create_task(one(scenario, barrier, slots))
            if exited := self.daemons.exited():
                raise RuntimeError(f"exited during {batch[0].name}: {', '.join(exited)}")

    async def session(self, pool: str | None, barrier: Barrier | None = None) -> Session:
        """A new namespace. The pool "" is that of the namespace."""
        name = f"ns{next(self._numbers):05}"
        control = (barrier or Barrier(self.daemons, 1)).control
        session = Session(self.cache, name, name if pool == "" else pool, self.timeout, control)
        await self.cache.client.create(NAMESPACES, {"metadata": {"name": name}})
        account = Target.parse("ServiceAccount/default")
        if not await session.wait(lambda: session.find(account), START_TIMEOUT):
            raise RuntimeError("the controller manager creates no service account")
        return session

    async def prepare(self, first: Scenario) -> None:
        """Start the daemons, and wait until they work. Only a scenario that is alone has no shared node."""
        self.daemons.configure(first.manager, first.scheduler)
        shared = self.cache.informers["Node"].store.get(SHARED)
        if first.alone and shared:
            await self.cache.client.delete(NODES, SHARED)
        elif not first.alone and not shared:
            size = {"cpu": 10000, "memory": "10Ti", "pods": 10000}
            node = manifests.node(SHARED, SHARED, size, o.format_time(time.time()))
            await self.cache.client.create(NODES, node)
            session = await self.session(SHARED)
            await steps.perform(session, Step("create", "Pod/first", None, {}))
            await session.wait(lambda: session.find(Target.parse("Pod node=*")), self.timeout)
            await steps.clean_up(session)

    async def _play(self, scenario: Scenario, barrier: Barrier) -> Result:
        own_nodes = any(step.verb == "nodes" for step in scenario.steps)
        session = await self.session(None if scenario.alone else "" if own_nodes else SHARED, barrier)
        result, began = Result(scenario.name, output=session.output), time.monotonic()
        for kind in (k for step in scenario.steps if step.verb == "order" for k in step.target.split(",")):
            await self.cache.watch(kind)
        for number, step in enumerate(scenario.steps, 1):
            try:
                is_for_side = step.options.get("side", self.daemons.side) == self.daemons.side
                if is_for_side and step.options.get("since", 0) <= self.daemons.minor:
                    await steps.perform(session, step)
                await session.wait(lambda: True)
            except Exception as error:
                reason = str(error) if isinstance(error, Failed) else repr(error)
                failure = f"step {number}, {step.verb} {step.target}: {json.dumps(step.body)}\n  {reason}"
                result.failure = failure.replace(session.namespace, "$ns")
                break
        result.seconds, result.events = time.monotonic() - began, steps.event_lines(session)
        await steps.clean_up(session)
        barrier.leave()
        return result


@contextlib.asynccontextmanager
async def started(side: str, server: devserver.Running, timeout: float = TIMEOUT) -> AsyncIterator[Runner]:
    daemons = Daemons(side, server)
    try:
        async with RestClient.from_kubeconfig(server.admin) as client, asyncio.TaskGroup() as tasks:
            cache = Cache(client, tasks)
            await cache.discover()
            for kind in ("Pod", "Node", "Event", "ServiceAccount"):
                await cache.watch(kind)
            kubelet = tasks.create_task(Kubelet(cache).run())
            adapter = tasks.create_task(
                metrics.run(client, server.inventory.directory, ready := asyncio.Event())
            )
            await ready.wait()
            yield Runner(cache, daemons, timeout)
            adapter.cancel()
            kubelet.cancel()
            cache.stop()
    finally:
        daemons.stop("manager", "scheduler")


def run(
    side: str,
    scenarios: Sequence[Scenario],
    folder: Path,
    done: Callable[[Result], None],
    timeout: float = TIMEOUT,
) -> None:
    """Start a control plane with its logs in `folder`, and call `done` with each result."""

    async def main(server: devserver.Running) -> None:
        async with started(side, server, timeout) as runner:
            await runner.run(scenarios, done)

    with devserver.running(folder) as server:
        asyncio.run(main(server))
