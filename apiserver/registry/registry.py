"""Create, update and delete, for every kind. Reads are in reading.py.

An object passes these steps on its way to etcd:

    defaults -> managedFields -> mutating admission -> the kind's rules -> validating admission -> write

All that may change the object comes before all that may only refuse it. So we store what was checked.

An update or a deletion takes no lock. It reads the object, decides, and writes only if the object still has
the version that it read. If another writer was faster, it begins again with that writer's result. The first
attempt reads the watch cache, which is nearly always current, and so saves a round trip to etcd.

Invariants:

- No answer rests on the cache alone. A write confirms what was read by its compare-and-swap. An outcome
  without a write (a refusal, "not found", "nothing to do", a dry run) is confirmed by a read of etcd.
- Each attempt passes all steps again, because they all depend on the old object.
- When the write of a rule returns (a role, a quota, a webhook), this server applies it: see `DECIDING`.

Upstream: `registry/generic/registry/store.go`, and `GuaranteedUpdate` in `storage/etcd3`.
"""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

from apimachinery import errors, meta
from apimachinery.api import ObjectMeta
from apimachinery.errors import StatusError
from apimachinery.managedfields import manager
from apimachinery.managedfields.walk import same
from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.options import EVENT_TTL
from apiserver.registry import deletion, kindrules, metadata, storageerrors, traceannotations
from apiserver.registry.call import Call
from apiserver.registry.ownership import Ownership
from apiserver.registry.patching import clone
from apiserver.registry.reading import Listing, Reader, relative_key, selector_filter, storage_key
from apiserver.registry.reservations import Allocator, Reservation, commit_or_roll_back
from apiserver.request.ids import new_uid
from apiserver.request.options import DeleteOptions, ListOptions
from apiserver.storage.cacher import Cacher
from apiserver.storage.entries import decode_converted, encode_converted
from apiserver.storage.interface import KeyExists, RevisionMismatch, StorageError, Store, Stored
from apiserver.storage.watchcache import Entry
from componentbase import tasks
from componentbase.cel.timeouts import with_timeout
from componentbase.clock import RealClock

Compute = Callable[[Object], Awaitable[Object]]
"""Makes the wanted state of an object from a copy of the stored one. It runs once for each attempt."""

MAX_ATTEMPTS = 32  # of an update or a deletion that keeps losing against other writers
NAME_ATTEMPTS = 8  # to find a free name for `generateName`
PARALLEL_DELETIONS = 16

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


@dataclass(slots=True)
class Replacement:
    """The `Compute` of a PUT: the client's object, whatever is stored."""

    obj: Object
    authorize_creation: Callable[[], None]  # the request was authorized only as an update

    async def __call__(self, stored: Object) -> Object:
        if not stored:
            self.authorize_creation()
        return clone(self.obj)  # the later steps change it, and the next attempt needs it as it was sent


class Admission(Protocol):
    """The two phases of the admission chain (admission/chain.py). Both may raise StatusError."""

    async def mutate(self, call: Call) -> None: ...
    async def validate(self, call: Call) -> None: ...


class NoAdmission:
    async def mutate(self, call: Call) -> None:
        return None

    async def validate(self, call: Call) -> None:
        return None


NO_ADMISSION = NoAdmission()


@dataclass(frozen=True, slots=True)
class Settings:
    """Clock, uids, randomness and the lifetime of Events. Tests replace them."""

    now: Callable[[], float] = RealClock().now  # Unix seconds
    new_uid: Callable[[], str] = new_uid
    rng: Random = field(default_factory=Random)
    event_ttl: int = EVENT_TTL
    trace_objects: bool = False  # see traceannotations.py


class _Source(enum.Enum):
    CACHE = enum.auto()  # may be out of date
    ETCD = enum.auto()


@dataclass(slots=True)
class _Observed:
    """The state of an object from which one attempt starts."""

    obj: Object | None  # None if it does not exist, which only etcd can tell
    source: _Source


