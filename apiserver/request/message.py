"""A request on its way through the chain, and the three types of responses."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Any

import orjson

from apimachinery import errors
from apimachinery.errors import StatusError
from apiserver.request.info import RequestInfo
from apiserver.request.user import ANONYMOUS_USER, User

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]

MAX_BODY = 3 * 1024 * 1024
JSON = "application/json"
STATE = "hardway.request"
"""The key of the Request in the ASGI scope."""
TEXT = "text/plain; charset=utf-8"


def _hold_no_seat() -> None:
    return None


def _allow(_: RequestInfo) -> None:
    return None


@dataclass(slots=True)
class Request:
    """One HTTP request. `user` is the user it acts as, after authentication.

    `authorize` raises 403 unless that user may also make another request. It is for requests that do two
    things, such as an apply that creates an object.
    """

    scope: Scope
    receive: Receive
    info: RequestInfo
    headers: dict[str, str]
    user: User = ANONYMOUS_USER
    caller: User | None = None  # the authenticated user, if `user` is impersonated
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)  # for the audit log
    authorize: Callable[[RequestInfo], None] = _allow
    place: Any = None  # the Place from flow control, after classification
    free_seat: Callable[[], None] = _hold_no_seat  # a watch calls this when it has started
    audit_id: str = ""
    content: bytes = b""  # the body, after it was read
    named: str = ""  # the name of the object in the body, after it was decoded
    trail: Any = None  # the audit Trail, if the request is recorded
    crashed: bool = False
    malformed: StatusError | None = None  # the response, if the path could not be parsed
    status: int = 0  # of the response, once it has started
    # For the metrics.
    routed: bool = False  # it has reached the handler of a resource
    open_gauge: Any = None  # the Gauge that counts it, if it is long-running too
    terminated: bool = False  # flow control has dropped it, or its time was up
    response_size: int = 0

    @property
    def method(self) -> str:
        return str(self.scope["method"])

    @property
    def extensions(self) -> dict[str, Any]:
        found: dict[str, Any] = self.scope.get("extensions") or {}
        return found

    @property
    def wants_pretty(self) -> bool:
        """True if JSON is indented: as `?pretty=` sets it, otherwise for command-line tools and browsers."""
        requested = self.info.first("pretty")
        return requested in TRUE if requested else self.headers.get("user-agent", "").startswith(PEOPLE)

    async def body(self) -> bytes:
        """The whole body. It may be read several times. Raises 413 above `MAX_BODY` bytes."""
        if self.content:
            return self.content
        length = self.headers.get("content-length", "")
        if length.isdigit() and int(length) > MAX_BODY:
            raise errors.too_large(f"limit is {MAX_BODY}")
        chunks, size = [], 0
        more = True
        while more:
            chunk, more = _part_of(await self.receive())
            size += len(chunk)
            if size > MAX_BODY:
                raise errors.too_large(f"limit is {MAX_BODY}")
            chunks.append(chunk)
        self.content = b"".join(chunks)
        return self.content

    async def chunks(self) -> AsyncIterator[bytes]:
        """The body in chunks, without a limit."""
        more = True
        while more:
            chunk, more = _part_of(await self.receive())
            yield chunk


def _part_of(message: Mapping[str, Any]) -> tuple[bytes, bool]:
    """The part of the body in an ASGI message, and True if more follow. Raises 400."""
    if message["type"] == "http.disconnect":
        raise errors.bad_request("the client closed the connection before the body was complete")
    return message.get("body", b""), bool(message.get("more_body"))


class Headers(dict[str, str]):
    """Headers with names in lower case. Repeated values are joined by commas;
    `repeated` has them as lists.
    """

    __slots__ = ("repeated",)
    repeated: dict[str, list[str]]


def make_headers(scope: Scope) -> Headers:
    out = Headers()
    out.repeated = {}
    for raw_name, raw_value in scope["headers"]:
        name, value = raw_name.decode("latin-1"), raw_value.decode("latin-1")
        if name in out:
            out.repeated.setdefault(name, [out[name]]).append(value)
            value = f"{out[name]},{value}"
        out[name] = value
    return out


def values_of(headers: Mapping[str, str], name: str) -> list[str]:
    """The values of a header that may be repeated. A single value may contain commas."""
    repeated = headers.repeated.get(name) if isinstance(headers, Headers) else None
    return repeated or ([headers[name]] if name in headers else [])


PIECE = 256 * 1024


class Joined:
    """The body of a list, assembled while it is sent: `head`, the items with `between` them, `tail`.

    Assembling eleven megabytes at once costs more in new memory than their encryption, and
    blocks all other requests.
    """

    def __init__(self, head: bytes, items: Sequence[bytes], tail: bytes, between: bytes = b",") -> None:
        self._head, self._items, self._tail, self._between = head, items, tail, between
        self._size = len(head) + sum(map(len, items)) + len(between) * max(len(items) - 1, 0) + len(tail)

    def __len__(self) -> int:
        """The total size in bytes."""
        return self._size

    def __iter__(self) -> Iterator[bytes]:
        """The body in pieces of about PIECE bytes, with the same number of items in each."""
        step = max(len(self._items) * PIECE // self._size, 1)
        before = self._head
        for start in range(0, len(self._items), step):
            piece = [*self._items[start : start + step]]
            piece[0] = before + piece[0]
            if start + step >= len(self._items):
                piece[-1] += self._tail
            yield self._between.join(piece)
            before = self._between
        if not self._items:
            yield self._head + self._tail


@dataclass(slots=True)
class Response:
    """A complete response."""

    status: int
    body: bytes | Joined
    content_type: str = JSON
    headers: dict[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class Stream:
    """A response in chunks. It ends with the iterator, or when the client disconnects."""

    chunks: AsyncIterator[bytes]
    content_type: str = JSON
    status: int = 200
    headers: dict[str, str] | list[tuple[str, str]] = field(default_factory=dict)  # pairs if names repeat


class Taken:
    """The connection was taken over by an upgrade. Nothing more is sent."""


AnyResponse = Response | Stream | Taken


def ok(obj: Any, status: int = 200) -> Response:
    return Response(status, encode(obj))


def encode(obj: Any, *, pretty: bool = False) -> bytes:
    """Encode as JSON. Like Go's encoder it adds a newline, except to indented documents."""
    return orjson.dumps(obj, option=orjson.OPT_INDENT_2 if pretty else orjson.OPT_APPEND_NEWLINE)


