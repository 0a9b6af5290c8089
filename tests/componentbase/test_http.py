"""The HTTP server with the upgrading client, over real sockets, with and without TLS."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import select
import socket
import ssl
import weakref
from typing import Any

import orjson
import pytest

from componentbase import tlsutil, virtualtime
from componentbase.http import client, server
from componentbase.http.stream import READ_LIMIT, RawStream
from tests.componentbase.conftest import Certificates
from tests.componentbase.httpapp import (
    SWITCH,
    UPGRADE,
    app,
    on_loop,
    respond,
    serving,
    wait_closed,
)


async def read_all(stream: RawStream) -> bytes:
    data = b""
    while more := await stream.read():
        data += more
    return data


async def read_until(stream: RawStream, size: int) -> bytes:
    data = b""
    while len(data) < size:
        more = await stream.read()
        assert more, "the stream ended early"
        data += more
    return data


def contexts(certificates: Certificates) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    listening = tlsutil.server_context(
        certificates.server.cert, certificates.server.key, client_ca=certificates.ca
    )
    connecting = tlsutil.client_context(
        certificates.ca.read_bytes(),
        certificates.client.cert.read_bytes(),
        certificates.client.key.read_bytes(),
    )
    return listening, connecting


@pytest.mark.parametrize("method", ["GET", "POST"])
@pytest.mark.parametrize("secure", [False, True])
def test_upgraded_connection_carries_bytes_both_ways(
    certificates: Certificates, method: str, secure: bool
) -> None:
    listening, connecting = contexts(certificates) if secure else (None, None)
    scheme = "https" if secure else "http"

    async def test() -> None:
        async with serving(app, listening) as port:
            url = f"{scheme}://127.0.0.1:{port}/echo"
            status, headers, stream = await client.dial(url, connecting, UPGRADE, method)
            assert status == 101
            assert headers["upgrade"] == "echo"
            payload = bytes(range(256)) * 4096
            async with asyncio.TaskGroup() as group:
                group.create_task(stream.write(payload))
                assert await read_until(stream, len(payload)) == payload
            stream.close()
            await stream.wait_closed()

    on_loop(test)


def test_bytes_sent_together_with_the_request_belong_to_the_tunnel() -> None:
    async def test() -> None:
        async with serving(app) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(
                b"GET /echo HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nearly"
            )
            assert await reader.readexactly(len(SWITCH)) == SWITCH
            assert await reader.readexactly(5) == b"early"
            writer.write_eof()
            assert await reader.read() == b""
            writer.close()
            await wait_closed(writer)

    on_loop(test)


def test_a_declined_upgrade_is_an_ordinary_response_and_the_connection_goes_on() -> None:
    async def test() -> None:
        async with serving(app) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            first = b"GET /plain HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
            second = b"POST /next HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi"
            writer.write(first + second)
            text = await reader.read()
            assert text.count(b"HTTP/1.1 200 OK") == 2
            assert b'"path":"/plain"' in text
            assert b'"upgrade":true' in text
            assert b'"path":"/next","body":"hi"' in text
            writer.close()
            await wait_closed(writer)

    on_loop(test)


def test_a_served_request_leaves_memory_at_once() -> None:
    """`send` belongs to the server's state of one request."""
    seen: list[weakref.ref[object]] = []

    async def remember(scope: Any, receive: Any, send: Any) -> None:
        seen.append(weakref.ref(send.__self__))
        await respond(send, 200, b"")

    async def test() -> None:
        async with serving(remember) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            for _ in range(3):
                writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
                await reader.readuntil(b"\r\n\r\n")
            # The connection keeps the last one until the next request.
            assert [each() is None for each in seen[:2]] == [True, True]
            writer.close()
            await wait_closed(writer)

    gc.disable()
    try:
        on_loop(test)
    finally:
        gc.enable()


def test_a_fast_sender_is_made_to_wait_for_a_slow_reader() -> None:
    async def test() -> None:
        async with serving(app) as port:
            _, _, stream = await client.dial(f"http://127.0.0.1:{port}/flood", None, UPGRADE)
            await asyncio.sleep(0.2)
            assert stream.buffered <= READ_LIMIT + 256 * 1024
            assert len(await read_all(stream)) == 256 * 65536
            stream.close()
            await stream.wait_closed()

    on_loop(test)


