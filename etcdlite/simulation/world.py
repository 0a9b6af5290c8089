"""A simulated cluster in one thread: virtual time, an unreliable network, and disks that lose unsynced data.

Everything follows from the seed. The engines, the Raft core, the log on disk and the encoding of messages are
the real ones. Only what is between the engines and the hardware is simulated.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from etcdlite.consensus import wire
from etcdlite.consensus.engine import DiskJob, Engine, EngineConfig
from etcdlite.consensus.errors import BadChange
from etcdlite.consensus.membership import ChangeKind, Member, MemberChange, Membership
from etcdlite.consensus.statemachine import Entry as Applied
from etcdlite.raft import messages as m
from etcdlite.raft.node import ProposalRefused
from etcdlite.raft.state import RaftConfig
from etcdlite.raft.types import NodeId, Role
from etcdlite.simulation.rules import Rules
from etcdlite.simulation.statemachine import SimMachine
from etcdlite.wal.codec import Metadata
from etcdlite.wal.log import OutOfSpace
from etcdlite.wal.memory import Crash, MemoryDisk

CLUSTER = 7
SHOWN_MESSAGES = 20  # after a failure
TICK = 10.0  # milliseconds of virtual time


@dataclass
class NetworkFaults:
    """The behaviour of the network, as probabilities and milliseconds."""

    drop: float = 0.02
    duplicate: float = 0.02
    slow: float = 0.05
    delay: float = 2.0
    cut: set[tuple[int, int]] = field(default_factory=set)  # (from, to) that hear nothing


class Clock:
    """The clock of a member. It is up to a tenth too fast or too slow, and it can be stopped."""

    def __init__(self, world: World) -> None:
        self._world, self._rate = world, world.more.uniform(0.9, 1.1)
        self._shown, self._since = world.more.uniform(0, 1e6), world.now

    def read(self) -> int:
        """The microseconds since a fixed moment."""
        return int(self._shown + max(0.0, self._world.now - self._since) * 1000 * self._rate)

    def stop(self, duration: float) -> None:
        """Stop the clock for some milliseconds."""
        self._shown, self._since = self.read(), max(self._since, self._world.now) + duration


class SimMember:
    """One machine. Its disk and its state machine survive the process."""

    def __init__(self, world: World, node: NodeId, bootstrap: Membership | None) -> None:
        self.world, self.id = world, node
        self.disk = MemoryDisk()
        self.state_machine = SimMachine(world.rng, lambda entry: world.applied(self, entry))
        self.state_machine.pauses = world.draw_pauses
        self.engine: Engine | None = None
        self.life = 0  # number of the process; events of a dead one are void
        self.clock = Clock(world)
        self.frozen_until = 0.0
        self._catching_up = 0  # the process whose timer for a catch-up runs
        self._going_on = 0  # the process whose next step of applying is scheduled
        self.waiting: set[bytes] = set()  # proposals whose proposer is connected here
        self.reads: dict[int, int] = {}  # context -> index that the response must reach
        self.config = EngineConfig(
            metadata=Metadata(CLUSTER, node),
            raft=RaftConfig(
                id=node,
                random=world.rng.randrange,
                election_ticks=world.election_ticks,
                pre_vote=world.pre_vote,
                max_append_bytes=200,
                max_inflight=4,
                max_apply_bytes=100,
                clock=self.clock.read,
                lease=world.lease,
                lease_reads=True,
            ),
            bootstrap=bootstrap,
            snapshot_count=world.rng.choice((5, 20, 1000)),
            catch_up_entries=world.rng.choice((0, 5)),
            segment_bytes=world.rng.choice((500, 2000, 1 << 20)),
            log_bytes=world.rng.choice((3000, 1 << 25)),
        )

    def start(self) -> None:
        """Start the process. It can crash during the start."""
        self.life += 1
        try:
            self.engine = Engine(self.config, self.disk, self.state_machine)
        except OutOfSpace:
            self.world.at(TICK, lambda: self.start() if self.engine is None else None)
            return
        except Crash, OSError:
            self.end()
            return
        self.world.rules.opened(self)
        self.advance()

    def end(self, *, power: bool | None = None) -> None:
        """Kill the process. With `power` the whole machine loses power; without a value this is random."""
        self.engine = None
        self.life += 1
        self.waiting.clear()
        self.reads.clear()
        if power is None:
            power = self.world.rng.random() < 0.5
        if power:
            self.disk.crash(self.world.rng)
        else:
            self.disk.exit()
        self.state_machine.crash()

    def takes_snapshots(self) -> bool:
        """True if the process is running and not frozen."""
        return self.engine is not None and self.world.now >= self.frozen_until

    def act(self, action: Callable[[Engine], None]) -> None:
        """Run an action on the running process, then let it advance. It can crash at any step."""
        if self.engine is None:
            return
        if self.world.now < self.frozen_until:
            self.world.later(self.frozen_until - self.world.now, self, action)
            return
        try:
            action(self.engine)
            self.advance()
        except Crash:
            self.end()

    def advance(self) -> None:
        """Let the engine advance, and do what it requests."""
        if self.engine is None:
            return  # it has just exited
        effects = self.engine.advance()
        for response in effects.reads:
            self.world.rules.read_returned(
                self, response.context, response.index, self.reads.pop(response.context, 0)
            )
        for message in effects.messages:
            self.world.rules.sent(self, message)
            self.world.send(self, message)
        if effects.job is not None:
            if effects.job.write is not None:
                self.world.rules.written(self, effects.job.write)
            delay = self.world.rng.expovariate(1 / self.world.disk_delay)
            job = effects.job
            self.world.later(delay, self, lambda engine: self._work(job))
        if self.engine.node.may_stall() and self._catching_up != self.life:
            self._catching_up = self.life
            self.world.later(self.world.rests.uniform(0, TICK), self, self._catch_up)
        if effects.has_more and self._going_on != self.life:
            self._going_on = self.life
            self.world.later(self.world.steps.uniform(0, 2), self, self._go_on)
        self.world.rules.check(self)

    def _go_on(self, engine: Engine) -> None:
        self._going_on = 0

    def _catch_up(self, engine: Engine) -> None:
        self._catching_up = 0
        engine.node.send_deferred()

    def _work(self, job: DiskJob) -> None:
        assert self.engine is not None
        try:
            job.run()
        except OutOfSpace:
            self.engine.node.transfer_to_best_follower()
            self.world.later(TICK, self, lambda _: self._work(job))
            return
        except OSError:
            self.end(power=False)
            self.world.at(TICK, lambda: self.start() if self.engine is None else None)
            return
        if job.write is not None:
            self.world.rules.synced(self, job.write)
        self.world.later(self.world.rng.expovariate(2), self, lambda engine: engine.complete_job(job))


class World:
    """The cluster and its clock."""

    def __init__(self, seed: int, *, size: int | None = None, nervous: bool = False) -> None:
        self.rng = random.Random(seed)
        self.more = random.Random(-1 - seed)  # for clocks and newer faults: the others keep their course
        self.steps = random.Random(f"steps {seed}")
        self._large_entries = self.steps.choice((0.0, 0.02, 0.1))  # their share
        self.rests = random.Random(f"rests {seed}")
        self.resting = self.rests.choice(
            (0.0, 0.5, 0.95)
        )  # how often members report that they have no clients
        # Long enough for an election and a write. Nervous clusters have none: promises delay elections.
        self.lease = 0 if nervous else 60_000
        self.now = 0.0
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._order = itertools.count()
        # Nervous clusters elect more often, slow disks widen the gap between saying and knowing.
        self.election_ticks = 2 if nervous else self.rng.choice((3, 10))
        self.pre_vote = not nervous and self.rng.random() < 0.6
        self.disk_delay: float = self.rng.choice((1, 1, 20))
        self.network = NetworkFaults()
        self.order_delay = 0.0  # of a leader's order to campaign
        self.rules = Rules()
        self._delivered: deque[tuple[float, bytes]] = deque(maxlen=SHOWN_MESSAGES)
        self._proposals = itertools.count(1)
        self._contexts = itertools.count(1)
        size = size or self.rng.choice((3, 3, 5))
        first = Membership({i: Member(i, peer_urls=(f"http://{i}:1",)) for i in range(1, size + 1)})
        self.members = {i: SimMember(self, NodeId(i), first) for i in range(1, size + 1)}
        for member in self.members.values():
            member.start()
            self._tick(member)

    def draw_pauses(self) -> int:
        """How often the applying of one entry pauses."""
        return self.steps.randint(1, 30) if self.steps.random() < self._large_entries else 0

    def describe(self) -> str:
        """The last messages that have arrived, and where each member stands now."""
        lines = [f"{time:9.1f} ms  {wire.decode_message(encoded)}"[:200] for time, encoded in self._delivered]
        for member in self.members.values():
            if member.engine is None:
                lines.append(f"member {member.id}: down")
                continue
            raft = member.engine.node.raft
            log = f"last entry {raft.log.last} of term {raft.log.term(raft.log.last)}"
            role = f"{raft.role.name.lower()} in term {raft.term}"
            lines.append(f"member {member.id}: {role}, {log}, committed {raft.log.committed}")
        return "\n".join(lines)

    # -- time ------------------------------------------------------------------------------------------------

    def at(self, delay: float, action: Callable[[], None]) -> None:
        """Run `action` after `delay` milliseconds."""
        heapq.heappush(self._events, (self.now + delay, next(self._order), action))

    def later(self, delay: float, member: SimMember, action: Callable[[Engine], None]) -> None:
        """Run `action` after a delay, if the same process is still running."""
        life = member.life
        self.at(delay, lambda: member.act(action) if member.life == life else None)

    def run(self, duration: float) -> None:
        """Let time pass."""
        end = self.now + duration
        while self._events and self._events[0][0] <= end:
            self.now, _, action = heapq.heappop(self._events)
            action()
        self.now = end

    def _tick(self, member: SimMember) -> None:
        if member.engine is not None:
            member.engine.node.set_resting(self.rests.random() < self.resting)
        member.act(lambda engine: engine.node.tick())
        self.at(TICK * self.rng.uniform(0.8, 1.2), lambda: self._tick(member))

    # -- network ---------------------------------------------------------------------------------------------

    def send(self, sender: SimMember, message: m.Message) -> None:
        """Deliver a message, lose it, or deliver it twice."""
        if isinstance(message, m.InstallSnapshot):
            self._send_snapshot(sender, message)
            return
        encoded = wire.encode_message(message)
        # A proposal delivered twice is written twice: the one message for which the transport must not repeat
        # itself.
        twice = self.rng.random() < self.network.duplicate and not isinstance(message, m.Proposal)
        for _ in range(2 if twice else 1):
            late = self.order_delay if isinstance(message, m.TimeoutNow) else 0.0
            if self.rng.random() >= self.network.drop:
                self.at(late + self._delay(), lambda: self._deliver(sender.id, message.to, encoded))

    def _delay(self) -> float:
        slow = self.rng.random() < self.network.slow
        return self.rng.expovariate(1 / self.network.delay) * (30 if slow else 1)

    def _deliver(self, sender: int, to: int, encoded: bytes) -> None:
        receiver = self.members.get(to)
        if receiver is not None and (sender, to) not in self.network.cut:
            receiver.act(lambda engine: self._receive(engine, encoded))

    def _receive(self, engine: Engine, encoded: bytes) -> None:
        self._delivered.append((self.now, encoded))
        engine.node.step(wire.decode_message(encoded))

    def _send_snapshot(self, sender: SimMember, message: m.InstallSnapshot) -> None:
        assert sender.engine is not None
        meta, source = sender.engine.open_snapshot(message.to)
        head, chunks = m.InstallSnapshot(message.sender, message.to, message.term, meta), list(source.chunks)
        encoded, life = wire.encode_message(head), sender.life

        def arrive() -> None:
            receiver, ok = self.members.get(message.to), False
            if receiver is not None and receiver.takes_snapshots() and not self._cut(sender.id, message.to):
                ok = self._receive_snapshot(receiver, encoded, chunks)
            if sender.life == life:
                sender.act(lambda engine: engine.node.report_snapshot(message.to, ok=ok))

        self.at(min(self._delay() * 5, 300), arrive)  # a transfer has a deadline

    def _cut(self, one: int, other: int) -> bool:
        return (one, other) in self.network.cut or (other, one) in self.network.cut

    def _receive_snapshot(self, receiver: SimMember, encoded: bytes, chunks: list[bytes]) -> bool:
        def receive(engine: Engine) -> None:
            head = wire.decode_message(encoded)
            assert isinstance(head, m.InstallSnapshot)
            writer = engine.snapshots.writer(head.snapshot)
            try:
                for chunk in chunks:
                    writer.write(chunk)
            except OSError:
                writer.abort()
                raise
            if self.rng.random() < 0.1:
                writer.abort()
                return
            writer.commit()
            engine.node.step(head)

        try:
            receiver.act(receive)
        except OSError:
            return False
        return receiver.engine is not None

    # -- clients and operators -------------------------------------------------------------------------------

    def propose(self, member: SimMember) -> bytes:
        """Write a unique value as a client of `member`. The client waits as long as the process lives."""
        data = b"p%d" % next(self._proposals)

        def act(engine: Engine) -> None:
            member.waiting.add(data)
            engine.propose(data, lambda: data not in member.waiting)

        member.act(act)
        return data

    def applied(self, member: SimMember, entry: Applied) -> None:
        """Handle an applied entry: respond to its client and check the rules."""
        acknowledged = entry.data in member.waiting
        member.waiting.discard(entry.data)
        self.rules.applied(member, entry, acknowledged=acknowledged)

    def read(self, member: SimMember) -> None:
        """Read as a client of `member`."""
        context = next(self._contexts)
        member.reads[context] = self.rules.acknowledged_index

        def ask(engine: Engine) -> None:
            engine.node.read_index(context)  # False: no leader, so no response, as if it were lost

        member.act(ask)

    def read_at_leaders(self) -> None:
        """Read as a client of each member that believes that it leads."""
        for member in self.members.values():
            if member.engine is not None and member.engine.node.raft.role is Role.LEADER:
                self.read(member)

    def leader_lost(self, leader: SimMember) -> None:
        """Close the connections from `leader`. Its followers may elect another leader early."""
        for member in self.members.values():
            if member.engine is not None and member.engine.node.raft.leader == leader.id:
                self.later(self.more.expovariate(1), member, lambda engine: engine.node.report_leader_lost())

    def leader(self) -> SimMember | None:
        """The running leader with the highest term."""
        leading = [x for x in self.members.values() if x.engine and x.engine.node.raft.role is Role.LEADER]
        return max(leading, key=lambda x: x.engine.node.raft.term if x.engine else 0, default=None)

    def change(self, change: MemberChange) -> None:
        """Change the membership, as an operator would."""
        leader = self.leader()

        def act(engine: Engine) -> None:
            try:
                engine.propose_change(change)
            except ProposalRefused, BadChange:
                return
            node = change.member.id
            if change.kind in (ChangeKind.ADD_LEARNER, ChangeKind.ADD_VOTER) and node not in self.members:
                self.members[node] = joined = SimMember(self, NodeId(node), None)
                self.at(1, joined.start)
                self.at(2, lambda: self._tick(joined))

        if leader is not None:
            leader.act(act)
