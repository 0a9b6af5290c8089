"""The `Store` on etcd: the only code of the cluster that reads and writes etcd's keys.

Each object is one key below /registry/. etcd gives every write the next number of one sequence, its
*revision*, and remembers that of each key's last write. Kubernetes shows this number as resourceVersion.

Nothing is ever locked. Every write is a *compare-and-swap*: "store this value if the key still has the
revision that I read". Of two writers that read the same version, one wins and the other must read again.

Invariants:

- A write takes effect at most once, because it is never repeated once etcd may have it. The comparison
  alone would not ensure that: a key that was created and deleted meanwhile is absent a second time.
- `Unavailable` means that nothing was written. If we cannot know, the error is `WriteOutcomeUnknown`.
- Values are encrypted and decrypted here, so the layers above see only plain ones.
- With `--etcd-prefix`, keys are translated here, so the layers above see only /registry/.

`interface.py` describes the public methods. Upstream: `storage/etcd3/store.go` and `watcher.go`.
"""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from itertools import batched
from typing import NamedTuple

from apiserver.storage.interface import (
    PREFIX,
    Batch,
    Change,
    Compacted,
    FutureRevision,
    KeyExists,
    Page,
    Refused,
    RevisionMismatch,
    StorageError,
    Stored,
    TimedOut,
    Unavailable,
    Undecodable,
    WriteOutcomeUnknown,
)
from apiserver.storage.transform import Transformer
from etcdlite import client as etcd
from etcdlite.pb import kv_pb2, rpc_pb2

WRITE_SECONDS = 7.0  # as long as etcd itself waits for a commit, which is enough to elect a new leader
STATUS_SECONDS = 3.0
LEASE_REUSE_SECONDS = 60
SHARED_LEASE_TTL = 300  # keys that live at least this long may expire a minute late

ABSENT = 0  # in a comparison, the revision of a key that does not exist
ALL_KEYS = b"\0"  # as both ends of a range
COMPACT_KEY = b"compact_rev_key"
_DELETE = kv_pb2.Event.DELETE
NO_SPACE = {
    "the disk of this member is full": "etcd's disk is full",
    "alarm:NOSPACE": "etcd's database is over its quota (alarm NOSPACE)",
}
"""Words in the status of a member, and their meaning."""


class _SharedLease(NamedTuple):
    id: int
    granted_at: float


