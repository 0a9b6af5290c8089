"""Services KV and Lease."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Final

from etcdlite import steps
from etcdlite.auth import guard
from etcdlite.mvcc import ranges, txn, wire
from etcdlite.mvcc.errors import CorruptionAlarm, LeaseNotFound
from etcdlite.mvcc.store import View
from etcdlite.pb import internal_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import validate
from etcdlite.server.context import Member
from etcdlite.server.requests import MAX_WAITING
from etcdlite.steps import Budget, Steps

Request = internal_pb2.InternalRaftRequest

_RENEWALS_OF_A_STREAM: Final = 1000  # that wait for their response; then no more are read
_CHUNK_BYTES: Final = 512 * 1024  # a response of RangeStream ends with the key that reaches this size
_RANGE_RESPONSE: Final = 1  # the field of RangeStreamResponse


class KV:
    """The service etcdserverpb.KV. Every method takes a message and returns an encoded response."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._state_machine = member.state_machine
        self._requests = member.requests

    async def range(self, request: rpc.RangeRequest) -> bytes:
        """Read keys. The read is linearizable unless `serializable` is set."""
        validate.check_range(request)
        await self._admit_read(request)
        return await self._state_machine.readers.run(partial(self._read_range, request))

    async def range_stream(self, request: rpc.RangeRequest) -> AsyncIterator[bytes]:
        """Send the response of `range` in chunks, all at one revision.

        Each chunk is a read of its own, so a slow client delays no compaction. It gets Compacted instead.
        """
        validate.check_range_stream(request)
        await self._admit_read(request)
        read, newest = self._state_machine.readers.run, self._state_machine.store.revision
        request.revision = request.revision if request.revision > 0 else newest
        # Counting comes first, because it is fast only at the newest revision.
        last = rpc.RangeResponse(count=await read(partial(ranges.count_keys, request)))
        chunk = ranges.Chunk(b"", 0, b"")
        while not request.count_only:
            chunk = await read(partial(ranges.read_chunk, request, _CHUNK_BYTES))
            if not chunk.next_key or chunk.keys == request.limit:
                break
            yield wire.chunk(_RANGE_RESPONSE, chunk.encoded)
            request.key, request.limit = chunk.next_key, max(request.limit - chunk.keys, 0)
        last.more = bool(chunk.next_key)
        yield wire.chunk(
            _RANGE_RESPONSE, self._member.header(newest) + chunk.encoded + last.SerializeToString()
        )

    async def _admit_read(self, request: rpc.RangeRequest) -> None:
        """Wait until the store is current enough for the read, and check that it is allowed."""
        if not request.serializable:
            await self._requests.confirm()
        guard.check_range(self._state_machine.auth, self._member.caller(), request)
        if self._state_machine.has_alarm(rpc.CORRUPT):
            raise CorruptionAlarm

    def _read_range(self, request: rpc.RangeRequest, view: View, budget: Budget) -> Steps[bytes]:
        return ranges.evaluate_range(view, request, budget, self._member.header(view.main))

    async def put(self, request: rpc.PutRequest) -> bytes:
        """Set a key."""
        validate.check_put(request)
        self._member.check_space(request.ByteSize())
        return await self._write(Request(put=request))

    async def delete_range(self, request: rpc.DeleteRangeRequest) -> bytes:
        """Delete keys."""
        validate.check_delete(request)
        return await self._write(Request(delete_range=request))

    async def txn(self, request: rpc.TxnRequest) -> bytes:
        """Compare, and run one of two lists of operations.

        A transaction that only reads is not put into the log.
        """
        kinds = validate.check_txn(request, self._member.settings.max_txn_ops)
        if "request_put" in kinds:
            self._member.check_space(request.ByteSize())
        if "request_put" in kinds or "request_delete_range" in kinds:
            return await self._write(Request(txn=request))
        if not _all_serializable(request):
            await self._requests.confirm()
        guard.check_txn(
            self._state_machine.auth, self._member.caller(), request, self._state_machine.lessor.keys_of
        )
        if self._state_machine.has_alarm(rpc.CORRUPT):
            raise CorruptionAlarm
        return await self._state_machine.readers.run(partial(self._read_txn, request))

    def _read_txn(self, request: rpc.TxnRequest, view: View, budget: Budget) -> Steps[bytes]:
        body = yield from txn.execute(view, view, self._state_machine.lessor, request, budget)
        return (yield from steps.join((self._member.header(view.main), body), budget))

    async def compact(self, request: rpc.CompactionRequest) -> bytes:
        """Compact the history below a revision."""
        response = await self._write(Request(compaction=request))
        if request.physical:
            await self._state_machine.wait_compacted()
        return response

    async def _write(self, request: Request) -> bytes:
        applied = await self._requests.submit(request)
        header = self._member.header(applied.revision)
        if len(applied.body) <= steps.LARGE_BYTES:
            return header + applied.body
        parts = (header, applied.body)
        return await self._state_machine.readers.run(lambda _, budget: steps.join(parts, budget))


