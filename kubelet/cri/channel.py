"""The connection to a runtime, in the form that generated gRPC stubs expect.

It uses `grpcwire`. The kubelet lists its pods every second, and grpcio wakes several threads for each call.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from componentbase.grpcwire.client import Channel
from componentbase.grpcwire.connection import Limits
from componentbase.grpcwire.keepalive import Keepalive
from componentbase.grpcwire.rpc import Metadata
from componentbase.grpcwire.status import Code, RpcError
from kubelet.cri.port import NotFound, RuntimeFailure, TimedOut, Unavailable, Unimplemented

LIMITS = Limits(max_message=16 << 20, stream_window=1 << 20)
CONNECT_TIMEOUT = 20.0
# containerd hangs up on clients that send PINGs during a long call. A Unix socket needs none: it closes when
# the runtime dies.
NO_PINGS = Keepalive(interval=365 * 86400.0, timeout=CONNECT_TIMEOUT)
FAILURES = {
    Code.NOT_FOUND: NotFound,
    Code.UNIMPLEMENTED: Unimplemented,
    Code.DEADLINE_EXCEEDED: TimedOut,
    Code.UNAVAILABLE: Unavailable,
}


def _failure(error: RpcError) -> RuntimeFailure:
    return FAILURES.get(error.code, RuntimeFailure)(error.text or error.code.name)


class StubChannel:
    """Calls to `unix:///path`. A call connects if there is no connection."""

    def __init__(self, endpoint: str) -> None:
        path = endpoint.removeprefix("unix://")
        self._channel = Channel(
            "localhost", 0, unix=path, keepalive=NO_PINGS, limits=LIMITS, connect_timeout=CONNECT_TIMEOUT
        )

    def unary_unary(
        self,
        path: str,
        request_serializer: Callable[[object], bytes],
        response_deserializer: Callable[[bytes], object],
        **_: object,
    ) -> Callable[..., Awaitable[object]]:
        """The function for one method. It raises `RuntimeFailure`."""

        async def call(request: object, *, timeout: float, metadata: Metadata = ()) -> object:
            message = request_serializer(request)
            try:
                answer = await self._channel.unary(path, message, timeout=timeout, metadata=metadata)
            except RpcError as error:
                raise _failure(error) from error
            return response_deserializer(answer)

        return call

    def unary_stream(self, path: str, **_: object) -> None:
        """The streaming methods of CRI get no function: the kubelet calls none."""

    async def follow(self, path: str, heard: Callable[[], None]) -> None:
        """Send an empty request. Call `heard` then, and for each answer. Raises `RuntimeFailure`."""
        try:
            stream = await self._channel.stream(path)
            try:
                await stream.write(b"")
                stream.done_writing()
                heard()
                while await stream.read() is not None:
                    heard()
            finally:
                stream.cancel()
        except RpcError as error:
            raise _failure(error) from error

    async def close(self) -> None:
        """Close the connection. Calls that wait on it raise `Unavailable`."""
        await self._channel.aclose()
