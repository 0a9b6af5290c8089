"""Clients see nothing of resting followers, and a client can follow the leader."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from apiserver.storage.etcd import EtcdStore
from apiserver.storage.transform import PLAIN
from etcdlite.client import EtcdClient, Unavailable
from etcdlite.server.grpcserver import _Interceptor
from etcdlite.server.resting import RestTracker
from tests.etcdlite.server import members
from tests.support.needs import require

pytestmark = pytest.mark.medium


async def leader_last(cluster: list[members.MemberProcess]) -> list[members.MemberProcess]:
    leads = {}
    for each in cluster:
        async with EtcdClient([each.client_url], timeout=30) as one:
            await one.range(b"k")  # the real etcd listens before it has a leader
            status = await one.status()
        leads[each.client_url] = status.leader == status.header.member_id
    return sorted(cluster, key=lambda each: leads[each.client_url])


def test_a_call_waits_until_a_resting_member_has_caught_up() -> None:
    async def test() -> None:
        requests = Mock(confirm=AsyncMock())
        member = Mock(rest=RestTracker(requests, 3600), is_learner=False)
        member.state_machine.auth.enabled = False
        gate = _Interceptor(member, trust_certificates=False)
        member.rest.review(busy=False)
        status, read = "Maintenance/Status", "KV/Range"
        for method, catch_ups in ((status, 1), (status, 2), (read, 3), (read, 3), (status, 3)):
            await gate.enter(method, None, Mock(metadata=()))
            assert requests.confirm.await_count == catch_ups, "only a client's call ends the rest"

    asyncio.run(test())


@pytest.mark.slow
def test_a_call_to_a_resting_follower_sees_the_last_write(tmp_path: Path) -> None:
    async def test(cluster: list[members.MemberProcess]) -> None:
        one, other, leader = [EtcdClient([each.client_url]) for each in await leader_last(cluster)]
        async with one, other, leader:
            await asyncio.sleep(2)  # the followers begin to rest, and say so with the next heartbeat
            for _ in range(10):
                written = await leader.put(b"k", b"v")
                assert (await other.status()).header.revision == written.header.revision
            await leader.put(b"k", b"new")
            assert (await one.range(b"k", serializable=True)).kvs[0].value == b"new"

    with members.running_cluster(
        tmp_path, extra=["--heartbeat-interval=500", "--election-timeout=2500"]
    ) as up:
        asyncio.run(test(up))


@pytest.mark.parametrize("kind", members.KINDS)
def test_a_client_follows_the_leader_and_its_watch_misses_nothing(kind: str, tmp_path: Path) -> None:
    async def test(cluster: list[members.MemberProcess]) -> None:
        order = await leader_last(cluster)
        urls = [each.client_url for each in order]
        async with asyncio.timeout(60), EtcdClient(urls, follow_leader=True) as client:
            store = EtcdStore(client, lambda key: PLAIN)
            watch = store.watch(await store.current_revision() + 1)
            batches, at_leader = (batch async for batch in watch if batch.changes), 0
            while at_leader < 10:
                written = await client.put(b"/registry/k", b"v")
                assert [each.revision for each in (await anext(batches)).changes] == [written.header.revision]
                at_leader += written.header.member_id == (await client.status()).leader
            order[0].send_signal(signal.SIGSTOP)  # the watch began there
            written = await client.put(b"/registry/k", b"v")
            assert (await anext(batches)).revision == written.header.revision
            assert order[0].process is not None
            order[0].process.send_signal(signal.SIGCONT)
            order[-1].send_signal(signal.SIGSTOP)
            while True:
                with contextlib.suppress(Unavailable):
                    status = await client.status()
                    if status.leader == status.header.member_id != written.header.member_id:
                        return

    require(*members.NEEDS[kind])
    with members.running_cluster(tmp_path, kind=kind) as up:
        asyncio.run(test(up))
