"""EtcdClient: the etcd v3 API for several members, with deadlines and failover.

Reads are repeated at other members until the deadline. A write is repeated only if it was certainly not
started. If its response is lost, OutcomeUnknown is raised.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Protocol, Self

from componentbase.backoff import Backoff
from componentbase.grpcwire.status import Code, RpcError
from etcdlite.client.endpoints import Endpoint, EndpointSet, read_credentials
from etcdlite.client.errors import NOT_STARTED, OutcomeUnknown, TimedOut, Unavailable, refused
from etcdlite.client.watch import Watch
from etcdlite.pb import rpc_pb2 as rpc


class _Message(Protocol):
    def SerializeToString(self) -> bytes: ...


_SILENCE_SECONDS = 1.0  # an attempt that fails sooner was refused
_MOD = rpc.Compare.MOD
_TRY_ELSEWHERE = frozenset({Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED})


class EtcdClient:
    """A client of one cluster. Use it as an asynchronous context manager.

    `ca`, `cert` and `key` are PEM files. Without `ca` the endpoints must be plain text. `timeout` (seconds)
    bounds every call, retries included; each method can override it. Any method may raise Unavailable and
    RequestFailed; writes may also raise OutcomeUnknown.

    With `follow_leader`, calls go to the leader while it can be reached, and watches may raise WatchMoved.
    Such a client also keeps logging the members that it cannot reach.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        ca: str | Path | None = None,
        cert: str | Path | None = None,
        key: str | Path | None = None,
        timeout: float = 5.0,
        follow_leader: bool = False,
    ) -> None:
        self._follows = follow_leader and len(endpoints) > 1
        self._logs_unreachable = follow_leader
        self._urls = list(endpoints)
        self._files = (ca, cert, key)
        self._timeout = timeout
        self._endpoints: EndpointSet | None = None
        self._tasks: asyncio.TaskGroup | None = None
        self._watchers: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Self:
        self._endpoints = EndpointSet(self._urls, read_credentials(*self._files))
        self._loop = asyncio.get_running_loop()
        self._tasks = await asyncio.TaskGroup().__aenter__()
        loops = [self._endpoints.follow_leader if self._follows else self._endpoints.watch_over]
        loops += [self._endpoints.log_unreachable] if self._logs_unreachable else []
        self._watchers = [self._tasks.create_task(loop(), name="etcd-endpoints") for loop in loops]
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for watcher in self._watchers:
            watcher.cancel()
        if self._tasks is not None:
            await self._tasks.__aexit__(None, None, None)
        if self._endpoints is not None:
            await self._endpoints.close()

    # -- KV ----------------------------------------------------------------------------------------

    async def range(
        self,
        key: bytes,
        range_end: bytes = b"",
        *,
        limit: int = 0,
        revision: int = 0,
        serializable: bool = False,
        count_only: bool = False,
        timeout: float | None = None,
        **options: Any,
    ) -> rpc.RangeResponse:
        """Read keys, sorted by key. `options` are further fields of RangeRequest (sort_order, ...)."""
        request = rpc.RangeRequest(
            key=key,
            range_end=range_end,
            limit=limit,
            revision=revision,
            serializable=serializable,
            count_only=count_only,
            **options,
        )
        return await self._read("KV/Range", request, rpc.RangeResponse, timeout)

    async def range_stream(
        self, key: bytes, range_end: bytes, *, revision: int = 0
    ) -> AsyncGenerator[rpc.RangeResponse]:
        """Read keys in order, in chunks. Only the last chunk has the header and the count.

        The client's timeout applies to each chunk. A stream that fails is not repeated, because its caller
        has consumed a part of it. An etcd before 3.7 raises RequestFailed.
        """
        request = rpc.RangeRequest(key=key, range_end=range_end, revision=revision)
        endpoint = self._members().current()
        try:
            call = await endpoint.stream("/etcdserverpb.KV/RangeStream")
            try:
                await call.write(request.SerializeToString())
                call.done_writing()
                while (reply := await asyncio.wait_for(call.read(), self._timeout)) is not None:
                    yield rpc.RangeStreamResponse.FromString(reply).range_response
            finally:
                call.cancel()
        except RpcError as error:
            _, reason = _classify(error)
            raise Unavailable(f"{endpoint.url}: {reason}") from None
        except TimeoutError:
            raise TimedOut(f"{endpoint.url}: no response in time") from None

    async def put(
        self, key: bytes, value: bytes, *, lease: int = 0, prev_kv: bool = False, timeout: float | None = None
    ) -> rpc.PutResponse:
        """Store one value."""
        request = rpc.PutRequest(key=key, value=value, lease=lease, prev_kv=prev_kv)
        return await self._write("KV/Put", request, rpc.PutResponse, timeout)

    async def delete(
        self, key: bytes, range_end: bytes = b"", *, prev_kv: bool = False, timeout: float | None = None
    ) -> rpc.DeleteRangeResponse:
        """Delete a key, or the keys of a range."""
        request = rpc.DeleteRangeRequest(key=key, range_end=range_end, prev_kv=prev_kv)
        return await self._write("KV/DeleteRange", request, rpc.DeleteRangeResponse, timeout)

    async def txn(
        self,
        compare: Sequence[rpc.Compare],
        success: Sequence[rpc.RequestOp],
        failure: Sequence[rpc.RequestOp] = (),
        *,
        repeatable: bool = False,
        timeout: float | None = None,
    ) -> rpc.TxnResponse:
        """Compare, and run one of two lists of operations, atomically.

        Pass `repeatable=True` if the response shows whether an earlier attempt succeeded, as in a
        compare-and-swap that reads the key on failure. Then a lost response is followed by another attempt. A
        transaction that only reads is always repeatable.
        """
        request = rpc.TxnRequest(compare=compare, success=success, failure=failure)
        reads = all(op.WhichOneof("request") == "request_range" for op in (*success, *failure))
        if repeatable or reads:
            return await self._read("KV/Txn", request, rpc.TxnResponse, timeout)
        return await self._write("KV/Txn", request, rpc.TxnResponse, timeout)

    def swap(
        self,
        key: bytes,
        expected: int,
        value: bytes | None,
        *,
        lease: int = 0,
        timeout: float | None = None,
        or_read: bool = True,
    ) -> Awaitable[rpc.TxnResponse]:
        """Put `value` (None: delete the key) if the key was last changed at `expected`.

        With `or_read`, it is read otherwise. This is the `txn` of `compare_mod`, `op_put` and `op_get`, built
        without copying those messages.
        """
        request = rpc.TxnRequest()
        compare = request.compare.add()
        compare.target, compare.key, compare.mod_revision = _MOD, key, expected
        if value is None:
            request.success.add().request_delete_range.key = key
        else:
            put = request.success.add().request_put
            put.key, put.value, put.lease = key, value, lease
        if or_read:
            request.failure.add().request_range.key = key
        return self._call("KV/Txn", request, rpc.TxnResponse, timeout, repeatable=False)

    async def compact(
        self, revision: int, *, physical: bool = False, timeout: float | None = None
    ) -> rpc.CompactionResponse:
        """Forget values that were replaced or deleted before `revision`.

        Repeating this is harmless: it raises Compacted.
        """
        request = rpc.CompactionRequest(revision=revision, physical=physical)
        return await self._read("KV/Compact", request, rpc.CompactionResponse, timeout)

    def watch(
        self,
        key: bytes,
        range_end: bytes = b"",
        *,
        start_revision: int = 0,
        prev_kv: bool = True,
        progress_notify: bool = False,
        filters: Sequence[rpc.WatchCreateRequest.FilterType] = (),
    ) -> Watch:
        """Follow the changes of a range from `start_revision` on (0: from now)."""
        create = rpc.WatchCreateRequest(
            key=key,
            range_end=range_end,
            start_revision=start_revision,
            prev_kv=prev_kv,
            progress_notify=progress_notify,
            filters=filters,
            fragment=True,
        )
        return Watch(self._members(), create, self._timeout)

    # -- leases ------------------------------------------------------------------------------------

    async def lease_grant(
        self, ttl: int, id: int = 0, *, timeout: float | None = None
    ) -> rpc.LeaseGrantResponse:
        """Create a lease of at least `ttl` seconds. With id 0 etcd chooses the id."""
        request = rpc.LeaseGrantRequest(TTL=ttl, ID=id)
        return await self._write("Lease/LeaseGrant", request, rpc.LeaseGrantResponse, timeout)

    async def lease_revoke(self, id: int, *, timeout: float | None = None) -> rpc.LeaseRevokeResponse:
        """Delete a lease and its keys."""
        return await self._write(
            "Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=id), rpc.LeaseRevokeResponse, timeout
        )

    async def lease_time_to_live(
        self, id: int, *, keys: bool = False, timeout: float | None = None
    ) -> rpc.LeaseTimeToLiveResponse:
        """Remaining time of a lease. TTL is -1 if it does not exist."""
        request = rpc.LeaseTimeToLiveRequest(ID=id, keys=keys)
        return await self._read("Lease/LeaseTimeToLive", request, rpc.LeaseTimeToLiveResponse, timeout)

    async def lease_leases(self, *, timeout: float | None = None) -> rpc.LeaseLeasesResponse:
        """All leases."""
        return await self._read(
            "Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse, timeout
        )

    async def lease_keep_alive(self, id: int, *, timeout: float | None = None) -> rpc.LeaseKeepAliveResponse:
        """Renew a lease once. TTL 0 in the response means that it does not exist any more."""
        request = rpc.LeaseKeepAliveRequest(ID=id)

        async def once(endpoint: Endpoint, remaining: float) -> rpc.LeaseKeepAliveResponse:
            async with asyncio.timeout(remaining):
                call = await endpoint.stream("/etcdserverpb.Lease/LeaseKeepAlive")
                try:
                    await call.write(request.SerializeToString())
                    call.done_writing()
                    reply = await call.read()
                finally:
                    call.cancel()
            if reply is None:
                raise RpcError(Code.UNAVAILABLE, "the keep-alive stream closed without a response")
            return rpc.LeaseKeepAliveResponse.FromString(reply)

        response: rpc.LeaseKeepAliveResponse = await self._attempts(once, timeout, repeatable=True)
        return response

    # -- cluster and maintenance -------------------------------------------------------------------

    async def status(
        self, endpoint: str | None = None, *, timeout: float | None = None
    ) -> rpc.StatusResponse:
        """Version, size, leader and Raft indexes of one member; without an endpoint, of any member."""
        request = rpc.StatusRequest()
        if endpoint is None:
            return await self._read("Maintenance/Status", request, rpc.StatusResponse, timeout)
        member, budget = self._members().find(endpoint), timeout or self._timeout
        try:
            encoded = await member.unary(
                "/etcdserverpb.Maintenance/Status", request.SerializeToString(), timeout=budget
            )
        except RpcError as error:
            if error.code in _TRY_ELSEWHERE or not error.responded:
                raise Unavailable(f"{endpoint}: {error.text}") from None
            raise refused(error.code, error.text) from None
        return rpc.StatusResponse.FromString(encoded)

    async def member_list(
        self, *, linearizable: bool = False, timeout: float | None = None
    ) -> rpc.MemberListResponse:
        """The members of the cluster."""
        request = rpc.MemberListRequest(linearizable=linearizable)
        return await self._read("Cluster/MemberList", request, rpc.MemberListResponse, timeout)

    async def member_add(self, peer_url: str, *, timeout: float | None = None) -> rpc.MemberAddResponse:
        """Announce a new voting member, which must then start with an empty directory."""
        request = rpc.MemberAddRequest(peerURLs=[peer_url])
        return await self._write("Cluster/MemberAdd", request, rpc.MemberAddResponse, timeout)

    async def member_remove(self, id: int, *, timeout: float | None = None) -> rpc.MemberRemoveResponse:
        """Remove a member for good."""
        request = rpc.MemberRemoveRequest(ID=id)
        return await self._write("Cluster/MemberRemove", request, rpc.MemberRemoveResponse, timeout)

    async def snapshot(self, *, timeout: float | None = None) -> bytes:
        """The file that `etcdctl snapshot save` writes. A member that is cut off gives an old state."""

        async def once(endpoint: Endpoint, remaining: float) -> bytes:
            parts = []
            async with asyncio.timeout(remaining):
                call = await endpoint.stream("/etcdserverpb.Maintenance/Snapshot")
                try:
                    await call.write(rpc.SnapshotRequest().SerializeToString())
                    call.done_writing()
                    while (reply := await call.read()) is not None:
                        parts.append(rpc.SnapshotResponse.FromString(reply).blob)
                finally:
                    call.cancel()
            return b"".join(parts)

        content: bytes = await self._attempts(once, timeout, repeatable=True)
        return content

    # -- the two ways to call ----------------------------------------------------------------------

    def _read[ResponseT](
        self, method: str, request: _Message, response: type[ResponseT], timeout: float | None
    ) -> Awaitable[ResponseT]:
        return self._call(method, request, response, timeout, repeatable=True)

    def _write[ResponseT](
        self, method: str, request: _Message, response: type[ResponseT], timeout: float | None
    ) -> Awaitable[ResponseT]:
        return self._call(method, request, response, timeout, repeatable=False)

    async def _call(
        self, method: str, request: _Message, response: Any, timeout: float | None, *, repeatable: bool
    ) -> Any:
        encoded, path = request.SerializeToString(), f"/etcdserverpb.{method}"

        def once(endpoint: Endpoint, remaining: float) -> Awaitable[bytes]:
            return endpoint.unary(path, encoded, timeout=remaining)

        return response.FromString(await self._attempts(once, timeout, repeatable=repeatable))

    async def _attempts(self, once: Any, timeout: float | None, *, repeatable: bool) -> Any:
        """Call `once(endpoint, seconds left)` until it responds or the deadline passes.

        A write is not repeated if it may have been carried out.
        """
        members, loop = self._members(), self._loop
        deadline = loop.time() + (self._timeout if timeout is None else timeout)
        backoff: Backoff | None = None
        failures, reason = 0, "no attempt was made"
        met_silence = False
        while (remaining := deadline - loop.time()) > 0:
            endpoint = members.current()
            try:
                return await once(endpoint, remaining)
            except RpcError as error:
                sent, reason = _classify(error)
                timed_out = error.code is Code.DEADLINE_EXCEEDED
            except TimeoutError:
                sent, reason, timed_out = True, "no response in time", True
            members.failed(endpoint, timed_out=timed_out)
            began = deadline - remaining
            met_silence |= loop.time() - began >= _SILENCE_SECONDS
            if sent and not repeatable:
                raise OutcomeUnknown(f"{endpoint.url}: {reason}")
            failures += 1
            if failures % len(members) == 0:
                backoff = backoff or Backoff(0.02, 0.5)
                await asyncio.sleep(min(backoff.next(), max(0.0, deadline - loop.time())))
        failure = TimedOut if met_silence and not members.lack_a_leader() else Unavailable
        raise failure(f"no member of {', '.join(self._urls)} responded: {reason}")

    def _members(self) -> EndpointSet:
        if self._endpoints is None:
            raise RuntimeError("EtcdClient is used outside its `async with` block")
        return self._endpoints


def _classify(error: RpcError) -> tuple[bool, str]:
    """True if a failed call may have been carried out, and the reason. Raises etcd's refusals."""
    text = error.text or error.code.name
    if not error.sent or text in NOT_STARTED:
        return False, text
    if error.responded and error.code not in _TRY_ELSEWHERE:
        raise refused(error.code, text) from None
    return True, text
