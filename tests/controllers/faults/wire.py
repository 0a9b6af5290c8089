"""The connection from a manager to the apiserver under test, and its faults.

It is an ASGI call, without a socket.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from apimachinery import errors
from componentbase.http2.asgi import report_disconnect
from componentbase.virtualtime import VirtualClock
from kubeclient.http1.message import ConnectionFailed, Request, Response

READS = frozenset({"GET", "HEAD"})
App = Callable[[Any, Any, Any], Awaitable[None]]


class Body:
    """The body of a watch, in chunks as they arrive."""

    def __init__(self, hang_up: Callable[[], None]) -> None:
        self.chunks: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._hang_up = hang_up

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while (chunk := await self.chunks.get()) is not None:
            yield chunk

    async def aclose(self) -> None:
        self._hang_up()


class Exchange:
    """One request inside the application. The application is notified when the client disconnects."""

    def __init__(self, request: Request) -> None:
        self.request = request
        self.status = 0
        self.headers: dict[str, str] = {}
        self.content = bytearray()
        self._gone = asyncio.Event()
        self._extensions: dict[str, Any] = {}
        self.started = asyncio.Event()
        self.body = Body(self.hang_up)
        self._asked = False

    def hang_up(self) -> None:
        self._gone.set()
        report_disconnect(self._extensions)

    def scope(self) -> dict[str, Any]:
        path, _, query = self.request.target.partition(b"?")
        return {
            "type": "http",
            "http_version": "1.1",
            "asgi": {"version": "3.0"},
            "method": self.request.method,
            "scheme": "https",
            "path": path.decode(),
            "raw_path": path,
            "root_path": "",
            "query_string": query,
            "headers": [(name.lower(), value) for name, value in self.request.headers],
            "client": ("127.0.0.1", 1),
            "server": ("test", 443),
            "extensions": self._extensions,
        }

    async def receive(self) -> dict[str, Any]:
        if not self._asked:
            self._asked = True
            return {"type": "http.request", "body": self.request.body or b"", "more_body": False}
        await self._gone.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: dict[str, Any]) -> None:
        if message["type"] == "http.response.start":
            self.status = message["status"]
            self.headers = {name.decode().lower(): value.decode() for name, value in message["headers"]}
            self.started.set()
        elif self.request.stream and self.status == 200:
            self.body.chunks.put_nowait(bytes(message.get("body", b"")))
            if not message.get("more_body"):
                self.body.chunks.put_nowait(None)
        else:
            self.content += message.get("body", b"")


class Wire:
    """Passes requests to the application."""

    def __init__(self, app: App, tasks: asyncio.TaskGroup) -> None:
        self._app, self._tasks = app, tasks

    async def send(self, request: Request) -> Response:
        exchange = Exchange(request)
        if request.stream:
            self._tasks.create_task(self._watch(exchange))
            await exchange.started.wait()
            if exchange.status == 200:
                return Response(200, exchange.headers, stream=exchange.body)
            return Response(exchange.status, exchange.headers, bytes(exchange.content))
        try:
            await self._app(exchange.scope(), exchange.receive, exchange.send)
        finally:
            exchange.hang_up()
        return Response(exchange.status, exchange.headers, bytes(exchange.content))

    async def _watch(self, exchange: Exchange) -> None:
        try:
            await self._app(exchange.scope(), exchange.receive, exchange.send)
        finally:
            exchange.started.set()
            exchange.body.chunks.put_nowait(None)

    async def aclose(self) -> None:
        """Nothing to close: the readers of watches end them."""


# -- what can go wrong ---------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Fault:
    """`kind` is the fault at write number `number`; 0 means never. `events` is the fault of watch events."""

    kind: str = "none"
    number: int = 0
    events: str = "plain"


AT_A_WRITE = ("killed before", "killed after", "cut before", "cut after", "refused", "timed out")
EVENTS = ("late", "twice")


@dataclass
class Faulty:
    """The transport of one manager, with faults. `responses` replace the apiserver for these paths."""

    wire: Wire
    clock: VirtualClock
    fault: Fault = Fault()
    responses: dict[str, Callable[[Request], Response]] = field(default_factory=dict)
    writes: list[str] = field(default_factory=list)
    dead: bool = False

    async def send(self, request: Request) -> Response:
        if self.dead:
            await asyncio.Event().wait()
        for beginning, response in self.responses.items():
            if request.path.startswith(beginning):
                return response(request)
        if request.stream:
            return self._disturbed(await self.wire.send(request))
        if request.method in READS:
            return await self.wire.send(request)
        self.writes.append(f"{request.method} {request.path}")
        if len(self.writes) == self.fault.number:
            return await self._strike(request)
        return await self.wire.send(request)

    async def _strike(self, request: Request) -> Response:
        kind = self.fault.kind
        if kind == "refused":
            if request.method == "POST":
                return failure(errors.internal_error("the storage is not in the mood"))
            return failure(errors.conflict("", "things", "x", "the object has been modified"))
        if kind.endswith("after") or kind == "timed out":
            await self.wire.send(request)
        if kind.startswith("killed"):
            self.dead = True
            await asyncio.Event().wait()
        if kind == "timed out":
            return failure(errors.timeout("the response came too late"))
        raise ConnectionFailed("the connection broke")

    def _disturbed(self, response: Response) -> Response:
        if response.stream is None or self.fault.events == "plain":
            return response
        return Response(
            response.status,
            response.headers,
            stream=Disturbed(response.stream, self.fault.events, self.clock),
        )

    async def aclose(self) -> None:
        await self.wire.aclose()


class Disturbed:
    """A watch whose events arrive late (with a random delay) or twice."""

    def __init__(self, inner: Any, how: str, clock: VirtualClock) -> None:
        self._inner, self._how, self._clock = inner, how, clock
        self._rng = random.Random(7)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        rest = b""
        async for chunk in self._inner:
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                if self._how == "late":
                    await self._clock.sleep(self._rng.choice((0.0, 0.3, 1.1)))
                yield line + b"\n"
                if self._how == "twice":
                    yield line + b"\n"

    async def aclose(self) -> None:
        await self._inner.aclose()


def failure(error: errors.StatusError) -> Response:
    import orjson

    return Response(error.code, {"content-type": "application/json"}, orjson.dumps(error.status))
