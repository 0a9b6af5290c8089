"""One session of port-forward, with a client that behaves as kubectl does."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

import pytest

from componentbase import virtualtime
from componentbase.http.stream import RawStream
from componentbase.streams import session
from componentbase.streams.session import QUEUE, Session, SpdyStream
from componentbase.streams.websocket import V4, Channels, WebSocket
from kubelet.server import portforward
from tests.componentbase.streams.wires import wires
from tests.kubeclient.loops import eventually, on_loop

ECHO, REFUSED, SILENT = 1, 2, 3  # the ports of the pod


class Pod(RawStream):
    """A connection to a server that echoes, or to one that neither responds nor closes."""

    def __init__(self, port: int, connections: set[Pod]) -> None:
        super().__init__(connections.discard)  # type: ignore[arg-type]
        self._echoes = port == ECHO
        connections.add(self)

    async def write(self, data: bytes) -> None:
        if self._echoes:
            self.data_received(data)

    def write_eof(self) -> bool:
        return self._echoes and self.eof_received()

    def close(self) -> None:
        self.connection_lost(None)

    abort = close


class Client:
    def __init__(self) -> None:
        near, far = wires()
        self.session, self.server = Session(near, client=True), Session(far, client=False)
        self.connections: set[Pod] = set()
        self._requests = 0

    async def connect(self, port: int) -> RawStream:
        if port == REFUSED:
            raise ConnectionRefusedError("refused")
        return Pod(port, self.connections)

    async def open(self, kind: str, port: int, request: int) -> SpdyStream:
        stream = await self.session.open({"streamtype": kind, "port": str(port), "requestid": str(request)})
        await stream.replied.wait()
        return stream

    async def pair(self, port: int) -> tuple[SpdyStream, SpdyStream]:
        request = self._requests = self._requests + 1
        error = await self.open("error", port, request)
        await error.finish()
        return error, await self.open("data", port, request)

    async def echo(self) -> None:
        error, data = await self.pair(ECHO)
        await data.write(b"hello")
        await data.finish()
        assert (await data.read(), await data.read()) == (b"hello", b"")
        await data.reset()
        assert await error.read() == b""


def play(dialogue: Callable[[Client], Awaitable[None]]) -> None:
    async def test() -> None:
        client = Client()
        async with asyncio.TaskGroup() as group:
            group.create_task(client.session.run())
            group.create_task(client.server.run())
            group.create_task(portforward.serve_session(client.server, client.connect))
            with contextlib.closing(client.session):
                await dialogue(client)
        assert not client.connections

    on_loop(test)


def test_a_session_does_not_wear_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "MAX_STREAMS", 8)

    async def dialogue(client: Client) -> None:
        for _ in range(80):
            await client.echo()
        await eventually(lambda: not client.server._streams and not client.session._streams)

    play(dialogue)


def test_five_hundred_connections_at_once() -> None:
    async def dialogue(client: Client) -> None:
        await asyncio.gather(*(client.echo() for _ in range(500)))

    play(dialogue)


def test_data_for_a_connection_that_has_ended_does_not_stop_the_others() -> None:
    async def dialogue(client: Client) -> None:
        error, data = await client.pair(REFUSED)
        for _ in range(10 * QUEUE):
            await data.write(b"unread")
        assert await error.read() == b"error forwarding port 2 to pod: refused"
        await client.echo()

    play(dialogue)


def test_the_streams_of_a_connection_may_come_in_any_order() -> None:
    async def dialogue(client: Client) -> None:
        data = await client.open("data", ECHO, 0)
        await client.open("error", ECHO, 0)
        await data.write(b"hello")
        assert await data.read() == b"hello"

    play(dialogue)


def test_a_stream_without_its_other_is_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(portforward, "PAIR_TIMEOUT", -1.0)

    async def dialogue(client: Client) -> None:
        lonely = await client.open("error", ECHO, 0)
        await client.open("error", ECHO, 1)
        with pytest.raises(ConnectionResetError):
            await lonely.read()

    play(dialogue)


def test_connections_end_with_their_client(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(portforward, "LAST_DATA", 0.0)

    async def dialogue(client: Client) -> None:
        _, data = await client.pair(SILENT)
        await data.finish()
        await client.echo()
        assert len(client.connections) == 1

    play(dialogue)


def test_both_channels_of_a_port_begin_with_its_number() -> None:
    async def test() -> None:
        near, far = wires()
        client, server = (
            Channels(WebSocket(near, client=True), V4),
            Channels(WebSocket(far, client=False), V4),
        )
        async with asyncio.TaskGroup() as group:
            group.create_task(portforward.serve_channels(server, [80, 443], Client().connect))
            first = [await client.receive() for _ in range(4)]
            await client.socket.close()
        assert first == [(0, b"\x50\x00"), (1, b"\x50\x00"), (2, b"\xbb\x01"), (3, b"\xbb\x01")]

    virtualtime.run(test())
