"""After the loss of the leader, the voters campaign one after another."""

from __future__ import annotations

import asyncio

import pytest

from etcdlite.consensus.failover import campaign_in_order
from etcdlite.raft.types import NodeId, Role
from tests.etcdlite.raft.network import trio


@pytest.mark.parametrize(
    ("own", "other", "noticed_after", "pauses", "role"),
    [
        (2, 3, 1, [0, 0.1, 1], Role.LEADER),
        (3, 2, 1, [0, 0.6, 1], Role.LEADER),
        (2, 3, 3, [0, 0.1, 1, 1], Role.LEADER),
        (2, 3, 9, [0, 0.1, 1, 1, 1], Role.PRE_CANDIDATE),
    ],
)
def test_a_voter_waits_for_its_turn_and_tries_again(
    own: int, other: int, noticed_after: int, pauses: list[float], role: Role
) -> None:
    cluster, slept = trio(), []
    cluster.elect(1)
    cluster.lose = lambda message: message.to == 1

    async def sleep(seconds: float) -> None:
        slept.append(seconds)
        if len(slept) == noticed_after:
            cluster.core(other).report_leader_lost()

    asyncio.run(campaign_in_order(cluster.core(own), NodeId(1), 1.0, cluster.run, sleep))
    assert (slept, cluster.role(own)) == (pauses, role)


def test_a_leader_that_is_heard_again_is_left_alone() -> None:
    cluster = trio()
    cluster.elect(1)

    async def sleep(seconds: float) -> None:
        cluster.tick(1)

    asyncio.run(campaign_in_order(cluster.core(2), NodeId(1), 1.0, cluster.run, sleep))
    assert (cluster.role(1), cluster.role(2)) == (Role.LEADER, Role.FOLLOWER)