@pytest.mark.parametrize(("pair", "user"), [("client", "admin"), (None, None)])
def test_the_client_certificate_is_in_the_scope(
    certificates: Certificates, pair: str | None, user: str | None
) -> None:
    listening, connecting = contexts(certificates)
    if pair is None:
        connecting = tlsutil.client_context(certificates.ca)

    async def test() -> None:
        async with serving(app, listening) as port:
            for _ in range(2):
                status, headers, stream = await client.dial(
                    f"https://localhost:{port}/who", connecting, UPGRADE
                )
                assert status == 200
                body = await read_until(stream, int(headers["content-length"]))
                assert orjson.loads(body)["user"] == user
                stream.close()
                await stream.wait_closed()
            await stream.wait_closed()

    on_loop(test)


def test_a_certificate_of_another_authority_fails_the_handshake(certificates: Certificates) -> None:
    listening, _ = contexts(certificates)
    stranger = tlsutil.client_context(certificates.ca, certificates.stranger.cert, certificates.stranger.key)

    async def test() -> None:
        async with serving(app, listening) as port:
            with pytest.raises((ssl.SSLError, ConnectionError)):
                await client.dial(f"https://127.0.0.1:{port}/", stranger, UPGRADE)

    on_loop(test)


@pytest.mark.parametrize(
    ("pair", "user", "error"),
    [
        ("client", "admin", None),
        ("stranger", None, "unable to get local issuer certificate"),
        ("expired", None, "certificate has expired"),
        (None, None, None),
    ],
)
def test_a_certificate_that_does_not_verify_can_be_reported(
    certificates: Certificates, pair: str | None, user: str | None, error: str | None
) -> None:
    listening = tlsutil.server_context(
        certificates.server.cert, certificates.server.key, certificates.ca, report_unverified=True
    )
    files = getattr(certificates, pair) if pair else None
    connecting = tlsutil.client_context(
        certificates.ca, files.cert if files else None, files.key if files else None
    )
    good = tlsutil.client_context(certificates.ca, certificates.client.cert, certificates.client.key)

    async def who(port: int, context: ssl.SSLContext) -> Any:
        _, headers, stream = await client.dial(f"https://localhost:{port}/who", context, UPGRADE)
        body = await read_until(stream, int(headers["content-length"]))
        stream.close()
        await stream.wait_closed()
        return orjson.loads(body)

    async def test() -> None:
        async with serving(app, listening) as port:
            for _ in range(3):
                seen = await who(port, connecting)
                assert (seen["user"], seen["error"]) == (user, error)
                # The next client must not get the identity or the error of this one.
                assert (await who(port, good))["user"] == "admin"

    on_loop(test)


def test_reporting_needs_an_authority(certificates: Certificates) -> None:
    with pytest.raises(ValueError, match="without a CA"):
        tlsutil.server_context(certificates.server.cert, certificates.server.key, report_unverified=True)


def test_cancelling_the_server_stops_requests_and_tunnels() -> None:
    ended: list[str] = []
    begun = asyncio.Event()

    async def hanging(scope: Any, receive: Any, send: Any) -> None:
        if take := scope["extensions"].get("hardway.upgrade"):
            stream = await take(SWITCH)
            assert await stream.read() == b""
            ended.append("tunnel")
            return
        try:
            begun.set()
            await asyncio.Event().wait()
        finally:
            ended.append("request")

    async def test() -> None:
        async with serving(hanging, shutdown_grace=0.05) as port:
            _, _, stream = await client.dial(f"http://127.0.0.1:{port}/", None, UPGRADE)
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            await begun.wait()
        assert await stream.read() == b""
        assert await reader.read() == b""
        stream.close()
        await stream.wait_closed()
        writer.close()
        await wait_closed(writer)
        assert sorted(ended) == ["request", "tunnel"]

    on_loop(test)