class Registry:
    """The write operations of all kinds. `reader` has the read operations."""

    def __init__(
        self,
        store: Store,
        cacher: Cacher,
        *,
        allocators: Mapping[str, Allocator] | None = None,
        settings: Settings | None = None,
    ) -> None:
        self.store = store
        self.cacher = cacher
        self.reader = Reader(store, cacher)
        self.admission: Admission = NO_ADMISSION  # replaced later, because the plugins need the registry
        self.settings = settings or Settings()
        self.ownership = Ownership()
        self._allocators = dict(allocators or {})

    # Create.

    async def create(self, call: Call, obj: Object) -> Object:
        """Store a new object, and return it. Raises 409 if its name is taken, 422, 403 and 5xx."""
        kind = call.kind
        now = self.settings.now()
        uid = self.settings.new_uid()
        generated_name = self._assign_identity(call, obj, now, uid)
        if self.settings.trace_objects:
            traceannotations.keep_stored(obj, None)
            traceannotations.name_source(self.create)
        # By this order the writer owns the defaulted fields, and nobody owns what admission adds.
        kind.strategy.default(obj)
        obj = self.ownership.track(call, obj, None, now)
        call.obj = obj
        await self._admission_for(call).mutate(call)
        if call.obj is not obj:
            # A webhook or a policy has replaced the object. It may change the name, but not the uid.
            obj = call.obj
            generated_name = self._assign_identity(call, obj, now, uid) or generated_name
        kind.strategy.default(obj)  # for what admission has added, such as a sidecar
        reservation = await self._reserve_unique_values(call, obj, None)
        write = self._validate_and_insert(call, obj, may_rename=call.name == generated_name)
        if reservation is not None:
            return await commit_or_roll_back(reservation, write)
        return await write

    def _assign_identity(self, call: Call, obj: Object, now: float, uid: str) -> str | None:
        """Give a new object its namespace, name, uid and time. Returns the name if it had to be generated."""
        kind = call.kind
        metadata.check_namespace(kind, obj, call.namespace)
        fields: ObjectMeta = obj["metadata"]
        given_name = fields.get("name")
        if not given_name and not fields.get("generateName"):
            name_is_required = meta.validate_object_meta(obj, kind)[0]
            raise errors.invalid(kind.group, kind.kind, "", [name_is_required])
        metadata.fill_new(kind, obj, now=now, uid=uid, rng=self.settings.rng)
        call.obj = obj
        call.name = fields["name"]
        return None if given_name else call.name

    async def _validate_and_insert(self, call: Call, obj: Object, *, may_rename: bool) -> Object:
        """The steps of a creation after which a failure must give back the reserved values."""
        kind = call.kind
        kindrules.prepare_create(kind, obj, self.settings.now())
        # The rules of a custom resource are the user's CEL expressions, which may run for long.
        causes = await with_timeout(lambda: kindrules.validate_create(kind, obj))
        if causes:
            raise errors.invalid(kind.group, kind.kind, call.name, causes)
        call.warn(kind.strategy.warnings(obj, None))
        kind.strategy.canonicalize(obj)
        await self._admission_for(call).validate(call)
        sent_version = metadata.take_version(obj)
        if call.dry_run:
            existing = await self._read_from_etcd(call)
            if existing.obj is not None:
                raise errors.already_exists(kind.group, kind.resource, call.name)
            return obj
        if sent_version and call.verb == "create":  # the client's fault, but upstream's status
            raise errors.status(500, "", "resourceVersion should not be set on objects to be created")
        try:
            return await self._insert(call, obj, attempts=NAME_ATTEMPTS if may_rename else 1)
        except StorageError as error:
            raise storageerrors.as_status(error, kind, call.name) from error

    async def _insert(self, call: Call, obj: Object, *, attempts: int) -> Object:
        """Write a new key. If the random name that we gave the object is taken, draw another."""
        kind = call.kind
        fields: ObjectMeta = obj["metadata"]
        if self.settings.trace_objects:
            traceannotations.stamp(kind, obj)
        while True:
            key = storage_key(kind, call.namespace, call.name)
            value = await encode_converted(kind, obj)
            try:
                stored = await self.store.create(key, value, ttl=self._time_to_live(kind))
                break
            except KeyExists:
                attempts -= 1
                if attempts == 0:
                    raise
                call.name = meta.generate_name(fields["generateName"], self.settings.rng)
                fields["name"] = call.name
        await self._set_version_and_await_cache(call, obj, stored.revision)
        return await _convert_back(kind, obj, stored)

    # Update.

    async def update(
        self, call: Call, compute: Compute, *, create_missing: bool = False
    ) -> tuple[Object, bool]:
        """Replace an object by the result of `compute`. Returns the object, and True if it was created.

        A PUT, a patch and an apply differ only in their `compute`. It gets an empty object if none is stored
        and the update may create one: with `create_missing` (an apply), or if the kind allows it.
        """
        kind = call.kind
        observed = await self._read_for_first_attempt(call)
        for _ in range(MAX_ATTEMPTS):
            old = observed.obj
            if old is None:
                created = await self._create_on_update(call, compute, create_missing=create_missing)
                if created is not None:
                    return created, True
                observed = await self._read_from_etcd(call)
                continue
            try:
                new, reservation = await self._compute_next_state(call, old, compute)
            except StatusError:
                newer = await self._read_again_if_stale(call, observed)
                if newer is None:
                    raise
                observed = newer
                continue
            write = self._write_next_state(call, new, old)
            if reservation is not None:
                write = commit_or_roll_back(reservation, write)
            try:
                return await write, False
            except RevisionMismatch as mismatch:
                observed = await _decode_observed(kind, mismatch.current)
            except StorageError as error:
                raise storageerrors.as_status(error, kind, call.name) from error
        raise errors.conflict(kind.group, kind.resource, call.name, storageerrors.MODIFIED)

    async def _create_on_update(self, call: Call, compute: Compute, *, create_missing: bool) -> Object | None:
        """Create the object that an update did not find. Raises 404 if an update may not create it.

        Returns None if another client was faster. An apply then goes on as an update of that object.
        """
        allowed = create_missing or call.kind.strategy.allow_create_on_update
        if not allowed or call.subresource:
            raise errors.not_found(call.kind.group, call.kind.resource, call.name)
        call.old = None  # an earlier attempt may have found the object in a cache that lags
        try:
            return await self.create(call, await compute({}))
        except StatusError as error:
            if create_missing and errors.is_already_exists(error):
                return None
            raise

    async def _compute_next_state(
        self, call: Call, old: Object, compute: Compute
    ) -> tuple[Object, Reservation | None]:
        """All steps of one attempt up to the write. Returns the checked object, and what it has reserved."""
        kind = call.kind
        # The later steps compare with `old`, so `compute` must not change it. A Replacement never does.
        new = await compute(old if isinstance(compute, Replacement) else clone(old))
        kindrules.check_update_target(call, new)
        # This is where a client gets its 409, if it sent a resourceVersion that is not the stored one.
        metadata.keep_stored(kind, new, old, patched=call.verb == "patch")
        if self.settings.trace_objects:
            traceannotations.keep_stored(new, old)
            traceannotations.name_source(self.update)
        if call.subresource == "status":
            call.sent = {**new, "metadata": dict(new["metadata"])}
        call.obj = self._default_and_track(call, new, old)
        call.old = old
        await self._admission_for(call).mutate(call)
        new = call.obj
        kind.strategy.default(new)
        reservation = None
        if not call.subresource:  # no subresource can change an address or a port
            reservation = await self._reserve_unique_values(call, new, old)
        try:
            return await self._validate_next_state(call, new, old), reservation
        except BaseException:
            if reservation is not None:
                await reservation.rollback()
            raise

    def _default_and_track(self, call: Call, new: Object, old: Object) -> Object:
        """The new state with defaults and managedFields, and without the part that this write cannot change.

        Upstream resets that part last. The order shows only to managers of another version of a custom
        resource. Built-in kinds reset it first, so that a write of the status does not compare the spec.
        """
        kind = call.kind
        if not kind.is_custom:
            metadata.own_status(kind, new, old, call.subresource)
        kind.strategy.default(new)
        new = self.ownership.track(call, new, old, self.settings.now())
        if kind.is_custom:
            metadata.own_status(kind, new, old, call.subresource)
        return new

    async def _validate_next_state(self, call: Call, new: Object, old: Object) -> Object:
        """Apply the kind's rules and validating admission. Returns the object as it is to be stored."""
        kindrules.prepare_update(call, new, old, self.settings.now())
        causes = await with_timeout(lambda: kindrules.validate_update(call, new, old))
        causes = kindrules.warn_of_tolerated(call, causes)
        if causes:
            raise errors.invalid(call.kind.group, call.kind.kind, call.name, causes)
        call.warn(kindrules.find_update_warnings(call, new, old))
        call.kind.strategy.canonicalize(new)
        new = manager.keep_times(new, old)  # a new time in managedFields alone must not count as a change
        call.obj = new
        await self._admission_for(call).validate(call)
        return new

    async def _write_next_state(self, call: Call, new: Object, old: Object) -> Object:
        """Put `new` in the place of `old`. Raises RevisionMismatch if `old` is no longer stored."""
        if call.dry_run:
            return new
        # A deletion that waits for finalizers is completed by the update that removes the last of them.
        if deletion.is_finished(call.kind, new):
            await self._remove_if_unchanged(call, new, old)
            return new
        # An update without a change is not written. Its event would wake its sender, again and again.
        if new == old and same(new, old):  # to Python alone, true equals 1
            key = storage_key(call.kind, call.namespace, call.name)
            if await self.store.is_current(key, _revision_of(old)):
                return old
        stored = await self._replace_if_unchanged(call, new, old)
        return await _convert_back(call.kind, new, stored)

    # Delete.

    async def delete(self, call: Call, options: DeleteOptions) -> tuple[Object, bool]:
        """Delete an object. Returns its last state, and True if it is gone.

        An object with finalizers or a grace period is only marked with a deletionTimestamp (deletion.py).
        """
        kind = call.kind
        observed = await self._read_for_first_attempt(call)
        for _ in range(MAX_ATTEMPTS):
            old = observed.obj
            if old is None:
                raise errors.not_found(kind.group, kind.resource, call.name)
            try:
                plan = await self._admit_and_plan_deletion(call, old, options)
            except StatusError:
                newer = await self._read_again_if_stale(call, observed)
                if newer is None:
                    raise
                observed = newer
                continue
            if plan.action == "keep":  # it is being deleted already, unless the cache lags
                if observed.source is _Source.ETCD:
                    return old, False
                observed = await self._read_from_etcd(call)
                continue
            try:
                if not options.dry_run:
                    await self._carry_out_deletion(call, plan, old)
                return plan.obj, plan.action == "remove"
            except RevisionMismatch as mismatch:
                observed = await _decode_observed(kind, mismatch.current)
            except StorageError as error:
                raise storageerrors.as_status(error, kind, call.name) from error
        raise errors.conflict(kind.group, kind.resource, call.name, storageerrors.MODIFIED)

    async def _admit_and_plan_deletion(
        self, call: Call, old: Object, options: DeleteOptions
    ) -> deletion.DeletePlan:
        call.obj = None
        call.old = old
        deletion.check_preconditions(call.kind, old, options.uid, options.resource_version)
        await self._admission_for(call).validate(call)  # there is no object to mutate
        return deletion.plan(call.kind, old, options, self.settings.now())

    async def _carry_out_deletion(self, call: Call, plan: deletion.DeletePlan, old: Object) -> None:
        if plan.mark_first:
            await self._replace_if_unchanged(call, plan.obj, old)
            # A write that comes in between completes the deletion. A retry could hit a new pod of this name.
            with contextlib.suppress(RevisionMismatch):
                await self._remove_if_unchanged(call, plan.obj, plan.obj)
        elif plan.action == "remove":
            await self._remove_if_unchanged(call, plan.obj, old)
        else:
            await self._replace_if_unchanged(call, plan.obj, old)

    async def delete_collection(self, call: Call, which: ListOptions, options: DeleteOptions) -> Listing:
        """Delete the selected objects one by one, and return them. After an error, some may be gone."""
        selector_filter(call.kind, which)  # refuses a bad selector before etcd is asked
        listing = await self.reader.list(call.kind, call.namespace, which)
        remaining = iter(listing.entries)

        async def delete_remaining() -> None:
            for entry in remaining:
                await self._delete_listed_object(call, entry, options)

        # A deletion mostly waits for etcd. So several workers run at once, and draw from one iterator.
        workers = min(PARALLEL_DELETIONS, len(listing.entries))
        await tasks.all_of([delete_remaining() for _ in range(workers)])
        return listing

    async def _delete_listed_object(self, call: Call, entry: Entry, options: DeleteOptions) -> None:
        own_call = Call("delete", call.kind, entry.namespace, entry.name, call.user)
        own_call.dry_run = options.dry_run
        own_call.options = options
        try:
            await self.delete(own_call, options)
        except StatusError as error:
            if not errors.is_not_found(error):  # if someone else was faster, the goal is reached too
                raise

    # Reading the state that an attempt starts from.

    async def _read_for_first_attempt(self, call: Call) -> _Observed:
        cache = self.cacher.of(call.kind)
        key = relative_key(call.kind, call.namespace, call.name)
        if key in cache.unreadable:
            raise storageerrors.unreadable(call.kind, [cache.unreadable[key]])
        entry = cache.get(key)
        # The object may be too new for the cache. And a dry run has no write that would notice a stale one.
        if entry is None or call.dry_run:
            return await self._read_from_etcd(call)
        # After a restore of etcd, another value may have the cached revision, and the swap would not notice.
        if not self.cacher.watching.is_set():
            return await self._read_from_etcd(call)
        return _Observed(entry.decoded(), _Source.CACHE)

    async def _read_from_etcd(self, call: Call) -> _Observed:
        try:
            stored, _ = await self.store.get(storage_key(call.kind, call.namespace, call.name))
        except StorageError as error:
            raise storageerrors.as_status(error, call.kind, call.name) from error
        return await _decode_observed(call.kind, stored)

    async def _read_again_if_stale(self, call: Call, observed: _Observed) -> _Observed | None:
        """After a refusal: etcd's state if the attempt saw an outdated one, or None if the refusal stands.

        A client that updates an object twice in a row may be ahead of our cache. It must not get a 409.
        """
        if observed.source is _Source.ETCD:
            return None
        assert observed.obj is not None
        current = await self._read_from_etcd(call)
        if current.obj is not None and _revision_of(current.obj) == _revision_of(observed.obj):
            return None
        return current

    # Steps that the operations share.

    async def _replace_if_unchanged(self, call: Call, new: Object, old: Object) -> Stored:
        """Store `new` if etcd still has `old`. Raises RevisionMismatch."""
        key = storage_key(call.kind, call.namespace, call.name)
        if self.settings.trace_objects:
            traceannotations.stamp(call.kind, new, old)
        value = await encode_converted(call.kind, new)
        stored = await self.store.update(key, value, _revision_of(old), ttl=self._time_to_live(call.kind))
        await self._set_version_and_await_cache(call, new, stored.revision)
        return stored

    async def _remove_if_unchanged(self, call: Call, last_state: Object, old: Object) -> None:
        """Delete the key if etcd still has `old`, then free its unique values. Raises RevisionMismatch."""
        key = storage_key(call.kind, call.namespace, call.name)
        revision = await self.store.delete(key, _revision_of(old))
        reservation = await self._reserve_unique_values(call, None, last_state)
        if reservation is not None:
            await reservation.commit()
        await self._set_version_and_await_cache(call, last_state, revision)

    async def _set_version_and_await_cache(self, call: Call, obj: Object, revision: int) -> None:
        """Give a written object its resourceVersion. If it decides about other requests, let them see it."""
        fields: ObjectMeta = obj["metadata"]
        fields["resourceVersion"] = str(revision)
        if not call.subresource and (call.kind.group in DECIDING or call.kind.group_resource in DECIDING):
            # The write has succeeded, so a cache that lags for longer is no reason to report an error.
            await self.cacher.wait_for(revision, CACHE_WAIT_SECONDS)

    async def _reserve_unique_values(
        self, call: Call, new: Object | None, old: Object | None
    ) -> Reservation | None:
        """Take a Service's addresses and ports (reservations.py). None for kinds that have no such values."""
        allocator = self._allocators.get(call.kind.group_resource)
        if allocator is None:
            return None
        return await allocator.reserve(new, old, call.dry_run)

    def _admission_for(self, call: Call) -> Admission:
        return NO_ADMISSION if call.admitted else self.admission

    def _time_to_live(self, kind: Kind) -> int:
        """The seconds after which etcd deletes an object by itself, as it does Events; 0 for never."""
        return self.settings.event_ttl if kind.resource == "events" else 0


def _revision_of(obj: Object) -> int:
    fields: ObjectMeta = obj["metadata"]
    return int(fields["resourceVersion"])


async def _decode_observed(kind: Kind, stored: Stored | None) -> _Observed:
    """The state that etcd has returned, for a read or with a failed compare-and-swap."""
    if stored is None:
        return _Observed(None, _Source.ETCD)
    return _Observed(await decode_converted(kind, stored.value, stored.revision), _Source.ETCD)


async def _convert_back(kind: Kind, written: Object, stored: Stored) -> Object:
    """The written object as the next read will return it: that converts and defaults a custom resource."""
    if not kind.is_custom:
        return written
    return await decode_converted(kind, stored.value, stored.revision)
