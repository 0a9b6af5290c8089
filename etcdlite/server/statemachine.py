"""The replicated state machine: it turns log entries into revisions, leases and alarms.

`apply` depends on the log alone, so all members agree. It changes only memory. `run` flushes to
the database in the background, the applied index together with the data. Until then consensus
keeps the log above `durable_index`.

After a crash, the entries above the flushed index are applied again, to exactly the state
that they met the first time. So a write is durable without a flush, and a small batch can wait for more.

A large entry pauses (`etcdlite/steps.py`), and a flush may begin then. So no entry pauses between its first
change of the store's batch and `Store.applied`.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from componentbase.tasks import finish, threads, wait_at_most
from etcdlite import steps
from etcdlite.auth import apply as auth_apply
from etcdlite.auth import guard
from etcdlite.auth.store import AuthStore
from etcdlite.consensus.statemachine import Entry, SnapshotSource
from etcdlite.lease.lessor import Lease, Lessor
from etcdlite.mvcc import swap, txn, wire
from etcdlite.mvcc.backend import LOCAL_FAULTS, Backend
from etcdlite.mvcc.errors import CorruptionAlarm, DatabaseFull, InternalError, NoSpace, StoreError, TooDeep
from etcdlite.mvcc.index import TreeIndex
from etcdlite.mvcc.store import Changes, Store, build_index, garbage_collector_paused
from etcdlite.mvcc.watch import WatchHub
from etcdlite.pb import internal_pb2
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import garbage
from etcdlite.server.readers import Readers
from etcdlite.steps import Budget, Steps
from etcdlite.v2 import tree as v2tree
from etcdlite.v2.errors import V2Error
from etcdlite.v2.events import encode
from etcdlite.wal.log import OutOfSpace

log = logging.getLogger(__name__)

FLUSH_INTERVAL: Final = 0.25  # seconds between two commits under load
RESTING_FLUSH_INTERVAL: Final = 30.0  # extra seconds for a small batch, or at a follower without clients
SMALL_BATCH_CHANGES, SMALL_BATCH_BYTES = 64, 1 << 16  # a batch is small while it is below both
RESTING_FLUSH_BYTES: Final = 1 << 20  # values that a follower without clients collects at most
FLUSH_AT: Final = 10_000  # changes that bring the next commit forward
FULL_INTERVAL: Final = 1.0  # seconds between two attempts to write to a full disk
_NO_QUOTA: Final = 1 << 39  # bytes; more than a store ever holds
SAVE_PATIENCE: Final = 600.0  # seconds for which a defragmentation waits for backups
COMPACT_KEYS: Final = 256  # keys compacted between two turns of the loop
_ALARMS: Final = frozenset(rpc.AlarmType.values()) - {rpc.NONE}


@dataclass(slots=True)
class Applied:
    """Outcome of a request: the store's revision after it, and its response (without header) or its error."""

    revision: int
    body: bytes = b""
    error: StoreError | None = None


class NewerEntry(Exception):
    """A newer version wrote this entry.

    Other members may carry it out, so skipping it would make this one differ.
    """


