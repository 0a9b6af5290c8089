"""The faults of the members. They follow from a seed, and sometimes two happen at a time.

Every fault is undone at its end, also if it is cancelled.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import random
import signal
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from etcdlite.client import EtcdClient, EtcdError
from etcdlite.wal.records import HEADER_BYTES
from hardway.chaos.faults.fault import Fault
from hardway.chaos.faults.linux import delay, disk, fsync, network
from tests.robustness.members import ETCD, Member
from tests.robustness.netns import DIES_WITH_US, PEER_PORT
from tests.robustness.pausing import paused

CTL_SECONDS = 15.0
CTL_ENVIRONMENT = {**os.environ, "ETCDCTL_API": "3"}
REPLACE_SECONDS = 60.0
AFTERMATH_SECONDS = 20.0  # a busy machine takes its time to stop a member whose disk has failed


@dataclass
class Targets:
    """The members under test, and those that may exit because of a current fault."""

    members: Sequence[Member]
    client: EtcdClient
    chance: random.Random
    report: Callable[[str], None]
    counts: Counter[str] = field(default_factory=Counter)
    frail: dict[str, float] = field(default_factory=dict)  # until when a bad disk explains a member's end

    def one(self) -> Member:
        """A random running member."""
        return self.chance.choice([member for member in self.members if member.running] or self.members)

    async def leader(self) -> Member:
        """The current leader, or any member if there is none."""
        for member in self.members:
            with contextlib.suppress(EtcdError):
                status = await self.client.status(member.url, timeout=0.5)
                if status.leader == status.header.member_id:
                    return member
        return self.one()

    async def victim(self) -> Member:
        """The leader in half of the cases, since its faults matter most; otherwise a random member."""
        return await self.leader() if self.chance.random() < 0.5 else self.one()

    def others(self, member: Member) -> list[str]:
        """Addresses of the other members."""
        return [other.host.address for other in self.members if other is not member]

    async def hold(self, low: float, high: float) -> None:
        """Wait for the duration of a fault."""
        await asyncio.sleep(self.chance.uniform(low, high))

    @contextlib.asynccontextmanager
    async def under(self, *faults: Fault) -> AsyncIterator[None]:
        """Apply these faults inside the block."""
        try:
            for fault in faults:
                await asyncio.to_thread(fault.apply)
            yield
        finally:
            for fault in faults:
                await asyncio.to_thread(fault.undo)


Strike = Callable[[Targets], Awaitable[None]]


async def kill(targets: Targets) -> None:
    """kill -9 of a random member, the leader, or all at once."""
    victims = list(targets.members) if targets.chance.random() < 0.3 else [await targets.victim()]
    await _restart(targets, victims, signal.SIGKILL)


async def power_cut(targets: Targets) -> None:
    """kill -9 of all members at once. Data that was only in memory is lost everywhere."""
    await _restart(targets, list(targets.members), signal.SIGKILL)


async def restart(targets: Targets) -> None:
    """Restart a member gracefully under load."""
    await _restart(targets, [await targets.victim()], signal.SIGTERM)


async def _restart(targets: Targets, victims: Sequence[Member], how: int) -> None:
    try:
        for member in victims:
            member.order_end(how)
        await asyncio.gather(*(asyncio.to_thread(member.end, how) for member in victims))
        await targets.hold(0, 3)
    finally:
        for member in victims:
            member.start()


async def torn_tail(targets: Targets) -> None:
    """kill -9, then add an unfinished record to the end of the log."""
    member = await targets.victim()
    if member.kind == ETCD:
        return await kill(targets)  # it reserves its segments beforehand: their end is not the log's
    await asyncio.to_thread(member.end, signal.SIGKILL)
    segments = sorted(member.data.rglob("*.wal"))
    if segments and member.torn != (segments[-1].name, segments[-1].stat().st_size):
        # Once only: a member repairs its log before it writes to it again; no crash tears a torn end.
        _begin_record(segments[-1], targets.chance)
        member.torn = (segments[-1].name, segments[-1].stat().st_size)
    await targets.hold(0, 2)
    member.start()
    return None


def _begin_record(segment: Path, chance: random.Random) -> None:
    """Append what a crash can leave after the last record: the beginning of another one, or zeros."""
    data = segment.read_bytes()
    first = data[: HEADER_BYTES + int.from_bytes(data[:4], "little")]
    end = 0
    while any(data[end : end + HEADER_BYTES]):  # reserved zeros may follow the records
        end += HEADER_BYTES + int.from_bytes(data[end : end + 4], "little")
    begun = first[: chance.randrange(1, len(first))]
    with segment.open("ab") as file:
        file.truncate(min(end, len(data)))
        file.write(begun if chance.random() < 0.5 else bytes(chance.randrange(1, 2000)))


async def pause(targets: Targets) -> None:
    """SIGSTOP. When the member resumes, its state is old and its clock has moved on."""
    member = await targets.victim()
    if not member.running:
        return
    try:
        async with targets.under(paused(member.pid)):
            await targets.hold(0.3, 6)
    except ProcessLookupError:
        # A second fault can kill it just now. An exit without such a cause is found by `Round._guard`.
        targets.report(f"  {member.name} exited before its pause")


async def partition(targets: Targets) -> None:
    """Separate one member from the others, and in half of the cases also from the clients."""
    member = await targets.victim()
    if targets.chance.random() < 0.5:
        fault = network.partitioned(member.host.network, peers=targets.others(member))
    else:
        fault = network.partitioned(member.host.network)
    async with targets.under(fault):
        await targets.hold(1, 7)


async def one_way(targets: Targets) -> None:
    """One member receives messages of the others but cannot send any, or the reverse."""
    member = await targets.victim()
    direction: network.Direction = targets.chance.choice(("in", "out"))
    async with targets.under(
        network.partitioned(member.host.network, peers=targets.others(member), direction=direction)
    ):
        await targets.hold(1, 7)


async def broken_link(targets: Targets) -> None:
    """Two members cannot connect on the peer port. The third one reaches both."""
    member = await targets.victim()
    other = targets.chance.choice(targets.others(member))
    async with targets.under(network.partitioned(member.host.network, peers=[other], ports=[PEER_PORT])):
        await targets.hold(1, 7)


async def loss(targets: Targets) -> None:
    """Lose some of the packets of all members."""
    percent = targets.chance.uniform(2, 20)
    async with targets.under(*(network.lossy(member.host.network, percent) for member in targets.members)):
        await targets.hold(2, 6)


async def latency(targets: Targets) -> None:
    """Delay every packet of one member or of all."""
    victims = targets.members if targets.chance.random() < 0.3 else [await targets.victim()]
    milliseconds = targets.chance.choice((5, 40, 200))
    async with targets.under(
        *(
            delay.delayed(
                member.host.network, milliseconds, milliseconds / 2, name=f"{os.getpid()}-{member.name}"
            )
            for member in victims
        )
    ):
        await targets.hold(2, 6)


async def narrow(targets: Targets) -> None:
    """Limit the bandwidth of one member."""
    member = await targets.victim()
    async with targets.under(
        network.throttled(member.host.network, targets.chance.choice((200, 1000, 4000)))
    ):
        await targets.hold(2, 6)


async def slow_disk(targets: Targets) -> None:
    """Delay fsync, on one member or on all."""
    seconds = targets.chance.choice((0.05, 0.3, 1.5))
    victims = targets.members if targets.chance.random() < 0.3 else [await targets.victim()]
    async with targets.under(*(fsync.slow_fsync(member.rule, seconds) for member in victims)):
        await targets.hold(1, 6)


async def failing_disk(targets: Targets) -> None:
    """Let fsync fail. The member must exit, because it cannot know what is on its disk."""
    member = await targets.victim()
    await _bad_disk(targets, member, fsync.failing_fsync(member.rule))


async def full_disk(targets: Targets) -> None:
    """Fill the disk completely."""
    member = await targets.victim()
    leave = targets.chance.choice((0, 0, 100_000))
    await _bad_disk(targets, member, disk.full(member.disk.resolve(), pid=os.getpid(), leave=leave))


async def _bad_disk(targets: Targets, member: Member, fault: Fault) -> None:
    targets.frail[member.name] = math.inf
    try:
        async with targets.under(fault):
            await targets.hold(1, 4)
    finally:
        targets.frail[member.name] = time.monotonic() + AFTERMATH_SECONDS


async def frozen_client(targets: Targets) -> None:
    """SIGSTOP of two clients while the member sends to them: one watches all keys, one saves a snapshot."""
    with tempfile.TemporaryDirectory() as folder:
        saving = ("snapshot", "save", str(Path(folder) / "snapshot"))
        with _asking(await targets.victim(), ("watch", "--prefix", ""), saving) as clients:
            await targets.hold(0.1, 0.6)
            async with targets.under(*(paused(client.pid) for client in clients)):
                await targets.hold(1, 6)


@contextlib.contextmanager
def _asking(member: Member, *commands: Sequence[str]) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Clients that run these commands of etcdctl. They are killed at the end."""
    quiet = subprocess.DEVNULL
    clients = [
        subprocess.Popen(
            [*DIES_WITH_US, *ctl(member, *command)], env=CTL_ENVIRONMENT, stdout=quiet, stderr=quiet
        )
        for command in commands
    ]
    try:
        yield clients
    finally:
        for client in clients:
            client.kill()
            client.wait()


