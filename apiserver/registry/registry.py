"""Writes: create, update, delete and deletecollection for every kind.

Every write is a compare-and-swap loop: read the object (first from the cache, which is usually
current), compute the next state, swap. If the computation fails on a cached object, it runs again on
the stored one, because the cache may lag. The steps of a write run in the order of the code below.
Kinds differ only in their `Strategy`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

from apimachinery import errors, meta
from apimachinery import objects as o
from apimachinery.errors import Cause, StatusError
from apimachinery.managedfields import manager
from apimachinery.objects import Object
from apimachinery.schema.encode import complete
from apimachinery.scheme import Kind
from apiserver.cel.timeouts import with_timeout
from apiserver.options import EVENT_TTL
from apiserver.registry import deletion, metadata, storageerrors
from apiserver.registry.call import Call
from apiserver.registry.ownership import Ownership
from apiserver.registry.patching import clone
from apiserver.registry.reading import Listing, Reader, relative_key, selector_filter, storage_key
from apiserver.request.ids import new_uid
from apiserver.request.options import DeleteOptions, ListOptions
from apiserver.storage.cacher import Cacher
from apiserver.storage.entries import decode_converted, encode_converted
from apiserver.storage.interface import KeyExists, RevisionMismatch, StorageError, Store
from apiserver.storage.watchcache import Entry
from componentbase import tasks
from componentbase.clock import RealClock

Compute = Callable[[Object], Awaitable[Object]]

MAX_SWAPS = 32
DELETERS = 16
"""The number of parallel deletions in a deletecollection."""
NAME_ATTEMPTS = 8
STATUS_LIKE = ("status", "approval")
OWN_RULES = ("binding", "finalize", "ephemeralcontainers", "resize")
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
"""The resources, and whole groups, whose cached objects decide about other requests."""
EFFECT_SECONDS = 1.0


@dataclass(slots=True)
class Replacement:
    """The `Compute` of a PUT. It needs no copy of the stored object. `on_create` may refuse a creation."""

    obj: Object
    on_create: Callable[[], None]

    async def __call__(self, stored: Object) -> Object:
        if not stored:
            self.on_create()
        return clone(self.obj)


class Admission(Protocol):
    """The admission chain. It mutates before validation and validates before the write."""

    async def mutate(self, call: Call) -> None: ...
    async def validate(self, call: Call) -> None: ...


class NoAdmission:
    async def mutate(self, call: Call) -> None:
        return None

    async def validate(self, call: Call) -> None:
        return None


NO_ADMISSION = NoAdmission()


class Reservation(Protocol):
    """Values that are taken for a write (addresses, ports). One of the two methods is called at its end."""

    async def commit(self) -> None: ...
    async def rollback(self) -> None: ...


class Allocator(Protocol):
    """An allocator for fields that are unique in the cluster.
    `old` is None at creation, `new` at deletion.
    """

    async def reserve(self, new: Object | None, old: Object | None, dry_run: bool) -> Reservation: ...


@dataclass(frozen=True, slots=True)
class Settings:
    """Clock, uids, randomness and the lifetime of events. `now` returns Unix seconds."""

    now: Callable[[], float] = RealClock().now
    new_uid: Callable[[], str] = new_uid
    rng: Random = field(default_factory=Random)
    event_ttl: int = EVENT_TTL


class Registry:
    """The write operations for all kinds. `reader` has the read operations.

    `admission` is set later, because the plugins need the registry.
    """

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
        self.admission: Admission = NoAdmission()
        self._allocators = dict(allocators or {})
        self.settings = settings or Settings()
        self.ownership = Ownership()

    async def create(self, call: Call, obj: Object) -> Object:
        """Store a new object. Raises 409 AlreadyExists, 422, 403 and 5xx."""
        kind, now, uid = call.kind, self.settings.now(), self.settings.new_uid()
        generated = self._identify(call, obj, now, uid)
        # In managedFields the writer owns defaulted fields; nobody owns what admission adds.
        kind.strategy.default(obj)
        obj = call.obj = self.ownership.track(call, obj, None, now)
        await self._admission_of(call).mutate(call)
        if call.obj is not obj:  # a webhook or a policy has made it, perhaps with another name
            obj, name = call.obj, call.name
            generated = self._identify(call, obj, now, uid) or (generated and call.name == name)
        kind.strategy.default(obj)
        reservation = await self._reserve(kind, obj, None, call.dry_run)
        return await _settled(reservation, self._create_checked(call, obj, generated))

    def _identify(self, call: Call, obj: Object, now: float, uid: str) -> bool:
        """Give a new object its namespace, name and uid, and the call that name. True if it is generated."""
        kind, fields = call.kind, metadata.metadata(obj)
        metadata.check_namespace(kind, obj, call.namespace)
        generated = not fields.get("name")
        if generated and not fields.get("generateName"):
            raise errors.invalid(kind.group, kind.kind, "", meta.validate_object_meta(obj, kind)[:1])
        metadata.fill_new(kind, obj, now=now, uid=uid, rng=self.settings.rng)
        call.obj, call.name = obj, fields["name"]
        return generated

    async def _create_checked(self, call: Call, obj: Object, generated: bool) -> Object:
        kind = call.kind
        kind.strategy.prepare_create(obj)
        kind.strategy.stamp(obj, None, o.format_time(self.settings.now()))
        complete(kind, obj)
        causes = await with_timeout(lambda: [*metadata.causes(obj, kind), *kind.strategy.validate(obj)])
        if causes:
            raise errors.invalid(kind.group, kind.kind, call.name, causes)
        call.warn(kind.strategy.warnings(obj, None))
        await self._admission_of(call).validate(call)
        return await self._create(call, obj, generated)

    async def update(
        self, call: Call, compute: Compute, *, create_missing: bool = False
    ) -> tuple[Object, bool]:
        """Replace an object by the result of `compute`, which gets a copy of the stored one.

        `compute` may run several times. It gets an empty object if none is stored and the update may create
        one (if the kind allows it, or with `create_missing`). Returns the object, and True if it was created.
        """
        kind = call.kind
        current, live = await self._stored(call)
        for _ in range(MAX_SWAPS):
            if current is None:
                made = await self._make_missing(call, compute, create_missing)
                if made is not None:
                    return made, True
                current, live = await self._live(kind, call.namespace, call.name), True
                continue
            try:
                new, reservation = await self._next_state(call, current, compute)
            except StatusError:
                if live or _is_at(fresh := await self._live(kind, call.namespace, call.name), current):
                    raise
                current, live = fresh, True
                continue
            removes = deletion.is_finished(kind, new)
            try:
                return await _settled(reservation, self._swap(call, new, current, removes)), False
            except RevisionMismatch as lost:
                current = await _current(kind, lost)
                live = True
            except StorageError as error:
                raise storageerrors.as_status(error, kind, call.name) from error
        raise errors.conflict(kind.group, kind.resource, call.name, storageerrors.MODIFIED)

    async def _make_missing(self, call: Call, compute: Compute, create_missing: bool) -> Object | None:
        """Create the object that an update did not find. Raises 404 if an update may not create it.
        Returns None if another client has created it meanwhile; an apply then continues with that object.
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

    async def delete(self, call: Call, options: DeleteOptions) -> tuple[Object, bool]:
        """Delete or mark an object. Returns its last state, and True if it is gone."""
        kind = call.kind
        current, live = await self._stored(call)
        for _ in range(MAX_SWAPS):
            if current is None:
                raise errors.not_found(kind.group, kind.resource, call.name)
            call.old, call.obj = current, None
            try:
                deletion.check_preconditions(kind, current, options.uid, options.resource_version)
                await self._admission_of(call).validate(call)
            except StatusError:
                if live or _is_at(fresh := await self._live(kind, call.namespace, call.name), current):
                    raise
                current, live = fresh, True
                continue
            plan = deletion.plan(kind, current, options, self.settings.now())
            if plan.action == "keep":
                if live:
                    return current, False
                current, live = await self._live(kind, call.namespace, call.name), True
                continue
            if options.dry_run:
                return plan.obj, plan.action == "remove"
            try:
                await self._replace(call, plan.obj, current, removes=plan.action == "remove")
                return plan.obj, plan.action == "remove"
            except RevisionMismatch as lost:
                current = await _current(call.kind, lost)
                live = True
            except StorageError as error:
                raise storageerrors.as_status(error, kind, call.name) from error
        raise errors.conflict(kind.group, kind.resource, call.name, storageerrors.MODIFIED)

    async def delete_collection(self, call: Call, which: ListOptions, options: DeleteOptions) -> Listing:
        """Delete all objects that match and return them. Objects that disappear
        meanwhile are not an error.
        """
        selector_filter(call.kind, which)
        listing = await self.reader.list(call.kind, call.namespace, which)
        entries = iter(listing.entries)

        async def work() -> None:
            for entry in entries:
                await self._delete_listed(call, entry, options)

        # Deletions mostly wait for etcd, so several run at once.
        await tasks.all_of([work() for _ in range(min(DELETERS, len(listing.entries)))])
        return listing

    async def _delete_listed(self, call: Call, entry: Entry, options: DeleteOptions) -> None:
        single = Call("delete", call.kind, entry.namespace, entry.name, call.user)
        single.dry_run, single.options = options.dry_run, options
        try:
            await self.delete(single, options)
        except StatusError as error:
            if not errors.is_not_found(error):
                raise

    async def _stored(self, call: Call) -> tuple[Object | None, bool]:
        """The object, and True if it was read from etcd instead of the cache.

        A dry run reads etcd, because it has no swap that would notice an old object.
        """
        kind, namespace, name = call.kind, call.namespace, call.name
        cache, key = self.cacher.of(kind), relative_key(kind, namespace, name)
        entry = cache.get(key)
        if key in cache.unreadable:
            raise storageerrors.unreadable(kind, [cache.unreadable[key]])
        if entry is not None and not call.dry_run:
            return entry.decoded(), False
        return await self._live(kind, namespace, name), True

    async def _live(self, kind: Kind, namespace: str, name: str) -> Object | None:
        try:
            stored, _ = await self.store.get(storage_key(kind, namespace, name))
        except StorageError as error:
            raise storageerrors.as_status(error, kind, name) from error
        return await decode_converted(kind, stored.value, stored.revision) if stored else None

    async def _next_state(
        self, call: Call, old: Object, compute: Compute
    ) -> tuple[Object, Reservation | None]:
        """The checked next state of the object, and the reservation made for it."""
        kind = call.kind
        new = await compute(old if isinstance(compute, Replacement) else clone(old))
        metadata.check_namespace(kind, new, call.namespace)
        metadata.check_name(new, call.name)
        if (
            new["metadata"].get("resourceVersion") in (None, "", "0")
            and not kind.strategy.allow_unconditional_update
        ):
            cause = Cause(
                "FieldValueInvalid",
                "Invalid value: 0: must be specified for an update",
                "metadata.resourceVersion",
            )
            raise errors.invalid(kind.group, kind.resource, call.name, [cause])
        metadata.keep_stored(kind, new, old, patched=call.verb == "patch")
        if call.subresource == "status":
            call.sent = {**new, "metadata": dict(new["metadata"])}
        metadata.own_status(kind, new, old, call.subresource)
        kind.strategy.default(new)
        call.obj, call.old = self.ownership.track(call, new, old, self.settings.now()), old
        await self._admission_of(call).mutate(call)
        new = call.obj
        kind.strategy.default(new)
        if call.subresource:
            return await self._checked(call, new, old), None
        reservation = await self._reserve(kind, new, old, call.dry_run)
        try:
            return await self._checked(call, new, old), reservation
        except BaseException:
            if reservation is not None:
                await reservation.rollback()
            raise

    async def _checked(self, call: Call, new: Object, old: Object) -> Object:
        kind = call.kind
        complete(kind, new)
        self._prepare_update(call, new, old, o.format_time(self.settings.now()))
        causes = await with_timeout(lambda: self._check_update(call, new, old))
        if causes:
            raise errors.invalid(kind.group, kind.kind, call.name, causes)
        if call.subresource in STATUS_LIKE:
            call.warn(kind.strategy.status_warnings(new, old))
        elif call.subresource not in OWN_RULES:
            call.warn(kind.strategy.warnings(new, old))
        call.obj = new = manager.keep_times(new, old)
        await self._admission_of(call).validate(call)
        return new

    @staticmethod
    def _prepare_update(call: Call, new: Object, old: Object, now: str) -> None:
        """Apply the strategy's rules for updates. Subresources in `OWN_RULES` have
        already applied their own.
        """
        kind, strategy = call.kind, call.kind.strategy
        if call.subresource == "approval":
            strategy.approval_prepare_update(new, old)
        elif call.subresource == "status":
            strategy.status_prepare_update(new, old)
        elif call.subresource not in OWN_RULES:
            strategy.prepare_update(new, old)
        strategy.stamp(new, old, now)
        if call.subresource != "binding":  # the user did not choose the pod's node
            metadata.bump_generation(kind, new, old, call.subresource)

    @staticmethod
    def _check_update(call: Call, new: Object, old: Object) -> list[Cause]:
        strategy = call.kind.strategy
        causes = metadata.update_causes(new, old, call.kind)
        if call.subresource == "approval":
            causes += strategy.approval_validate_update(new, old)
        elif call.subresource == "status":
            causes += strategy.status_validate_update(new, old)
        elif call.subresource not in OWN_RULES:
            causes += strategy.validate_update(new, old)
        return causes

    def _admission_of(self, call: Call) -> Admission:
        return NO_ADMISSION if call.admitted else self.admission

    async def _reserve(
        self, kind: Kind, new: Object | None, old: Object | None, dry_run: bool
    ) -> Reservation | None:
        allocator = self._allocators.get(kind.group_resource)
        return await allocator.reserve(new, old, dry_run) if allocator else None

    async def _create(self, call: Call, obj: Object, generated: bool) -> Object:
        kind = call.kind
        if metadata.take_version(obj) and call.verb == "create" and not call.dry_run:
            raise errors.status(500, "", "resourceVersion should not be set on objects to be created")
        for attempt in range(NAME_ATTEMPTS):
            key = storage_key(kind, call.namespace, call.name)
            try:
                if call.dry_run:
                    if await self._live(kind, call.namespace, call.name) is not None:
                        raise errors.already_exists(kind.group, kind.resource, call.name)
                    return obj
                value = await encode_converted(kind, obj)
                stored = await self.store.create(key, value, ttl=self._ttl(kind))
            except StorageError as error:
                if not (generated and isinstance(error, KeyExists) and attempt < NAME_ATTEMPTS - 1):
                    raise storageerrors.as_status(error, kind, call.name) from error
                call.name = obj["metadata"]["name"] = meta.generate_name(
                    obj["metadata"]["generateName"], self.settings.rng
                )
                continue
            await self._written(call, obj, stored.revision)
            return await _as_read(kind, obj, value)
        raise AssertionError("unreachable")

    async def _swap(self, call: Call, new: Object, old: Object, removes: bool) -> Object:
        if call.dry_run:
            return new
        key = storage_key(call.kind, call.namespace, call.name)
        if new == old and not removes and await self.store.is_current(key, _revision(old)):
            return old
        value = await self._replace(call, new, old, removes=removes)
        return new if value is None else await _as_read(call.kind, new, value)

    async def _replace(self, call: Call, new: Object, old: Object, *, removes: bool) -> bytes | None:
        """Store `new`, or delete the object, if it is still `old`. Returns the stored bytes."""
        kind, key, value = call.kind, storage_key(call.kind, call.namespace, call.name), None
        if removes:
            revision = await self.store.delete(key, _revision(old))
            await self._release(kind, new)
        else:
            value = await encode_converted(kind, new)
            revision = (await self.store.update(key, value, _revision(old), ttl=self._ttl(kind))).revision
        await self._written(call, new, revision)
        return value

    async def _written(self, call: Call, obj: Object, revision: int) -> None:
        """Give the object its version. If it decides about other requests, wait until they see it.

        The write has succeeded, so a cache that lags for long is no error.
        """
        obj["metadata"]["resourceVersion"] = str(revision)
        if not call.subresource and (call.kind.group in DECIDING or call.kind.group_resource in DECIDING):
            await self.cacher.wait_for(revision, EFFECT_SECONDS)

    async def _release(self, kind: Kind, obj: Object) -> None:
        reservation = await self._reserve(kind, None, obj, False)
        if reservation is not None:
            await reservation.commit()

    def _ttl(self, kind: Kind) -> int:
        return self.settings.event_ttl if kind.resource == "events" else 0


def _revision(obj: Object) -> int:
    return int(obj["metadata"]["resourceVersion"])


def _is_at(stored: Object | None, cached: Object) -> bool:
    """True if the cache did not lag: etcd has the same version."""
    return stored is not None and _revision(stored) == _revision(cached)


def _settled(reservation: Reservation | None, write: Awaitable[Object]) -> Awaitable[Object]:
    """The write, followed by the commit or rollback of its reservation."""
    return write if reservation is None else _settle(reservation, write)


async def _settle(reservation: Reservation, write: Awaitable[Object]) -> Object:
    try:
        out = await write
    except BaseException:
        await reservation.rollback()
        raise
    await reservation.commit()
    return out


async def _current(kind: Kind, lost: RevisionMismatch) -> Object | None:
    """The stored object that made a swap fail, None if there is none."""
    found = lost.current
    return await decode_converted(kind, found.value, found.revision) if found else None


async def _as_read(kind: Kind, obj: Object, value: bytes) -> Object:
    """The written object as the next read returns it. It differs if it was converted to be stored."""
    if kind.converter is None or kind.api_version == kind.converter.storage_version:
        return obj
    return await decode_converted(kind, value, _revision(obj))
