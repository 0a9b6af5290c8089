"""A leader defers messages for followers without clients, and no client waits longer for that."""

from __future__ import annotations

import pytest

from etcdlite.raft import messages as m
from etcdlite.raft.types import EntryKind, NodeId, Role
from tests.etcdlite.raft.network import Cluster, conf, node


def led_by_1(*resting: int, size: int = 3) -> Cluster:
    numbers = range(1, size + 1)
    cluster = Cluster([node(n, conf(*numbers)) for n in numbers])
    cluster.elect(1)
    for number in resting:
        cluster.core(number).set_resting(True)
    cluster.tick(1)
    return cluster


def write(cluster: Cluster, data: bytes, at: int = 1) -> None:
    cluster.core(at).propose([data])
    cluster.run()


def stored(cluster: Cluster) -> list[int]:
    """The members that have the leader's whole log on disk."""
    return [n for n, core in cluster.cores.items() if core.raft.log.stable == cluster.core(1).raft.log.last]


def applied(cluster: Cluster, data: bytes) -> list[int]:
    return [n for n, found in cluster.applied.items() if data in found]


@pytest.mark.parametrize(
    ("size", "resting", "store", "apply"),
    [
        (3, (), [1, 2, 3], [1, 2, 3]),
        (3, (2,), [1, 3], [1, 3]),
        (3, (2, 3), [1, 2], [1]),
        (5, (2, 3, 4, 5), [1, 2, 3], [1]),
        (5, (2, 3, 4), [1, 3, 5], [1, 5]),
    ],
)
def test_a_write_wakes_a_majority_and_members_with_clients(
    size: int, resting: tuple[int, ...], store: list[int], apply: list[int]
) -> None:
    cluster = led_by_1(*resting, size=size)
    write(cluster, b"a")
    write(cluster, b"b")
    assert (stored(cluster), applied(cluster, b"a"), applied(cluster, b"b")) == (store, store, apply)
    assert not cluster.core(1).may_stall()
    cluster.tick(1)
    assert applied(cluster, b"b") == list(cluster.cores), "the heartbeat brings the rest"


def test_a_write_takes_two_messages() -> None:
    cluster, sent = led_by_1(2, 3), []
    cluster.lose = lambda message: bool(sent.append(type(message)))
    write(cluster, b"a")
    assert sent == [m.AppendRequest, m.AppendReply]


def test_a_follower_that_has_stopped_delays_only_one_write() -> None:
    cluster = led_by_1(2, 3)
    cluster.lose = lambda message: message.to == 2
    write(cluster, b"a")
    assert applied(cluster, b"a") == [] and cluster.core(1).may_stall()
    cluster.core(1).send_deferred()
    cluster.run()
    assert 1 in applied(cluster, b"a")
    write(cluster, b"b")
    assert 1 in applied(cluster, b"b")
    cluster.lose = lambda message: False
    cluster.tick(1, times=2)
    assert stored(cluster) == [1, 2, 3]
    write(cluster, b"c")
    assert stored(cluster) == [1, 3]


def test_a_read_takes_two_messages_and_a_stopped_follower_delays_only_one() -> None:
    cluster = led_by_1(2, 3)
    leader = cluster.core(1)

    def read(stopped: int = 0) -> list[int]:
        """The receivers of its messages."""
        receivers: list[int] = []
        cluster.lose = lambda message: bool(receivers.append(message.to)) or message.to == stopped
        leader.read_index(7)
        cluster.run()
        return receivers

    assert (read(), read(), read(stopped=2)) == ([2, 3, 1, 1], [2, 1], [2])
    assert len(cluster.reads[NodeId(1)]) == 2 and leader.may_stall()
    leader.send_deferred()
    cluster.run()
    assert read(stopped=2) == [3, 1]
    assert len(cluster.reads[NodeId(1)]) == 4 and not leader.may_stall()


@pytest.mark.parametrize("follower", [2, 3])
@pytest.mark.parametrize("reads", [True, False])
def test_a_request_at_a_resting_follower_waits_for_no_timer(follower: int, reads: bool) -> None:
    cluster = led_by_1(2, 3)
    write(cluster, b"a")
    if reads:
        cluster.core(follower).read_index(7)
        cluster.run()
    else:
        write(cluster, b"b", at=follower)
    assert cluster.applied[NodeId(follower)] == ([b"a"] if reads else [b"a", b"b"])


def test_an_idle_leader_asks_resting_followers_once_in_an_election_timeout() -> None:
    cluster, replies = led_by_1(2, 3), []
    leader = cluster.core(1).raft
    cluster.lose = lambda message: (
        isinstance(message, m.HeartbeatReply) and bool(replies.append(message.sender))
    )
    for _ in range(3 * leader.config.election_ticks):
        cluster.tick(1)
    assert sorted(replies) == [2, 2, 2, 3, 3, 3] and leader.role is Role.LEADER
    cluster.core(3).set_resting(False)
    cluster.tick(1)
    assert not leader.progress[NodeId(3)].resting, "one that has a client says so at once"
    cluster.lose = lambda message: True
    for _ in range(2 * leader.config.election_ticks):
        cluster.tick(1)
    assert leader.role is Role.FOLLOWER, "silence is not taken for a reply"


def test_a_lost_catch_up_is_repeated() -> None:
    cluster = led_by_1(2, 3)
    write(cluster, b"a")
    cluster.lose = lambda message: isinstance(message, m.AppendRequest)
    cluster.tick(1)
    cluster.lose = lambda message: False
    cluster.tick(1, 2, 3)
    assert applied(cluster, b"a") == [1, 2, 3]


def test_changes_of_members_and_of_the_leader_are_not_deferred() -> None:
    cluster = led_by_1(2, 3)
    cluster.core(1).propose([b"change"], EntryKind.CONF_CHANGE)
    cluster.run()
    assert applied(cluster, b"change") == [1, 2, 3]
    write(cluster, b"a")
    cluster.core(1).transfer_leader(NodeId(3))
    cluster.run()
    assert cluster.role(3) is Role.LEADER
