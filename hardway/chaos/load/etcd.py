"""The test load on etcd, which runs inside the cluster's network as `python -m hardway.chaos.load.etcd`.

On SIGTERM it writes one JSON file with the history of its calls and its watch, samples of the members'
status, and the changes to the namespace's pods in etcd. A simulation runs `Load` directly, without a
subprocess.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import random
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from componentbase import linux
from componentbase.backoff import Backoff
from deploy.system import namespaces
from etcdlite.client import (
    EtcdClient,
    EtcdError,
    WatchBroken,
    prefix_end,
)
from hardway.chaos.checks.etcd.history import Batch, Call, Event, History, Watch, to_json
from hardway.chaos.checks.etcd.model import Compare, Get, Put, Request
from hardway.chaos.load import recording

REQUEST_TIMEOUT = 8.0
WRITER_TIMEOUT = 2.0
WRITER_PAUSE = 1.0
CONNECT_TIMEOUT = 60.0
SAMPLE_INTERVAL = 0.25
CATCH_UP = 60.0
LOG_INTERVAL = 60.0  # API servers compact history after five minutes, so read the log more often


@dataclass(frozen=True)
class Plan:
    """The settings of the etcd test load.

    The load writes keys under `prefix`, and watches the pod keys under `pods`.
    """

    prefix: str
    pods: str
    clients: int
    keys: int
    pause: float
    seed: int
    sample_interval: float = SAMPLE_INTERVAL
    writes_to_each: bool = False  # each member gets a `Writer`


@dataclass
class Recorder:
    """Collects what all etcd clients observe. Times are CLOCK_MONOTONIC, which all local processes share."""

    calls: list[Call] = field(default_factory=list)
    batches: list[Batch] = field(default_factory=list)
    samples: list[tuple[float, str, int, int, int]] = field(default_factory=list)
    bindings: list[tuple[int, str, str]] = field(default_factory=list)


class Client:
    """An etcd test client that sends random requests, one at a time."""

    def __init__(self, name: str, plan: Plan, recorder: Recorder, etcd: EtcdClient) -> None:
        self.name, self.plan, self.recorder, self.etcd = name, plan, recorder, etcd
        self.recording = recording.RecordingClient(name, etcd, recorder.calls, REQUEST_TIMEOUT)
        self.random = random.Random(f"{plan.seed}/{name}")
        self.keys = [f"{plan.prefix}k{number}" for number in range(plan.keys)]
        self.known: dict[str, int] = {}
        self.count = 0

    async def run(self, stop: asyncio.Event) -> None:
        """Send requests until `stop` is set, backing off after failures."""
        backoff = Backoff(0.02, 0.5)
        while not stop.is_set():
            if await self.step():
                backoff.reset()
                await asyncio.sleep(self.plan.pause * self.random.uniform(0.5, 1.5))
            else:
                await asyncio.sleep(backoff.next())

    async def step(self) -> bool:
        """Send one random request, and return False if it failed."""
        key, dice = self.random.choice(self.keys), self.random.random()
        if dice < 0.45:
            return await self.put(key)
        if dice < 0.75:
            return await self.get(key)
        if dice < 0.92:
            return await self.swap(key)
        return await self.pair(*self.random.sample(self.keys, 2))

    def fresh(self) -> str:
        """Return a unique value that has not been written before."""
        self.count += 1
        return f"{self.name}-{self.count}"

    async def put(self, key: str) -> bool:
        return await self._call_and_remember(key, Request((Put(key, self.fresh()),)))

    async def get(self, key: str) -> bool:
        return await self._call_and_remember(key, Request((Get(key),)))

    async def swap(self, key: str) -> bool:
        """Put a key if it is unchanged since this client last saw it, or else read it (compare-and-swap)."""
        unchanged = Compare(key, "mod", "=", self.known.get(key, 0))
        return await self._call_and_remember(
            key, Request((Put(key, self.fresh()),), (unchanged,), (Get(key),))
        )

    async def pair(self, one: str, other: str) -> bool:
        """Put two keys in one transaction."""
        value = self.fresh()
        return await self.recording.call(Request((Put(one, value), Put(other, value)))) is not None

    async def _call_and_remember(self, key: str, request: Request) -> bool:
        """Read or write one key, and remember its revision for the next compare-and-swap.

        Returns True if the call succeeded.
        """
        response = await self.recording.call(request)
        if response is None:
            return False
        [found] = response.results
        if not isinstance(found, tuple):  # it was a put
            self.known[key] = response.revision
        elif found:
            self.known[key] = found[0].mod or 0
        else:
            self.known[key] = 0
        return True


class Reader(Client):
    """A test client that only reads, always from the same etcd member.

    Its reads must be correct even while that member is affected by a fault.
    """

    async def step(self) -> bool:
        return await self.get(self.random.choice(self.keys))


class Writer(Client):
    """A client that only writes to one etcd member, at a fixed rate.

    It shows whether etcd accepts writes, even when all other clients are waiting for a failed member or are
    too slow.
    """

    async def run(self, stop: asyncio.Event) -> None:
        self.recording.timeout = WRITER_TIMEOUT
        while not stop.is_set():
            await self.put(self.random.choice(self.keys))
            await asyncio.sleep(WRITER_PAUSE)


async def follow(
    etcd: EtcdClient, prefix: str, start: int, take: Callable[[Any], None], done: Callable[[], bool]
) -> None:
    """Watch a prefix from revision `start` until `done` returns True, and pass every batch to `take`.

    A broken watch resumes where it ended, or after the compacted revisions. The checker detects any gap.
    """
    backoff, following = Backoff(0.05, 0.5), start
    while not done():
        with contextlib.suppress(WatchBroken, EtcdError):
            watch = etcd.watch(
                prefix.encode(), prefix_end(prefix.encode()), start_revision=following, prev_kv=False
            )
            async with watch:
                async for batch in watch:
                    if batch.compacted:
                        following = batch.compacted
                        break
                    take(batch)
                    following = max(following, batch.revision + 1) if batch.events else following
                    backoff.reset()
                    if done():
                        return
        await asyncio.sleep(backoff.next())


async def sample(plan: Plan, recorder: Recorder, host: str, url: str, etcd: EtcdClient) -> None:
    """Periodically record one etcd member's role, term and applied index, until cancelled."""
    numbers: tuple[int, int, int]
    while True:
        try:
            status = await etcd.status(url, timeout=1.0)
            numbers = (
                int(status.leader == status.header.member_id),
                status.raftTerm,
                status.raftAppliedIndex,
            )
            if not status.leader:
                numbers = (-1, status.raftTerm, status.raftAppliedIndex)  # running, but without a leader
        except EtcdError:
            numbers = (-2, 0, 0)  # no response
        recorder.samples.append((time.monotonic(), host, *numbers))
        await asyncio.sleep(plan.sample_interval)


