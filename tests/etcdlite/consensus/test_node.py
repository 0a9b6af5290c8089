"""Complete members over loopback TCP."""

from __future__ import annotations

import asyncio
import errno
import shutil
from pathlib import Path

import pytest

from etcdlite.consensus import bootstrap
from etcdlite.consensus.config import ConsensusConfig
from etcdlite.consensus.errors import (
    BadChange,
    ConfigurationError,
    DeadlineExceeded,
    DiskFull,
    NoLeader,
    Stopped,
    TooLarge,
)
from etcdlite.consensus.membership import ChangeKind, Member, MemberChange
from etcdlite.consensus.node import Consensus
from etcdlite.consensus.timers import LEASE
from etcdlite.raft.types import NOBODY, Role
from etcdlite.wal.log import OutOfSpace
from etcdlite.wal.records import WalCorrupt
from tests.etcdlite.consensus.harness import Harness, ListMachine, run, running


@pytest.mark.parametrize("size", [1, 3])
def test_writes_and_reads_through_every_member(tmp_path: Path, size: int) -> None:
    async def test() -> None:
        async with running(tmp_path, size) as cluster:
            await cluster.leader()
            for number, name in enumerate(cluster.members):
                await asyncio.gather(*(cluster.put(name, b"%d-%d" % (number, i)) for i in range(50)))
                member = cluster.members[name]
                index = await member.read_index()
                await member.wait_applied(index)
                assert cluster.machines[name].applied_index >= index
            await cluster.settled()
            data = [state_machine.data for state_machine in cluster.machines.values()]
            assert len(data[0]) == 50 * size and all(item == data[0] for item in data)

    run(test)