async def transfer(targets: Targets) -> None:
    """Transfer the leadership."""
    leader, target = await targets.leader(), targets.one()
    listed = await etcdctl(leader, "member", "list")
    ids = [line.split(", ")[0] for line in listed.splitlines() if f", {target.name}, " in line]
    if ids and target is not leader:
        await etcdctl(leader, "move-leader", ids[0])


async def replace(targets: Targets) -> None:
    """Remove a member, delete its data, and add it again."""
    member = targets.one()
    helper = next(other for other in targets.members if other is not member)
    listed = await etcdctl(helper, "member", "list")
    ids = [line.split(", ")[0] for line in listed.splitlines() if f", {member.name}, " in line]
    if not ids or len(listed.splitlines()) < 3:
        return
    member.replacing = True
    try:
        await asyncio.to_thread(member.end, signal.SIGKILL)
        removed, added = await _remove_and_add(helper, member, ids[0])
        if removed:
            member.generation += 1
            member.state = "existing"
        targets.report(f"  replaced {member.name}: removed {removed}, added {added}")
        peers = [other for other in targets.members if other is not member]
        await _let_real_etcd_join(member, peers, targets.report)
    finally:
        member.replacing = False
    member.start()
    await _let_real_etcd_join(member, [member], targets.report)


async def _let_real_etcd_join(new: Member, asked: Sequence[Member], report: Callable[[str], None]) -> None:
    """Wait until each of `asked` lists the new member. etcdlite gets no such help.

    At its first start, the real etcd exits if a peer does not list it. That happens while the peer lags, or
    replays its log after the next fault.
    """
    if new.kind != ETCD:
        return
    deadline = time.monotonic() + REPLACE_SECONDS
    for member in asked:
        while new.peer_url not in await etcdctl(member, "member", "list"):
            if time.monotonic() >= deadline:
                report(f"  {member.name} does not list {new.name} after {REPLACE_SECONDS:.0f} s")
                return
            await asyncio.sleep(0.2)


