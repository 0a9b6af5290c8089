"""The connection to a runtime: grpcio, with the errors of `interface`, as generated stubs expect it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from grpc import StatusCode
from grpc.aio import AioRpcError, UsageError

from componentbase import grpcio, tracing
from kubelet.cri.interface import NotFound, RuntimeFailure, TimedOut, Unavailable, Unimplemented

FAILURES = {
    StatusCode.NOT_FOUND: NotFound,
    StatusCode.UNIMPLEMENTED: Unimplemented,
    StatusCode.DEADLINE_EXCEEDED: TimedOut,
    StatusCode.UNAVAILABLE: Unavailable,
}
CLOSED = "the connection to the runtime was closed"
NO_RESPONSE = "Deadline Exceeded"  # the whole text of grpcio's own timeout


@contextlib.contextmanager
def _as_failures(endpoint: str) -> Iterator[None]:
    try:
        with grpcio.keeping_cancellation():
            yield
    except AioRpcError as error:
        text = error.details() or error.code().name
        if text == NO_RESPONSE:
            text += f": no response from the runtime at {endpoint}"
        raise FAILURES.get(error.code(), RuntimeFailure)(text) from error
    except UsageError as error:
        raise Unavailable(CLOSED) from error
    except asyncio.CancelledError as error:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise Unavailable(CLOSED) from error  # only the call was cancelled, not its task


class StubChannel:
    """Calls to `unix:///path`. A call connects if there is no connection."""

    def __init__(self, endpoint: str) -> None:
        self._endpoint, self._channel = endpoint, grpcio.connect(endpoint)

    def unary_unary(self, path: str, **coding: Any) -> Callable[..., Awaitable[object]]:
        """The function for one method. It raises `RuntimeFailure`."""
        method: Any = self._channel.unary_unary(path, **coding)

        async def call(request: object, **options: Any) -> object:
            if traceparent := tracing.current():  # a runtime with tracing adds its own spans
                options["metadata"] = (*options.get("metadata", ()), ("traceparent", traceparent))
            with _as_failures(self._endpoint):
                return await method(request, **options)

        return call

    def unary_stream(self, path: str, **_: object) -> None:
        """The streaming methods of CRI get no function: the kubelet calls none."""

    async def follow(self, path: str, heard: Callable[[], None]) -> None:
        """Send an empty request. Call `heard` then, and for each response. Raises `RuntimeFailure`."""
        method: Any = self._channel.stream_stream(path)  # so the end of sending can be awaited
        with _as_failures(self._endpoint):
            call = method()
            try:
                with contextlib.suppress(asyncio.InvalidStateError):  # it has closed; reading gives the cause
                    await call.write(b"")
                    await call.done_writing()
                    heard()
                async for _ in call:
                    heard()
            finally:
                call.cancel()

    async def close(self) -> None:
        """Close the connection. Calls that wait on it raise `Unavailable`."""
        await self._channel.close(None)
