"""port-forward: connects clients to ports inside a pod's network namespace.

For each connection, the client opens an error stream and a data stream with the same `requestid`. A separate
thread enters the sandbox's network namespace and creates the socket. A socket stays in the namespace in which
it was created, so asyncio can use it afterwards.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import struct
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Any

from componentbase import linux
from componentbase.http.stream import RawStream
from componentbase.streams.session import Session, SpdyStream
from componentbase.streams.websocket import Channels
from componentbase.tasks import Background
from kubelet.base.blocking import in_own_thread
from kubelet.cri.interface import Runtime
from kubelet.cri.sandboxes import network_namespace
from kubelet.server.remotecommand import ChannelPipe, Pipe, feed

log = logging.getLogger(__name__)

CONNECT_TIMEOUT = 10.0
PAIR_TIMEOUT = 30.0  # seconds from the first stream of a connection to its second, as upstream
LAST_DATA = 5.0  # seconds in which a pod can still take the data of a client that has gone

Connect = Callable[[int], Awaitable[RawStream]]


async def namespace_of(runtime: Runtime, sandbox_id: str) -> str:
    """The path of a sandbox's network namespace; "" if it is the host's. Raises `RuntimeFailure`."""
    return network_namespace(await runtime.sandbox_status(sandbox_id, verbose=True))


def _socket_in(path: str, family: int) -> socket.socket:
    """Create a socket in a network namespace. Runs in its own thread, because the thread stays there."""
    linux.join(path, linux.CLONE_NEWNET)
    made = socket.socket(family, socket.SOCK_STREAM)
    made.setblocking(False)
    return made


async def connect(path: str, port: int) -> RawStream:
    """Connect to a port on the loopback of a namespace, IPv4 then IPv6. Raises OSError, TimeoutError."""
    loop = asyncio.get_running_loop()
    problem: OSError = OSError(f"port {port}")
    for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
        end = await in_own_thread(_socket_in, path or f"/proc/{os.getpid()}/ns/net", family)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                await loop.sock_connect(end, (host, port))
                _, stream = await loop.create_connection(RawStream, sock=end)
            return stream
        except OSError as error:
            end.close()
            problem = error
    raise problem


async def serve_session(session: Session, connect: Connect) -> None:
    """Serve the connections of one client until it disconnects."""
    unpaired: dict[str, tuple[SpdyStream, float]] = {}  # by request, each with its deadline; the oldest first
    async with _connections() as spawn:
        while (stream := await session.accept()) is not None:
            now = asyncio.get_running_loop().time()
            while unpaired and unpaired[oldest := next(iter(unpaired))][1] < now:
                await _reset(unpaired.pop(oldest)[0])
            request, port = stream.headers.get("requestid", ""), stream.headers.get("port", "")
            if _kind(stream) not in ("error", "data") or not _is_port(port):
                await _reset(stream)
            elif request not in unpaired:
                unpaired[request] = stream, now + PAIR_TIMEOUT
            elif _kind(unpaired[request][0]) == _kind(stream):
                await _reset(stream)
            else:
                pair = {_kind(each): each for each in (unpaired.pop(request)[0], stream)}
                spawn(_forward(pair["error"], pair["data"], int(port), connect))


def _kind(stream: SpdyStream) -> str:
    return stream.headers.get("streamtype", "")


def _is_port(text: str) -> bool:
    return text.isdecimal() and len(text) <= 5 and 0 < int(text) <= 65535


async def _reset(stream: SpdyStream) -> None:
    with contextlib.suppress(ConnectionError):
        await stream.reset()


@contextlib.asynccontextmanager
async def _connections() -> AsyncIterator[Callable[[Coroutine[Any, Any, None]], None]]:
    """Owns the tasks of one client. They end with it, even if the pod keeps its sockets open."""
    running: set[asyncio.Task[None]] = set()

    def spawn(work: Coroutine[Any, Any, None]) -> None:
        task = tasks.spawn("connection", work)
        running.add(task)
        task.add_done_callback(running.discard)

    async with Background("port-forward") as tasks:
        yield spawn
        if running:
            await asyncio.wait(running, timeout=LAST_DATA)


async def _forward(error: SpdyStream, data: SpdyStream, port: int, connect: Connect) -> None:
    try:
        await carry(data, port, connect)
    except (OSError, TimeoutError) as problem:
        with contextlib.suppress(ConnectionError):
            await error.write(f"error forwarding port {port} to pod: {problem}".encode())
    for stream in (data, error):
        with contextlib.suppress(ConnectionError):
            await stream.close()


async def carry(data: Pipe, port: int, connect: Connect) -> None:
    """Copy data in both directions until both sides are done. Raises OSError if the connection fails."""
    remote = await connect(port)
    try:
        async with asyncio.TaskGroup() as group:
            up = group.create_task(_upwards(data, remote))
            with contextlib.suppress(ConnectionError):
                while response := await remote.read():
                    await data.write(response)
                await data.finish()
            up.cancel()
    finally:
        remote.close()


async def _upwards(data: Pipe, remote: RawStream) -> None:
    try:
        while request := await data.read():
            await remote.write(request)
        remote.write_eof()
    except ConnectionError:
        remote.abort()  # the client has gone: the server in the pod must not keep the connection


async def serve_channels(channels: Channels, ports: list[int], connect: Connect) -> None:
    """Serve the older WebSocket protocol.

    For the port with index i, channel 2i carries data and 2i+1 errors. Both begin with the port number.
    """
    pipes = {2 * index: ChannelPipe(channels, 2 * index) for index in range(len(ports))}
    async with _connections() as spawn:
        for index, port in enumerate(ports):
            for channel in (2 * index, 2 * index + 1):
                await channels.send(channel, struct.pack("<H", port))
            spawn(_forward_channel(channels, index, port, pipes[2 * index], connect))
        await feed(channels, pipes)
        await channels.socket.close()


async def _forward_channel(
    channels: Channels, index: int, port: int, pipe: ChannelPipe, connect: Connect
) -> None:
    try:
        await carry(pipe, port, connect)
    except (OSError, TimeoutError) as problem:
        with contextlib.suppress(ConnectionError):
            await channels.send(2 * index + 1, f"error forwarding port {port} to pod: {problem}".encode())
