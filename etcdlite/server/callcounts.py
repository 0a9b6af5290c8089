"""Counts the calls of each gRPC method, as etcd's interceptor does. Those of the JSON gateway count too."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from google.protobuf import descriptor_pool

from componentbase.grpcwire import rpc
from componentbase.grpcwire.server import Call, Caller, Method, ServerStream, Streaming, Unary
from componentbase.grpcwire.status import Code, RpcError
from etcdlite.measures import Durations

_BOUNDS: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
_NEARLY: Final = 0.95  # a client's timer starts before ours, so it gives up a little before our deadline
_VERSION: Final = re.compile(r"[0-9]\.[0-9]{1,2}")  # others are "unknown", which limits the series


@dataclass(slots=True)
class MethodCounts:
    service: str
    method: str
    type: str
    started: dict[str, int] = field(default_factory=dict)  # by the client's version of the API
    received_bytes: int = 0
    sent_bytes: int = 0
    handled: list[int] = field(default_factory=lambda: [0] * len(Code))  # by status
    durations: Durations = field(default_factory=lambda: Durations(_BOUNDS))

    def start(self, call: Caller) -> None:
        version = "unknown"
        for name, value in call.metadata:
            if name == "client-api-version" and _VERSION.fullmatch(str(value)):
                version = str(value)
        self.started[version] = self.started.get(version, 0) + 1

    def finish(self, call: Caller, began: float, error: BaseException | None = None) -> None:
        seconds = time.perf_counter() - began
        self.handled[Code.OK if error is None else _code_of(error, call, seconds)] += 1
        self.durations.add(seconds)


METHODS: Final[dict[str, MethodCounts]] = {}  # by path


def counted(methods: Mapping[str, Method]) -> dict[str, Method]:
    """The same methods, which now count their calls in METHODS."""
    wrapped: dict[str, Method] = {}
    for path, method in methods.items():
        _, service, name = path.split("/")
        if isinstance(method, Unary):
            METHODS[path] = MethodCounts(service, name, "unary")
            wrapped[path] = _counted_unary(method, METHODS[path])
        else:
            both_ways = descriptor_pool.Default().FindMethodByName(f"{service}.{name}").client_streaming
            METHODS[path] = MethodCounts(service, name, "bidi_stream" if both_ways else "server_stream")
            wrapped[path] = _counted_stream(method, METHODS[path])
    return wrapped


def _code_of(error: BaseException, call: Caller, seconds: float) -> Code:
    if isinstance(error, RpcError):
        return error.code
    if not isinstance(error, asyncio.CancelledError):
        return Code.UNKNOWN
    timeout = call.request.timeout if isinstance(call, Call) else None
    if timeout is not None and seconds >= _NEARLY * timeout:
        return Code.DEADLINE_EXCEEDED
    return Code.CANCELLED


def _counted_unary(method: Unary, counts: MethodCounts) -> Unary:
    async def handle(message: bytes, call: Caller) -> bytes:
        counts.start(call)
        counts.received_bytes += len(message)
        began = time.perf_counter()
        try:
            response = await method.handler(message, call)
        except BaseException as error:
            counts.finish(call, began, error)
            raise
        counts.sent_bytes += len(response)
        counts.finish(call, began)
        return response

    return Unary(handle)


def _counted_stream(method: Streaming, counts: MethodCounts) -> Streaming:
    async def handle(call: ServerStream) -> None:
        counts.start(call)
        began = time.perf_counter()
        try:
            await method.handler(_CountedStream(call, counts))
        except BaseException as error:
            counts.finish(call, began, error)
            raise
        counts.finish(call, began)

    return Streaming(handle)


class _CountedStream:
    """A `ServerStream` that passes everything on, and adds up the lengths of the messages."""

    def __init__(self, call: ServerStream, counts: MethodCounts) -> None:
        self._call = call
        self._counts = counts

    @property
    def metadata(self) -> rpc.Metadata:
        return self._call.metadata

    @property
    def common_name(self) -> str:
        return self._call.common_name

    @property
    def has_capacity(self) -> bool:
        return self._call.has_capacity

    @property
    def on_capacity(self) -> Callable[[], None] | None:
        return self._call.on_capacity

    @on_capacity.setter
    def on_capacity(self, callback: Callable[[], None] | None) -> None:
        self._call.on_capacity = callback

    def stop_reading(self) -> None:
        self._call.stop_reading()

    async def read(self) -> bytes | None:
        message = await self._call.read()
        self._counts.received_bytes += len(message or b"")
        return message

    def send(self, message: bytes) -> None:
        self._counts.sent_bytes += len(message)
        self._call.send(message)

    async def write(self, message: bytes) -> None:
        self._counts.sent_bytes += len(message)
        await self._call.write(message)
