"""Sessions and WebSockets over pipes in memory."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from componentbase import virtualtime
from componentbase.streams import websocket
from componentbase.streams.session import QUEUE, Session
from componentbase.streams.websocket import Channels, HandshakeError, Tunnel, WebSocket, handshake
from tests.componentbase.streams.wires import Wire, wires


def talk(dialogue: Callable[[Session, Session], Awaitable[None]]) -> None:
    async def both() -> None:
        left, right = wires()
        client, server = Session(left, client=True), Session(right, client=False)
        async with asyncio.timeout(5), asyncio.TaskGroup() as group:
            group.create_task(client.run())
            group.create_task(server.run())
            await dialogue(client, server)
            client.close()
            server.close()

    virtualtime.run(both())


def test_both_directions_and_half_close() -> None:
    async def dialogue(client: Session, server: Session) -> None:
        mine = await client.open({"streamtype": "data"})
        theirs = await server.accept()
        assert theirs is not None
        await mine.replied.wait()
        await mine.write(b"request")
        await mine.finish()
        assert (await theirs.read(), await theirs.read()) == (b"request", b"")
        await theirs.write(b"response")
        await theirs.finish()
        assert (await mine.read(), await mine.read()) == (b"response", b"")
        with pytest.raises(ConnectionResetError):
            await mine.write(b"too late")

    talk(dialogue)


def test_a_reset_closes_both_directions() -> None:
    async def dialogue(client: Session, server: Session) -> None:
        mine = await client.open({})
        theirs = await server.accept()
        assert theirs is not None
        await mine.reset()
        with pytest.raises(ConnectionResetError):
            await theirs.read()
        for stream in (mine, theirs):
            with pytest.raises(ConnectionResetError):
                await stream.write(b"too late")

    talk(dialogue)


@pytest.mark.parametrize("steps", [("finish", "finish"), ("reset", "reset"), ("reset", "finish")])
def test_a_stream_ends_with_one_frame(steps: tuple[str, str]) -> None:
    async def test() -> None:
        left, right = wires()
        stream = await Session(left, client=True).open({})
        await right.read()
        for step in steps:
            await getattr(stream, step)()
            assert right.inbox.qsize() == 1

    virtualtime.run(test())


def test_a_stream_beyond_the_limit_is_refused_until_another_is_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("componentbase.streams.session.MAX_STREAMS", 8)

    async def dialogue(client: Session, server: Session) -> None:
        for _ in range(8):
            last = await client.open({})
            await server.accept()
        extra = await client.open({})
        await extra.replied.wait()
        assert extra.broken and not last.broken
        await last.reset()
        again = await client.open({})
        await again.replied.wait()
        assert not again.broken

    talk(dialogue)


@pytest.mark.parametrize("client_first", [True, False])
def test_a_stream_that_both_ends_have_finished_is_forgotten(
    client_first: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("componentbase.streams.session.MAX_STREAMS", 2)

    async def dialogue(client: Session, server: Session) -> None:
        for _ in range(20):
            mine = await client.open({})
            theirs = await server.accept()
            assert theirs is not None
            first, second = (mine, theirs) if client_first else (theirs, mine)
            await first.finish()
            assert await second.read() == b""
            await second.finish()
            assert await first.read() == b""

    talk(dialogue)


def test_the_end_of_the_connection_frees_every_reader() -> None:
    async def dialogue(client: Session, server: Session) -> None:
        mine = await client.open({})
        server.close()
        with pytest.raises(ConnectionResetError):
            await mine.read()
        assert await client.accept() is None

    talk(dialogue)


def test_a_reader_that_is_slow_holds_the_writer_back_but_loses_nothing() -> None:
    async def dialogue(client: Session, server: Session) -> None:
        mine = await client.open({})
        theirs = await server.accept()
        assert theirs is not None
        for number in range(3 * QUEUE):
            await mine.write(b"%d," % number)
        await mine.finish()
        got = b""
        while piece := await theirs.read():
            got += piece
        assert got == b"".join(b"%d," % number for number in range(3 * QUEUE))

    talk(dialogue)


def request(**changes: str) -> dict[str, str]:
    headers = {
        "upgrade": "websocket",
        "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
        "sec-websocket-version": "13",
        "sec-websocket-protocol": "v5.channel.k8s.io, v4.channel.k8s.io",
    }
    return {**headers, **{name.replace("_", "-"): value for name, value in changes.items()}}


def test_handshake_of_the_rfc() -> None:
    head, chosen = handshake(request(), (websocket.V4, websocket.V5))
    assert b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n" in head
    assert chosen == websocket.V5


@pytest.mark.parametrize(
    "headers",
    [
        request(upgrade="h2c"),
        request(sec_websocket_version="8"),
        request(sec_websocket_protocol="base64.channel.k8s.io"),
    ],
)
def test_handshakes_that_are_refused(headers: dict[str, str]) -> None:
    with pytest.raises(HandshakeError):
        handshake(headers, (websocket.V5,))


def sockets() -> tuple[WebSocket, WebSocket]:
    left, right = wires()
    return WebSocket(left, client=True), WebSocket(right, client=False)


def test_channels_and_the_close_signal_of_v5() -> None:
    async def dialogue() -> None:
        left, right = sockets()
        client, server = Channels(left, websocket.V5), Channels(right, websocket.V5)
        await client.send(0, b"input")
        await client.close_channel(0)
        assert await server.receive() == (0, b"input")
        assert await server.receive() == (0, None)
        await server.send(1, b"")
        assert await client.receive() == (1, b"")
        await left.close()
        assert await server.receive() is None

    virtualtime.run(asyncio.wait_for(dialogue(), 5))


@pytest.mark.parametrize("protocol", [websocket.V5, websocket.V4_BASE64, websocket.TUNNEL])
def test_a_stream_comes_in_messages_that_small_clients_take(protocol: str) -> None:
    data = bytes(range(250)) * 280

    async def dialogue() -> list[bytes]:
        left, right = sockets()
        if protocol == websocket.TUNNEL:
            await Tunnel(right).write(data)
            return [await Tunnel(left).read() for _ in range(3)]
        await Channels(right, protocol).send(1, data)
        return [(await Channels(left, protocol).receive())[1] for _ in range(3)]

    received = virtualtime.run(asyncio.wait_for(dialogue(), 5))
    assert [len(piece) for piece in received] == [32768, 32768, 4464]
    assert b"".join(received) == data


def test_v4_has_no_close_signal() -> None:
    async def dialogue() -> None:
        left, right = sockets()
        client, server = Channels(left, websocket.V4), Channels(right, websocket.V4)
        await client.close_channel(0)
        await client.send(255, b"x")
        assert await server.receive() == (255, b"x")

    virtualtime.run(asyncio.wait_for(dialogue(), 5))


@pytest.mark.parametrize(
    ("protocol", "sent"),
    [
        (websocket.UNNAMED, b"\1out"),
        (websocket.V1, b"\1out"),
        (websocket.V1_BASE64, b"1b3V0"),
        (websocket.V4_BASE64, b"1b3V0"),
    ],
)
def test_older_channels(protocol: str, sent: bytes) -> None:
    async def dialogue() -> None:
        left, right = sockets()
        client, server = Channels(left, protocol), Channels(right, protocol)
        await server.send(1, b"out")
        assert await left.receive() == sent
        await client.send(0, b"\0\xff")
        assert await server.receive() == (0, b"\0\xff")
        if client.base64:
            await left.send("0?")
            with pytest.raises(ConnectionResetError, match="malformed Base64"):
                await server.receive()

    virtualtime.run(asyncio.wait_for(dialogue(), 5))


def test_a_client_may_name_no_protocol() -> None:
    headers = request()
    del headers["sec-websocket-protocol"]
    head, chosen = handshake(headers, (websocket.V4, websocket.UNNAMED))
    assert chosen == "" and b"Protocol:" not in head
    with pytest.raises(HandshakeError, match=r"speaks \['v4\.channel\.k8s\.io'\]"):
        handshake(headers, (websocket.V4,))


def test_a_session_through_a_tunnel() -> None:
    async def dialogue() -> None:
        left, right = sockets()
        client, server = Session(Tunnel(left), client=True), Session(Tunnel(right), client=False)
        async with asyncio.TaskGroup() as group:
            group.create_task(client.run())
            group.create_task(server.run())
            mine = await client.open({"port": "80"})
            theirs = await server.accept()
            assert theirs is not None
            await theirs.write(b"x" * 100_000)
            await theirs.finish()
            size = 0
            while piece := await mine.read():
                size += len(piece)
            assert size == 100_000
            client.close()
            server.close()

    virtualtime.run(asyncio.wait_for(dialogue(), 5))


class FullWire(Wire):
    """Its writer waits until the peer has read."""

    async def write(self, data: bytes) -> None:
        assert self.other is not None
        await self.other.inbox.put(data)


def test_the_end_reaches_a_peer_that_only_sends() -> None:
    async def dialogue() -> None:
        left, right = FullWire(), Wire()
        left.other, right.other, right.inbox = right, left, asyncio.Queue(1)
        client, server = WebSocket(left, client=True), WebSocket(right, client=False)

        async def send_all_and_listen() -> None:
            for _ in range(20):
                await client.send(b"y" * 1000)
            assert await client.receive() is None

        async with asyncio.TaskGroup() as group:
            group.create_task(send_all_and_listen())
            group.create_task(server.finish())

    virtualtime.run(asyncio.wait_for(dialogue(), 3))
