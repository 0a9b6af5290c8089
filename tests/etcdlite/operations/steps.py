"""What the operator does, and what must hold afterwards.

Members stay down or cut off over many steps. The operator brings them back only when a change needs them.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from etcdlite.client import EtcdClient, EtcdError
from etcdlite.tools.restore import Layout, Restore, restore
from hardway.simulation.machine import patches
from hardway.simulation.machine.processes import Machine
from tests.etcdlite.operations.cluster import Member

HOSTS = tuple("abcdef")
STEPS = 14
PATIENCE = 3.0  # seconds until the operator brings all members back
RECOVERY = 20.0  # seconds in which a majority must serve again

log = logging.getLogger(__name__)


class Operator:
    """One run."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.random = machine.timeline.random("operator")
        self.members: list[Member] = []
        self.former: dict[str, Member] = {}  # by host: removed, or left behind by a restore
        self.acknowledged: dict[bytes, bytes] = {}
        self.done: list[str] = []
        self._numbers = itertools.count(1)
        self._known_ids: set[int] = set()
        self.flags: dict[str, object] = {
            "heartbeat-interval": 200,
            "snapshot-count": self.random.choice((5, 20, 10_000)),
            "snapshot-catchup-entries": self.random.choice((1, 10)),
            "strict-reconfig-check": self.random.choice(("true", "false")),
            "max-learners": len(HOSTS),
        }
        for number, host in enumerate(HOSTS, start=1):
            machine.add_host(host, f"10.0.0.{number}")

    async def play(self) -> None:
        await self.found(self.random.choice((1, 3, 3, 3, 5)))
        changes = (self.add, self.promote, self.remove, self.replace, self.change_address, self.move_leader)
        faults = (self.stop, self.crash_soon, self.partition, self.bring_back, self.start_twice)
        async with asyncio.TaskGroup() as tasks:
            writers = [tasks.create_task(self._write()) for _ in range(2)]
            while len(self.done) < STEPS:
                step = self.random.choice((*changes, *faults) * 3 + (self.restore,))
                await step(self.random.choice(self.members))
                await asyncio.sleep(self.random.choice((0, 0, 0.05, 0.5, 2)))
                if self.random.random() < 0.3:
                    await self.check_majority_serves()
            for writer in writers:
                writer.cancel()
        await self.check_restart_of_all()

    async def _write(self) -> None:
        while True:
            key = b"%d" % next(self._numbers)
            value = key * self.random.choice((1, 300))
            acknowledged = self.acknowledged  # a restore meanwhile takes this write back
            with contextlib.suppress(EtcdError):
                await self._any_member().call("KV/Put", seconds=1, key=key, value=value)
                acknowledged[key] = value
            await asyncio.sleep(self.random.uniform(0, 0.8))

    def _note(self, step: str, member: Member) -> None:
        log.info("== %s %s", step, member.name)
        self.done.append(step)

    def _healthy(self) -> list[Member]:
        return [each for each in self.members if each.is_running and not each.partition]

    def _voters(self) -> list[Member]:
        return [each for each in self.members if not each.is_learner]

    def _any_member(self) -> Member:
        return self.random.choice([each for each in self._voters() if each.is_running] or self.members)

    def _new_member(self, host: str) -> Member:
        if host in self.former:
            self.former[host].kill()
            self.former.pop(host).reconnect()
        data_dir = self.machine.hosts[host].disk.root / f"data-{next(self._numbers)}"
        return Member(self.machine, host, data_dir, dict(self.flags))

    def _bring_all_back(self) -> None:
        for member in self.members:
            if not member.has_log() and member.flags["initial-cluster-state"] == "existing":
                member.set_initial_cluster(self.members, "existing")  # its first start is still to come
            member.reconnect()
            member.start()

    async def _insist(self, attempt: Callable[[], Awaitable[Any]], done_if: str = "") -> Any:
        """Repeat a call. The error `done_if` shows that an earlier attempt has taken effect."""
        began = time.monotonic()
        while True:
            try:
                return await attempt()
            except EtcdError as error:
                if done_if and f"{done_if} (" in str(error):
                    return None
                assert time.monotonic() < began + PATIENCE + 2 * RECOVERY, f"it still fails: {error}"
            if time.monotonic() > began + PATIENCE:
                self._bring_all_back()
            await asyncio.sleep(0.3)

    async def _ask(self, method: str, done_if: str = "", **fields: Any) -> Any:
        return await self._insist(lambda: self._any_member().call(method, **fields), done_if)

    # -- changes

    async def found(self, size: int) -> None:
        self.members = [self._new_member(host) for host in HOSTS[:size]]
        await self._start_founders()

    async def _start_founders(self) -> None:
        for member in self.members:
            member.set_initial_cluster(self.members, "new")
            member.start()
        for member in self.members:
            status = await self._insist(lambda member=member: member.call("Maintenance/Status"))
            member.id = status.header.member_id
            self._known_ids.add(member.id)

    async def add(self, _: Member) -> None:
        free = sorted(set(HOSTS) - {each.name for each in self.members})
        if free:
            member = await self.join(self.random.choice(free), as_learner=self.random.random() < 0.5)
            self._note("add", member)

    async def join(self, host: str, *, as_learner: bool) -> Member:
        new = self._new_member(host)
        new.is_learner = as_learner

        async def attempt() -> int:
            # After a lost response, there may be no majority to ask until the new member runs.
            for server in filter(None, (each.server for each in self.members)):
                for added in server.consensus.status().members.keys() - self._known_ids:
                    return added
            asked = self._any_member()
            return (
                await asked.call("Cluster/MemberAdd", peerURLs=[new.peer_url], isLearner=as_learner)
            ).member.ID

        new.id = await self._insist(attempt)
        self._known_ids.add(new.id)
        self.members.append(new)
        new.set_initial_cluster(self.members, "existing")
        new.start()
        return new

    async def promote(self, _: Member) -> None:
        for member in self.members:
            if member.is_learner:
                self._note("promote", member)
                await self._ask("Cluster/MemberPromote", "can only promote a learner member", ID=member.id)
                member.is_learner = False

    async def remove(self, member: Member, step: str = "remove") -> None:
        if self._voters() == [member]:
            return
        self._note(step, member)
        member.is_removed = True
        await self._ask("Cluster/MemberRemove", "member not found", ID=member.id)
        self.members.remove(member)
        self.former[member.name] = member

    async def replace(self, member: Member) -> None:
        await self.remove(member, "replace")
        if member.is_removed:
            await self.join(member.name, as_learner=self.random.random() < 0.5)

    async def change_address(self, member: Member) -> None:
        self._note("change address", member)
        port = 3000 + next(self._numbers)
        await self._ask("Cluster/MemberUpdate", ID=member.id, peerURLs=[f"http://{member.name}:{port}"])
        member.peer_port = port
        if member.is_running:
            await member.terminate()
            member.start()

    async def move_leader(self, member: Member) -> None:
        for each in self._healthy():
            if each is not member and each.server and each.server.consensus.status().is_leader:
                self._note("move leader", member)
                with contextlib.suppress(EtcdError):
                    await each.call("Maintenance/MoveLeader", targetID=member.id)

    async def restore(self, member: Member) -> None:
        """Members on the other hosts go on running, and call the new ones at their old addresses."""
        self._note("restore", member)
        saved = dict(self.acknowledged)
        snapshot = self.machine.folder / "snapshot.db"
        snapshot.write_bytes(await self._insist(self._save_snapshot))
        self.acknowledged = saved
        self.former |= {each.name: each for each in self.members}
        self.members = [
            self._new_member(host) for host in self.random.sample(HOSTS, self.random.choice((1, 3)))
        ]
        options: dict[str, Any] = {
            "initial_cluster": {each.name: [each.peer_url] for each in self.members},
            "initial_cluster_token": f"restore-{next(self._numbers)}",
            "layout": self.random.choice(list(Layout)),
        }
        for each in self.members:
            restore(Restore(snapshot=snapshot, data_dir=each.data_dir, name=each.name, **options))
        await self._start_founders()

    async def _save_snapshot(self) -> bytes:
        async with EtcdClient([self._any_member().client_url], timeout=2) as client:
            await client.range(b"health")  # only a member that is up to date responds
            return await client.snapshot()

    # -- faults

    async def stop(self, member: Member) -> None:
        self._note("stop", member)
        if self.random.random() < 0.5:
            await member.terminate()
        else:
            self.random.choice((member.kill, member.lose_power))()

    async def crash_soon(self, member: Member) -> None:
        """It may hit the next step."""
        self._note("crash soon", member)
        asyncio.get_running_loop().call_later(self.random.uniform(0, 0.1), member.lose_power)

    async def partition(self, member: Member) -> None:
        self._note("partition", member)
        member.cut_off(HOSTS)

    async def bring_back(self, _: Member) -> None:
        away = [each for each in (*self.members, *self.former.values()) if each not in self._healthy()]
        if away:
            member = self.random.choice(away)
            self._note("bring back", member)
            member.reconnect()
            member.start()

    async def start_twice(self, member: Member) -> None:
        await asyncio.sleep(0.1)  # after a crash that is due
        if member.server is None:
            return
        self._note("start twice", member)
        other_ports = {f"listen-{kind}-urls": f"http://{member.name}:0" for kind in ("peer", "client")}
        process, second = member.spawn(**self.random.choice(({}, other_ports)))
        await asyncio.sleep(0.2)
        assert second.done() and "in use by another process" in str(second.exception())
        process.kill()

    # -- checks

    async def check_majority_serves(self) -> None:
        """If most voters can meet, each of them serves, whatever it has missed."""
        deadline = time.monotonic() + RECOVERY
        for member in self._voters():
            while member in self._majority() and not await member.serves():
                assert time.monotonic() < deadline, f"{member.name} does not serve"
                await asyncio.sleep(0.3)

    def _majority(self) -> list[Member]:
        present = [each for each in self._healthy() if not each.is_learner and each.has_log()]
        return present if 2 * len(present) > len(self._voters()) else []

    async def check_restart_of_all(self) -> None:
        """Each member starts with its own flags, and its first response has every acknowledged write."""
        await asyncio.sleep(0.1)  # after a crash that is due
        for member in self.members:
            if not member.has_log():
                await self._insist(lambda member=member: member.call("Maintenance/Status"))
        log.info("== restart all")
        for member in self.members:
            self.random.choice((member.kill, member.lose_power))()
            if member.has_log():
                member.flags["initial-cluster-state"] = self.random.choice(("new", "existing"))
        self._bring_all_back()
        for member in self.former.values():
            member.reconnect()
            member.start()
        for content in await asyncio.gather(*(member.content() for member in self.members)):
            lost = [key for key, value in self.acknowledged.items() if content.get(key) != value]
            assert not lost, f"acknowledged writes are lost: {lost}"
        listed = (await self._ask("Cluster/MemberList", linearizable=True)).members
        found = {(each.ID, each.name, *each.peerURLs, each.isLearner) for each in listed}
        expected = {(each.id, each.name, each.peer_url, each.is_learner) for each in self.members}
        assert found == expected, f"the members differ: {found ^ expected}"
        await self._check_former_members_get_nothing()

    async def _check_former_members_get_nothing(self) -> None:
        await self._ask("KV/Put", key=b"last")
        await asyncio.sleep(1)
        for member in self.former.values():
            server = member.server
            assert server is None or not server.state_machine.store.index.modified(b"last")


class _Log(logging.Handler):
    def __init__(self, machine: Machine, *, shown: bool) -> None:
        super().__init__()
        self._machine = machine
        self._shown = shown
        self.tracebacks: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        process = self._machine.current
        if record.exc_info and process.alive:
            self.tracebacks.append(self.format(record))
        if self._shown and process.alive:
            print(f"{self._machine.timeline.now:8.3f} {process.host.name:4} {self.format(record)}")


def run(
    seed: int, script: Callable[[Operator], Awaitable[None]] = Operator.play, *, logs: bool = True
) -> Operator:
    """Raises what has gone wrong."""
    with tempfile.TemporaryDirectory() as folder:
        machine = Machine(seed, Path(folder))
        operator = Operator(machine)
        handler = _Log(machine, shown=logs)
        with patches.applied(machine), patches.Patcher() as patcher:
            patches.observe(patcher, handler, lambda request: None)
            machine.run(lambda: script(operator))
    assert not handler.tracebacks, handler.tracebacks[0]
    return operator