class EtcdStateMachine:
    """The `StateMachine` of consensus, on top of the MVCC store."""

    def __init__(
        self,
        path: Path,
        *,
        quota_bytes: int,
        minimum_lease_ttl: int,
        on_applied: Callable[[int, Applied], None],
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        """Open the database at `path` and load it.

        `on_applied` gets each request's id and outcome. A quota below 0 means none.
        """
        self.quota_bytes = quota_bytes if quota_bytes > 0 else _NO_QUOTA
        self.monotonic = monotonic
        self._on_applied = on_applied
        self.backend = Backend(path, map_bytes=2 * self.quota_bytes + (1 << 30))
        self._minimum_lease_ttl = minimum_lease_ttl
        self.lessor = self._read_leases(self.backend)
        self.hub = WatchHub()
        self.alarms: set[tuple[int, int]] = set()
        self.auth = AuthStore(lambda table, row, value: self.store.put_row(table, row, value))
        self.v2 = v2tree.Tree(lambda row, value: self.store.put_row(v2tree.TABLE, row, value))
        self.on_v2: Callable[[internal_pb2.V2Request | None], None] = lambda request: None
        self._index = 0  # of the entry being applied
        self._load_tables()
        self._changes: list[Changes] = []  # of the request being applied
        self.store = Store(self.backend, self.lessor, self._changes.append)
        self.readers = Readers(self.store)
        self._dirty, self._full, self._compacting = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._urgent = asyncio.Event()  # the batch must not wait for the resting interval
        self.resting = False
        self._flushing = asyncio.Lock()
        self._defragmenting = asyncio.Lock()
        self._savers = 0  # clients that read a snapshot
        self._no_savers = asyncio.Event()
        self._no_savers.set()
        self._compacted = asyncio.Condition()
        self._executor = threads(1, "store-flush")
        self._installed = 0  # snapshots since the start
        self.unsynced = asyncio.Event()  # watchers have fallen behind, or have begun in the past
        self.refused_for_space = asyncio.Event()  # a request was refused for space: raise the alarm
        self._used_bytes = self.backend.size_in_use()  # at the last flush
        self.leader_changes = 0

    def _read_leases(self, backend: Backend) -> Lessor:
        leases = (
            (
                int.from_bytes(k, "big", signed=True),
                int.from_bytes(v[:8], "big"),
                int.from_bytes(v[8:], "big"),
            )
            for k, v in backend.rows("lease")
        )
        lessor = Lessor(self._minimum_lease_ttl)
        lessor.restore(leases, self.monotonic())
        return lessor

    def _load_tables(self) -> None:
        raised = ((int.from_bytes(key[:8], "big"), key[8]) for key, _ in self.backend.rows("alarm"))
        self.alarms = {(member, alarm) for member, alarm in raised if alarm in _ALARMS}
        self.auth.restore(self.backend.rows)
        self.v2.restore(self.backend.rows(v2tree.TABLE))

    # -- consensus.statemachine.StateMachine

    @property
    def applied_index(self) -> int:
        """Index of the last applied entry."""
        return self.store.applied_index

    @property
    def durable_index(self) -> int:
        """Index up to which the database on disk is complete."""
        return self.store.durable_index

    @property
    def size(self) -> int:
        """The bytes in use in the database, at the last flush."""
        return self._used_bytes

    def apply(self, entries: Sequence[Entry]) -> Steps[None]:
        """Apply committed entries in order. Entries that were applied before are skipped."""
        budget = Budget()
        for entry in entries:
            if entry.index <= self.store.applied_index:
                continue
            if entry.data:
                self._index = entry.index
                yield from self._apply_one(entry.data, budget)
            else:  # it may add a member, which accepts only a snapshot that includes this entry
                self._urgent.set()
            self.store.applied(entry.index, entry.term)
            # After the outcome, so that the writer's response leaves before the events.
            if self._changes and (yield from self.hub.notify(self.store, self._changes.pop(), budget)):
                self.unsynced.set()
            if budget.spend(len(entry.data)):
                self._request_flush()
                yield
        self._request_flush()

    def _request_flush(self) -> None:
        self._dirty.set()
        changes, size = self.store.pending, self.store.pending_bytes
        if changes >= FLUSH_AT or (self.resting and size >= RESTING_FLUSH_BYTES):
            self._full.set()
            self._urgent.set()
        elif not self.resting and (changes >= SMALL_BATCH_CHANGES or size >= SMALL_BATCH_BYTES):
            self._urgent.set()

    def _request_urgent_flush(self) -> None:
        self._dirty.set()
        self._urgent.set()

    def snapshot_reader(self) -> SnapshotSource:
        """The state of the last flush: at least `durable_index`, maybe less than `applied_index`."""
        meta, chunks = self.backend.snapshot()
        return SnapshotSource(meta.applied_index, meta.applied_term, chunks)

    def prepare_snapshot(self, index: int, term: int, chunks: Iterator[bytes]) -> Callable[[], None]:
        """Build a second database and its index. Returns the function that switches to them.

        Runs in a thread, while clients read the old state. Raises OutOfSpace, DatabaseDamaged.
        """
        try:
            with self.backend.receive(chunks) as incoming, garbage_collector_paused():
                lessor = self._read_leases(incoming)
                keys = build_index(incoming, lessor)
                garbage.freeze_if_large(keys)
        except DatabaseFull as error:
            raise OutOfSpace(errno.ENOSPC, f"no space to install a snapshot: {error.__cause__}") from error
        return partial(self._switch_to_snapshot, index, term, incoming.path, keys, lessor)

    def _switch_to_snapshot(self, index: int, term: int, path: Path, keys: TreeIndex, lessor: Lessor) -> None:
        """Replace everything, durably. Watchers get the changes that they missed from history."""
        seen, old_keys = self.store.revision, self.store.index
        self._replace_database(path)
        self._installed += 1
        self.store.leases = self.lessor = lessor
        self._load_tables()
        self.store.load(keys)
        self._executor.submit(old_keys.clear)
        self._compacting.set()  # the leader may have been in the middle of one
        if self.store.applied_index < index:
            self.store.applied(index, term)
        self.on_v2(None)
        self.hub.restart(seen)
        self.unsynced.set()
        self._request_urgent_flush()

    def _replace_database(self, source: Path) -> None:
        """Switch files on the thread of the flushes, so that none writes old data into the new database."""
        old_file = self.backend.path.open("rb")
        try:
            self._executor.submit(self.backend.replace_by, source).result()
        finally:
            self._executor.submit(old_file.close)  # the last close frees the file's pages, which takes long

    # -- one request

    def _apply_one(self, data: bytes, budget: Budget) -> Steps[None]:
        """Carry out one request, or refuse it.

        The log repeats every entry at each start and on every member. So an error that the request causes
        must not stop a member: all members refuse it alike. An error of this member's own disk or memory does
        stop it, because the other members carry the request out.
        """
        try:
            request = internal_pb2.InternalRaftRequest.FromString(data)
        except DecodeError:
            log.exception("entry cannot be read, skipped", extra={"index": self._index})
            self._on_applied(_request_id(data), Applied(self.store.revision, error=TooDeep()))
            return
        try:
            body = yield from self._dispatch(request.WhichOneof("request"), request, budget)
            outcome = Applied(self.store.revision, body)
        except StoreError as error:
            outcome = Applied(self.store.revision, error=error)
        except (*LOCAL_FAULTS, NewerEntry):
            raise
        except Exception:
            log.exception("entry cannot be carried out, skipped", extra={"index": self._index})
            outcome = Applied(self.store.revision, error=InternalError())
        if log.isEnabledFor(logging.DEBUG):
            self._log_outcome(request, outcome)
        self._on_applied(request.id, outcome)

    def _log_outcome(self, request: internal_pb2.InternalRaftRequest, outcome: Applied) -> None:
        """Only the kind of the request is shown. Its content may be a Secret or a password."""
        fields = {
            "index": self._index,
            "request": request.WhichOneof("request"),
            "revision": outcome.revision,
        }
        if outcome.error is not None:
            fields["error"] = type(outcome.error).__name__
        log.debug("applied entry", extra=fields)

    def _dispatch(
        self, kind: str | None, request: internal_pb2.InternalRaftRequest, budget: Budget
    ) -> Steps[bytes]:
        if kind != "alarm" and self.has_alarm(rpc.CORRUPT):
            raise CorruptionAlarm
        guard.check_applied(self.auth, kind, request, self.lessor.keys_of)
        match kind:
            case "put":
                return self._put(request.put)
            case "txn":
                return (yield from self._txn(request.txn, budget))
            case "delete_range":
                with self.store.write() as write:
                    return (yield from txn.apply_delete(write, request.delete_range, budget))
            case "compaction":
                self.store.compact(request.compaction.revision)
                self._compacting.set()
                return b""
            case "lease_grant":
                return self._grant(request.lease_grant)
            case "lease_revoke":
                return (yield from self._revoke(request.lease_revoke.ID, request, budget))
            case "lease_checkpoint":
                return self._renew(next((each.ID for each in request.lease_checkpoint.checkpoints), 0))
            case "alarm":
                return self._alarm(request.alarm)
            case "v2":
                return self._v2(request.v2)
            case str() if kind.startswith("auth"):
                auth_apply.apply(self.auth, kind, request, self.monotonic())
                return b""
        raise NewerEntry(f"entry {self._index} of the log is a request that only newer versions know")

    def _put(self, request: rpc.PutRequest) -> bytes:
        self._refuse_without_space()
        if request.lease:
            self.lessor.get(request.lease)  # here etcd checks the lease first, in a transaction last
        with self.store.write() as write:
            txn.require_key_and_lease(write, self.lessor, request)
            return txn.apply_put(write, request)

    def _txn(self, request: rpc.TxnRequest, budget: Budget) -> Steps[bytes]:
        if self.alarms and txn.may_put(request):
            self._refuse_without_space()
        if (result := swap.attempt(self.store, request)) is not None:
            return result
        with self.store.write() as write:
            return (yield from txn.execute(self.store.view(), write, self.lessor, request, budget))

    def _grant(self, request: rpc.LeaseGrantRequest) -> bytes:
        self._refuse_without_space()
        lease = self.lessor.grant(request.ID, request.TTL, self.monotonic(), self._index)
        self._keep(lease)
        return wire.number(2, lease.id) + wire.number(3, lease.ttl)

    def _revoke(self, id: int, request: internal_pb2.InternalRaftRequest, budget: Budget) -> Steps[bytes]:
        lease = self.lessor.get(id)
        if request.internal and lease.renewed != request.lease_renewed:
            return b""  # it was renewed after the leader decided to revoke it
        keys = yield from steps.sort(list(lease.keys), budget)
        with self.store.write() as write:
            for key in keys:
                found = write.find(key)
                if found is not None:
                    write.record_operation("delete")
                    write.delete(found)
                if budget.spend():
                    yield
        self.lessor.revoke(id)
        self.store.put_row("lease", id.to_bytes(8, "big", signed=True), None)
        return b""

    def _renew(self, id: int) -> bytes:
        lease = self.lessor.renew(id, self.monotonic(), self._index)
        self._keep(lease)
        return wire.number(2, id) + wire.number(3, lease.ttl)

    def _keep(self, lease: Lease) -> None:
        """Write a lease to the database, except its clock time, which members need not agree on."""
        row = lease.ttl.to_bytes(8, "big") + lease.renewed.to_bytes(8, "big")
        self.store.put_row("lease", lease.id.to_bytes(8, "big", signed=True), row)

    def _alarm(self, request: rpc.AlarmRequest) -> bytes:
        changed: set[tuple[int, int]] = set()
        if request.action == rpc.AlarmRequest.ACTIVATE:
            changed = {(request.memberID, int(request.alarm))} if request.alarm in _ALARMS else set()
            self.alarms |= changed
        elif request.action == rpc.AlarmRequest.DEACTIVATE:
            changed = {
                (member, alarm)
                for member, alarm in self.alarms
                if request.memberID in (0, member) and request.alarm in (rpc.NONE, alarm)
            }
            self.alarms -= changed
        for member, alarm in changed:
            row = member.to_bytes(8, "big") + bytes((alarm,))
            self.store.put_row("alarm", row, b"" if (member, alarm) in self.alarms else None)
        members = [rpc.AlarmMember(memberID=m, alarm=rpc.AlarmType.Name(a)) for m, a in sorted(changed)]
        return rpc.AlarmResponse(alarms=members).SerializeToString()

    def _v2(self, request: internal_pb2.V2Request) -> bytes:
        """Carry out a request of the v2 API. A refusal is a response too, and not an error of the store."""
        if request.method in ("PUT", "POST"):
            self._refuse_without_space()
        try:
            event = self.v2.apply(request)
        except V2Error as error:
            return encode(error.shown())
        self.on_v2(request)
        self._urgent.set()  # `etcdctl backup` reads the database of a running member
        return b"" if event is None else encode(event.shown())

    def has_alarm(self, alarm: int) -> bool:
        """True if any member has raised this alarm."""
        return bool(self.alarms) and any(raised == alarm for _, raised in self.alarms)

    def has_space(self, cost: int) -> bool:
        """True if `cost` more bytes keep this member's database within its quota."""
        return self._used_bytes + self.store.pending_bytes + cost <= self.quota_bytes

    def _refuse_without_space(self) -> None:
        if self.has_alarm(rpc.NOSPACE):
            raise NoSpace

    # -- the background

    async def run(self) -> None:
        """Flush and compact until cancelled. Everything applied by then is flushed before this returns."""
        try:
            with garbage.short_collections(self.store):
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._flush_forever(), name="flush")
                    tasks.create_task(self._compact_forever(), name="compact")
        finally:
            await finish(self._executor, self._close)

    def _close(self) -> None:
        with contextlib.suppress(DatabaseFull):  # the log still has the entries
            self._flush_now()
        self.backend.close()

    async def _flush_forever(self) -> None:
        while True:
            await self._dirty.wait()
            for event, seconds in ((self._urgent, RESTING_FLUSH_INTERVAL), (self._full, FLUSH_INTERVAL)):
                await wait_at_most(seconds, event)
            try:
                await self.flush()
            except DatabaseFull as error:  # applied entries stay in memory and in the log
                reason = str(error.__cause__)
                log.error("the database cannot be written, trying again", extra={"reason": reason})
                self._request_urgent_flush()
                await asyncio.sleep(FULL_INTERVAL)

    async def flush(self) -> None:
        """Make everything applied so far durable in the database. Raises DatabaseFull."""
        async with self._flushing:
            self._dirty.clear()
            self._urgent.clear()
            self._full.clear()
            taken = self.store.begin_flush()
            if taken is None:
                return
            loop, installed = asyncio.get_running_loop(), self._installed
            await asyncio.shield(loop.run_in_executor(self._executor, self.backend.commit, *taken))
            if installed == self._installed:  # otherwise the batch went with the old database
                self.store.end_flush(taken[1])
            self._used_bytes = self.backend.size_in_use()

    def _flush_now(self) -> None:
        taken = self.store.begin_flush()
        if taken is not None:
            self.backend.commit(*taken)
            self.store.end_flush(taken[1])

    async def _compact_forever(self) -> None:
        if self.store.compacting:
            self._compacting.set()
        while True:
            await self._compacting.wait()
            self._compacting.clear()
            while self.store.compacting:
                await self.readers.wait_for_older()
                self.store.compact_some(COMPACT_KEYS)
                self._request_urgent_flush()
                await asyncio.sleep(0)
            async with self._compacted:
                self._compacted.notify_all()

    async def wait_compacted(self) -> None:
        """Wait until the running compaction is complete and durable."""
        async with self._compacted:
            await self._compacted.wait_for(lambda: not self.store.compacting)
        await self.flush()

    @contextlib.asynccontextmanager
    async def saving(self) -> AsyncIterator[None]:
        """Keep the database file during the block, in which a client reads a snapshot of it."""
        async with self._defragmenting:
            self._savers += 1
            self._no_savers.clear()
        try:
            yield
        finally:
            self._savers -= 1
            if not self._savers:
                self._no_savers.set()

    @property
    def is_defragmenting(self) -> bool:
        """True while a defragmentation runs, or waits for a backup."""
        return self._defragmenting.locked()

    async def defragment(self) -> None:
        """Rewrite the file without free pages. Meanwhile entries are applied, but not flushed."""
        async with self._defragmenting:
            # As in etcd, a running backup finishes first. One that takes longer than this is aborted.
            await wait_at_most(SAVE_PATIENCE, self._no_savers)
            await self.flush()
            await self._rewrite_database()

    async def _rewrite_database(self) -> None:
        async with self._flushing:
            loop, installed = asyncio.get_running_loop(), self._installed
            copy = self.backend.compacted_copy
            await asyncio.shield(loop.run_in_executor(self._executor, self.backend.copy_compacted, copy))
            if installed == self._installed:
                self._replace_database(copy)
            else:  # the copy is out of date, and the file new
                await loop.run_in_executor(self._executor, partial(copy.unlink, missing_ok=True))
            self._used_bytes = self.backend.size_in_use()


def _request_id(data: bytes) -> int:
    """Id of a request that cannot be decoded as a whole, from its first field; 0 if there is none."""
    try:
        return internal_pb2.InternalRaftRequest.FromString(data[: 1 + wire.varint_bytes(data[1:])]).id
    except DecodeError:
        return 0