PEOPLE = ("curl", "Wget", "Mozilla/5.0")
TRUE = frozenset({"1", "t", "T", "TRUE", "true", "True"})


def prettified(response: Response) -> Response:
    """The JSON document in indented form. Lists in pieces are indented when they are rendered."""
    if response.content_type == JSON and isinstance(response.body, bytes) and response.body:
        response.body = encode(orjson.loads(response.body), pretty=True)
    return response


def failure(error: StatusError) -> Response:
    return Response(error.code, encode(error.status), JSON, dict(error.headers))


def warning_header(text: str) -> bytes:
    """The value of an RFC 7234 `Warning` header: `299 - "text"`.
    Characters that would break it are replaced.
    """
    clean = (
        "".join(char if char.isprintable() else " " for char in text)
        .replace("\\", "\\\\")
        .replace('"', '\\"')
    )
    return f'299 - "{clean}"'.encode()


WARNINGS, WARNING = 4096, 256


def bounded(warnings: list[str]) -> list[str]:
    """Each warning once. Beyond 4096 characters in all, each is cut to 256, and no further one begins."""
    out = list(dict.fromkeys(warnings))
    if sum(map(len, out)) <= WARNINGS:
        return out
    out = [text[:WARNING] for text in out]
    sizes = accumulate(map(len, out))
    return [text for text, size in zip(out, sizes, strict=True) if size - len(text) < WARNINGS]
