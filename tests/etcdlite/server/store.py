"""A store that two kinds of etcd are compared through."""

from __future__ import annotations

from functools import cached_property
from typing import Any, NamedTuple

import grpc

from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.pb.rpc_pb2_grpc import KVStub
from tests.etcdlite.server import members

METHODS: dict[Any, tuple[str, Any]] = {
    rpc.RangeRequest: ("KV/Range", rpc.RangeResponse),
    rpc.PutRequest: ("KV/Put", rpc.PutResponse),
    rpc.DeleteRangeRequest: ("KV/DeleteRange", rpc.DeleteRangeResponse),
    rpc.TxnRequest: ("KV/Txn", rpc.TxnResponse),
    rpc.CompactionRequest: ("KV/Compact", rpc.CompactionResponse),
    rpc.LeaseGrantRequest: ("Lease/LeaseGrant", rpc.LeaseGrantResponse),
    rpc.LeaseRevokeRequest: ("Lease/LeaseRevoke", rpc.LeaseRevokeResponse),
}


class Streamed(NamedTuple):
    """A read by RangeStream. Its response is that of all chunks together."""

    request: rpc.RangeRequest


class Store:
    """A member without a client library. Revisions are relative to the moment when it was emptied."""

    def __init__(self, url: str) -> None:
        self._channel = grpc.insecure_channel(url.removeprefix("http://"))
        self._base = 0
        self._url = url

    @cached_property
    def version(self) -> tuple[int, ...]:
        return members.version(self._url)

    def __enter__(self) -> Store:
        self.invoke(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
        self._base = self.invoke(rpc.PutRequest(key=b"marker")).header.revision
        return self

    def __exit__(self, *_: object) -> None:
        self._channel.close()

    def chunks(self, request: rpc.RangeRequest) -> list[rpc.RangeResponse]:
        stream = KVStub(self._channel).RangeStream(request, timeout=30)  # type: ignore[no-untyped-call]
        return [each.range_response for each in stream]

    def invoke(self, request: Any) -> Any:
        if isinstance(request, Streamed):
            if self.version < (3, 7):  # Range defines the result of a stream
                return self.invoke(request.request)
            encoded = b"".join(chunk.SerializeToString() for chunk in self.chunks(request.request))
            return rpc.RangeResponse.FromString(encoded)
        method, response = METHODS[type(request)]
        call = self._channel.unary_unary(
            f"/etcdserverpb.{method}",
            request_serializer=type(request).SerializeToString,
            response_deserializer=response.FromString,
        )
        return call(request, timeout=10)

    def outcome(self, request: Any) -> Any:
        """The comparable form of a response: the code and text of an error, or the response with relative
        revisions.
        """
        try:
            response = self.invoke(request)
        except grpc.RpcError as error:
            assert isinstance(error, grpc.Call)
            return error.code(), error.details()
        self._relate(response)
        return response

    def _relate(self, message: Any) -> None:
        for descriptor, value in message.ListFields():
            if descriptor.name in ("cluster_id", "member_id", "raft_term"):
                message.ClearField(descriptor.name)
            elif descriptor.name in ("revision", "mod_revision", "create_revision"):
                setattr(message, descriptor.name, value - self._base)
            elif descriptor.message_type is not None:
                for each in value if descriptor.is_repeated else [value]:
                    self._relate(each)
