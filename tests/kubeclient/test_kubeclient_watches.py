"""Watches give the same results on a shared connection of HTTP/2 as on their own ones of HTTP/1.1."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from componentbase import tlsutil, virtualtime
from componentbase.grpcwire.keepalive import Keepalive
from controllers.options import Options
from kubeclient import watches
from kubeclient.http1 import pool
from kubeclient.http1.message import ConnectionFailed, NotSent, Request, Response, Transport
from kubeclient.transport import Target, open_transport
from kubeclient.watches import SharedWatches
from tests.componentbase.conftest import Certificates
from tests.componentbase.conftest import certificates as certificates
from tests.componentbase.httpapp import serving
from tests.kubeclient.loops import on_loop

both_versions = pytest.mark.parametrize("http2", [False, True])
Test = Callable[[Transport], Awaitable[None]]


async def app(scope: Any, receive: Any, send: Any) -> None:
    """Serves /STATUS/BYTES/END. A header names the client's port."""
    status, size, end = scope["path"].split("/")[1:]
    headers = [(b"port", b"%d" % scope["client"][1]), (b"seen", dict(scope["headers"])[b"authorization"])]
    await send({"type": "http.response.start", "status": int(status), "headers": headers})
    await send({"type": "http.response.body", "body": b"x" * int(size), "more_body": end != "ends"})
    while end == "stays" and (await receive())["type"] != "http.disconnect":
        pass


async def watch(transport: Transport, path: str, timeout: float = 60) -> Response:
    headers = [(b"Host", b"localhost"), (b"Authorization", b"Bearer a")]
    return await transport.send(Request("GET", path.encode(), headers, timeout=timeout, stream=True))


def run(
    certificates: Certificates, test: Test, http2: bool = True, loop: Any = on_loop, **options: Any
) -> None:
    async def main() -> None:
        context = tlsutil.server_context(certificates.server.cert, certificates.server.key, http2=http2)
        trust = partial(tlsutil.client_context, certificates.ca)
        async with serving(app, context, shutdown_grace=0.01, **options) as port:
            target = Target(f"https://127.0.0.1:{port}", trust(), http2_context=partial(trust, http2=True))
            async with contextlib.aclosing(open_transport(target)) as transport:
                await test(transport)

    loop(main)


@both_versions
def test_responses(certificates: Certificates, http2: bool) -> None:
    async def test(transport: Transport) -> None:
        unread = await watch(transport, "/200/3000000/ends")
        for status, size in ((200, 0), (410, 5), (200, 3_000_000)):
            response = await watch(transport, f"/{status}/{size}/ends")
            assert (response.status, response.headers["seen"]) == (status, "Bearer a")
            assert len(await response.read()) == size
        for path, timeout in (("/200/5/breaks", 60), ("/200/5/stays", 0.01)):
            with pytest.raises(ConnectionFailed):
                await (await watch(transport, path, timeout)).read()
        assert len(await unread.read()) == 3_000_000
        last = await watch(transport, "/200/5/stays")
        await transport.aclose()
        with pytest.raises(ConnectionFailed):
            await last.read()
        with pytest.raises(NotSent):
            await watch(transport, "/200/5/stays")

    run(certificates, test, http2)


@pytest.mark.parametrize(("http2", "streams", "connections"), [(True, 0, 1), (True, 3, 3), (False, 0, 5)])
def test_connections_of_five(certificates: Certificates, http2: bool, streams: int, connections: int) -> None:
    async def test(transport: Transport) -> None:
        ports = set()
        for count in (2, 3):
            responses = await asyncio.gather(*(watch(transport, "/200/1/stays") for _ in range(count)))
            ports |= {response.headers["port"] for response in responses}
        assert len(ports) == connections

    run(certificates, test, http2, max_streams=streams)


@pytest.mark.parametrize(
    ("path", "kept"),
    [("/200/1/ends", True), ("/404/1/ends", True), ("/503/1/ends", False), ("/200/1/breaks", False)],
)
def test_a_failure_leads_to_a_new_connection(certificates: Certificates, path: str, kept: bool) -> None:
    async def test(transport: Transport) -> None:
        before = await watch(transport, "/200/1/stays")
        with contextlib.suppress(ConnectionFailed):
            await (await watch(transport, path)).read()
        after = await watch(transport, "/200/1/stays")
        assert (before.headers["port"] == after.headers["port"]) is kept

    run(certificates, test)