class EtcdStore:
    """The storage on etcd v3."""

    def __init__(
        self,
        client: etcd.EtcdClient,
        transformer_of: Callable[[str], Transformer],
        *,
        prefix: str = PREFIX,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Make a store on this client.

        `transformer_of` returns the encryption for a key: Secrets usually have one, and pods none.
        """
        self._client = client
        self._transformer_of = transformer_of
        # As upstream, "a", "/a" and "/a/" are the same prefix.
        self._prefix = posixpath.normpath("/" + prefix.lstrip("/")).rstrip("/") + "/"
        self._clock = clock
        self._leases_by_ttl: dict[int, _SharedLease] = {}

    def use_encryption(self, transformer_of: Callable[[str], Transformer]) -> None:
        """Switch to the keys of a changed configuration. Stored values keep theirs until they are written."""
        self._transformer_of = transformer_of

    def _to_etcd_key(self, key: str) -> str:
        return key.replace(PREFIX, self._prefix, 1)

    def _to_etcd_range(self, prefix: str, start: str) -> tuple[bytes, bytes]:
        first_key = self._to_etcd_key(start or prefix).encode()
        return first_key, _key_after_prefix(self._to_etcd_key(prefix).encode())

    def _from_etcd_key(self, etcd_key: str) -> str:
        return etcd_key.replace(self._prefix, PREFIX, 1)

    # Reads. They are linearizable: etcd answers only after a majority has confirmed its leader.

    async def current_revision(self) -> int:
        # Every response has the revision in its header, so we ask the cheapest question.
        response = await _await_etcd(self._client.range(self._prefix.encode(), count_only=True))
        return int(response.header.revision)

    async def get(self, key: str) -> tuple[Stored | None, int]:
        response = await _await_etcd(self._client.range(self._to_etcd_key(key).encode()))
        stored = self._decrypt(response.kvs[0]) if response.kvs else None
        return stored, int(response.header.revision)

    async def value_if_current(self, key: str, revision: int) -> bytes | None:
        response = await _await_etcd(self._client.range(self._to_etcd_key(key).encode()))
        if not response.kvs or response.kvs[0].mod_revision != revision:
            return None
        # Administrators rotate an encryption key by writing each Secret back unchanged. That must be a write.
        if self._transformer_of(key).is_stale(self._to_etcd_key(key), bytes(response.kvs[0].value)):
            return None
        return self._decrypt(response.kvs[0]).value

    async def list(self, prefix: str, *, start: str = "", limit: int = 0, revision: int = 0) -> Page:
        first_key, end_key = self._to_etcd_range(prefix, start)
        response = await _await_etcd(self._client.range(first_key, end_key, limit=limit, revision=revision))
        items = [self._decrypt_or_note_fault(pair) for pair in response.kvs]
        # The header has etcd's newest revision, even if we asked for an older one.
        revision = revision or int(response.header.revision)
        return Page(items, revision, int(response.count), response.header.cluster_id)

    async def stream(
        self, prefix: str, *, start: str, revision: int, size: int
    ) -> AsyncGenerator[Sequence[Stored]]:
        responses = self._client.range_stream(*self._to_etcd_range(prefix, start), revision=revision)
        try:
            async with contextlib.aclosing(responses):
                async for response in responses:
                    # etcd limits only the bytes of a response, so it can have many thousands of keys.
                    for pairs in batched(response.kvs, size, strict=False):
                        yield [self._decrypt_or_note_fault(pair) for pair in pairs]
                        await asyncio.sleep(0)
        except etcd.EtcdError as error:
            raise _to_storage_error(error) from error

    async def watch(self, start: int) -> AsyncGenerator[Batch]:
        """The changes of all keys, also of those outside /registry/.

        So every revision of etcd arrives as an event, and the cache reaches any revision that a read waits
        for. A narrower watch would need progress requests, which etcd 3.4 does not handle reliably.
        """
        while True:
            try:
                watch = self._client.watch(ALL_KEYS, ALL_KEYS, start_revision=start, prev_kv=False)
                async with watch as responses:
                    yield Batch(start - 1)
                    async for response in responses:
                        if response.compacted:
                            raise Compacted(response.compacted)
                        if not response.events:
                            continue
                        changes = list(map(self._event_to_change, response.events))
                        # The revision in the header may be ahead of the events that were sent so far.
                        revision = changes[-1].revision
                        start = revision + 1
                        yield Batch(revision, changes)
                return
            except etcd.WatchMoved:
                continue  # the client now talks to another member; no failure, so no back-off
            except etcd.EtcdError as error:
                raise _to_storage_error(error) from error

    # Writes.

    async def create(self, key: str, value: bytes, *, ttl: int = 0) -> Stored:
        try:
            revision = await self._compare_and_swap(key, ABSENT, value, ttl)
        except RevisionMismatch:
            raise KeyExists(key) from None
        return Stored(key, value, revision)

    async def update(self, key: str, value: bytes, expected: int, *, ttl: int = 0) -> Stored:
        revision = await self._compare_and_swap(key, expected, value, ttl)
        return Stored(key, value, revision)

    async def delete(self, key: str, expected: int) -> int:
        return await self._compare_and_swap(key, expected, None)

    async def _compare_and_swap(self, key: str, expected: int, value: bytes | None, ttl: int = 0) -> int:
        """Write `value`, or delete if it is None, if the key is at `expected`. Returns the new revision."""
        etcd_key = self._to_etcd_key(key)
        encrypted = None if value is None else self._transformer_of(key).to_storage(etcd_key, value)
        reuses_lease = ttl in self._leases_by_ttl
        lease = await self._obtain_lease(ttl) if ttl else 0
        # An update that loses starts again from the winner's value. A creation has no use for it.
        wants_winner = expected != ABSENT
        try:
            response = await self._client.swap(
                etcd_key.encode(),
                expected,
                encrypted,
                lease=lease,
                timeout=WRITE_SECONDS,
                or_read=wants_winner,
            )
        except etcd.EtcdError as error:
            if isinstance(error, etcd.LeaseNotFound) and reuses_lease:
                # Somebody has revoked it, or etcd was restored from a snapshot that is older.
                self._leases_by_ttl.pop(ttl, None)
                return await self._compare_and_swap(key, expected, value, ttl)
            raise _to_storage_error(error) from error
        if response.succeeded:
            return int(response.header.revision)
        winner = _current_pair(response)
        raise RevisionMismatch(self._decrypt(winner) if winner else None)

    async def _obtain_lease(self, ttl: int) -> int:
        """A lease for a key that etcd is to delete after `ttl` seconds, such as an Event.

        Granting a lease is a write of its own. So the long-lived keys of one minute share a lease, which
        lasts a minute longer, so that none of them expires early. Upstream: `leaseManager`.
        """
        if ttl < SHARED_LEASE_TTL:
            return await self._grant_lease(ttl)
        now = self._clock()
        lease = self._leases_by_ttl.get(ttl)
        if lease is None or now - lease.granted_at > LEASE_REUSE_SECONDS:
            lease = _SharedLease(await self._grant_lease(ttl + LEASE_REUSE_SECONDS), now)
            self._leases_by_ttl[ttl] = lease
        return lease.id

    async def _grant_lease(self, ttl: int) -> int:
        response = await _await_etcd(self._client.lease_grant(ttl))
        return int(response.ID)

    # Maintenance.

    async def lack_of_space(self) -> str:
        try:
            status = await self._client.status(timeout=STATUS_SECONDS)
        except etcd.EtcdError:
            return ""  # another health check reports an etcd that does not respond
        problems = " ".join(status.errors)
        for words, meaning in NO_SPACE.items():
            if words in problems:
                return meaning
        return ""

    async def database_size(self) -> int | None:
        """The bytes of one member's database, for the metrics; None if it does not respond."""
        try:
            status = await self._client.status(timeout=STATUS_SECONDS)
        except etcd.EtcdError:
            return None
        return int(status.dbSize)

    async def compact(self, revision: int) -> None:
        """Let etcd forget its history up to `revision`. It is no error if another server was faster."""
        with contextlib.suppress(Compacted):
            await _await_etcd(self._client.compact(revision))

    async def claim_compaction_turn(self, seen_turn: int) -> tuple[int, int]:
        """Compete with the other API servers for the turn after `seen_turn` (see compactor.py).

        etcd counts the writes of each key as its *version*. That of `COMPACT_KEY` is the number of the turn.
        Returns the newest turn, whoever has won it, and etcd's revision.
        """
        revision = await self.current_revision()
        claim = self._client.txn(
            [etcd.compare_version(COMPACT_KEY, seen_turn)],
            [etcd.op_put(COMPACT_KEY, str(revision).encode())],
            [etcd.op_get(COMPACT_KEY)],
        )
        response = await _await_etcd(claim)
        if response.succeeded:
            return seen_turn + 1, revision
        current = _current_pair(response)  # the key may be gone, after a restore of etcd
        newest_turn = int(current.version) if current else 0
        return newest_turn, revision

    # Decryption.

    def _decrypt(self, pair: kv_pb2.KeyValue) -> Stored:
        """Decrypt a value that was read from etcd. Raises Undecodable if no configured key fits."""
        etcd_key = pair.key.decode(errors="replace")
        key = self._from_etcd_key(etcd_key)
        value = self._transformer_of(key).from_storage(etcd_key, pair.value)
        return Stored(key, value, int(pair.mod_revision))

    def _decrypt_or_note_fault(self, pair: kv_pb2.KeyValue) -> Stored:
        """Decrypt a value of a list, or note why that fails.

        One Secret whose key was lost must not keep the server from reading all the rest.
        """
        try:
            return self._decrypt(pair)
        except Undecodable as error:
            key = self._from_etcd_key(pair.key.decode(errors="replace"))
            return Stored(key, b"", int(pair.mod_revision), str(error))

    def _event_to_change(self, event: kv_pb2.Event) -> Change:
        pair = event.kv
        etcd_key = pair.key.decode(errors="replace")  # the keys of other programs may be any bytes
        # Of the write of another program or cluster, only the revision matters.
        if not etcd_key.startswith(self._prefix):
            return Change("", None, pair.mod_revision)
        key = self._from_etcd_key(etcd_key)
        if event.type == _DELETE:
            return Change(key, None, pair.mod_revision)
        try:
            value = self._transformer_of(key).from_storage(etcd_key, pair.value)
        except Undecodable as error:
            return Change(key, b"", pair.mod_revision, str(error))
        return Change(key, value, pair.mod_revision)


def _current_pair(response: rpc_pb2.TxnResponse) -> kv_pb2.KeyValue | None:
    """What a transaction read after its comparison had failed. None if it did not read, or found no key."""
    if not response.responses:
        return None
    pairs = response.responses[0].response_range.kvs
    return pairs[0] if pairs else None


def _key_after_prefix(prefix: bytes) -> bytes:
    """The first key after all those with this prefix.

    etcd knows only ranges, not prefixes: the keys below "pods/" are those from "pods/" up to "pods0".
    """
    return prefix[:-1] + bytes([prefix[-1] + 1])


async def _await_etcd[T](request: Awaitable[T]) -> T:
    """The response to a request, whose time the client limits. Raises StorageError."""
    try:
        return await request
    except etcd.EtcdError as error:
        raise _to_storage_error(error) from error


def _to_storage_error(error: etcd.EtcdError) -> StorageError:
    """Translate an error of the client, so that the layers above need not know etcd."""
    if isinstance(error, etcd.Compacted):
        return Compacted(0)
    if isinstance(error, etcd.FutureRevision):
        return FutureRevision(str(error))
    if isinstance(error, etcd.OutcomeUnknown):
        return WriteOutcomeUnknown(str(error))
    if isinstance(error, etcd.RequestFailed):
        return Refused(error.text)
    if isinstance(error, etcd.TimedOut):
        return TimedOut(str(error))
    return Unavailable(str(error))
