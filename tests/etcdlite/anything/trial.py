"""Random requests to one member, whose log is then applied by others.

The log also has entries that only older versions of etcdlite proposed. A second member applies it and crashes
often. A third gets a snapshot. All must keep running and have the same data.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final
from unittest import mock

from componentbase.grpcwire.server import Streaming, Unary
from componentbase.grpcwire.status import RpcError
from etcdlite.consensus.statemachine import Entry
from etcdlite.mvcc.errors import InternalError
from etcdlite.pb import internal_pb2, v3election_pb2, v3lock_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import auth
from etcdlite.server.context import Member, Settings
from etcdlite.server.grpcserver import methods
from etcdlite.server.readiness import Phase
from etcdlite.server.requests import Requests
from etcdlite.server.statemachine import Applied, EtcdStateMachine
from etcdlite.server.watch import WatchService
from etcdlite.steps import without_pauses
from tests.etcdlite.anything.messages import Messages, nested
from tests.etcdlite.server.fakes import FakeConsensus

Request = internal_pb2.InternalRaftRequest
_MODULES: Final = (rpc, v3election_pb2, v3lock_pb2)
_WAITING: Final = ("Campaign", "Lock", "Defragment")  # wait for other clients, or for the disk
_WRITES: Final = ("Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke", "Compact")


@dataclass(slots=True)
class ServerStream:
    """A client of the watch service. `messages` are its requests."""

    messages: asyncio.Queue[bytes | None] = field(default_factory=asyncio.Queue)
    metadata: tuple[tuple[str, str], ...] = ()
    common_name: str = ""
    has_capacity: bool = True
    on_capacity: Any = None
    heard: list[bytes] = field(default_factory=list)

    async def read(self) -> bytes | None:
        return await self.messages.get()

    def stop_reading(self) -> None:
        self.messages.put_nowait(None)

    def send(self, message: bytes) -> None:
        self.heard.append(message)

    async def write(self, message: bytes) -> None:
        self.send(message)


class Replica:
    """A state machine that can crash. It records the outcome of each entry."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.said: dict[int, tuple[int, bytes, type]] = {}
        self.state_machine = self._open()

    def _open(self) -> EtcdStateMachine:
        return EtcdStateMachine(
            self.folder / "db",
            quota_bytes=1 << 30,
            minimum_lease_ttl=2,
            on_applied=self.heard,
            monotonic=lambda: 0.0,
        )

    def heard(self, _id: int, outcome: Applied) -> None:
        """Record the outcome of an entry. It must be the same if the entry is applied again."""
        assert type(outcome.error) is not InternalError
        output = outcome.revision, outcome.body, type(outcome.error)
        assert self.said.setdefault(self.state_machine._index, output) == output, (
            "applied again, with another outcome"
        )

    def follow(self, log: list[Entry], rng: random.Random) -> None:
        """Apply the new entries of the log. Flush, compact or crash at random."""
        while self.state_machine.applied_index < len(log):
            start = self.state_machine.applied_index
            without_pauses(self.state_machine.apply(log[start : start + rng.choice((1, 10, 100))]))
            match rng.randrange(12):
                case 0:
                    self.state_machine._flush_now()
                case 1:
                    self.state_machine.store.compact_some(rng.choice((1, 1000)))
                case 2:
                    self.state_machine.backend.close()
                    self.state_machine = self._open()


async def _finish(work: Awaitable[None]) -> None:
    await work


def state(state_machine: EtcdStateMachine) -> dict[str, object]:
    """The data that all members must have in common."""
    while state_machine.store.compact_some(1000):
        pass
    state_machine._flush_now()
    tables = {
        name: state_machine.backend.rows(name)
        for name in ("lease", "alarm", "auth", "auth_user", "auth_role", "v2")
    }
    return {
        "meta": state_machine.backend.meta(),
        "keys": list(state_machine.backend.scan(0)),
        "found": list(filter(None, state_machine.store.view().scan(b"\0", b"\0"))),
        "leases": {id: state_machine.lessor.keys_of(id) for id in sorted(state_machine.lessor.ids())},
        "alarms": state_machine.alarms,
        "users": (
            state_machine.auth.enabled,
            state_machine.auth.revision,
            state_machine.auth.users,
            state_machine.auth.roles,
        ),
        **tables,
    }


