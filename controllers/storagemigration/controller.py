"""Has every object of a resource stored again, after a change of its encryption key or storage version.

Only the API server can see how an object is stored. So the migrator sends each object a patch that changes
nothing, and the server writes the object if its stored form is outdated.

Invariants:

- A resource has one running migration at a time, because the keys of the queue are resources.
- `status.resourceVersion` is the revision of the migration's first list. An object with a later revision was
  written in the new form, so a migration that is resumed skips what it has already rewritten.
- A migration succeeds only if every older object was patched or deleted. Upstream's patch names a
  resourceVersion, and takes a conflict for a newer write. But a webhook can deny with that status too.

Upstream: `pkg/controller/storageversionmigrator`. It has three controllers, and takes the objects from the
garbage collector's cache.
"""

import re
from collections.abc import Callable, Sequence
from typing import ClassVar, NamedTuple

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import (
    Condition,
    CustomResourceDefinition,
    CustomResourceDefinitionStatus,
    StorageVersionMigration,
)
from apimachinery.objects import Object
from controllers.discovery import discover, fetch, is_not_served
from controllers.runtime import SETTLE_RETRY, Context, Controller, TryAgain, ignore_not_found
from controllers.storagemigration import plan
from controllers.storagemigration.plan import Progress
from kubeclient import decoding
from kubeclient.resources import CUSTOMRESOURCEDEFINITIONS, GVR, STORAGEVERSIONMIGRATIONS
from kubeclient.rest import ConnectionFailed

WORKERS = 5
PAGE = 500  # objects in one list request
DISCOVERY_GRACE, DISCOVERY_RETRY = 60.0, 5.0  # seconds; a CRD may have been created with its migration
_VERBS = ("update", "patch", "list")
_METADATA_ONLY = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json"

type CRDChange = Callable[
    [CustomResourceDefinition, StorageVersionMigration, float], CustomResourceDefinitionStatus | None
]


class Listed(NamedTuple):
    """All that is kept of an object, since a resource may be large."""

    namespace: str
    name: str
    revision: int


class Refused(Exception):
    """The resource cannot be migrated, and another attempt would not help."""


def _revision_of(obj: Object) -> int:
    """Raises Refused, because an extension server may use any text as a resourceVersion."""
    version = o.meta(obj).get("resourceVersion", "")
    if not re.fullmatch("[1-9][0-9]{0,18}", version):
        raise Refused(f"resource version is not well formed: {version}")
    return int(version)


def _stage(migration: StorageVersionMigration) -> tuple[object, ...]:
    return (
        o.uid(migration),
        plan.resource_of(migration),
        plan.is_running(migration),
        plan.has_result(migration),
    )