@pytest.mark.parametrize("status", [200, 503])
@both_versions
def test_lists_use_the_connection_of_the_watches(
    certificates: Certificates, http2: bool, status: int
) -> None:
    async def test(transport: Transport) -> None:
        headers = [(b"Host", b"localhost"), (b"Authorization", b"Bearer a")]
        request = Request("GET", b"/%d/3000000/ends" % status, headers, precedes_watch=True)
        lists = await asyncio.gather(*(transport.send(request) for _ in range(5)))
        assert {(each.status, len(each.content), each.stream) for each in lists} == {
            (status, 3_000_000, None)
        }
        ports = {each.headers["port"] for each in (*lists, await watch(transport, "/200/1/stays"))}
        assert (len(ports) == 1) is http2

    run(certificates, test, http2)


def test_watches_share_a_failed_attempt() -> None:
    async def refuse(*_: object) -> None:
        await asyncio.sleep(0)
        raise NotSent("refused")

    async def test() -> None:
        pool = Mock(dial=AsyncMock(side_effect=refuse))
        transport = SharedWatches(pool, Mock())
        for attempts in (1, 2):
            errors = await asyncio.gather(*(watch(transport, "/") for _ in range(5)), return_exceptions=True)
            assert {type(error) for error in errors} == {NotSent} and pool.dial.call_count == attempts

    on_loop(test)


def test_a_quiet_connection_stays_and_a_silent_one_fails(
    certificates: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watches, "PINGS", Keepalive(interval=0.01, timeout=1.0))

    async def test(transport: Any) -> None:
        before = await watch(transport, "/200/1/stays")
        [connection] = transport._open
        acknowledged: asyncio.Queue[bytes] = asyncio.Queue()
        connection.core.on_pong = acknowledged.put_nowait
        for _ in range(3):
            await acknowledged.get()
        connection._transport.pause_reading()
        with pytest.raises(ConnectionFailed, match="client connection lost"):
            await before.read()
        after = await watch(transport, "/200/1/stays")
        assert before.headers["port"] != after.headers["port"]

    run(certificates, test)


def test_a_pause_of_the_client_is_no_silence_of_the_server(certificates: Certificates) -> None:
    async def test(transport: Transport) -> None:
        clock = virtualtime.running_clock()
        response = await watch(transport, "/200/1/stays", timeout=5)
        began = clock.monotonic()
        clock.call_later(1, lambda: clock.advance(20))
        with pytest.raises(ConnectionFailed, match="nothing received for 5s"):
            await response.read()
        assert clock.monotonic() - began == pytest.approx(1 + 20 + 5)

    run(certificates, test, loop=lambda main: virtualtime.run(main()))


def test_silence_is_noticed_before_a_healthy_node_counts_as_lost() -> None:
    between_heartbeats = 10
    assert (
        between_heartbeats + watches.PINGS.interval + watches.PINGS.timeout
        < Options().node_monitor_grace_period
    )


@pytest.mark.parametrize("cancelled", [False, True])
def test_a_request_without_a_response_leads_to_a_new_connection(
    certificates: Certificates, monkeypatch: pytest.MonkeyPatch, cancelled: bool
) -> None:
    monkeypatch.setattr(pool, "_UNANSWERED", 0)

    async def test(transport: Transport) -> None:
        async def port_of(path: bytes, timeout: float = 60) -> str:
            headers = [(b"Host", b"localhost"), (b"Authorization", b"Bearer a")]
            return (await transport.send(Request("GET", path, headers, timeout=timeout))).headers["port"]

        kept = set(await asyncio.gather(port_of(b"/200/1/ends"), port_of(b"/200/1/ends")))
        with pytest.raises(TimeoutError if cancelled else ConnectionFailed):
            async with asyncio.timeout(0.02 if cancelled else 60):
                await port_of(b"/200/1/stays", 60 if cancelled else 0.02)
        assert len(kept | {await port_of(b"/200/1/ends")}) == 3

    run(certificates, test)


def test_one_connection_serves_ten_times_its_limit_of_streams_in_turn(certificates: Certificates) -> None:
    async def test(transport: Transport) -> None:
        ports = set()
        for _ in range(30):
            response = await watch(transport, "/200/5/ends")
            await response.read()
            ports.add(response.headers["port"])
        assert len(ports) == 1

    run(certificates, test, max_streams=3)
