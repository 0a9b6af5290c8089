"""The one course of events for which Raft has its election restriction, told step by step. A lab runs it.

A write reaches two of three members. The leader acknowledges it and dies. The third member campaigns first.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator

from etcdlite.consensus.statemachine import Entry
from etcdlite.simulation.rules import Rules
from etcdlite.simulation.world import NetworkFaults, SimMember, World

SETTLE = 10_000.0  # milliseconds of virtual time, after which no message is left


class Onlooker(Rules):
    """The usual rules would stop at the wrong election, before its damage can be seen."""

    def check(self, member: SimMember) -> None:
        pass

    def applied(self, member: SimMember, entry: Entry, *, acknowledged: bool) -> None:
        if acknowledged:
            self.acknowledged[entry.data] = entry.index


class ScriptedWorld(World):
    """Nothing is left to chance: each message takes a millisecond, and no timeout starts an election."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, size=3, nervous=True)
        self.network = NetworkFaults(drop=0, duplicate=0)
        self.rules = Onlooker()

    def _tick(self, member: SimMember) -> None:
        pass

    def _delay(self) -> float:
        return 1.0

    def draw_pauses(self) -> int:
        return 0

    def isolate(self, number: int) -> None:
        """Cut this member off, and connect all others."""
        self.network.cut = {link for other in self.members for link in ((number, other), (other, number))}

    def campaign(self, number: int) -> str:
        member = self.members[number]
        member.act(lambda engine: engine.node.campaign())
        self.run(SETTLE)
        return f"member {number} campaigns, and {'wins' if self.leader() is member else 'loses'}"

    def write(self) -> str:
        """Write through the leader, and stop the time before the followers hear of the commit."""
        leader = self.leader()
        assert leader is not None
        value = self.propose(leader)
        deadline = self.now + SETTLE
        while value not in self.rules.acknowledged:
            assert self.now < deadline, "the write was not acknowledged"
            self.run(0.5)
        return f"member {leader.id} acknowledges the write {value.decode()}"


def tell(seed: int = 0) -> Iterator[str]:
    world = ScriptedWorld(seed)
    yield world.campaign(1)
    world.isolate(3)
    yield "member 3 is cut off"
    yield world.write()

    world.isolate(1)
    world.members[1].end()
    world.leader_lost(world.members[1])
    world.run(SETTLE)
    yield "member 1 dies, and member 3 is back"
    yield world.campaign(3)
    if world.leader() is None:
        yield world.campaign(2)
    yield world.write()

    world.run(SETTLE)
    for number in (2, 3):
        values = [data.decode() for _, _, data in world.members[number].state_machine.history if data]
        yield f"member {number} has: {' '.join(values)}"


if __name__ == "__main__":
    sys.stdout.writelines(f"{line}\n" for line in tell())
