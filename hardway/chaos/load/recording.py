"""An etcd client that records each call for the linearizability checker.

A call has one of three outcomes: a response, a refusal, or unknown. A write with an unknown outcome may take
effect at any later time, so it has no return time. Times are CLOCK_MONOTONIC, which all processes share.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Any

from componentbase.grpcwire.status import Code
from etcdlite.client import EtcdClient, EtcdError, OutcomeUnknown, RequestFailed
from etcdlite.pb import kv_pb2
from etcdlite.pb import rpc_pb2 as rpc
from hardway.chaos.checks.etcd.history import Call, Event
from hardway.chaos.checks.etcd.model import (
    Compare,
    Delete,
    Get,
    KeyValue,
    Op,
    OpResult,
    Put,
    Request,
    Response,
)

# These errors guarantee that a write was not applied: etcd rejects it before proposing it (see rpctypes).
CERTAIN = frozenset(
    {
        Code.RESOURCE_EXHAUSTED,
        Code.INVALID_ARGUMENT,
        Code.FAILED_PRECONDITION,
        Code.OUT_OF_RANGE,
        Code.NOT_FOUND,
        Code.UNAUTHENTICATED,
        Code.PERMISSION_DENIED,
    }
)
_TARGETS = {
    "value": (rpc.Compare.VALUE, "value"),
    "version": (rpc.Compare.VERSION, "version"),
    "create": (rpc.Compare.CREATE, "create_revision"),
    "mod": (rpc.Compare.MOD, "mod_revision"),
}
_RELATIONS = {
    "=": rpc.Compare.EQUAL,
    "!=": rpc.Compare.NOT_EQUAL,
    "<": rpc.Compare.LESS,
    ">": rpc.Compare.GREATER,
}


def key_value(found: kv_pb2.KeyValue) -> KeyValue:
    """Convert a protobuf key-value pair to the checker's format."""
    return KeyValue(
        found.key.decode(),
        found.value.decode(),
        found.create_revision,
        found.mod_revision,
        found.version,
        found.lease,
    )


def event(seen: kv_pb2.Event) -> Event:
    """Convert a protobuf watch event to the checker's format."""
    deleted = seen.type == kv_pb2.Event.DELETE
    previous = key_value(seen.prev_kv) if seen.HasField("prev_kv") else None
    return Event(
        seen.kv.mod_revision, seen.kv.key.decode(), None if deleted else key_value(seen.kv), previous
    )


@dataclass
class RecordingClient:
    """Wraps an etcd client and appends each call to `calls`. `timeout` overrides the client's own timeout."""

    name: str
    etcd: EtcdClient
    calls: list[Call]
    timeout: float | None = None
    certain: frozenset[Code] = CERTAIN

    async def call(self, request: Request) -> Response | None:
        """Send a request and record its outcome. Return the response, or None if the request failed."""
        invoked = time.monotonic()
        response: Response | None = None
        refused = ""
        try:
            response = await self._send(request)
        except OutcomeUnknown:
            pass
        except RequestFailed as error:
            if error.code in self.certain or not request.may_write:
                refused = str(error)
        except EtcdError as error:
            refused = str(error) or type(error).__name__
        finally:
            # A cancelled call is recorded too, because it may still take effect.
            returned = time.monotonic() if response is not None or refused else None
            self.calls.append(
                Call(
                    client=self.name,
                    request=request,
                    invoked=invoked,
                    returned=returned,
                    response=response,
                    refused=refused[:200],
                )
            )
        return response

    async def _send(self, request: Request) -> Response:
        if len(request.success) == 1 and not request.compares and not request.failure:
            return await self._send_single(request.success[0], serializable=request.serializable)
        response = await self.etcd.txn(
            [_compare(one) for one in request.compares],
            [_operation(op) for op in request.success],
            [_operation(op) for op in request.failure],
            timeout=self.timeout,
        )
        results = tuple(_result(one) for one in response.responses)
        return Response(response.header.revision, results, response.succeeded)

    async def _send_single(self, op: Op, *, serializable: bool) -> Response:
        if isinstance(op, Put):
            put = await self.etcd.put(
                op.key.encode(), op.value.encode(), lease=op.lease, timeout=self.timeout
            )
            return Response(put.header.revision, (None,))
        if isinstance(op, Get):
            found = await self.etcd.range(
                op.key.encode(),
                op.end.encode(),
                revision=op.revision,
                serializable=serializable,
                timeout=self.timeout,
            )
            return Response(found.header.revision, (tuple(key_value(kv) for kv in found.kvs),))
        if isinstance(op, Delete):
            gone = await self.etcd.delete(op.key.encode(), op.end.encode(), timeout=self.timeout)
            return Response(gone.header.revision, (gone.deleted,))
        revoked = await self.etcd.lease_revoke(op.lease, timeout=self.timeout)
        return Response(revoked.header.revision, (None,))


def _compare(one: Compare) -> rpc.Compare:
    target, name = _TARGETS[one.target]
    operand: Any = one.operand.encode() if isinstance(one.operand, str) else one.operand
    return rpc.Compare(
        key=one.key.encode(), target=target, result=_RELATIONS[one.relation], **{name: operand}
    )


def _operation(op: Op) -> rpc.RequestOp:
    if isinstance(op, Put):
        return rpc.RequestOp(
            request_put=rpc.PutRequest(key=op.key.encode(), value=op.value.encode(), lease=op.lease)
        )
    if isinstance(op, Get):
        return rpc.RequestOp(
            request_range=rpc.RangeRequest(
                key=op.key.encode(), range_end=op.end.encode(), revision=op.revision
            )
        )
    assert isinstance(op, Delete), "a lease is not revoked in a transaction"
    return rpc.RequestOp(
        request_delete_range=rpc.DeleteRangeRequest(key=op.key.encode(), range_end=op.end.encode())
    )


def _result(response: rpc.ResponseOp) -> OpResult:
    kind = response.WhichOneof("response")
    if kind == "response_put":
        return None
    if kind == "response_range":
        return tuple(key_value(kv) for kv in response.response_range.kvs)
    return response.response_delete_range.deleted
