"""As much HTTP/1.1 as the gateway's registries need: one request without a body on each connection.

A real server would be imported at every start of a cluster, and most clusters never pull from the gateway.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import re
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network

log = logging.getLogger(__name__)

HEAD_TIMEOUT = 10.0
ANSWER_TIMEOUT = 900.0  # seconds for a whole answer, which may be a large layer
MAX_CONNECTIONS = 256
REQUEST_LINE = re.compile(r"([A-Z]+) (/[!-~]*) HTTP/1\.[01]")
FIELD = re.compile(r"[A-Za-z0-9-]+:[\t -~]*")
# Fields that would announce a body or another request.
FRAMING = ("connection", "content-length", "transfer-encoding", "upgrade", "expect")
# The error codes of the OCI distribution-spec.
CODES = {400: "UNSUPPORTED", 403: "DENIED", 404: "NAME_UNKNOWN", 405: "UNSUPPORTED", 503: "UNAVAILABLE"}

Connected = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Refusal(Exception):
    """A request gets an error as its answer; the message is the cause."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status

    def answer(self, *, body: bool = True) -> bytes:
        """The whole answer. Its first line has the cause too, since an answer to HEAD has no body."""
        text = json.dumps({"errors": [{"code": CODES[self.status], "message": str(self)}]}).encode()
        fields = {"Content-Type": "application/json", "Content-Length": str(len(text))}
        return head(self.status, str(self), fields) + (text if body else b"")


@dataclass(frozen=True)
class Request:
    """The head of a request. `fields` are whole lines."""

    method: str
    target: str
    fields: tuple[str, ...] = ()

    def alone(self) -> bytes:
        """The request for another server, as the only one of its connection."""
        kept = [line for line in self.fields if line.partition(":")[0].lower() not in FRAMING]
        return "\r\n".join(
            [f"{self.method} {self.target} HTTP/1.1", *kept, "Connection: close\r\n\r\n"]
        ).encode()


def parse(data: bytes) -> Request:
    """Parse the head of a request. Raises Refusal. Pure."""
    first, *fields = data.decode("latin-1").removesuffix("\r\n\r\n").split("\r\n")
    line = REQUEST_LINE.fullmatch(first)
    if line is None or not all(FIELD.fullmatch(each) for each in fields):
        raise Refusal(400, "this is no HTTP request")
    return Request(line[1], line[2], tuple(fields))


def head(status: int, reason: str, fields: Mapping[str, str]) -> bytes:
    """The head of an answer. Pure."""
    lines = [f"HTTP/1.1 {status} {re.sub(r'[^ -~]+', ' ', reason)[:500]}"]
    lines += [f"{name}: {value}" for name, value in fields.items()]
    return "\r\n".join([*lines, "Connection: close\r\n\r\n"]).encode()


def pulls_only(
    clients: IPv4Network, answer: Callable[[Request, asyncio.StreamWriter], Awaitable[None]]
) -> Connected:
    """A handler of connections. It gives `answer` the requests of `clients` that only read."""

    async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = None
        try:
            async with asyncio.timeout(HEAD_TIMEOUT):
                request = parse(await reader.readuntil(b"\r\n\r\n"))
            if IPv4Address(writer.get_extra_info("peername")[0]) not in clients:
                raise Refusal(403, "this registry is for the hosts of the lab")
            if request.method not in ("GET", "HEAD"):
                raise Refusal(405, "images cannot be pushed from inside the cluster")
            async with asyncio.timeout(ANSWER_TIMEOUT):
                await answer(request, writer)
        except Refusal as refusal:
            writer.write(refusal.answer(body=request is None or request.method != "HEAD"))

    return connected


@contextlib.asynccontextmanager
async def serving(sock: socket.socket, connected: Connected) -> AsyncIterator[None]:
    """Accept connections during the block. Each is closed when `connected` ends."""
    running: set[asyncio.Task[object]] = set()

    async def guarded(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        running.add(task)
        try:
            if len(running) <= MAX_CONNECTIONS:
                await connected(reader, writer)
        except (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError) as error:
            log.debug("connection ended: %r", error)
        finally:
            running.discard(task)
            writer.close()

    server = await asyncio.start_server(guarded, sock=sock)
    try:
        yield
    finally:
        server.close()
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)
