"""The judge of etcd's linearizable reads, against a member whose revisions are given."""

import asyncio
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from componentbase import tasks, virtualtime
from etcdlite.pb.rpc_pb2 import RangeResponse
from hardway.chaos.checks.etcd.violation import Violation
from hardway.simulation.judges.etcdclients import READ_INTERVAL, EtcdClients

LISTED_AT = 10


def member_at(revision: int) -> MagicMock:
    member = MagicMock()
    member.range = AsyncMock(return_value=RangeResponse(header={"revision": revision}))
    member.watch.side_effect = TimeoutError
    return member


@pytest.mark.parametrize(
    ("served_at", "expected"),
    [
        (9, [Violation("etcd reads", "follower served revision 9, which is older than 10")]),
        (10, []),
        (11, []),
    ],
)
def test_a_read_must_include_what_was_seen_before(served_at: int, expected: list[Violation]) -> None:
    reported: list[Violation] = []
    members = {"leader": member_at(LISTED_AT), "follower": member_at(served_at)}
    clients = EtcdClients(members, Mock(report=reported.append))

    async def scenario() -> None:
        await tasks.until_one_returns(clients.follow(), asyncio.sleep(1))
        reading = clients.keep_reading("follower", is_calm=lambda: False)
        await tasks.until_one_returns(reading, asyncio.sleep(READ_INTERVAL / 2))

    virtualtime.run(scenario())
    assert members["follower"].range.await_count == 1
    assert reported == expected
