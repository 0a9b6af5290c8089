"""The write path. Every write to the API passes these steps, in the order of Kubernetes.

     1  decode                  The body, or the result of a patch, must fit the schema (rest/bodies.py).
     2  default                 Missing fields get their defaults.
     3  track managed fields    The writer becomes the owner of what it has changed, defaults included.
     4  mutating admission      Plugins, policies and webhooks change the object.
     5  set system fields       A new object gets its name and UID. An update's resourceVersion is checked.
     6  allocate                A Service gets its cluster IPs and node ports.
     7  prepare                 The kind resets what the client may not set, such as a new pod's status.
     8  validate                The kind reports all invalid fields, and adds warnings.
     9  validating admission    Plugins, policies and webhooks accept or refuse the final object.
    10  store                   The object is converted to its storage version and written (writing.py).

Every step that can mutate the object runs before the steps that can only reject it, so we store what was
validated. A mutating webhook sees what the client sent, without a generated name, UID or cluster IP.

Subresources use the same write path, with these differences:

- `status`, `approval`, `finalize`, `resize` and `ephemeralcontainers` have their own steps 7 and 8.
- `scale` shows the object as another kind, to the client and to admission (views.py).
- `binding`, `eviction`, `token` and the reviews are never stored. They have their own steps 8 and 10.

Upstream: steps 1 to 4 are in `endpoints/handlers`, and the others in `registry/generic/registry/store.go`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from random import Random
from typing import Protocol

from apimachinery import errors, objects
from apimachinery.managedfields import manager
from apimachinery.objects import Object
from apiserver.options import EVENT_TTL
from apiserver.registry import deletion, kindrules, metadata, storageerrors, traceannotations, views
from apiserver.registry.call import Call
from apiserver.registry.ownership import Ownership, restore_if_invalid
from apiserver.registry.patching import clone
from apiserver.registry.reading import Listing, Reader, selector_filter
from apiserver.registry.reservations import Allocator, Allocators
from apiserver.registry.virtual import VirtualResource
from apiserver.registry.writing import Storage
from apiserver.request.ids import new_uid
from apiserver.request.options import DeleteOptions, ListOptions
from apiserver.storage import codec
from apiserver.storage.cacher import Cacher
from apiserver.storage.interface import KeyExists, RevisionMismatch, StorageError, Store
from componentbase import tasks
from componentbase.cel.timeouts import with_timeout
from componentbase.clock import RealClock

Compute = Callable[[Object], Awaitable[Object]]
"""Computes the desired state of an object from a copy of the stored one. It runs once for each attempt."""

NAME_ATTEMPTS = 8  # to find a free name for `generateName`
PARALLEL_DELETIONS = 16


class Registry:
    """Implements create, update and delete for all resource kinds. Reads go through `reader`."""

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
        self.settings = settings = settings or Settings()
        self.reader = Reader(store, cacher)
        self.storage = Storage(store, cacher, settings.rng, settings.event_ttl, traces=settings.trace_objects)
        self.admission: Admission | None = None  # set later, because the plugins need the registry
        self.ownership = Ownership()
        self._allocators = Allocators(allocators or {})

    # Create.

    async def create(self, call: Call, obj: Object) -> Object:
        """Store a new object, and return it. Raises 409 if its name is taken, 422, 403 and 5xx."""
        if self.settings.trace_objects:
            traceannotations.name_source(self.create)
        metadata.wipe_system_fields(obj)
        obj = await self._mutate(call, obj, None)
        try:
            if not objects.name(obj):
                # A random name may be taken. The later steps depend on the name, so they all run again.
                unnamed = codec.encode(obj)
                for _ in range(NAME_ATTEMPTS - 1):
                    with contextlib.suppress(KeyExists):
                        return await self._finish_creation(call, obj)
                    obj = codec.decode(unnamed)
            return await self._finish_creation(call, obj)
        except KeyExists as error:
            raise await self.storage.explain_taken_name(call) from error
        except StorageError as error:
            raise storageerrors.as_status(error, call.kind, call.name) from error

    async def _mutate(self, call: Call, obj: Object, old: Object | None) -> Object:
        """Set an object's defaults and run mutating admission (steps 2 to 4). Return the mutated object."""
        metadata.check_namespace(call.object_kind, obj, call.namespace)
        call.name = call.name or objects.name(obj)
        if call.verb in ("create", "update"):  # the result of a patch is cleaned only after admission
            call.warn(metadata.drop_duplicate_owners(obj))
        if self.settings.trace_objects:
            traceannotations.keep_stored(obj, old)
        # 2. Default.
        kindrules.set_defaults(call.object_kind, obj, old)
        # 3. Track managed fields. So nobody owns what admission adds.
        obj = self.ownership.track(call, obj, old, self.settings.now())
        # 4. Mutating admission.
        await self._run_mutating_admission(call, obj, old)
        mutated = call.obj
        assert mutated is not None
        if mutated is not obj:
            # A webhook or a policy has replaced the object, and may have made the mistakes of a client.
            metadata.check_namespace(call.object_kind, mutated, call.namespace)
            call.warn(restore_if_invalid(mutated, obj))
        call.warn(metadata.drop_duplicate_owners(mutated, after_admission=True))
        return mutated

    async def _finish_creation(self, call: Call, obj: Object) -> Object:
        """Complete, validate and store a new object (steps 5 to 10). Raises KeyExists."""
        now = self.settings.now()
        # 5. Set system fields.
        metadata.fill_new(call.kind, obj, now=now, uid=self.settings.new_uid(), rng=self.settings.rng)
        call.name = objects.name(obj)
        # 6. Allocate. If a later step fails, the values are given back.
        async with self._allocators.reserve(call, obj, None):
            # 7. Prepare.
            kindrules.prepare_create(call.kind, obj, now)
            # 8. Validate.
            await self._validate(call, obj, None)
            # 9. Validating admission.
            await self._run_validating_admission(call, obj, None)
            # 10. Store.
            return await self.storage.create(call, obj)

    async def _validate(self, call: Call, obj: Object, old: Object | None) -> None:
        """Check an object against the rules of its kind (step 8). Raises 422."""
        # The rules of a custom resource are the user's CEL expressions, which may run for long.
        causes = await with_timeout(lambda: kindrules.validate(call, obj, old))
        causes = kindrules.warn_of_tolerated(call, causes)
        if causes:
            raise errors.invalid(call.kind.group, call.kind.kind, call.name, causes)
        call.warn(kindrules.find_warnings(call, obj, old))
        call.kind.strategy.canonicalize(obj)

    async def create_virtual(self, call: Call, obj: Object, resource: VirtualResource) -> Object:
        """Create an object that has an effect but is not stored, such as a Binding. Returns the response."""
        if not resource.keeps_system_fields:
            metadata.wipe_system_fields(obj)
        obj = await self._mutate(call, obj, None)
        await resource.validate(call, obj)
        await self._run_validating_admission(call, obj, None)
        return await resource.create(call, obj)

    # Update, patch and apply.

    async def update(self, call: Call, compute: Compute) -> tuple[Object, bool]:
        """Replace an object with the result of `compute`. Return the object, and whether it was created.

        A PUT, a patch and an apply differ only in their `compute`. After a conflict with another writer, all
        steps run again on the newly stored object, because they all depend on the old object.
        """
        if self.settings.trace_objects:
            traceannotations.name_source(self.update)

        async def attempt(old: Object | None) -> tuple[Object, bool]:
            if old is None:
                return await self._create_on_update(call, compute), True
            return await self._update_stored(call, compute, old), False

        return await self.storage.guaranteed_update(call, attempt)

    async def _update_stored(self, call: Call, compute: Compute, old: Object) -> Object:
        """Make one attempt to update a stored object, through all steps.

        Raises RevisionMismatch if `old` is no longer stored.
        """
        kind = call.kind
        view = views.of(call.subresource)
        shown = view.for_update(kind, old)
        # 1. Decode, which is a part of `compute`. It must not change `old`, and a Replacement never does.
        wanted = await compute(shown if isinstance(compute, Replacement) else clone(shown))
        metadata.check_name(wanted, call.name)
        # A PUT that names a UID is not meant for a successor with the same name.
        if call.verb == "update" and "uid" in wanted["metadata"]:
            deletion.check_preconditions(kind, old, objects.uid(wanted))
        # 2 to 4, as for a creation.
        wanted = await self._mutate(call, wanted, shown)
        new = view.to_object(kind, wanted, old)
        # 5. Set system fields. A client gets its 409 here, if it has sent an outdated resourceVersion.
        metadata.check_version(kind, new, old)
        metadata.keep_system_fields(new, old)
        # 6. Allocate.
        async with self._allocators.reserve(call, new, old):
            # 7. Prepare.
            kindrules.prepare_update(call, new, old, self.settings.now())
            # 8. Validate.
            await self._validate(call, new, old)
            new = manager.keep_times(new, old)  # a new time in managedFields alone is no change
            # 9. Validating admission.
            await self._run_validating_admission(call, view.show(kind, new), view.show(kind, old))
            # 10. Store. The update that removes the last finalizer completes a deletion.
            if deletion.is_finished(kind, new):
                await self._remove(call, new, old)
            else:
                new = await self.storage.update(call, new, old)
        if not call.dry_run:
            kind.strategy.after_update(new, old)
        return view.show(kind, new)

    async def _create_on_update(self, call: Call, compute: Compute) -> Object:
        """Create the object that an update did not find, or raise 404 if the request may not create it.

        An apply creates a missing object, and so does a PUT for some kinds. `compute` receives an empty
        object.
        """
        put_creates = call.verb == "update" and call.kind.strategy.allow_create_on_update
        if call.subresource or not (put_creates or call.verb == "apply"):
            raise errors.not_found(call.kind.group, call.kind.resource, call.name)
        obj = await compute({})
        metadata.refuse_uid_of_missing_object(call.kind, obj, call.name)
        metadata.check_name(obj, call.name)
        obj = await self._mutate(call, obj, None)
        metadata.check_name(obj, call.name)  # only the object of a POST may be renamed
        return await self._finish_creation(call, obj)

    # Delete.

    async def delete(self, call: Call, options: DeleteOptions) -> tuple[Object, bool]:
        """Delete an object. Returns its last state, and True if it is gone.

        A deletion has no new object, so it passes only steps 4, 9 and 10.
        """

        async def attempt(old: Object | None) -> tuple[Object, bool]:
            if old is None:
                raise errors.not_found(call.kind.group, call.kind.resource, call.name)
            deletion.check_preconditions(call.kind, old, options.uid, options.resource_version)
            await self._run_mutating_admission(call, None, old)
            await self._run_validating_admission(call, None, old)
            plan = deletion.plan(call.kind, old, options, self.settings.now())
            await self._store_deletion(call, plan, old)
            return plan.obj, plan.action == "remove"

        return await self.storage.guaranteed_update(call, attempt)

    async def _store_deletion(self, call: Call, plan: deletion.DeletePlan, old: Object) -> None:
        """Apply a deletion plan to the storage.

        An object with finalizers or a grace period is only marked with a deletionTimestamp.
        """
        if plan.action == "keep":  # it is marked already, unless the cache lags
            await self.storage.check_unchanged(call, old)
        elif plan.action == "mark":
            await self.storage.update(call, plan.obj, old)
        elif plan.mark_first:
            await self.storage.update(call, plan.obj, old)
            # A write that comes in between completes the deletion. A retry could hit a new pod of this name.
            with contextlib.suppress(RevisionMismatch):
                await self._remove(call, plan.obj, plan.obj)
        else:
            await self._remove(call, plan.obj, old)

    async def _remove(self, call: Call, last_state: Object, old: Object) -> None:
        await self.storage.delete(call, last_state, old)
        await self._allocators.release(call, last_state)

    async def delete_collection(self, call: Call, which: ListOptions, options: DeleteOptions) -> Listing:
        """Delete the selected objects one by one, and return them. After an error, some may be gone."""
        selector_filter(call.kind, which)  # refuses a bad selector before etcd is asked
        listing = await self.reader.list(call.kind, call.namespace, which)
        remaining = iter(listing.entries)

        async def delete_remaining() -> None:
            for entry in remaining:
                with errors.ignoring(
                    errors.is_not_found
                ):  # if someone else was faster, the goal is reached too
                    await self.delete(replace(call, namespace=entry.namespace, name=entry.name), options)

        # A deletion mostly waits for etcd. So several workers run at once, and draw from one iterator.
        workers = min(PARALLEL_DELETIONS, len(listing.entries))
        await tasks.all_of([delete_remaining() for _ in range(workers)])
        return listing

    # Admission.

    async def admit_connection(self, call: Call, options: Object) -> Object:
        """Run admission (steps 4 and 9) for exec, attach, portforward and proxy.

        Returns the options that are to be used.
        """
        await self._run_mutating_admission(call, options, None)
        await self._run_validating_admission(call, call.obj, None)
        assert call.obj is not None
        return call.obj

    async def _run_mutating_admission(self, call: Call, obj: Object | None, old: Object | None) -> None:
        """Run mutating admission (step 4), which leaves the mutated object in `call.obj`."""
        call.obj, call.old = obj, old
        if self.admission is not None and not call.admitted:
            await self.admission.mutate(call)

    async def _run_validating_admission(self, call: Call, obj: Object | None, old: Object | None) -> None:
        """Run validating admission (step 9), which raises StatusError to reject the request."""
        call.obj, call.old = obj, old
        if self.admission is not None and not call.admitted:
            await self.admission.validate(call)


class Admission(Protocol):
    """The two phases of the admission chain (admission/chain.py). Both may raise StatusError."""

    async def mutate(self, call: Call) -> None: ...
    async def validate(self, call: Call) -> None: ...


@dataclass(slots=True)
class Replacement:
    """The `Compute` function for a PUT. It returns the client's object, regardless of what is stored."""

    obj: Object
    authorize_creation: Callable[[], None]  # the request was authorized only as an update

    async def __call__(self, stored: Object) -> Object:
        if not stored:
            self.authorize_creation()
        return clone(self.obj)  # the later steps change it, and the next attempt needs it as it was sent


@dataclass(frozen=True, slots=True)
class Settings:
    """The registry's clock, UID generator, random source and Event TTL, which tests can replace."""

    now: Callable[[], float] = RealClock().now  # Unix seconds
    new_uid: Callable[[], str] = new_uid
    rng: Random = field(default_factory=Random)
    event_ttl: int = EVENT_TTL
    trace_objects: bool = False  # see traceannotations.py