def _all_serializable(request: rpc.TxnRequest) -> bool:
    """True if every read is serializable. As in etcd, comparisons do not count."""
    for op in (*request.success, *request.failure):
        if op.WhichOneof("request") == "request_txn":
            if not _all_serializable(op.request_txn):
                return False
        elif not op.request_range.serializable:
            return False
    return True


class Lease:
    """The service etcdserverpb.Lease."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._state_machine = member.state_machine
        self._requests = member.requests
        self._renewing = asyncio.Semaphore(MAX_WAITING // 2)  # the other half is left for writes

    async def grant(self, request: rpc.LeaseGrantRequest) -> bytes:
        """Create a lease. For id 0 this member chooses a positive id."""
        self._member.check_space(0)
        if not request.ID:
            request.ID = self._requests.new_id() & 0x7FFF_FFFF_FFFF_FFFF
        applied = await self._requests.submit(Request(lease_grant=request))
        return self._member.header(applied.revision) + applied.body

    async def revoke(self, request: rpc.LeaseRevokeRequest) -> bytes:
        """Delete a lease and its keys."""
        applied = await self._requests.submit(Request(lease_revoke=request))
        return self._member.header(applied.revision) + applied.body

    async def keep_alive(
        self, requests: AsyncIterator[rpc.LeaseKeepAliveRequest], respond: Callable[[bytes], Awaitable[None]]
    ) -> None:
        """Renew leases, and respond in the order of the requests.

        A client renews all its leases on one stream. So no renewal waits for the one before it, and those
        that arrive together share an fsync.
        """
        renewals: asyncio.Queue[asyncio.Task[bytes] | None] = asyncio.Queue(_RENEWALS_OF_A_STREAM)

        async def read(tasks: asyncio.TaskGroup) -> None:
            async for request in requests:
                await renewals.put(tasks.create_task(self._renew(request.ID)))
            await renewals.put(None)

        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(read(tasks))
                while (renewal := await renewals.get()) is not None:
                    body = await renewal
                    await respond(self._member.header() + body)
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None

    async def _renew(self, id: int) -> bytes:
        """A response without header. For an unknown lease the TTL is 0."""
        auth, caller = self._state_machine.auth, self._member.caller()
        if not auth.is_admin(caller):  # a lease can have very many keys
            guard.check_lease(auth, caller, self._state_machine.lessor.keys_of(id))
        renewal = rpc.LeaseCheckpointRequest(checkpoints=[rpc.LeaseCheckpoint(ID=id)])
        try:
            async with self._renewing:
                return (await self._requests.submit(Request(lease_checkpoint=renewal))).body
        except LeaseNotFound:
            return wire.number(2, id)

    async def time_to_live(self, request: rpc.LeaseTimeToLiveRequest) -> bytes:
        """Remaining time of a lease by this member's clock; TTL -1 if it does not exist."""
        await self._requests.confirm()
        response = rpc.LeaseTimeToLiveResponse(header=self._member.response_header(), ID=request.ID, TTL=-1)
        if self._state_machine.lessor.exists(request.ID):
            lease = self._state_machine.lessor.get(request.ID)
            response.TTL, response.grantedTTL = lease.remaining(self._state_machine.monotonic()), lease.ttl
            if request.keys:
                guard.check_readable(self._state_machine.auth, self._member.caller(), lease.keys)
                response.keys.extend(sorted(lease.keys))
        return response.SerializeToString()

    async def leases(self, request: rpc.LeaseLeasesRequest) -> bytes:
        """All leases. The caller must be allowed to read all their keys."""
        await self._requests.confirm()
        lessor = self._state_machine.lessor
        keys = (key for id in lessor.ids() for key in lessor.keys_of(id))
        guard.check_readable(self._state_machine.auth, self._member.caller(), keys)
        statuses = [rpc.LeaseStatus(ID=id) for id in lessor.ids()]
        header = self._member.response_header()
        return rpc.LeaseLeasesResponse(header=header, leases=statuses).SerializeToString()
