"""The last step of the write path (registry.py): a checked object goes to etcd.

An update or a deletion takes no lock. It reads the object, decides, and writes only if the object still has
the version that it read. If another writer was faster, it begins again with that writer's result. The first
attempt reads the watch cache, which is nearly always current, and so saves a round trip to etcd.

Invariants:

- No response rests on the cache alone. A write confirms what was read by its compare-and-swap. An outcome
  without a write (a refusal, "not found", "nothing to do", a dry run) is confirmed by a read of etcd.
- A lost race is never the client's error, and a write that may have taken effect is never repeated.
- A dry run does everything but the write itself. So it fails if the object cannot be converted.
- When the write of a rule returns (a role, a quota, a webhook), this server applies it: see `DECIDING`.

Upstream: `GuaranteedUpdate` in `storage/etcd3`, and `DryRunnableStorage`.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable
from random import Random

from apimachinery import errors
from apimachinery.api import ObjectMeta
from apimachinery.managedfields.walk import same
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.registry import metadata, storageerrors, traceannotations
from apiserver.registry.call import Call
from apiserver.registry.reading import relative_key, storage_key
from apiserver.registry.storageerrors import until_deadline
from apiserver.storage import codec
from apiserver.storage.cacher import Cacher
from apiserver.storage.entries import decode_converted, encode_converted, is_corrupt, with_spec_of
from apiserver.storage.interface import (
    KeyExists,
    Refused,
    RevisionMismatch,
    StorageError,
    Store,
    Stored,
    Undecodable,
    WriteOutcomeUnknown,
)

RETRY_SECONDS = 34.0  # upstream's limit for a write. The request's own deadline may come first
FIRST_BACKOFF_SECONDS = 0.004
MAX_BACKOFF_SECONDS = 0.5

DECIDING = frozenset(
    {
        "admissionregistration.k8s.io",
        "ingressclasses.networking.k8s.io",
        "limitranges",
        "namespaces",
        "node.k8s.io",
        "rbac.authorization.k8s.io",
        "resourcequotas",
        "scheduling.k8s.io",
        "serviceaccounts",
        "servicecidrs.networking.k8s.io",
        "storageclasses.storage.k8s.io",
    }
)
"""The resources, and whole groups, that authorization and admission read from the cache.

