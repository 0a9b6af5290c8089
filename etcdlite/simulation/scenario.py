"""One run of the simulation: some seconds of faults under load, then a time without faults, in which members
agree.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from etcdlite.consensus.membership import ChangeKind, Member, MemberChange
from etcdlite.raft.types import NodeId, Role
from etcdlite.simulation.rules import Violation
from etcdlite.simulation.world import NetworkFaults, SimMember, World

FAULTY = 1500.0  # milliseconds
CALM = 3000.0


@dataclass(frozen=True)
class Outcome:
    """Statistics of a run, for the table and for tests that check that something happened."""

    seed: int
    terms: int
    committed: int
    acknowledged: int
    reads: int
    crashes: int
    installed: int
    waited_for_space: int
    compacted: int
    members: int


class Scenario:
    """Load and faults in a simulated world. Everything follows from the seed."""

    def __init__(self, seed: int, *, nervous: bool = False) -> None:
        """With `nervous` there are only elections and crashes, in quick succession."""
        self.seed, self.world = seed, World(seed, nervous=nervous)
        self.more = self.world.more
        self.rng = self.world.rng
        self.crashes = 0
        self.between_faults, self.downtime = self.rng.choice((20, 60)), self.rng.choice((5, 80))
        if nervous:
            self.between_faults, self.downtime = 6, 2
        self.faults: tuple[Callable[[], None], ...] = (
            self._crash,
            self._crash_in_disk,
            self._blackout,
            self._fill_disk,
            self._fail_sync,
            self._cut_one_way,
            self._isolate,
            self._heal,
            self._storm,
            self._transfer,
            self._add,
            self._promote,
            self._remove,
        )
        if nervous:
            self.faults = (self._crash, self._crash, self._storm, self._isolate, self._heal)

    def run(self) -> Outcome:
        """Run the scenario. Raises Violation, or the error that stopped a member."""
        self._load()
        self._fault()
        self._read_more()
        self._disturb()
        self.world.run(FAULTY)
        self.faults = ()
        self._calm_down()
        for _ in range(int(CALM // 300)):
            self.world.run(300)
            if self._converged():
                break
        self._check()
        rules = self.world.rules
        return Outcome(
            self.seed,
            len(rules.leaders),
            len(rules.committed),
            len(rules.acknowledged),
            rules.reads,
            self.crashes,
            sum(x.state_machine.installed for x in self.world.members.values()),
            sum(x.state_machine.refused for x in self.world.members.values()),
            sum(1 for x in self.world.members.values() if x.engine and x.engine.node.raft.log.base > 0),
            len(self.world.members),
        )

    def _any(self) -> SimMember:
        return self.rng.choice(list(self.world.members.values()))

    def _load(self) -> None:
        if self.rng.random() < 0.6:
            self.world.propose(self._any())
        else:
            self.world.read(self._any())
        self.world.at(self.rng.expovariate(1 / 8), self._load)

    def _fault(self) -> None:
        if self.faults:
            self.rng.choice(self.faults)()
            self.world.at(self.rng.expovariate(1 / self.between_faults), self._fault)

    def _read_more(self) -> None:
        if self.faults:
            self.world.read_at_leaders()
            self.world.at(self.more.expovariate(1 / 5), self._read_more)

    def _disturb(self) -> None:
        """Cause early elections, and pause members or their clocks."""
        if self.faults:
            self.more.choice((self._disconnect, self._freeze, self._suspend))()
            self.world.at(self.more.expovariate(1 / 60), self._disturb)

    # -- faults ----------------------------------------------------------------------------------------------

    def _restart_later(self, member: SimMember) -> None:
        def restart() -> None:
            if member.engine is None:
                member.start()

        self.world.at(self.rng.expovariate(1 / self.downtime), restart)

    def _crash(self) -> None:
        member = self.world.leader() if self.rng.random() < 0.5 else self._any()
        if member is not None and member.engine is not None:
            self.crashes += 1
            member.end()
            self._restart_later(member)

    def _disconnect(self) -> None:
        """Close the leader's connections. The leader itself keeps running."""
        leader = self.world.leader()
        if leader is not None:
            self.world.leader_lost(leader)

    def _freeze(self) -> None:
        """Pause a process while its clock continues. The others think that it is dead."""
        member = self.world.leader() or self._any()
        member.frozen_until = self.world.now + self.more.choice((10, 50, 200))
        if self.more.random() < 0.5:
            self.world.leader_lost(member)

    def _suspend(self) -> None:
        """Pause a machine together with its clock.

        With leases, this is allowed for a leader only while it has none.
        """
        member = self.more.choice(list(self.world.members.values()))
        if member.engine is None or member.engine.node.raft.role is not Role.LEADER:
            duration = self.more.choice((10, 50, 200))
            member.frozen_until = self.world.now + duration
            member.clock.stop(duration)

    def _blackout(self) -> None:
        """All machines lose power, also those without a running process."""
        for member in self.world.members.values():
            self.crashes += member.engine is not None
            member.end(power=True)
            self._restart_later(member)

    def _crash_in_disk(self) -> None:
        member = self._any()
        if member.engine is not None:
            self.crashes += 1
            member.disk.crash_after = self.rng.randrange(12)
            self.world.at(100, lambda: self._restart_later(member))

    def _fill_disk(self) -> None:
        member = self._any()
        member.disk.full = member.state_machine.full = True

        def clean_up() -> None:
            member.disk.full = False

        def clean_up_more() -> None:
            member.state_machine.full = False

        self.world.at(self.rng.choice((20, 200)), clean_up)
        self.world.at(self.more.choice((200, 800)), clean_up_more)  # a whole state needs more space

    def _fail_sync(self) -> None:
        self._any().disk.failing = True

    def _cut_one_way(self) -> None:
        self.world.network.cut.add((self._any().id, self._any().id))

    def _isolate(self) -> None:
        lonely = (self.world.leader() or self._any()).id
        for other in self.world.members:
            self.world.network.cut |= {(lonely, other), (other, lonely)}

    def _heal(self) -> None:
        self.world.network.cut.clear()

    def _storm(self) -> None:
        rng = self.rng
        cut = self.world.network.cut
        self.world.network = NetworkFaults(
            rng.choice((0, 0.1, 0.3)), rng.choice((0, 0.2)), 0.1, rng.uniform(0.5, 15), cut
        )

    def _transfer(self) -> None:
        target = NodeId(self._any().id)
        self._any().act(lambda engine: engine.node.transfer_leader(target))

    def _add(self) -> None:
        node = max(self.world.members) + 1
        if node <= 8:
            kind = self.rng.choice((ChangeKind.ADD_LEARNER, ChangeKind.ADD_VOTER))
            self.world.change(MemberChange(kind, Member(node, peer_urls=(f"http://{node}:1",))))

    def _promote(self) -> None:
        self.world.change(MemberChange(ChangeKind.PROMOTE, Member(self._any().id)))

    def _remove(self) -> None:
        leader = self.world.leader()
        if leader is not None and leader.engine is not None and len(leader.engine.membership.members) > 2:
            self.world.change(MemberChange(ChangeKind.REMOVE, Member(self._any().id)))

    # -- the end ---------------------------------------------------------------------------------------------

    def _calm_down(self) -> None:
        self.world.network, self.world.disk_delay = NetworkFaults(0, 0, 0, 1), 1
        for member in self.world.members.values():
            member.disk.crash_after, member.disk.full, member.disk.failing = -1, False, False
            member.state_machine.full = False
            if member.engine is None:
                member.start()

    def _current(self) -> list[SimMember]:
        leader = self.world.leader()
        if leader is None or leader.engine is None:
            return []
        return [
            self.world.members[node]
            for node in leader.engine.membership.members
            if node in self.world.members
        ]

    def _converged(self) -> bool:
        leader, members = self.world.leader(), self._current()
        if leader is None or leader.engine is None:
            return False
        raft = leader.engine.node.raft
        return raft.log.term(raft.log.committed) == raft.term and all(
            x.state_machine.applied_index >= raft.log.committed - 3 for x in members
        )

    def _check(self) -> None:
        if not self._converged():
            raise Violation("the calm cluster does not come right: no leader, or a member stays behind")
        requested = [
            (member, self.world.propose(member), member.state_machine.installed) for member in self._current()
        ]
        self.world.run(300)
        for member, data, installed in requested:
            if data not in self.world.rules.places:
                raise Violation(f"the calm cluster carries out no write through member {member.id}")
            # A snapshot may hold the write: then its client gets no response.
            if data not in self.world.rules.acknowledged and member.state_machine.installed == installed:
                raise Violation(f"the calm cluster acknowledges no write through member {member.id}")
        for member in self._current():
            if member.state_machine.applied_index >= self.world.rules.acknowledged_index:
                self.world.rules.complete(member)
