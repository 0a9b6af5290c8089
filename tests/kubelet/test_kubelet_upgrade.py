"""exec over every protocol of a WebSocket, with a runtime that responds at once."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any, cast
from urllib.parse import urlencode

import orjson
import pytest

from componentbase.http import stream as streams
from componentbase.http.client import dial, read_refusal
from componentbase.http.server import serve
from componentbase.http.stream import RawStream
from componentbase.streams import presence, websocket
from componentbase.streams.session import Session
from componentbase.streams.websocket import Channels, WebSocket, client_headers
from kubelet.cri.interface import Runtime
from kubelet.server.app import parse_request
from kubelet.server.refusal import Refused
from kubelet.server.remotecommand import SPDY_PROTOCOL, accept_streams
from kubelet.server.upgrade import Streams
from tests.support.ports import free_port

HEAD = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n"
FAILED = {"status": "Failure", "message": "exit status 3"}
DONE = {"metadata": {}, "status": "Success"}


class Responding:
    """A runtime whose containers print `out`. The command decides the exit status."""

    def __init__(self, port: int) -> None:
        self.port = port

    async def exec_url(self, request: Any) -> str:
        return f"http://127.0.0.1:{self.port}/{request.cmd[0]}"

    async def app(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        session = Session(await scope["extensions"]["hardway.upgrade"](HEAD), client=False)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(session.run())
            pipes = await accept_streams(session, ["error", "stdout"])
            await pipes["stdout"].write(b"out")
            await pipes["stdout"].finish()
            await pipes["error"].write(orjson.dumps(FAILED if scope["path"] == "/false" else DONE))
            await pipes["error"].finish()
            await running
            session.close()


class Deaf(Responding):
    """A runtime whose containers never read their input. `left` is set when the kubelet has hung up."""

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.left = asyncio.Event()

    async def app(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        session = Session(await scope["extensions"]["hardway.upgrade"](HEAD), client=False)
        await session.run()
        self.left.set()


@asynccontextmanager
async def serving(runtime: Responding) -> AsyncIterator[str]:
    """Serve exec with this runtime. Yields the URL."""
    ports = runtime.port, free_port()
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        streams = Streams(cast(Runtime, runtime))

        async def app(scope: dict[str, Any], receive: Any, send: Any) -> None:
            request = parse_request(scope)
            try:
                await streams.execute(scope, request.headers, "c", request.query)
            except Refused as error:
                await send({"type": "http.response.start", "status": error.status, "headers": []})
                await send({"type": "http.response.body", "body": str(error).encode()})

        listening = [asyncio.get_running_loop().create_future() for _ in ports]
        servers = [
            group.create_task(serve(each, port=port, on_listening=ready.set_result, shutdown_grace=0.1))
            for each, port, ready in zip((runtime.app, app), ports, listening, strict=True)
        ]
        await asyncio.gather(*listening)
        yield f"http://127.0.0.1:{ports[1]}/exec"
        for server in servers:
            server.cancel()


async def run(command: str, *protocols: str) -> tuple[int, dict[int, bytes]]:
    """The status, and the bytes of each channel. The text of a refusal is in channel 0."""
    async with serving(Responding(free_port())) as exec_url:
        url = f"{exec_url}?{urlencode({'command': command, 'output': 1})}"
        status, response, stream = await dial(url, headers=client_headers(protocols))
        got: dict[int, bytes] = {}
        if status == 101:
            assert response.get("sec-websocket-protocol", "") == "".join(protocols)
            channels = Channels(WebSocket(stream, client=True), "".join(protocols))
            while (piece := await channels.receive()) is not None:
                got[piece[0]] = got.get(piece[0], b"") + (piece[1] or b"")
            await channels.socket.close()
        else:
            got[0] = (await read_refusal(status, response, stream)).body
    return status, got


@pytest.mark.parametrize("protocol", [websocket.V5, websocket.V4, websocket.V4_BASE64])
def test_the_outcome_is_a_status_since_v4(protocol: str) -> None:
    status, got = asyncio.run(run("false", protocol))
    assert (status, got[websocket.STDOUT], orjson.loads(got[websocket.ERROR])) == (101, b"out", FAILED)


@pytest.mark.parametrize("protocols", [(websocket.V1,), (websocket.V1_BASE64,), ()])
def test_before_v4_only_a_failure_is_reported(protocols: tuple[str, ...]) -> None:
    expected = {websocket.STDOUT: b"out", websocket.ERROR: b"exit status 3"}
    assert asyncio.run(run("false", *protocols)) == (101, expected)
    assert asyncio.run(run("true", *protocols)) == (101, {websocket.STDOUT: b"out"})


def test_an_unknown_protocol_is_refused_by_name() -> None:
    status, got = asyncio.run(run("true", "v9.channel.k8s.io"))
    assert status == 400 and b"unsupported subprotocols ['v9.channel.k8s.io']" in got[0]


def test_protocols_may_come_in_several_lines() -> None:
    lines = [(b"x-stream-protocol-version", name) for name in (b"v5", b"v4", b"v3")]
    request = parse_request({"headers": lines, "query_string": b"", "method": "POST", "path": "/exec"})
    assert request.headers == {"x-stream-protocol-version": "v5, v4, v3"}


async def by_websocket(url: str) -> tuple[RawStream, Callable[[bytes], Awaitable[None]], bytes]:
    """Start exec. Returns the connection, what writes to standard input, and the server's ping."""
    _, _, stream = await dial(url, headers=client_headers([websocket.V5]))
    channels = Channels(WebSocket(stream, client=True), websocket.V5)
    return stream, lambda data: channels.send(websocket.STDIN, data), b"\x89\x00"


async def by_spdy(url: str) -> tuple[RawStream, Callable[[bytes], Awaitable[None]], bytes]:
    headers = {"Upgrade": "SPDY/3.1", "Connection": "Upgrade", "X-Stream-Protocol-Version": SPDY_PROTOCOL}
    _, _, stream = await dial(url, headers=headers, method="POST")
    session = Session(stream, client=True)
    pipes = {name: await session.open({"streamtype": name}) for name in ("error", "stdin")}
    return stream, pipes["stdin"].write, session.core.ping(2)


@pytest.mark.parametrize("start", [by_websocket, by_spdy])
def test_a_client_that_goes_while_its_input_is_blocked_stops_the_command(
    start: Callable[[str], Awaitable[tuple[RawStream, Callable[[bytes], Awaitable[None]], bytes]]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(presence, "PING_SECONDS", 0.02)
    monkeypatch.setattr(streams, "CLOSE_TIMEOUT", 0.02)

    async def flood(write: Callable[[bytes], Awaitable[None]]) -> None:
        with contextlib.suppress(ConnectionError):
            while True:
                await write(b"x" * 32_000)

    async def test() -> None:
        runtime = Deaf(free_port())
        async with serving(runtime) as url, asyncio.TaskGroup() as group:
            stream, write, ping = await start(f"{url}?command=cat&input=1")
            group.create_task(flood(write))
            seen = b""
            while ping not in seen:  # the kubelet waits for the runtime to take the input
                data = await stream.read()
                assert data, "the kubelet closed the connection"
                seen += data
            stream.abort()
            await runtime.left.wait()

    asyncio.run(test())
