"""Runs in which a leader is disconnected while it holds a lease, and the others elect early."""

from __future__ import annotations

from etcdlite.raft.types import NodeId
from etcdlite.simulation.scenario import Scenario
from etcdlite.simulation.world import NetworkFaults, SimMember


class LeaseScenario(Scenario):
    """Few other faults and fast disks, so that a wrong election would succeed before the lease expires."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        world = self.world
        world.disk_delay, world.network, world.order_delay = 0.5, NetworkFaults(0.01, 0.01, 0.02, 0.5), 50.0
        self.between_faults = 200
        self.faults = (self._add, self._promote, self._remove)

    def _disturb(self) -> None:
        leader = self.world.leader()
        if not self.faults:
            return
        if leader is not None:
            others = [member for member in self.world.members.values() if member is not leader]
            self.more.choice((self._notify, self._restart, self._hand_over))(leader, others)
        self.more.choice((self._suspend, self._freeze, lambda: None, lambda: None))()
        self.world.at(200 + self.more.expovariate(1 / 60), self._disturb)

    def _cut_off(self, leader: SimMember, others: list[SimMember], *, mute: bool) -> None:
        """Disconnect the leader, which continues to serve. The others write without it."""
        cut = {(x.id, leader.id) for x in others} | ({(leader.id, x.id) for x in others} if mute else set())
        self.world.network.cut |= cut
        for moment in range(4, 80, 4):
            self.world.at(moment, lambda: self._write(others))
        self.world.at(100, lambda: self.world.network.cut.difference_update(cut))

    def _write(self, members: list[SimMember]) -> None:
        self.world.propose(self.more.choice(members))

    def _notify(self, leader: SimMember, others: list[SimMember]) -> None:
        """Notify the other members at once that the leader is gone."""
        self._cut_off(leader, others, mute=True)
        self.world.leader_lost(leader)

    def _restart(self, leader: SimMember, others: list[SimMember]) -> None:
        """Restart the other members. Like every member, they campaign soon after a start."""
        self._cut_off(leader, others, mute=True)
        for member in others:
            if member.engine is not None:
                member.end(power=False)
                member.start()
                member.act(lambda engine: engine.node.campaign_soon())

    def _hand_over(self, leader: SimMember, others: list[SimMember]) -> None:
        """Deliver the order to campaign late, when the leader has given up waiting and is disconnected."""
        target = NodeId(self.more.choice(others).id)
        leader.act(lambda engine: engine.node.transfer_leader(target))
        self.world.at(self.world.order_delay, lambda: self._cut_off(leader, others, mute=False))
