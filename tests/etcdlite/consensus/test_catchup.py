"""A member that needs a snapshot catches up while clients write."""

from __future__ import annotations

from dataclasses import replace

import pytest

from etcdlite.raft import messages as m
from etcdlite.simulation.world import SimMember
from tests.etcdlite.simulation.lostwrite import ScriptedWorld

TRANSFER = 300.0  # milliseconds; the most that the simulation allows


class SlowSnapshots(ScriptedWorld):
    """Member 1 leads, and keeps a very short log. Member 3 has missed a compaction."""

    def __init__(self, snapshot_log_bytes: int) -> None:
        self._latency = 1.0
        super().__init__(0)
        self.disk_delay = 0.1
        engine = self.members[1].engine
        assert engine is not None
        engine.config = replace(
            engine.config, snapshot_count=5, catch_up_entries=2, snapshot_log_bytes=snapshot_log_bytes
        )
        self.raft = engine.node.raft
        self.campaign(1)
        self.isolate(3)
        self.write_for(TRANSFER)
        self.network.cut.clear()

    def _delay(self) -> float:
        return self._latency

    def _send_snapshot(self, sender: SimMember, message: m.InstallSnapshot) -> None:
        self._latency = TRANSFER
        super()._send_snapshot(sender, message)
        self._latency = 1.0

    def write_for(self, milliseconds: float) -> None:
        end = self.now + milliseconds
        while self.now < end:
            self.members[1].act(lambda engine: engine.node.send_heartbeats_now())
            self.write()


@pytest.mark.parametrize(("limit", "catches_up"), [(1 << 20, True), (3000, False)])
def test_the_log_waits_for_a_snapshot_up_to_a_limit(limit: int, catches_up: bool) -> None:
    world = SlowSnapshots(limit)
    world.write_for(3.5 * TRANSFER)
    log = world.raft.log
    assert (world.members[3].state_machine.installed == 1) == catches_up
    assert (world.raft.progress[3].match >= log.base) == catches_up
    assert log.last - log.base < 50