def binding(event: Any) -> tuple[int, str, str] | None:
    """Return (revision, pod UID, node name) from an etcd watch event for a pod.

    Returns None if the pod was deleted or is not bound to a node.
    """
    if event.type:
        return None
    pod = json.loads(event.kv.value)
    node = (pod.get("spec") or {}).get("nodeName")
    return (event.kv.mod_revision, pod["metadata"]["uid"], node) if node else None


class Load:
    """Runs all etcd clients. `members` maps each host to its URL, and `connect` creates a client for URLs."""

    def __init__(
        self, plan: Plan, members: Mapping[str, str], connect: Callable[[list[str]], EtcdClient]
    ) -> None:
        self.plan = plan
        self.members = members
        self.connect = connect
        self.log: list[Event] = []
        self.logged = 0  # the log is complete up to this revision
        self.ready = asyncio.Event()
        self.recorder = Recorder()
        self.stop = asyncio.Event()
        self.progress = asyncio.Event()
        self.reached = 0
        self.final = 0

    def etcd(self, first: int = 0, *, only: bool = False) -> EtcdClient:
        """Create an etcd client for all members that tries the member at index `first` first.

        If `only` is set, the client connects to that member alone.
        """
        urls = list(self.members.values())
        urls = urls[first % len(urls) :] + urls[: first % len(urls)]
        return self.connect(urls[:1] if only else urls)

    def take_batch(self, batch: Any) -> None:
        self.reached = max(self.reached, batch.revision)
        events = tuple(recording.event(event) for event in batch.events)
        self.recorder.batches.append(Batch(time.monotonic(), batch.revision, events))
        self.progress.set()

    def take_pods(self, batch: Any) -> None:
        found = (binding(event) for event in batch.events)
        self.recorder.bindings += [one for one in found if one is not None]

    async def run(self) -> History:
        """Run the etcd load until `stop` is set, and return its recorded history.

        At the end, this reads every key once more, lets the watch catch up, and fetches the change log.
        """
        async with contextlib.AsyncExitStack() as stack:
            watcher = await stack.enter_async_context(self.etcd(1))
            base = (await watcher.range(self.plan.prefix.encode(), timeout=30.0)).header.revision
            self.logged = base
            async with asyncio.TaskGroup() as background:
                watching = [
                    background.create_task(self.keep_reading_log(watcher)),
                    background.create_task(
                        follow(watcher, self.plan.prefix, base + 1, self.take_batch, self.caught_up)
                    ),
                    background.create_task(
                        follow(watcher, self.plan.pods, base + 1, self.take_pods, lambda: False)
                    ),
                    *[
                        background.create_task(sample(self.plan, self.recorder, host, url, watcher))
                        for host, url in self.members.items()
                    ],
                ]
                await self.work(stack)
                await self.wait_caught_up(watcher)
                for task in watching:
                    task.cancel()
            await self.read_log(watcher, self.final)
            with contextlib.suppress(EtcdError):  # leftover keys are harmless
                await watcher.delete(self.plan.prefix.encode(), prefix_end(self.plan.prefix.encode()))
        return self.history(base)

    def caught_up(self) -> bool:
        return bool(self.final) and self.reached >= self.final

    async def work(self, stack: contextlib.AsyncExitStack) -> None:
        clients: list[Client] = []
        for number in range(self.plan.clients):
            etcd = await stack.enter_async_context(self.etcd(number))
            clients.append(Client(f"c{number}", self.plan, self.recorder, etcd))
        for number, host in enumerate(self.members):
            etcd = await stack.enter_async_context(self.etcd(number, only=True))
            clients.append(Reader(f"reader of {host}", self.plan, self.recorder, etcd))
            if self.plan.writes_to_each:
                clients.append(Writer(f"writer of {host}", self.plan, self.recorder, etcd))
        # Connect one client at a time, because many simultaneous handshakes would fail on a busy machine.
        for client in clients:
            with contextlib.suppress(EtcdError):
                await client.etcd.range(client.keys[0].encode(), timeout=CONNECT_TIMEOUT)
        self.ready.set()
        async with asyncio.TaskGroup() as working:
            for client in clients:
                working.create_task(client.run(self.stop), name=client.name)
        # Record the final value of every key as a read, which must reflect every acknowledged write.
        for key in clients[0].keys:
            await clients[0].get(key)
        # Make one last write. The watch has caught up once it has delivered this revision.
        await clients[0].put(clients[0].keys[0])

    async def wait_caught_up(self, etcd: EtcdClient) -> None:
        reply = await etcd.range(self.plan.prefix.encode(), prefix_end(self.plan.prefix.encode()))
        self.final = max((found.mod_revision for found in reply.kvs), default=0)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CATCH_UP):
                while not self.caught_up():
                    await self.progress.wait()
                    self.progress.clear()

    async def keep_reading_log(self, etcd: EtcdClient) -> None:
        while True:
            await asyncio.sleep(LOG_INTERVAL)
            await self.read_log(etcd, self.reached)

    async def read_log(self, etcd: EtcdClient, revision: int) -> None:
        """Append the changes to the load's keys, up to `revision`, to the recorded change log.

        The changes are fetched by watching from the last logged revision.
        """

        def take(batch: Any) -> None:
            # A concurrent call may already have logged some of these events.
            events = [recording.event(event) for event in batch.events if event.kv.mod_revision > self.logged]
            if events:
                self.log += events
                self.logged = events[-1].revision

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CATCH_UP):
                await follow(etcd, self.plan.prefix, self.logged + 1, take, lambda: self.logged >= revision)

    def history(self, base: int) -> History:
        prefix = self.plan.prefix
        watch = Watch(
            name="watch",
            key=prefix,
            end=prefix_end(prefix.encode()).decode(),
            start=base + 1,
            batches=tuple(self.recorder.batches),
            complete=self.final,
        )
        return History(
            calls=self.recorder.calls,
            watches=[watch],
            log=self.log,
            base=base,
            final=self.final,
            whole=False,
        )


