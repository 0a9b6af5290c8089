"""Real members in one process, with loopback TCP, a temporary directory, and a list as the state machine."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any
from unittest import mock

from componentbase import virtualtime
from etcdlite.consensus import bootstrap, peerport
from etcdlite.consensus.config import ConsensusConfig
from etcdlite.consensus.node import Consensus
from etcdlite.consensus.statemachine import Entry, SnapshotSource
from etcdlite.steps import Steps
from tests.support.polling import poll_async
from tests.support.ports import free_port

FAST = {"heartbeat_interval": 0.02, "election_timeout": 0.2}


class ListMachine:
    """The applied data in order. It survives a restart of the member, as if every apply were synced."""

    def __init__(self) -> None:
        self.applied_index = self.applied_term = 0
        self.data: list[bytes] = []
        self.waiting: dict[bytes, asyncio.Future[None]] = {}
        self.installed = self.size = 0
        self.hold_durable: int | None = None

    @property
    def durable_index(self) -> int:
        """The applied index, unless a test holds it back."""
        return self.applied_index if self.hold_durable is None else self.hold_durable

    def apply(self, entries: Sequence[Entry]) -> Steps[None]:
        """Append the data, and wake its waiter."""
        for entry in entries:
            if entry.index > self.applied_index:
                assert entry.index == self.applied_index + 1
                self.applied_index, self.applied_term = entry.index, entry.term
                if entry.data:
                    self.data.append(entry.data)
                    future = self.waiting.pop(entry.data, None)
                    if future is not None and not future.done():
                        future.set_result(None)
        yield from ()

    def snapshot_reader(self) -> SnapshotSource:
        """All data, each item with its length in front."""

        def chunks(data: list[bytes]) -> Iterator[bytes]:
            for item in data:
                yield len(item).to_bytes(4, "big") + item

        return SnapshotSource(self.applied_index, self.applied_term, chunks(list(self.data)))

    def prepare_snapshot(self, index: int, term: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        """The function that replaces all data."""
        data = [chunk[4:] for chunk in chunks]

        def switch() -> None:
            self.data = data
            self.applied_index, self.applied_term = index, term
            self.installed += 1

        return switch


class Harness:
    """Members by name. `start` and `stop` can be repeated; state machines and directories stay."""

    def __init__(self, folder: Path, size: int, **options: Any) -> None:
        self.folder, self.options = folder, {**FAST, **options}
        self._server_tls = self.options.pop("peer_server_tls", None)
        scheme = "https" if self._server_tls else "http"
        self.cluster = {f"m{n}": [f"{scheme}://127.0.0.1:{free_port()}"] for n in range(size)}
        self.machines = {name: ListMachine() for name in self.cluster}
        self.members: dict[str, Consensus] = {}
        self._runs: dict[str, asyncio.Task[None]] = {}

    def start(self, *names: str) -> None:
        """Start the named members, or all."""
        for name in names or self.cluster:
            config = ConsensusConfig(
                name=name,
                data_dir=self.folder / name,
                initial_cluster=self.cluster,
                advertise_client_urls=[f"http://{name}"],
                **self.options,
            )
            self.members[name] = member = Consensus(config, self.machines[name])
            loop = asyncio.get_running_loop()
            self._runs[name] = loop.create_task(self._run(member), name=name)

    async def _run(self, member: Consensus) -> None:
        config = member.config
        async with peerport.opened(config.initial_cluster[config.name], self._server_tls) as port:
            try:
                await member.open(await bootstrap.find(config, port))
                await member.run(port)
            finally:
                # asyncio's server leaks a connection that it has accepted in the turn before it closes.
                await virtualtime.running_clock().settle()

    async def stop(self, *names: str) -> None:
        """Stop the named members, or all."""
        for name in names or list(self._runs):
            run = self._runs.pop(name)
            run.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await run
            del self.members[name]

    async def ended(self, name: str) -> BaseException | None:
        """Wait until the member stops by itself. Returns the reason."""
        async with asyncio.timeout(5):
            await asyncio.wait({self._runs[name]})
        return self._runs.pop(name).exception()

    async def leader(self) -> str:
        """Wait for a leader that all running members know."""

        def agreed() -> bool:
            leaders = {member.status().leader_id for member in self.members.values()}
            return len(leaders) == 1 and leaders != {0}

        await self.until(agreed)
        (leader,) = {member.status().leader_id for member in self.members.values()}
        return next(name for name, member in self.members.items() if member.member_id == leader)

    async def followers(self) -> list[str]:
        """The running members except the leader."""
        leader = await self.leader()
        return [name for name in self.members if name != leader]

    async def put(self, name: str, data: bytes, seconds: float = 5) -> None:
        """Propose at a member and wait until that member has applied it."""
        future = asyncio.get_running_loop().create_future()
        self.machines[name].waiting[data] = future
        await self.members[name].propose(data, future.done, timeout=seconds)
        async with asyncio.timeout(seconds):
            await future

    async def until(self, condition: Callable[[], bool], seconds: float = 10) -> None:
        """Wait until `condition` is true."""
        await poll_async(condition, seconds)

    async def settled(self) -> None:
        """True if all running members have applied the same entries."""
        machines = [self.machines[name] for name in self.members]
        await self.until(lambda: len({state_machine.applied_index for state_machine in machines}) == 1)


@contextlib.asynccontextmanager
async def running(folder: Path, size: int, **options: Any) -> AsyncIterator[Harness]:
    """Run a cluster. It stops at the end of the block."""
    harness = Harness(folder, size, **options)
    harness.start()
    try:
        yield harness
    finally:
        await harness.stop()


def run(test: Callable[[], Awaitable[None]]) -> None:
    """Run an asynchronous test with a deadline."""

    async def bounded() -> None:
        async with asyncio.timeout(30):
            await test()

    # Raft's promises have a clock of their own, which must follow the virtual time too.
    with mock.patch("etcdlite.consensus.config.microseconds", lambda: int((1 + time.monotonic()) * 1e6)):
        virtualtime.run(bounded())
