"""Handles exec, attach and port-forward, which switch from HTTP to WebSocket or SPDY."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Mapping
from typing import Any

import orjson

from componentbase.http.stream import RawStream
from componentbase.streams.session import Session
from componentbase.streams.websocket import (
    TUNNEL,
    UNNAMED,
    V1,
    V1_BASE64,
    V4,
    V4_BASE64,
    V5,
    Channels,
    HandshakeError,
    Tunnel,
    WebSocket,
    handshake,
)
from kubelet.cri.interface import Runtime
from kubelet.cri.pb import api_pb2 as pb
from kubelet.server import portforward
from kubelet.server.refusal import Refused
from kubelet.server.remotecommand import (
    NUMBERS,
    SPDY_PROTOCOL,
    ChannelPipe,
    ErrorText,
    Pipe,
    StreamOptions,
    accept_streams,
    feed_channels,
    join,
    open_runtime,
)

log = logging.getLogger(__name__)

Query = Mapping[str, list[str]]
PORTFORWARD_SPDY = "portforward.k8s.io"
BEFORE_V4 = (V1, V1_BASE64, UNNAMED)


def wanted_pipes(query: Query, tty: bool | None = None) -> StreamOptions:
    """The requested pipes. Raises `Refused` if there are none.

    The kubelet's own parameters are input, output, error and tty. Requests through the apiserver use
    stdin, stdout and stderr.
    """

    def flag(*names: str) -> bool:
        return any(query.get(name, [""])[0] in ("1", "true") for name in names)

    terminal = flag("tty") if tty is None else tty
    wanted = StreamOptions(
        flag("input", "stdin"), flag("output", "stdout"), flag("error", "stderr"), terminal
    )
    if not (wanted.stdin or wanted.stdout or wanted.stderr):
        raise Refused(400, "you must specify at least 1 of stdin, stdout, stderr")
    return wanted


class Streams:
    """Takes over connections and connects them with the runtime."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    async def execute(
        self, scope: dict[str, Any], headers: Mapping[str, str], container_id: str, query: Query
    ) -> None:
        wanted = wanted_pipes(query)
        command = query.get("command", [])
        if not command:
            raise Refused(400, "you must specify a command")
        url = await self._runtime.exec_url(
            pb.ExecRequest(
                container_id=container_id,
                cmd=command,
                tty=wanted.tty,
                stdin=wanted.stdin,
                stdout=wanted.stdout,
                stderr=wanted.stderr and not wanted.tty,
            )
        )
        await self._remote(scope, headers, url, wanted)

    async def attach(
        self, scope: dict[str, Any], headers: Mapping[str, str], container_id: str, query: Query, tty: bool
    ) -> None:
        wanted = wanted_pipes(query, tty)
        url = await self._runtime.attach_url(
            pb.AttachRequest(
                container_id=container_id,
                tty=wanted.tty,
                stdin=wanted.stdin,
                stdout=wanted.stdout,
                stderr=wanted.stderr and not wanted.tty,
            )
        )
        await self._remote(scope, headers, url, wanted)

    async def _remote(
        self, scope: dict[str, Any], headers: Mapping[str, str], url: str, wanted: StreamOptions
    ) -> None:
        if headers.get("upgrade", "").lower() == "websocket":
            head, protocol = _handshake(headers, (V5, V4, V4_BASE64, *BEFORE_V4))
            channels = Channels(WebSocket(await _take(scope, head), client=False), protocol)
            pipes = {name: ChannelPipe(channels, NUMBERS[name]) for name in wanted.names()}
            if protocol in BEFORE_V4:
                pipes["error"] = ErrorText(channels, NUMBERS["error"])
            await self._remote_websocket(channels, pipes, url, wanted)
        else:
            stream = await _take(scope, _spdy_head(headers, SPDY_PROTOCOL))
            await self._remote_spdy(Session(stream, client=False), url, wanted)

    async def _remote_websocket(
        self, channels: Channels, pipes: Mapping[str, ChannelPipe], url: str, wanted: StreamOptions
    ) -> None:
        async with asyncio.TaskGroup() as group:
            feeding = group.create_task(feed_channels(channels, pipes), name="client")
            try:
                await self._join(url, wanted, pipes, feeding, group)
            except ConnectionError as error:
                log.info("streaming session closed: %s", error)
            finally:
                feeding.cancel()
                await asyncio.wait([feeding])  # two tasks must not read
                await channels.socket.finish()

    async def _remote_spdy(self, client: Session, url: str, wanted: StreamOptions) -> None:
        async with asyncio.TaskGroup() as group:
            feeding = group.create_task(client.run(), name="client")
            try:
                pipes = await accept_streams(client, wanted.names())
                await self._join(url, wanted, pipes, feeding, group)
            except (ConnectionError, TimeoutError) as error:
                log.info("streaming session closed: %s", error)
            finally:
                client.close()
                feeding.cancel()

    async def _join(
        self,
        url: str,
        wanted: StreamOptions,
        pipes: Mapping[str, Pipe],
        client: asyncio.Task[None],
        group: asyncio.TaskGroup,
    ) -> None:
        """Connect the client with the runtime. If the client disconnects, the command stops."""
        try:
            connection, remote = await open_runtime(url, wanted.names(), group)
        except (OSError, TimeoutError) as error:
            status = {"status": "Failure", "message": str(error), "reason": "InternalError", "code": 500}
            with contextlib.suppress(ConnectionError):
                await pipes["error"].write(orjson.dumps({"metadata": {}, **status}))
            return
        # Clients expect a first, empty message when the session is ready. It must not be sent earlier,
        # because the client may not have created its streams yet.
        first = next(name for name in ("stdout", "stderr", "error") if name in pipes)
        if isinstance(pipes[first], ChannelPipe):
            await pipes[first].write(b"")
        joined = group.create_task(join(pipes, remote), name="join")
        await asyncio.wait([joined, client], return_when=asyncio.FIRST_COMPLETED)
        if joined.done():
            connection.abort()  # the command has exited, and needs no more input
        else:
            joined.cancel()
            await connection.aclose()

    async def port_forward(
        self, scope: dict[str, Any], headers: Mapping[str, str], sandbox_id: str, query: Query
    ) -> None:
        space = await portforward.namespace_of(self._runtime, sandbox_id)

        async def connect(port: int) -> RawStream:
            return await portforward.connect(space, port)

        if headers.get("upgrade", "").lower() == "websocket":
            head, protocol = _handshake(headers, (TUNNEL, V4, V4_BASE64, UNNAMED))
            socket = WebSocket(await _take(scope, head), client=False)
            if protocol != TUNNEL:
                ports = [
                    int(part)
                    for text in query.get("ports", query.get("port", []))
                    for part in text.split(",")
                ]
                await portforward.serve_channels(Channels(socket, protocol), ports, connect)
                return
            session = Session(Tunnel(socket), client=False)
        else:
            stream = await _take(scope, _spdy_head(headers, PORTFORWARD_SPDY))
            session = Session(stream, client=False)
        async with asyncio.TaskGroup() as group:
            group.create_task(session.run(), name="client")
            await portforward.serve_session(session, connect)


def _handshake(headers: Mapping[str, str], supported: tuple[str, ...]) -> tuple[bytes, str]:
    try:
        return handshake(headers, supported)
    except HandshakeError as error:
        raise Refused(400, str(error)) from error


def _spdy_head(headers: Mapping[str, str], protocol: str) -> bytes:
    """The headers of a 101 response to a SPDY client. Raises `Refused`."""
    if not headers.get("upgrade", "").lower().startswith("spdy/3.1"):
        raise Refused(400, "Upgrade request required")
    supported = [name.strip() for name in headers.get("x-stream-protocol-version", "").split(",")]
    if protocol not in supported:
        raise Refused(
            403, f"unable to negotiate protocol: client supports {supported}, server supports [{protocol}]"
        )
    return (
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: SPDY/3.1\r\nConnection: Upgrade\r\n"
        f"X-Stream-Protocol-Version: {protocol}\r\n\r\n"
    ).encode()


async def _take(scope: dict[str, Any], head: bytes) -> RawStream:
    take = scope["extensions"].get("hardway.upgrade")
    if take is None:
        raise Refused(400, "Upgrade request required")
    stream: RawStream = await take(head)
    return stream
