"""The client leaves a silent member only for one that responds."""

from __future__ import annotations

import asyncio
import itertools
from contextlib import nullcontext
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from componentbase import virtualtime
from componentbase.grpcwire.status import Code, RpcError
from componentbase.tasks import until_one_returns
from etcdlite.client.endpoints import EndpointSet
from etcdlite.pb import rpc_pb2


async def hang(*_: object, **__: object) -> None:
    await asyncio.Event().wait()


BEHAVIOURS: dict[str, Any] = {
    "good": lambda *_, **__: b"",
    "slow": RpcError(Code.DEADLINE_EXCEEDED, "Deadline Exceeded"),
    "gone": RpcError(Code.UNAVAILABLE, "connection refused"),
    "hangs": hang,
}


def members(*behaviours: str) -> tuple[EndpointSet, list[Mock]]:
    """Members that behave like this, and the `close` of each."""
    made = EndpointSet([f"http://127.0.0.1:{port + 1}" for port in range(len(behaviours))], None)
    closes = [Mock() for _ in behaviours]
    for endpoint, behaviour, close in zip(made, behaviours, closes, strict=True):
        vars(endpoint).update(unary=AsyncMock(side_effect=BEHAVIOURS[behaviour]), close=close)
    return made, closes


@pytest.mark.parametrize(
    ("behaviours", "closed"),
    [
        (["good", "good"], False),
        (["slow"], False),
        (["slow", "slow", "slow"], False),
        (["slow", "gone", "slow"], False),
        (["slow", "gone", "good"], True),
        (["slow", "hangs", "good"], True),
        (["gone"], True),
        (["gone", "hangs"], True),
    ],
)
def test_the_connection_after_a_probe(behaviours: list[str], closed: bool) -> None:
    endpoints, closes = members(*behaviours)
    asyncio.run(endpoints._check(endpoints.current()))
    assert closes[0].called is closed


def test_a_member_that_was_left_keeps_its_connection_for_a_while() -> None:
    async def scenario() -> None:
        endpoints, closes = members("good", "good")
        endpoints.failed(endpoints.current())
        await endpoints._release_others()
        assert not closes[0].called

    asyncio.run(scenario())


def test_a_client_that_stood_still_blames_no_member(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdlite.client.endpoints.StallMeter", lambda *_: nullcontext(Mock(seconds=1.0)))
    endpoints, closes = members("slow", "good")
    asyncio.run(endpoints._check(endpoints.current()))
    assert not closes[0].called


def test_the_connections_of_a_search_serve_the_next_one() -> None:
    async def scenario() -> None:
        endpoints, closes = members("slow", "good")
        await endpoints._search(endpoints.current(), stuck=True)
        await endpoints._release_others()
        assert not closes[1].called
        list(endpoints)[1].sought_at -= 31
        await endpoints._release_others()
        assert closes[1].called

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("follows", "timed_out", "connected"), list(itertools.product([True, False], repeat=3))
)
def test_a_timeout_does_not_move_a_client_that_follows_the_leader(
    follows: bool, timed_out: bool, connected: bool
) -> None:
    async def scenario() -> None:
        endpoints, _ = members("hangs", "good")
        first = endpoints.current()
        first._channel = Mock(connected=connected)
        async with asyncio.TaskGroup() as group:
            probing = group.create_task(endpoints.follow_leader() if follows else endpoints.watch_over())
            await asyncio.sleep(0)
            endpoints.failed(first, timed_out=timed_out)
            assert (endpoints.current() is first) is (follows and timed_out and connected)
            probing.cancel()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("leader", "call_waits", "probes"),
    [(7, False, 10), (7, True, 20), (8, False, 20)],
    ids=["idle leader", "a call waits", "follower"],
)
def test_a_leader_is_probed_less_often_while_no_call_waits(
    leader: int, call_waits: bool, probes: int
) -> None:
    async def scenario() -> int:
        endpoints, _ = members("good")
        status = rpc_pb2.StatusResponse(header=rpc_pb2.ResponseHeader(member_id=7), leader=leader)
        calls = AsyncMock(return_value=status.SerializeToString())
        vars(endpoints.current()).update(
            unary=calls, _channel=Mock(connected=True, awaits_response=call_waits)
        )
        async with asyncio.TaskGroup() as group:
            probing = group.create_task(endpoints.follow_leader())
            await asyncio.sleep(2.5)
            calls.reset_mock()
            await asyncio.sleep(20)
            probing.cancel()
        return calls.call_count

    assert virtualtime.run(scenario()) == probes


@pytest.mark.parametrize("behaviour", ["gone", "slow"])
def test_a_failed_member_is_logged_until_it_responds(
    behaviour: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        endpoints, _ = members(behaviour, "good")
        failed = endpoints.current()
        endpoints.failed(failed)

        async def recover() -> None:
            await asyncio.sleep(35)
            vars(failed).update(unary=AsyncMock(return_value=b""))
            await asyncio.sleep(60)

        await until_one_returns(endpoints.log_unreachable(), recover())

    virtualtime.run(scenario())
    logged = [vars(each)["endpoint"] for each in caplog.records if each.levelname == "WARNING"]
    assert logged == ["http://127.0.0.1:1"] * 3