async def _remove_and_add(helper: Member, member: Member, old_id: str) -> tuple[bool, bool]:
    """Ask `helper` for both changes. Returns for each if it was made in time."""
    removed = added = False
    deadline = time.monotonic() + REPLACE_SECONDS
    while not added and time.monotonic() < deadline:
        # A command that failed may have been carried out: what the members are says what is left to do.
        listed = await etcdctl(helper, "member", "list")
        removed = removed or (bool(listed) and old_id not in listed)
        added = removed and member.peer_url in listed
        if listed and not removed:
            await etcdctl(helper, "member", "remove", old_id)
        elif listed and not added:
            await etcdctl(helper, "member", "add", member.name, f"--peer-urls={member.peer_url}")
        await asyncio.sleep(0.2)
    return removed, added


def ctl(member: Member, *arguments: str) -> list[str]:
    """The command line of etcdctl for this member."""
    certificates = member.certificates
    return [
        "etcdctl",
        f"--endpoints={member.url}",
        f"--cacert={certificates.ca}",
        f"--cert={certificates.client}",
        f"--key={certificates.client_key}",
        *arguments,
    ]


async def etcdctl(member: Member, *arguments: str) -> str:
    """The output of etcdctl, or "" if it fails, which is normal during faults."""

    def run() -> str:
        with contextlib.suppress(subprocess.TimeoutExpired):
            done = subprocess.run(
                ctl(member, *arguments),
                env=CTL_ENVIRONMENT,
                capture_output=True,
                text=True,
                timeout=CTL_SECONDS,
                check=False,
            )
            if done.returncode == 0:
                return done.stdout
        return ""

    return await asyncio.to_thread(run)


STRIKES: dict[str, Strike] = {
    strike.__name__.replace("_", "-"): strike
    for strike in (
        kill,
        power_cut,
        restart,
        torn_tail,
        pause,
        partition,
        one_way,
        broken_link,
        loss,
        latency,
        narrow,
        slow_disk,
        failing_disk,
        full_disk,
        frozen_client,
        transfer,
        replace,
    )
}
SCENARIOS: dict[str, tuple[str, ...]] = {
    "all": tuple(STRIKES),
    "process": ("kill", "power-cut", "restart", "torn-tail", "pause", "frozen-client"),
    "network": ("partition", "one-way", "broken-link", "loss", "latency", "narrow", "transfer"),
    "disk": ("slow-disk", "failing-disk", "full-disk", "kill", "torn-tail"),
    "membership": ("replace", "transfer", "kill", "partition"),
    "calm": (),
    **{name: (name,) for name in STRIKES},
}


async def problem(targets: Targets, names: Sequence[str], gap: float, enough: asyncio.Event) -> None:
    """Run random faults until `enough` is set, with `gap` seconds between them on average."""
    while names:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(targets.chance.expovariate(1 / gap)):
                await enough.wait()
        if enough.is_set():
            return
        chosen = targets.chance.sample(names, 2 if targets.chance.random() < 0.2 and len(names) > 1 else 1)
        targets.report(f"  {' and '.join(chosen)}")
        targets.counts.update(chosen)
        async with asyncio.TaskGroup() as tasks:
            for name in chosen:
                tasks.create_task(_strike(targets, STRIKES[name]), name=name)


async def _strike(targets: Targets, strike: Strike) -> None:
    await strike(targets)


def leftovers(folder: Path) -> list[str]:
    """Rule files that a fault has not removed."""
    return [str(path) for path in folder.rglob("fsync-rule")]