class Trial:
    """`run` raises if a member stops, if a request has no valid response, or if members differ."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.rng = random.Random(seed)
        self.messages = Messages(self.rng)
        self.log: list[Entry] = []
        self.responses: Counter[str] = Counter()
        for name in ("leader", "follower", "joiner"):
            (folder / name).mkdir()
        self.leader, self.follower = Replica(folder / "leader"), Replica(folder / "follower")
        self.joiner = Replica(folder / "joiner")
        settings = Settings(request_timeout=30.0)
        self.requests = Requests(timeout=30.0, max_request_bytes=settings.max_request_bytes)
        self.leader.state_machine._on_applied = self._applied
        self.consensus = FakeConsensus(self._commit)
        self.requests.bind(self.consensus, started_ms=1)
        self.member = Member(settings, self.leader.state_machine, self.requests)
        self.requests.caller = self.member.caller
        self.member.identify(self.consensus.status())
        self.member.readiness.phase = Phase.SERVING
        self.watch = WatchService(self.member)

    def _applied(self, id: int, outcome: Applied) -> None:
        self.leader.heard(id, outcome)
        self.requests.resolve(id, outcome)

    def _commit(self, entries: list[Entry]) -> None:
        self.log += entries
        without_pauses(self.leader.state_machine.apply(entries))

    async def run(self, count: int) -> None:
        """Send `count` requests, then compare the members."""
        with (
            mock.patch.object(auth, "hash_password", lambda password: f"hash of {password}"),
            mock.patch.object(auth, "matches", lambda password, stored: stored == f"hash of {password}"),
        ):
            async with asyncio.TaskGroup() as tasks:
                state_machine = self.leader.state_machine
                parts = (
                    state_machine._flush_forever(),
                    state_machine._compact_forever(),
                    self.watch.run(),
                )
                background = [tasks.create_task(part) for part in parts]
                await self._request_everything(count)
                for task in background:
                    task.cancel()
        self._compare()

    async def _request_everything(self, count: int) -> None:
        table = methods(self.member, self.watch, None)
        types = {
            f"/{service.full_name}/{method.name}": getattr(module, method.input_type.name)
            for module in _MODULES
            for service in module.DESCRIPTOR.services_by_name.values()
            for method in service.methods
            if method.name not in _WAITING
        }
        paths = [path for path in types if isinstance(table[path], Unary)]
        weights = [10 if path.rpartition("/")[2] in _WRITES else 1 for path in paths]
        watching = table["/etcdserverpb.Watch/Watch"]
        assert isinstance(watching, Streaming)
        async with asyncio.TaskGroup() as tasks:
            client = ServerStream()
            watcher: asyncio.Task[None] = tasks.create_task(_finish(watching.handler(client)))
            for number in range(count):
                path = self.rng.choices(paths, weights)[0]
                await self._ask(table[path], path, self._message(types[path]))
                if self.rng.random() < 0.1:
                    self._commit_raw()
                if self.rng.random() < 0.01:
                    client.messages.put_nowait(self.messages.fill(rpc.WatchRequest()).SerializeToString())
                if number % 500 == 499:
                    self.follower.follow(self.log, self.rng)
            while not (client.messages.empty() or watcher.done()):  # noqa: ASYNC110
                await asyncio.sleep(0)
            watcher.cancel()
            self.responses["watch responses"] = len(client.heard)

    def _message(self, kind: Any) -> bytes:
        if kind is rpc.TxnRequest and self.rng.random() < 0.02:
            innermost = self.messages.fill(rpc.TxnRequest(), 2).SerializeToString()
            return nested(innermost, self.rng.choice((1, 5, 40, 47, 48, 49, 50, 51, 60)))
        return bytes(self.messages.fill(kind()).SerializeToString())

    async def _ask(self, method: Any, path: str, message: bytes) -> None:
        try:
            async with asyncio.timeout(20):
                await method.handler(message, ServerStream())
        except RpcError as error:
            assert "internal error" not in error.text, (path, error)
            self.responses[error.code.name] += 1
        else:
            self.responses[path.rpartition("/")[2]] += 1

    def _commit_raw(self) -> None:
        """Append a request that no client can send, or one that undoes an earlier request (users, alarms)."""
        raw: Any
        match self.rng.randrange(4):
            case 0:
                raw = Request(auth_disable=rpc.AuthDisableRequest(), internal=True)
            case 1:
                raw = Request(alarm=rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE), internal=True)
            case _:
                raw = Request(id=1 << 63)
                kinds: Sequence[Any] = Request.DESCRIPTOR.oneofs_by_name["request"].fields
                kind = self.rng.choice(kinds)
                getattr(raw, kind.name).SetInParent()
                self.messages.fill(getattr(raw, kind.name), 6)
                if kind.name == "v2":
                    raw.v2.method = self.rng.choice(("PUT", "PUT", "POST", "DELETE", "SYNC", raw.v2.method))
        self.consensus.log.append(raw.SerializeToString())
        self.consensus.commit()

    def _compare(self) -> None:
        self.follower.follow(self.log, self.rng)
        assert self.follower.said == self.leader.said
        wanted = state(self.leader.state_machine)
        snapshot = self.leader.state_machine.snapshot_reader()
        self.joiner.state_machine.prepare_snapshot(snapshot.index, snapshot.term, snapshot.chunks)()
        for each in (self.follower, self.joiner):
            found = state(each.state_machine)
            assert [name for name in wanted if found[name] != wanted[name]] == []
        self.close()

    def close(self) -> None:
        """Close the members' files."""
        for each in (self.leader, self.follower, self.joiner):
            each.state_machine.backend.close()


def run(seed: int, folder: Path, count: int) -> Counter[str]:
    """Run one trial. Returns the number of responses of each type."""
    trial = Trial(seed, folder)
    asyncio.run(trial.run(count))
    return trial.responses