def test_a_new_connection_brings_the_campaign_forward_only_without_a_leader(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            member, other = (cluster.members[name] for name in await cluster.followers())
            raft = member._running_engine.node.raft
            for leader, soon in ((raft.leader, False), (NOBODY, True)):
                raft.become_follower(raft.term, leader)
                member.on_connect(other.member_id)
                assert (raft.election_elapsed >= raft.config.election_ticks) is soon

    run(test)


def test_the_only_member_leads_without_waiting_for_a_timeout(tmp_path: Path) -> None:
    """Here, an election timeout is longer than the test may take."""

    async def test() -> None:
        async with running(tmp_path, 1, heartbeat_interval=60.0, election_timeout=600.0) as cluster:
            for data in (b"first start", b"restart"):
                await cluster.put(await cluster.leader(), data)
                await cluster.stop()
                cluster.start()
            await cluster.leader()
            assert cluster.machines["m0"].data == [b"first start", b"restart"]

    run(test)


def test_everything_survives_a_restart_of_the_whole_cluster(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            for i in range(20):
                await cluster.put("m0", b"%d" % i)
            await cluster.stop()
            for state_machine in cluster.machines.values():
                state_machine.data, state_machine.applied_index = [], 0  # the log alone brings it back
            cluster.start()
            await cluster.put("m1", b"after")
            await cluster.settled()
            expected = [b"%d" % i for i in range(20)] + [b"after"]
            assert all(state_machine.data == expected for state_machine in cluster.machines.values())

    run(test)


def test_the_death_of_the_leader_is_noticed_without_a_timeout(tmp_path: Path) -> None:
    """Raft's time stands still, so only the closed connection can make a survivor campaign.

    test_failover.py shows that the campaigns end with a leader.
    """

    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            await cluster.until(lambda: all(published(cluster, name) for name in cluster.members))
            dead = await cluster.leader()
            nodes = {name: member._running_engine.node for name, member in cluster.members.items()}
            for node in nodes.values():
                node.tick = lambda: None  # type: ignore[method-assign]
            await cluster.stop(dead)
            await cluster.until(lambda: any(nodes[x].raft.role is not Role.FOLLOWER for x in cluster.members))

    run(test)


def test_without_a_majority_nothing_is_promised(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            leader = await cluster.leader()
            await cluster.stop(*[name for name in cluster.members if name != leader])
            member = cluster.members[leader]
            await asyncio.sleep(LEASE)  # the members have read when they joined
            with pytest.raises((NoLeader, DeadlineExceeded)):
                await member.read_index(timeout=0.1)
            await cluster.until(lambda: member.status().leader_id == 0)
            with pytest.raises(NoLeader):
                await member.propose(b"x", lambda: False, timeout=0.1)
            with pytest.raises(NoLeader):
                await member.read_index(timeout=0.1)

    run(test)


def test_concurrent_reads_share_a_round(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 1) as cluster:
            member = cluster.members[await cluster.leader()]
            await member.joined.wait()
            rounds_before = member._reads._round_id
            await asyncio.gather(*(member.read_index() for _ in range(100)))
            assert member._reads._round_id == rounds_before + 1

    run(test)


def test_a_wait_for_a_later_index_ends_when_that_is_applied(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 1) as cluster:
            name = await cluster.leader()
            await cluster.put(name, b"first")
            later = cluster.machines[name].applied_index + 1
            # The wait begins first, so it finds the index not yet applied.
            await asyncio.gather(cluster.members[name].wait_applied(later), cluster.put(name, b"second"))
            assert cluster.machines[name].applied_index >= later

    run(test)


def test_reads_that_have_timed_out_are_forgotten(tmp_path: Path) -> None:
    """Clients go on reading for as long as a member is cut off."""

    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            name, _ = await cluster.followers()
            member = cluster.members[name]
            await member.joined.wait()
            cut_off(member)
            reads = [member.read_index(timeout=0.01) for _ in range(10)]
            waits = [member.wait_applied(10**9, timeout=0.01) for _ in range(10)]
            outcomes = await asyncio.gather(*reads, *waits, return_exceptions=True)
            assert all(isinstance(outcome, NoLeader | DeadlineExceeded) for outcome in outcomes)
            assert not member._waiters.for_index
            await cluster.until(lambda: not member._reads.waiting())

    run(test)


def test_a_write_that_was_lost_with_the_leader_is_made_again(tmp_path: Path) -> None:
    """The leader is disconnected while a follower forwards a write to it. Neither gets an error."""

    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            leader = cluster.members[await cluster.leader()]
            follower, _ = await cluster.followers()
            cut_off(leader)
            await cluster.put(follower, b"x")
            assert cluster.members[follower].status().leader_id != leader.member_id
            assert cluster.machines[follower].data == [b"x"]

    run(test)


def cut_off(member: Consensus) -> None:
    """Drop all messages in both directions, but keep the connections open."""
    member.on_messages = lambda messages: None  # type: ignore[method-assign]
    member._transport.send = lambda messages: []  # type: ignore[method-assign]


def test_leadership_is_transferred(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            target, requested = await cluster.followers()
            await cluster.members[requested].transfer_leadership(cluster.members[target].member_id)
            await cluster.until(lambda: cluster.members[target].status().is_leader)
            with pytest.raises(BadChange, match="bad leader transferee"):
                await cluster.members[requested].transfer_leadership(12345)

    run(test)


def published(cluster: Harness, requested: str) -> bool:
    """True if this member knows the client addresses of all."""
    known = {(x.name, x.client_urls) for x in cluster.members[requested].status().members.values()}
    return known == {(name, (f"http://{name}",)) for name in cluster.cluster}


def test_members_publish_their_addresses(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            await cluster.until(lambda: published(cluster, "m0"))

    run(test)


def test_a_follower_far_behind_gets_a_snapshot_and_logs_stay_short(tmp_path: Path) -> None:
    async def test() -> None:
        options = {"snapshot_count": 20, "catch_up_entries": 5, "wal_segment_bytes": 2000}
        async with running(tmp_path, 3, **options) as cluster:
            late = (await cluster.followers())[0]
            await cluster.stop(late)
            other = next(iter(cluster.members))
            for i in range(100):
                await cluster.put(other, b"%d" % i)
            cluster.start(late)
            await cluster.put(late, b"last")
            assert cluster.machines[late].data == [*(b"%d" % i for i in range(100)), b"last"]
            assert cluster.machines[late].installed == 1
            assert len(list((tmp_path / other / "member/wal").iterdir())) < 8
            await cluster.stop(late)
            cluster.start(late)
            await cluster.put(late, b"again")
            assert cluster.machines[late].installed == 1

    run(test)


def test_a_removed_member_stops_and_says_why(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            leader = await cluster.leader()
            gone = (await cluster.followers())[0]
            member = cluster.members[gone].member_id
            change = MemberChange(ChangeKind.REMOVE, Member(member))
            members = await cluster.members[leader].propose_conf_change(change)
            assert member not in members and len(members) == 2
            reason = await cluster.ended(gone)
            assert isinstance(reason, ExceptionGroup) and reason.subgroup(Stopped) is not None
            assert "permanently removed" in str(reason.exceptions[0])
            await cluster.put(leader, b"x")
            with pytest.raises(BadChange, match="member not found"):
                await cluster.members[leader].propose_conf_change(change)

    run(test)


def test_a_request_too_large_is_refused(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 1, max_request_bytes=100) as cluster:
            with pytest.raises(TooLarge):
                await cluster.members["m0"].propose(b"x" * 101, lambda: False)
            await cluster.put("m0", b"x" * 100)

    run(test)


def test_a_waiter_is_notified_when_the_member_stops(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 1) as cluster:
            await cluster.leader()
            member = cluster.members["m0"]
            wait = asyncio.gather(member.wait_applied(10**9), return_exceptions=True)
            await asyncio.sleep(0)
            await cluster.stop()
            assert isinstance((await wait)[0], Stopped)
            with pytest.raises(Stopped):
                await member.propose(b"x", lambda: False)

    run(test)


def test_a_failing_state_machine_stops_the_member(tmp_path: Path) -> None:
    async def test() -> None:
        cluster = Harness(tmp_path, 1)

        def explode(entries: object) -> None:
            raise ArithmeticError("replicas would disagree")

        cluster.machines["m0"].apply = explode  # type: ignore[method-assign]
        cluster.start()
        reason = await cluster.ended("m0")
        assert isinstance(reason, ExceptionGroup) and reason.subgroup(ArithmeticError) is not None

    run(test)


def test_a_member_with_a_full_disk_lets_others_lead_and_comes_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdlite.consensus.readyloop.FULL_DISK_RETRY_SECONDS", 0.05)

    async def test() -> None:
        async with running(tmp_path, 3) as cluster:
            full = await cluster.leader()
            wal, first = cluster.members[full]._running_engine.wal, cluster.members[full].member_id

            def another_leads() -> bool:
                return all(each.status().leader_id not in (0, first) for each in cluster.members.values())

            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(wal, "append", _no_space)
                others = [name for name in cluster.members if name != full]
                await asyncio.gather(*(cluster.put(name, name.encode(), 10) for name in others))
                # The others can commit these writes before the leader has handed over.
                await cluster.until(another_leads, 20)
                assert cluster.members[full].status().disk_full
                with pytest.raises(DiskFull, match="No space left"):
                    await cluster.members[full].propose(b"x", lambda: False)
            await cluster.until(lambda: not cluster.members[full].status().disk_full)
            await cluster.put(full, b"there is space again", 10)
            await cluster.settled()

    run(test)


def test_a_snapshot_waits_for_space(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The member keeps running, refuses requests with the reason, and continues when there is space. A
    restart does the same.
    """
    monkeypatch.setattr("etcdlite.consensus.readyloop.FULL_DISK_RETRY_SECONDS", 0.05)

    async def test() -> None:
        async with running(tmp_path, 3, snapshot_count=5, catch_up_entries=1) as cluster:
            behind = (await cluster.followers())[0]
            await cluster.stop(behind)
            writer = await cluster.leader()
            for number in range(20):
                await cluster.put(writer, b"%d" % number)
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(cluster.machines[behind], "prepare_snapshot", _no_space)
                cluster.start(behind)
                await cluster.until(lambda: _refuses(cluster.members[behind]))
                member = cluster.members[behind]
                with pytest.raises(DiskFull, match="No space left"):
                    await member.read_index()
                with pytest.raises(DiskFull, match="No space left"):
                    await member.propose(b"x", lambda: False)
                await cluster.put(writer, b"the others go on")
                await cluster.stop(behind)
                cluster.start(behind)  # the log names the snapshot now, so the start needs the space
                await asyncio.sleep(0.2)
                assert cluster.members[behind].status().leader_id == 0
            await cluster.settled()
            await cluster.put(behind, b"there is space again", 10)
            await cluster.settled()
            assert cluster.machines[behind].data == cluster.machines[writer].data

    run(test)


def _refuses(member: Consensus) -> bool:
    return member._full_disk is not None and member._full_disk.blocks_snapshot


@pytest.mark.parametrize(
    "url", ["http://nowhere", "https://127.0.0.1:1", "http://a..b:1", "http://b:99999", "x"]
)
def test_a_member_that_cannot_be_reached_by_its_url_stops_nobody(tmp_path: Path, url: str) -> None:
    """The URL is in the log, so the members see it again at every start."""

    async def test() -> None:
        async with running(tmp_path, 1) as cluster:
            await cluster.leader()
            added = MemberChange(ChangeKind.ADD_LEARNER, Member(9, peer_urls=(url,)))
            await cluster.members["m0"].propose_conf_change(added)
            await cluster.put("m0", b"one")
            await cluster.stop()
            cluster.start()
            await cluster.put("m0", b"two")
            assert cluster.members["m0"].status().role == "leader"

    run(test)


def _no_space(*_: object) -> None:
    raise OutOfSpace(errno.ENOSPC, "No space left on device")


def test_a_damaged_log_stops_the_member_by_name(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 1) as cluster:
            await cluster.put("m0", b"x" * 100)
            await cluster.put("m0", b"y" * 100)
            await cluster.stop()
            (path,) = (tmp_path / "m0/member/wal").iterdir()
            content = bytearray(path.read_bytes())
            content[content.index(b"xxxx")] ^= 1
            path.write_bytes(content)
            cluster.start()
            reason = await cluster.ended("m0")
            assert isinstance(reason, WalCorrupt) and path.name in str(reason)

    run(test)


def test_a_data_directory_of_another_member_is_refused(tmp_path: Path) -> None:
    async def test() -> None:
        async with running(tmp_path, 2) as cluster:
            await cluster.leader()
            await cluster.stop()
            shutil.copytree(tmp_path / "m1", tmp_path / "m0", dirs_exist_ok=True)
            cluster.machines["m0"] = ListMachine()
            cluster.start("m0")
            reason = await cluster.ended("m0")
            assert isinstance(reason, ConfigurationError) and "belongs to member" in str(reason)

    run(test)


def test_a_name_that_is_not_in_the_cluster_is_refused(tmp_path: Path) -> None:
    config = ConsensusConfig(name="nobody", data_dir=tmp_path, initial_cluster={"m0": ["http://127.0.0.1:1"]})
    with pytest.raises(ConfigurationError, match="couldn't find local name 'nobody'"):
        bootstrap.from_flags(config)
