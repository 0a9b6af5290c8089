"""The streaming server for exec and attach: SPDY/3.1 on loopback, as in containerd.

Each URL contains a random token and is valid for one connection within `VALID` seconds.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from componentbase.http.server import serve
from componentbase.http.stream import RawStream
from componentbase.streams.session import Session
from componentbase.tasks import Background
from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.programs import connect_shim, read_output
from kubelet.embedded.relay import LINGER, RESIZE, STDERR, STDIN, STDOUT, frame
from kubelet.server.remotecommand import SPDY_PROTOCOL, SUCCESS, Pipe, StreamOptions, accept_streams

VALID = 60.0  # seconds for which a URL is valid
MAX_REQUESTS = 1000
OUTPUTS = {STDOUT: "stdout", STDERR: "stderr"}
HEADERS = (
    "HTTP/1.1 101 Switching Protocols\r\nUpgrade: SPDY/3.1\r\nConnection: Upgrade\r\n"
    f"X-Stream-Protocol-Version: {SPDY_PROTOCOL}\r\n\r\n"
).encode()

Pipes = Mapping[str, Pipe]
Work = Callable[[Pipes], Awaitable[bytes]]


@dataclass(frozen=True, slots=True)
class StreamRequest:
    """The work for one URL. `work` returns the result as JSON (a Status)."""

    wanted: StreamOptions
    work: Work
    until: float


def exit_status(code: int) -> bytes:
    """The result of a command, in the format that kubectl expects."""
    if code == 0:
        return SUCCESS
    status = {
        "metadata": {},
        "status": "Failure",
        "reason": "NonZeroExitCode",
        "message": f"command terminated with non-zero exit code: exit status {code}",
        "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]},
    }
    return json.dumps(status).encode()


def failure(message: str) -> bytes:
    """The result if the command could not be run."""
    status = {"metadata": {}, "status": "Failure", "reason": "InternalError", "message": message, "code": 500}
    return json.dumps(status).encode()


class StreamServer:
    """Serves exec and attach sessions."""

    def __init__(self) -> None:
        self._requests: dict[str, StreamRequest] = {}
        self._port = 0

    async def start(self, tasks: Background) -> None:
        """Listen on a free loopback port, in a task of `tasks`."""
        listening: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        tasks.spawn("streams", serve(self._app, on_listening=listening.set_result, shutdown_grace=0.5))
        async with asyncio.timeout(10):
            self._port = await listening

    def register_command(self, request: pb.ExecRequest, directory: Path) -> str:
        """Create a URL that runs a command."""
        wanted = StreamOptions(request.stdin, request.stdout, request.stderr, request.tty)
        return self.register(wanted, lambda pipes: _exec(directory, request, pipes))

    def register_attach(self, request: pb.AttachRequest, directory: Path) -> str:
        """Create a URL that connects to the container's own input and output."""
        wanted = StreamOptions(request.stdin, request.stdout, request.stderr, request.tty)
        return self.register(wanted, lambda pipes: _attach(directory, pipes))

    def register(self, wanted: StreamOptions, work: Work) -> str:
        """Create a URL that does this work."""
        now = time.monotonic()
        self._requests = {token: request for token, request in self._requests.items() if request.until > now}
        while len(self._requests) >= MAX_REQUESTS:
            del self._requests[next(iter(self._requests))]
        token = secrets.token_urlsafe(16)
        self._requests[token] = StreamRequest(wanted, work, now + VALID)
        return f"http://127.0.0.1:{self._port}/{token}"

    async def _app(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        request = self._requests.pop(scope["path"].strip("/"), None)
        take = scope["extensions"].get("hardway.upgrade")
        if request is None or take is None or request.until < time.monotonic():
            await send({"type": "http.response.start", "status": 404, "headers": []})
            await send({"type": "http.response.body", "body": b"no such stream\n"})
            return
        stream: RawStream = await take(HEADERS)
        session = Session(stream, client=False)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(session.run(), name="session")
            work = group.create_task(_serve(session, request), name="work")
            # The command is killed if the client disconnects.
            await asyncio.wait([running, work], return_when=asyncio.FIRST_COMPLETED)
            work.cancel()
            session.close()
            running.cancel()


async def _serve(session: Session, request: StreamRequest) -> None:
    with contextlib.suppress(ConnectionError, TimeoutError):
        pipes = await accept_streams(session, request.wanted.names())
        try:
            outcome = await request.work(pipes)
        except (OSError, RuntimeFailure) as error:
            outcome = failure(str(error))
        for name in ("stdout", "stderr"):
            if name in pipes:
                await pipes[name].finish()
        await pipes["error"].write(outcome)
        await pipes["error"].finish()
        # The client disconnects after it has read everything. Wait for that, but not without limit.
        await asyncio.sleep(LINGER)


async def _exec(directory: Path, request: pb.ExecRequest, pipes: Pipes) -> bytes:
    command = {"exec": list(request.cmd), "tty": request.tty, "stdin": request.stdin}
    return exit_status(await _copy_streams(directory, command, pipes))


async def _attach(directory: Path, pipes: Pipes) -> bytes:
    await _copy_streams(directory, {"attach": True}, pipes)
    return SUCCESS  # kubectl takes the container's exit code from the pod's status


async def _copy_streams(directory: Path, request: dict[str, object], pipes: Pipes) -> int:
    """Connect the client's streams with a process of the shim. Returns its exit code."""
    reader, writer = await connect_shim(directory, request)

    async def deliver(channel: int, data: bytes) -> None:
        if pipe := pipes.get(OUTPUTS[channel]):
            with contextlib.suppress(ConnectionError):  # the client may close one stream and read on
                await pipe.write(data)

    try:
        async with asyncio.TaskGroup() as group:
            senders = []
            if "stdin" in pipes:
                senders.append(group.create_task(_send_input(pipes["stdin"], writer)))
            if "resize" in pipes:
                senders.append(group.create_task(_send_sizes(pipes["resize"], writer)))
            code = await read_output(reader, deliver)
            for task in senders:
                task.cancel()
    except* RuntimeFailure as failures:
        raise failures.exceptions[0] from None
    finally:
        writer.transport.abort()  # `close` would wait for a process that does not read its input
    return code


async def _send_input(source: Pipe, shim: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError):
        while data := await source.read():
            await _send(shim, STDIN, data)
    await _send(shim, STDIN, b"")


async def _send_sizes(source: Pipe, shim: asyncio.StreamWriter) -> None:
    """One message can contain several sizes of the terminal, one on each line."""
    with contextlib.suppress(ConnectionError):
        while data := await source.read():
            for line in data.splitlines():
                await _send(shim, RESIZE, line)


async def _send(shim: asyncio.StreamWriter, channel: int, data: bytes) -> None:
    if not shim.is_closing():
        shim.write(frame(channel, data))
        with contextlib.suppress(ConnectionError):  # `read_output` reports that the shim has gone
            await shim.drain()