def prefix_of(namespace: str) -> str:
    """Return the prefix of the etcd keys that a run's clients write."""
    return f"/hardway-chaos/{namespace}/"


def _parse(argv: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    for name in ("namespace", "pki", "out"):
        parser.add_argument(f"--{name}", required=True)
    parser.add_argument("--member", action="append", required=True, help="host=url")
    parser.add_argument("--plan", type=json.loads, required=True, help="the fields of `Plan`, as JSON")
    return parser.parse_args(argv)


async def _run_until_terminated(load: Load) -> History:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, load.stop.set)
    async with asyncio.TaskGroup() as group:
        running = group.create_task(load.run(), name="load")
        await load.ready.wait()
        print("ready", flush=True)
    return running.result()


def main(argv: Sequence[str]) -> int:
    """Run the etcd load and write its result file.

    The network namespace must be entered before any thread or gRPC channel exists.
    """
    given = _parse(argv)
    # If the parent died before this call, printing `ready` will fail, which also ends the load.
    linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    namespaces.enter_network(given.namespace)
    pki = Path(given.pki)

    def connect(urls: list[str]) -> EtcdClient:
        return EtcdClient(
            urls, ca=pki / "etcd-ca.pem", cert=pki / "etcd-client.pem", key=pki / "etcd-client-key.pem"
        )

    members = dict(pair.split("=", 1) for pair in given.member)
    load = Load(Plan(**given.plan), members, connect)
    history = asyncio.run(_run_until_terminated(load))
    document = {
        "history": to_json(history),
        "samples": load.recorder.samples,
        "bindings": load.recorder.bindings,
    }
    Path(given.out).write_text(json.dumps(document))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
