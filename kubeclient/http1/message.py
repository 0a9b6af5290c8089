"""Requests, responses, errors, and the `Transport` protocol between RestClient and the network.

Tests put an API in memory in its place, and controllers a fence.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

IDEMPOTENT = frozenset({"GET", "HEAD", "OPTIONS"})
"""Methods that may be sent twice (RFC 9110, 9.2.2).

PUT and DELETE are not among them: a repeated one would meet its own effect as a conflict or a 404.
"""


class ConnectionFailed(Exception):
    """No response: the server was not reached, or the connection broke. A write may have happened."""


class NotSent(ConnectionFailed):
    """No byte of the request left this process."""


@dataclass(slots=True)
class Request:
    """One request. `target` is path and query as they are sent.

    `timeout` is the limit in seconds for a slot in the pool, and without a byte of the response.
    `before_write` is called immediately before the request is written to the socket; if it raises, nothing is
    sent. With `stream` the response is returned as soon as its headers have arrived. A `repeatable` request
    may be sent twice, whatever its method. A list that `precedes_watch` may use the connection of that watch.
    """

    method: str
    target: bytes
    headers: Sequence[tuple[bytes, bytes]] = ()
    body: bytes | None = None
    timeout: float = 30.0
    stream: bool = False
    before_write: Callable[[], None] | None = None
    repeatable: bool = False
    precedes_watch: bool = False

    @property
    def path(self) -> str:
        return self.target.partition(b"?")[0].decode("ascii")

    def header(self, name: str) -> str:
        """The value of a header by its lower-case name; "" when it is missing."""
        wanted = name.encode("latin-1")
        return next((value.decode("latin-1") for key, value in self.headers if key.lower() == wanted), "")

    def encode(self) -> bytes:
        """The bytes of the request.

        Raises ValueError for spaces or line breaks that would change its meaning.
        """
        if len(self.target.split()) != 1:
            raise ValueError(f"not a request target: {self.target!r}")
        lines = [b"%b %b HTTP/1.1" % (self.method.encode("ascii"), self.target)]
        lines += [b"%b: %b" % header for header in self.headers]
        if self.body is not None or self.method not in IDEMPOTENT:
            lines.append(b"Content-Length: %d" % len(self.body or b""))
        head = b"\r\n".join(lines)
        if len(head.splitlines()) != len(lines):
            raise ValueError("a line break in a request's headers")
        return b"".join((head, b"\r\n\r\n", self.body or b""))


class Stream(Protocol):
    """The body of a streamed response. Iterating raises ConnectionFailed when the connection breaks."""

    def __aiter__(self) -> AsyncIterator[bytes]: ...

    async def aclose(self) -> None: ...


@dataclass(slots=True)
class Response:
    """Status, headers (names in lower case) and body: complete in `content`, or in parts from `stream`."""

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    content: bytes = b""
    stream: Stream | None = None

    async def read(self) -> bytes:
        """The whole body. Raises ConnectionFailed."""
        if self.stream is not None:
            try:
                self.content = b"".join([chunk async for chunk in self.stream])
            finally:
                await self.stream.aclose()
                self.stream = None
        return self.content


class Transport(Protocol):
    """Carries requests to one server."""

    async def send(self, request: Request) -> Response:
        """Raises NotSent, ConnectionFailed when the outcome is unknown, ValueError for an invalid request."""

    async def aclose(self) -> None:
        """Close every connection; requests in progress fail."""
