"""Reads through the Raft core: a round of heartbeats confirms the leader, or a lease does."""

from __future__ import annotations

from etcdlite.raft import messages as m
from etcdlite.raft.node import RawNode
from etcdlite.raft.state import RaftConfig
from etcdlite.raft.types import NodeId, Role, Term
from tests.etcdlite.raft.network import Cluster, conf, node, trio


def test_a_read_waits_for_a_round_of_heartbeats() -> None:
    cluster = trio()
    leader = cluster.elect(1)
    assert leader.read_index(7)
    ready = leader.ready()
    assert ready.reads == [] and {type(x) for x in ready.messages} == {m.HeartbeatRequest}
    for message in ready.messages:
        cluster.cores[message.to].step(message)
    cluster.run()
    assert [(x.context, x.index) for x in cluster.reads[NodeId(1)]] == [(7, 1)]


def test_a_deposed_leader_serves_no_read() -> None:
    cluster = trio()
    old = cluster.elect(1)
    cluster.lose = lambda message: 1 in (message.sender, message.to)
    for number in (2, 3):
        cluster.core(number).report_leader_lost()
    cluster.tick(2, times=2)
    cluster.core(2).propose([b"new"])
    cluster.run()
    assert cluster.role(1) is Role.LEADER, "it does not know yet"
    old.read_index(7)
    cluster.run()
    cluster.lose = lambda message: False
    cluster.tick(1, 2, times=3)
    assert cluster.reads[NodeId(1)] == [] and cluster.role(1) is Role.FOLLOWER


def test_a_follower_asks_its_leader() -> None:
    cluster = trio()
    cluster.elect(1)
    cluster.core(1).propose([b"a"])
    cluster.run()
    assert cluster.core(3).read_index(9)
    cluster.run()
    assert [(x.context, x.index) for x in cluster.reads[NodeId(3)]] == [(9, 2)]


def test_a_new_leader_serves_reads_only_after_its_first_commit() -> None:
    cluster = trio()
    cluster.lose = lambda message: isinstance(message, m.AppendReply)
    leader = cluster.elect(1)
    leader.read_index(7)
    cluster.run()
    assert cluster.reads[NodeId(1)] == []
    cluster.lose = lambda message: False
    cluster.tick(1, times=2)
    assert [(x.context, x.index) for x in cluster.reads[NodeId(1)]] == [(7, 1)]


def test_one_round_serves_all_reads_before_it() -> None:
    cluster = trio()
    leader = cluster.elect(1)
    for context in range(5):
        leader.read_index(context)
    sent = [x for x in leader.ready().messages if isinstance(x, m.HeartbeatRequest)]
    assert len(sent) == 2
    leader.step(m.HeartbeatReply(NodeId(2), NodeId(1), Term(1), sent[0].read_round))
    assert [x.context for x in leader.ready().reads] == [0, 1, 2, 3, 4]


def test_a_cluster_of_one_reads_at_once() -> None:
    alone = Cluster([node(1, conf(1))])
    alone.elect(1).read_index(1)
    alone.run()
    assert [x.index for x in alone.reads[NodeId(1)]] == [1]


def with_leases(now: list[int]) -> Cluster:
    """A cluster of three voters. Leases last 100 units of the clock `now`."""

    def core(number: int) -> RawNode:
        config = RaftConfig(
            id=NodeId(number), random=lambda n: 0, clock=lambda: now[0], lease=100, lease_reads=True
        )
        return RawNode(config, conf=conf(1, 2, 3))

    return Cluster([core(1), core(2), core(3)])


def test_a_lease_serves_reads_alone_until_others_may_elect() -> None:
    now = [1000]
    cluster = with_leases(now)
    cluster.core(1).campaign()
    assert cluster.role(1) is Role.FOLLOWER, "it may have promised something before it started"
    now[0] += 100
    leader = cluster.elect(1)
    assert leader.lease_read_index() is None
    leader.read_index(1)
    cluster.run()
    cluster.lose = lambda message: True
    now[0] += 79
    assert leader.lease_read_index() == leader.raft.log.committed
    cluster.core(2).campaign()
    assert cluster.role(2) is Role.FOLLOWER
    now[0] += 1
    assert leader.lease_read_index() is None
    now[0] += 20
    cluster.core(2).campaign()
    assert cluster.role(2) is Role.PRE_CANDIDATE


def test_an_order_to_campaign_revokes_the_lease_for_good() -> None:
    """The order can arrive late, and its receiver then campaigns in spite of all promises."""
    now = [1000]
    cluster = with_leases(now)
    now[0] += 100
    leader = cluster.elect(1)
    leader.read_index(1)
    cluster.run()
    assert leader.lease_read_index() is not None
    cluster.lose = lambda message: isinstance(message, m.TimeoutNow)
    leader.transfer_leader(NodeId(2))
    cluster.tick(1, times=20)
    leader.read_index(2)
    cluster.run()
    assert leader.raft.role is Role.LEADER and leader.lease_read_index() is None
    assert len(cluster.reads[NodeId(1)]) == 2, "a round still serves it"
