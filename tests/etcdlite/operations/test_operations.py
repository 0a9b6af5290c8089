"""Generated operations, and scripts for those that chance rarely finds."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from etcdlite.client import EtcdClient, EtcdError, WatchBroken
from tests.etcdlite.operations.cluster import Member
from tests.etcdlite.operations.steps import HOSTS, Operator, run
from tests.support.seeds import seeds

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("seed", seeds(30, quick=1))
def test_no_operation_loses_a_write_or_a_member(seed: int) -> None:
    assert run(seed).acknowledged


async def refusal_of(member: Member) -> str:
    process, start = member.spawn()
    await asyncio.sleep(3)
    process.kill()
    return str(start.exception())


def test_all_members_restart_after_each_was_replaced() -> None:
    async def script(operator: Operator) -> None:
        await operator.found(3)
        for member in list(operator.members):
            await operator.replace(member)
            await operator.promote(member)
        await operator.check_restart_of_all()

    run(0, script)


@pytest.mark.parametrize("change", ["joins", "moves"])
def test_a_member_follows_a_leader_whose_address_it_has_missed(change: str) -> None:
    async def script(operator: Operator) -> None:
        operator.flags["strict-reconfig-check"] = "false"
        await operator.found(3)
        away, leader, _ = operator.members
        away.kill()
        await asyncio.sleep(3)
        if change == "joins":
            leader = await operator.join("d", as_learner=False)
        else:
            await operator.change_address(leader)
        await leader.content()
        await operator.move_leader(leader)
        await leader.call("KV/Put", key=b"k", value=b"v")
        assert not away.is_running
        away.start()
        assert await away.content() == {b"k": b"v"}
        assert (await away.call("Maintenance/Status")).leader == leader.id

    run(0, script)


@pytest.mark.parametrize("asked", [0, 1], ids=["by itself", "by the removed leader"])
def test_the_last_member_remembers_an_acknowledged_removal(asked: int) -> None:
    async def script(operator: Operator) -> None:
        await operator.found(2)
        last, removed = operator.members
        removed.is_removed = True
        await operator.move_leader(removed)
        operator.machine.hosts[last.name].disk.slow = 0.1
        await operator.members[asked].call("Cluster/MemberRemove", ID=removed.id)
        removed.kill()
        last.lose_power()
        last.start()
        assert await last.serves()

    run(0, script)


def test_a_silent_peer_counts_as_down_and_returns_soon() -> None:
    async def script(operator: Operator) -> None:
        operator.flags["strict-reconfig-check"] = "true"
        await operator.found(3)
        asked, healthy, silent = operator.members
        silent.cut_off(HOSTS)
        await asyncio.sleep(7)
        with pytest.raises(EtcdError, match="unhealthy cluster"):
            await asked.call("Cluster/MemberRemove", ID=healthy.id)
        await asyncio.sleep(53)
        silent.reconnect()
        await silent.call("KV/Range", seconds=6, key=b"k")

    run(0, script)


def test_a_watch_that_requires_a_leader_outlasts_an_election_but_not_the_majority() -> None:
    async def script(operator: Operator) -> None:
        await operator.found(3)
        watched, leader, third = operator.members
        await operator.move_leader(leader)
        async with EtcdClient([watched.client_url]) as client, client.watch(b"k") as watch:
            await watch.open()
            leader.kill()
            await asyncio.sleep(6)
            await client.put(b"k", b"v")
            assert (await anext(watch)).events
            third.kill()
            with pytest.raises(WatchBroken, match="no leader"):
                await asyncio.wait_for(anext(watch), 6)
            with pytest.raises(WatchBroken, match="no leader"):
                await client.watch(b"k").open()
        assert await watched.content() == {b"k": b"v"}

    run(0, script)


def test_a_stopping_member_finishes_the_writes_that_have_arrived() -> None:
    async def script(operator: Operator) -> None:
        await operator.found(1)
        (member,) = operator.members
        operator.machine.hosts[member.name].disk.slow = 0.3
        async with asyncio.TaskGroup() as tasks:
            put = tasks.create_task(member.call("KV/Put", key=b"k", value=bytes(20_000)))
            await asyncio.sleep(0.1)
            await member.terminate()
        assert put.result().header.revision == 2

    run(0, script)


def test_a_wiped_member_is_told_each_next_step_and_leaves_no_files() -> None:
    async def script(operator: Operator) -> None:
        await operator.found(3)
        wiped = operator.members[0]
        wiped.kill()
        shutil.rmtree(wiped.data_dir)
        assert "has lost its data" in await refusal_of(wiped)
        await operator.remove(wiped)
        assert "add it anew" in await refusal_of(wiped)
        successor = await operator.join(wiped.name, as_learner=True)
        successor.kill()
        assert "was added to a running cluster" in await refusal_of(wiped)
        successor.start()
        await successor.content()
        successor.kill()
        assert "has lost its data" in await refusal_of(wiped)
        assert not wiped.data_dir.exists()

    run(0, script)