Their writes wait for the cache. A script that creates a RoleBinding may use it in its very next request.
"""
CACHE_WAIT_SECONDS = 1.0


class Storage:
    """Writes the object that a call names. Each write sets the new resourceVersion in the given object."""

    def __init__(self, store: Store, cacher: Cacher, rng: Random, event_ttl: int, *, traces: bool) -> None:
        self._store = store
        self._cacher = cacher
        self._rng = rng
        self._event_ttl = event_ttl
        self._traces = traces

    async def guaranteed_update[T](self, call: Call, attempt: Callable[[Object | None], Awaitable[T]]) -> T:
        """Run `attempt` with the stored object, or with None, until no other writer comes in between.

        It ends with one of the writes below, and must not change its argument. Raises only StatusError.
        """
        try:
            cached = self._read_from_cache(call)
            if cached is None:
                return await self._retry(call, attempt, await self._read_from_etcd(call))
            try:
                return await attempt(cached)
            except RevisionMismatch as mismatch:
                current = mismatch.current
            except errors.StatusError:
                if call.may_be_stored:
                    raise
                # A client that updates an object twice in a row may be ahead of our cache. It gets no 409.
                current = await self._read_from_etcd(call)
                if current is not None and current.revision == _revision_of(cached):
                    raise
            return await self._retry(call, attempt, current)
        except StorageError as error:
            raise storageerrors.as_status(error, call.kind, call.name) from error

    async def _retry[T](
        self, call: Call, attempt: Callable[[Object | None], Awaitable[T]], current: Stored | None
    ) -> T:
        """The attempts that start from etcd's state. Raises 504 if they all lose."""
        deadline = time.monotonic() + RETRY_SECONDS
        backoff = FIRST_BACKOFF_SECONDS
        while time.monotonic() < deadline:
            old = await decode_converted(call.kind, current.value, current.revision) if current else None
            try:
                return await attempt(old)
            except RevisionMismatch, KeyExists:
                # Only one of many writers can win. Without a random pause, the others would meet again.
                await asyncio.sleep(self._rng.uniform(0, backoff))
            backoff = min(2 * backoff, MAX_BACKOFF_SECONDS)
            current = await self._read_from_etcd(call)
        raise errors.timeout("Timeout: other clients kept changing the object")

    async def create(self, call: Call, obj: Object) -> Object:
        """Store a new object, and return it as a read would. Raises KeyExists."""
        sent_version = metadata.take_version(obj)
        if call.dry_run:
            if await self._read_from_etcd(call) is not None:
                raise KeyExists(_key_of(call))
            created = await _as_read(call.kind, obj, await encode_converted(call.kind, obj), 0)
            metadata.take_version(created)
            return created
        if sent_version and call.verb == "create":  # the client's fault, but upstream's status
            raise errors.status(500, "", "resourceVersion should not be set on objects to be created")
        return await self._write(call, obj, None)

    async def explain_taken_name(self, call: Call) -> errors.StatusError:
        """The 409 for a creation. A user who has just deleted the object learns why it is still there."""
        taken = errors.already_exists(call.kind.group, call.kind.resource, call.name)
        with contextlib.suppress(StorageError, errors.StatusError):  # the 409 is right without the reason too
            if stored := await self._read_from_etcd(call):
                existing = await decode_converted(call.kind, stored.value, stored.revision)
                if "deletionTimestamp" in existing["metadata"]:
                    return errors.StatusError(
                        {**taken.status, "message": f"object is being deleted: {taken}"}
                    )
        return taken

    async def update(self, call: Call, new: Object, old: Object) -> Object:
        """Put `new` in the place of `old`, and return it as a read would. Raises RevisionMismatch."""
        if call.dry_run:
            return await _as_read(call.kind, new, await encode_converted(call.kind, new), _revision_of(old))
        # An update without a change is not written. Its event would wake its sender, again and again.
        is_unchanged = new == old and same(new, old)  # to Python alone, true equals 1
        if is_unchanged and await self._is_stored_in_current_form(call, old):
            return old
        return await self._write(call, new, old)

    async def _is_stored_in_current_form(self, call: Call, old: Object) -> bool:
        """A migration writes objects back unchanged, for a new key, storage version or schema."""
        value = await until_deadline(self._store.value_if_current, _key_of(call), _revision_of(old))
        if value is None:
            return False
        kind = call.kind
        if kind.is_custom:
            return codec.decode(value) == codec.decode(await encode_converted(kind, old))
        return not kind.unstored_versions or codec.decode(value).get("apiVersion") == kind.stored_version

    async def delete(self, call: Call, last_state: Object, old: Object) -> None:
        """Delete the key if etcd still has `old`. Raises RevisionMismatch."""
        if not call.dry_run:
            revision = await _note_outcome(call, self._store.delete(_key_of(call), _revision_of(old)))
            await self._set_version_and_await_cache(call, last_state, revision)

    async def delete_corrupt(self, call: Call) -> None:
        """Delete a key whose value cannot be read. Raises 409 if it can be read, or changes meanwhile."""
        group, resource, key = call.kind.group, call.kind.resource, _key_of(call)
        try:
            # Unlike a get, a list also returns the revision of a value that it cannot decrypt.
            page = await until_deadline(self._store.list, key, limit=1)
            if not page.items or page.items[0].key != key:
                raise errors.not_found(group, resource, call.name)
            if not await is_corrupt(call.kind, page.items[0]):
                why = "unsafe deletion is not allowed because the object is decodable from storage"
                raise errors.conflict(group, resource, call.name, why)
            if not call.dry_run:
                revision = await self._store.delete(key, page.items[0].revision)
                # Until the cache has the deletion, it fails the requests that the object may concern.
                await self._cacher.wait_for(revision, CACHE_WAIT_SECONDS)
        except Undecodable:  # the value of the writer who was faster
            raise errors.conflict(group, resource, call.name, storageerrors.MODIFIED) from None
        except StorageError as error:
            raise storageerrors.as_status(error, call.kind, call.name) from error

    async def check_unchanged(self, call: Call, old: Object) -> Stored:
        """Returns `old` as etcd has it. Raises RevisionMismatch if it no longer does."""
        current = await self._read_from_etcd(call)
        if current is None or current.revision != _revision_of(old):
            raise RevisionMismatch(current)
        return current

    async def _write(self, call: Call, new: Object, old: Object | None) -> Object:
        if self._traces:
            traceannotations.stamp(call.kind, new, old)
        try:
            stored = await self._compare_and_swap(call, new, old)
        except Refused as refusal:
            # managedFields can double an object's size. Only an apply cannot do without them.
            fields: ObjectMeta = new["metadata"]
            if not _is_too_large(refusal) or call.verb == "apply" or "managedFields" not in fields:
                raise
            del fields["managedFields"]
            stored = await self._compare_and_swap(call, new, old)
        await self._set_version_and_await_cache(call, new, stored.revision)
        return await _as_read(call.kind, new, stored.value, stored.revision)

    async def _compare_and_swap(self, call: Call, new: Object, old: Object | None) -> Stored:
        value = await self._encode(call, new, old)
        ttl = self._event_ttl if call.kind.expires else 0  # etcd deletes Events by itself
        if old is None:
            return await _note_outcome(call, self._store.create(_key_of(call), value, ttl=ttl))
        return await _note_outcome(call, self._store.update(_key_of(call), value, _revision_of(old), ttl=ttl))

    async def _encode(self, call: Call, new: Object, old: Object | None) -> bytes:
        """The value to store. A write that may not change the spec must not do so by its conversion."""
        value = await encode_converted(call.kind, new)
        if old is None or not call.kind.conversion_changes_spec:
            return value
        if call.subresource or call.verb in ("delete", "deletecollection"):
            return with_spec_of(call.kind, await self.check_unchanged(call, old), value)
        return value

    async def _set_version_and_await_cache(self, call: Call, obj: Object, revision: int) -> None:
        """Give a written object its resourceVersion. If it decides about other requests, let them see it."""
        fields: ObjectMeta = obj["metadata"]
        fields["resourceVersion"] = str(revision)
        if not call.subresource and (call.kind.group in DECIDING or call.kind.group_resource in DECIDING):
            # The write has succeeded, so a cache that lags for longer is no reason to report an error.
            await self._cacher.wait_for(revision, CACHE_WAIT_SECONDS)

    def _read_from_cache(self, call: Call) -> Object | None:
        """The object for the first attempt; None if that must ask etcd."""
        cache = self._cacher.of(call.kind)
        key = relative_key(call.kind, call.namespace, call.name)
        if key in cache.unreadable:
            raise storageerrors.unreadable(cache.unreadable[key])
        entry = cache.get(key)
        # The object may be too new for the cache. And a dry run has no write that would notice a stale one.
        if entry is None or call.dry_run:
            return None
        # After a restore of etcd, another value may have the cached revision, and the swap would not notice.
        if not self._cacher.watching.is_set():
            return None
        return entry.decoded()

    async def _read_from_etcd(self, call: Call) -> Stored | None:
        stored, _ = await until_deadline(self._store.get, _key_of(call))
        return stored


async def _note_outcome[T](call: Call, write: Awaitable[T]) -> T:
    """Run a write of etcd, and keep `call.may_be_stored` true to it, even if the request is cancelled."""
    call.may_be_stored = True
    try:
        return await write
    except StorageError as error:
        call.may_be_stored = isinstance(error, WriteOutcomeUnknown)
        raise


async def _as_read(kind: Kind, written: Object, value: bytes, revision: int) -> Object:
    """The written object as the next read will return it. A conversion may lose fields, and add defaults."""
    if kind.from_storage is None:
        return written
    return await decode_converted(kind, value, revision)


def _is_too_large(refusal: Refused) -> bool:
    """etcd has a limit for a request, and its gRPC server a slightly higher one for a message."""
    return "request is too large" in str(refusal) or "message larger than max" in str(refusal)


def _key_of(call: Call) -> str:
    return storage_key(call.kind, call.namespace, call.name)


def _revision_of(obj: Object) -> int:
    fields: ObjectMeta = obj["metadata"]
    return int(fields["resourceVersion"])
