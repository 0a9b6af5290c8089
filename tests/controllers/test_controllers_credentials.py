"""The tokens of the controllers' service accounts are renewed by the wall clock."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import errors
from apimachinery import objects as o
from componentbase import virtualtime
from componentbase.clock import RealClock
from componentbase.virtualtime import VirtualClock
from controllers.credentials import LIFETIME, AccountToken, AsAccount, open_clients
from kubeclient.http1.message import NotSent, Request, Response
from kubeclient.http1.pool import LIMIT
from kubeclient.transport import Target

SERVER = Target("http://127.0.0.1:1")


class Server:
    """Issues tokens that are valid for an hour of wall time."""

    def __init__(self, clock: VirtualClock) -> None:
        self.clock, self.given, self.refuses = clock, 0, False

    async def list(self, *_: Any) -> o.Object:
        return {"items": [{"metadata": {"name": name}} for name in "ab"]}

    async def create(self, *_: Any, **__: Any) -> o.Object:
        if self.refuses:
            raise errors.service_unavailable("not now")
        await asyncio.sleep(0)
        self.given += 1
        ends = o.format_time(self.clock.now() + LIFETIME)
        return {"status": {"token": f"token-{self.given}", "expirationTimestamp": ends}}


@pytest.mark.parametrize("seconds", [2 * 3600, -2 * 3600])
def test_a_token_is_renewed_after_a_sleep_and_if_the_clock_was_put_back(seconds: int) -> None:
    async def scenario() -> None:
        clock = virtualtime.running_clock()
        server: Any = Server(clock)
        token = AccountToken(server, "a", clock)
        assert set(await asyncio.gather(token.get(), token.get())) == {"token-1"}
        clock.advance(10)
        assert await token.get() == "token-1"
        clock.jump(seconds)
        server.refuses = True
        assert await token.get() == "token-1", "a refusal keeps the old one"
        server.refuses = False
        assert await token.get() == "token-1", "the next attempt waits for its back-off"
        for _ in range(2):
            clock.advance(10)
            assert await token.get() == "token-2"

    virtualtime.run(scenario())


def test_no_request_is_sent_without_a_token() -> None:
    server: Any = Server(VirtualClock())
    server.refuses = True
    with pytest.raises(NotSent, match="a has no token"):
        virtualtime.run(AccountToken(server, "a", server.clock).get())


def test_missing_accounts_are_created_at_the_same_time() -> None:
    """Each request waits until a second one is under way, so one after another would never end."""

    async def scenario() -> None:
        clock = virtualtime.running_clock()
        server, both = Server(clock), asyncio.Barrier(2)

        async def create(*_: Any, **__: Any) -> o.Object:
            await both.wait()
            return await server.create()

        root = SimpleNamespace(create=create, list=server.list)
        async with open_clients(root, SERVER, "abcd", clock) as clients:  # type: ignore[arg-type]
            assert set(clients) == set("abcd")
            await clock.settle()
            assert server.given == 2, "two accounts, and no token"

    virtualtime.run(scenario())


def test_the_clients_share_their_connections_but_not_their_tokens() -> None:
    tokens: list[bytes] = []
    limits: list[int] = []

    async def send(request: Request) -> Response:
        tokens.extend(value for name, value in request.headers if name.lower() == b"authorization")
        return Response(200, {}, b"{}")

    def transport(target: Target, limit: int) -> Any:
        limits.append(limit)
        return SimpleNamespace(send=send, aclose=AsyncMock())

    async def scenario() -> None:
        clock = virtualtime.running_clock()
        root: Any = Server(clock)
        async with open_clients(root, SERVER, {"a", "b"}, clock, transport) as clients:
            for account in "ab":
                await clients[account].raw("GET", "/version")

    virtualtime.run(scenario())
    assert tokens == [b"Bearer token-1", b"Bearer token-2"]
    assert limits == [2 * LIMIT]


def test_a_burst_of_one_account_keeps_to_its_share_of_connections() -> None:
    in_progress = [0]

    async def send(request: Request) -> Response:
        in_progress.append(in_progress[-1] + 1)
        await asyncio.sleep(0)
        in_progress.append(in_progress[-1] - 1)
        return Response(200)

    async def burst() -> None:
        account = AsAccount(Mock(send=send), AsyncMock())
        await asyncio.gather(*(account.send(Request("POST", b"/", [], b"", 30.0)) for _ in range(100)))

    asyncio.run(burst())
    assert (max(in_progress), len(in_progress)) == (LIMIT, 201)


def test_a_refused_token_is_renewed_but_not_for_every_request() -> None:
    async def scenario() -> None:
        clock = RealClock()
        server: Any = Server(clock)
        account = AsAccount(
            Mock(send=AsyncMock(return_value=Response(401))), AccountToken(server, "a", clock)
        )
        for _ in range(15):
            await account.send(Request("GET", b"/", [], b"", 30.0))
            await asyncio.sleep(1)
        assert server.given == 2

    virtualtime.run(scenario())
