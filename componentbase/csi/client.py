"""Calls to a CSI driver or its registrar, over gRPC on a Unix socket."""

from __future__ import annotations

from typing import Any

import grpc
import grpc.aio

from componentbase import grpcio

# After these responses the same request can never succeed.
FINAL = frozenset(
    {
        grpc.StatusCode.INVALID_ARGUMENT,
        grpc.StatusCode.OUT_OF_RANGE,
        grpc.StatusCode.NOT_FOUND,
        grpc.StatusCode.UNIMPLEMENTED,
    }
)
# After these, the driver may have done the work, or may still be at it.
UNCERTAIN = frozenset(
    {
        grpc.StatusCode.CANCELLED,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.RESOURCE_EXHAUSTED,
        grpc.StatusCode.ABORTED,
    }
)


class DriverFailure(OSError):
    """A driver refused a call or did not respond."""

    def __init__(self, message: str, code: grpc.StatusCode = grpc.StatusCode.UNKNOWN) -> None:
        super().__init__(message)
        self.final = code in FINAL
        """The same request can never succeed."""
        self.exhausted = code == grpc.StatusCode.RESOURCE_EXHAUSTED
        """There is no capacity for the volume in this topology."""
        self.uncertain = code in UNCERTAIN
        self.not_found = code == grpc.StatusCode.NOT_FOUND
        self.failed_precondition = code == grpc.StatusCode.FAILED_PRECONDITION


async def invoke(stub: Any, method: str, request: object, timeout: float) -> Any:
    """Call a method of a gRPC service. Raises `DriverFailure`."""
    try:
        with grpcio.keeping_cancellation():
            return await getattr(stub, method)(request, timeout=timeout)
    except grpc.aio.AioRpcError as error:
        code = error.code()
        text = f"rpc error: code = {code.name} desc = {error.details()}"
        raise DriverFailure(text, code) from error