class StorageVersionMigrator(Controller):
    """Its keys name resources, as `resource.group`."""

    name: ClassVar[str] = "storage-version-migrator-controller"
    account: ClassVar[str] = "storage-version-migrator-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=WORKERS)
        self.migrations = self.watch(STORAGEVERSIONMIGRATIONS)
        self.migrations.add_handler(self._enqueue_resource, self._on_update, self._enqueue_resource)
        self.wrote = self.written_to(STORAGEVERSIONMIGRATIONS)

    def _enqueue_resource(self, migration: StorageVersionMigration) -> None:
        self.queue.add(plan.resource_of(migration))

    def _on_update(self, old: StorageVersionMigration, new: StorageVersionMigration) -> None:
        """Ignore a report of progress, which would otherwise cut the back-off after an error short."""
        if _stage(old) != _stage(new):
            self._enqueue_resource(old)
            self._enqueue_resource(new)

    async def sync(self, key: str) -> float | None:
        """Take the resource's next migration one stage further."""
        if not self.wrote.settled(key):
            return SETTLE_RETRY
        migration = plan.choose_next(m for m in self.migrations.store.list() if plan.resource_of(m) == key)
        if migration is None:
            return None
        if not plan.is_running(migration):
            await self._change_crd(migration, plan.compute_crd_at_start)
            await self._report(migration, plan.running(Progress()))
        elif plan.has_result(migration):
            await self._change_crd(migration, plan.compute_crd_at_end)
            await self._report(migration, plan.COMPLETED)
        else:
            return await self._find_and_migrate(migration)
        return None

    async def _change_crd(self, migration: StorageVersionMigration, compute: CRDChange) -> None:
        name = plan.resource_of(migration)
        crd = await ignore_not_found(self.client.get(CUSTOMRESOURCEDEFINITIONS, name))
        if crd is not None and (status := compute(crd, migration, self.clock.now())):
            patch = {"metadata": {"resourceVersion": crd["metadata"]["resourceVersion"]}, "status": status}
            await self.client.patch(CUSTOMRESOURCEDEFINITIONS, name, patch, subresource="status")

    async def _find_and_migrate(self, migration: StorageVersionMigration) -> float | None:
        resources = (await discover(self.client)).resources
        found = next((each for each in resources if each.gvr.qualified == plan.resource_of(migration)), None)
        if found is None:
            if self.clock.now() < o.created_at(migration) + DISCOVERY_GRACE:
                return DISCOVERY_RETRY
            await self._report(migration, plan.failed("resource does not exist in discovery"))
        elif not found.verbs.issuperset(_VERBS):
            name = f"{found.gvr.group}/{found.gvr.version}, Resource={found.gvr.resource}"
            text = f'resource "{name}" does not support discovery operations: [{" ".join(_VERBS)}]'
            await self._report(migration, plan.failed(text))
        else:
            await self._migrate(migration, found.gvr)
        return None

    async def _migrate(self, migration: StorageVersionMigration, gvr: GVR) -> None:
        """Rewrite the objects, and report the result. Raises TryAgain after a transient error."""
        progress, checkpoint = Progress(), o.status(migration).get("resourceVersion")
        try:
            revision, listed = await self._list(gvr)
            due = [each for each in listed if each.revision <= int(checkpoint or revision)]
            progress = Progress(total=len(listed), left=len(due))
            if not checkpoint:
                migration = await self._report(migration, plan.running(progress), checkpoint=revision)
            for each in due:
                if not self._exists(migration):
                    return  # deleting a migration stops it
                await self._rewrite(gvr, each)
                progress.left -= 1
        except Refused as error:
            text = f"{progress.left}/{progress.total} not yet migrated. "
            text += f"migration encountered unhandled error: {error}"
            await self._report(migration, plan.running(progress), plan.failed(text))
        except (errors.StatusError, ConnectionFailed, TimeoutError) as error:
            await self._report(migration, plan.running(progress, str(error)))
            raise TryAgain(str(error)) from error
        else:
            await self._report(migration, plan.running(progress), plan.SUCCEEDED)
            self.log.info("Migrated", extra={"resource": gvr.qualified, "objects": progress.total})

    async def _list(self, gvr: GVR) -> tuple[int, Sequence[Listed]]:
        """The current revision and objects. All pages are read first, because a continue token expires."""
        listed: list[Listed] = []
        params = {"limit": str(PAGE)}
        while True:
            response = await fetch(self.client, gvr.path(None), accept=_METADATA_ONLY, params=params)
            page = decoding.decode_list(response, namespaced=gvr.namespaced)
            listed += [Listed(o.namespace(each), o.name(each), _revision_of(each)) for each in page["items"]]
            if not (token := page["metadata"].get("continue")):
                return _revision_of(page), listed
            params["continue"] = token

    async def _rewrite(self, gvr: GVR, obj: Listed) -> None:
        """Raises Refused, or the error itself if it may pass."""
        try:
            await self.client.patch(gvr, obj.name, {}, obj.namespace, params={"fieldManager": self.name})
        except errors.StatusError as error:
            # If the version is no longer served, the object still exists in its old form.
            if error.code >= 500 or error.code in (401, 409, 429) or is_not_served(error):
                raise
            if not errors.is_not_found(error):
                raise Refused(error) from error

    def _exists(self, migration: StorageVersionMigration) -> bool:
        return o.uid(self.migrations.store.get(o.name(migration)) or {}) == o.uid(migration)

    async def _report(
        self, migration: StorageVersionMigration, *conditions: Condition, checkpoint: int = 0
    ) -> StorageVersionMigration:
        """Set conditions, and return the migration as it is stored afterwards."""
        status = plan.compute_status(migration, conditions, self.clock.now())
        if checkpoint:
            status["resourceVersion"] = str(checkpoint)
        stored = await self.write_status(STORAGEVERSIONMIGRATIONS, migration, status)
        if stored is not None and _stage(stored) != _stage(migration):
            self.wrote.wrote(plan.resource_of(migration), stored)
        return stored or migration