@pytest.mark.parametrize(
    ("start", "more"),
    [
        (b"GET / HTTP/1.1\r\n", b"X-Name: " + b"y" * 20_000 + b"\r\n"),
        (b"GET / HTTP/1.1\r\nX-Name: ", b"y" * 20_000),
        (b"GET /", b"y" * 20_000),
    ],
    ids=["many headers", "one header", "a path"],
)
def test_headers_without_end_are_refused(start: bytes, more: bytes) -> None:
    async def test() -> None:
        async with serving(app) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(start)
            for _ in range(server.MAX_HEADER_BYTES // len(more) + 1):
                writer.write(more)
            await writer.drain()
            assert (await reader.read(100)).startswith(b"HTTP/1.1 431")
            writer.close()
            await wait_closed(writer)

    on_loop(test)


@pytest.mark.parametrize(
    "before",
    [
        b"",
        b"GET /who HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET /who HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n",
    ],
    ids=["at first", "after a request", "as a body that nobody reads"],
)
def test_empty_lines_keep_no_connection_open(before: bytes) -> None:
    async def respond_at_once(_scope: Any, _receive: Any, send: Any) -> None:
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body"})

    async def test() -> None:
        async with serving(respond_at_once) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(before)
            await asyncio.sleep(1)
            writer.write(b"\r\n")
            async with asyncio.timeout(2 * server.KEEP_ALIVE):
                assert (await reader.read()).count(b"HTTP/1.1 200") == bool(before)
            writer.close()
            await wait_closed(writer)

    virtualtime.run(test())


@pytest.mark.parametrize("sent", [b"", b"GET / HT"], ids=["nothing", "half of the headers"])
def test_a_connection_that_never_finishes_a_request_is_closed(
    sent: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "READ_HEADER_TIMEOUT", 0.05)

    async def test() -> None:
        async with serving(app, keep_alive=0.05 if not sent else 90) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(sent)
            assert await reader.read() == b""
            writer.close()
            await wait_closed(writer)

    on_loop(test)


def test_refusal_carries_the_body() -> None:
    async def refusing(scope: Any, receive: Any, send: Any) -> None:
        await respond(send, 403, b"no")

    async def test() -> None:
        async with serving(refusing) as port:
            refused = await client.dial(f"http://127.0.0.1:{port}/", None, UPGRADE)
            refusal = await client.read_refusal(*refused)
            assert (refusal.status, refusal.body) == (403, b"no")

    on_loop(test)


def test_line_breaks_cannot_be_smuggled_into_a_request() -> None:
    async def test() -> None:
        async with serving(app) as port:
            with pytest.raises(ValueError, match="line break"):
                await client.dial(f"http://127.0.0.1:{port}/", None, {"Upgrade": "a\r\nX: y"})

    on_loop(test)


async def exchange(port: int, data: bytes) -> bytes:
    """Send bytes, and read until the server closes the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(data)
    response = await reader.read()
    writer.close()
    await wait_closed(writer)
    return response


def test_push_adds_bytes_only_to_a_running_stream() -> None:
    written: list[bool] = []

    async def app(scope: Any, receive: Any, send: Any) -> None:
        push: server.Push = scope["extensions"]["hardway.push"]
        written.append(push(b"early"))
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"one", "more_body": True})
        written.extend([push(b"two"), push(b"")])
        await send({"type": "http.response.body", "body": b"three", "more_body": False})
        written.append(push(b"late"))

    async def test() -> None:
        async with serving(app) as port:
            response = await exchange(port, b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert response.endswith(b"\r\n\r\n3\r\none\r\n3\r\ntwo\r\n5\r\nthree\r\n0\r\n\r\n")
        assert written == [False, True, True, False]

    on_loop(test)


def test_waiting_connections_are_accepted_in_few_turns_of_the_loop() -> None:
    async def test() -> None:
        async with serving(app, accepts=16) as port:
            with contextlib.ExitStack() as stack:
                address = ("127.0.0.1", port)
                waiting = [stack.enter_context(socket.create_connection(address)) for _ in range(32)]
                for each in waiting:
                    each.sendall(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n")
                for _ in range(16):
                    await asyncio.sleep(0)
                assert len(select.select(waiting, [], [], 0)[0]) == 32

    on_loop(test)
