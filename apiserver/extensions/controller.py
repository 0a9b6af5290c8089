"""Serves the kinds of all CustomResourceDefinitions: one task on every apiserver, woken by the watch cache.

Each pass compares the CRDs that have changed with the installed kinds. Every server computes the
same statuses and writes them with compare-and-swap. So the first server writes, and the others have
nothing left to change.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
from dataclasses import dataclass
from typing import NamedTuple

import orjson

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Scheme
from apiserver.extensions import conditions
from apiserver.extensions.conversion import REVIEWS, WebhookConversion
from apiserver.extensions.serving import (
    GROUP,
    RESOURCE,
    CustomKind,
    digest_of,
    kinds_of,
    schemas_of,
    storage_version,
)
from apiserver.registry.backends import Backends
from apiserver.registry.call import Call
from apiserver.registry.patching import clone
from apiserver.registry.registry import Compute, Registry
from apiserver.registry.webhookclient import WebhookClient
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.request.options import DeleteOptions
from apiserver.request.user import User
from apiserver.storage.interface import PREFIX, StorageError
from apiserver.storage.watchcache import Derived, Entry, ResourceCache
from componentbase.backoff import Backoff
from componentbase.clock import RealClock
from componentbase.pacing import paced
from componentbase.tasks import wait_at_most
from kubeclient.queuemetrics import QueueMetrics

logger = logging.getLogger("apiserver.extensions")

USER = User("system:apiserver", ("system:masters",))
CLEANUP_DELAY = 0.5  # seconds between checks while instances still have finalizers
SETTLE_SECONDS = 2.0
MAX_CONVERTED = 64 << 20  # the maximum size of a converted list in bytes


@dataclass(frozen=True, slots=True)
class Installed:
    """The kinds that one CRD serves. `signature` is from `digest_of`."""

    uid: str
    signature: bytes
    shape: bytes  # a hash of the part of the CRD that affects how stored objects are read
    kinds: tuple[CustomKind, ...]


class Claim(NamedTuple):
    """The names that a CRD has in its group. It `waits` if some of its own are taken."""

    uid: str
    group: str
    names: Object
    waits: bool


def _claim(entry: Entry) -> Claim:
    crd = entry.decoded()
    waits = (o.condition(crd, conditions.NAMES_ACCEPTED) or {}).get("status") == "False"
    names = o.status(crd).get("acceptedNames") or {}
    return Claim(o.meta(crd).get("uid", ""), o.spec(crd).get("group", ""), names, waits)


class CustomResources:
    """The controller. `run()` is its only task."""

    def __init__(self, registry: Registry, scheme: Scheme, hooks: WebhookConnections) -> None:
        self._kind = scheme.built_in(GROUP, RESOURCE)
        self._registry = registry
        self._cacher = registry.cacher
        self._scheme = scheme
        self._webhooks = WebhookClient(hooks, Backends(registry.cacher, scheme), max_response=MAX_CONVERTED)
        self._builtin = {each.group_resource for each in scheme}
        self._installed: dict[str, Installed] = {}
        self._claims = Derived(self._cacher.of(self._kind), _claim)
        self._due: set[str] = set()  # the CRDs that the next pass looks at
        self._queue_metrics = QueueMetrics("crdEstablishing", RealClock())
        self._wake = asyncio.Event()
        self._passed = asyncio.Condition()
        self.has_withdrawn = False  # since the server last looked for garbage cycles, which kinds have
        self._seen_changes = 0  # a count, since revisions go back if etcd is restored

    async def run(self) -> None:
        """Run until cancelled."""
        await self._cacher.ready.wait()
        cache = self._cacher.of(self._kind)
        leave = cache.on_change(self._wake.set)
        backoff = Backoff(0.1, 5.0)
        try:
            while True:
                self._wake.clear()
                changes = cache.changes
                try:
                    pending = await self._pass()
                except (StatusError, StorageError) as error:
                    delay = backoff.next()
                    logger.warning("custom resources: %s; trying again in %.1f s", error, delay)
                    await asyncio.sleep(delay)
                    self._wake.set()
                    continue
                backoff.reset()
                async with self._passed:
                    self._seen_changes = changes
                    self._passed.notify_all()
                await wait_at_most(CLEANUP_DELAY if pending else None, self._wake)
        finally:
            leave()

    async def settle(self) -> None:
        """Wait until all CRDs written before this call are served, but at most `SETTLE_SECONDS`.

        So when a client sees on one server that a CRD is established, every server has its kind.
        """
        await self._registry.reader.reach("")
        changes = self._cacher.of(self._kind).changes
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_SECONDS), self._passed:
                await self._passed.wait_for(lambda: self._seen_changes >= changes)

    async def _pass(self) -> bool:
        """Look at the CRDs that are due. True if another pass is needed even without a change."""
        self._note_changes()
        due = sorted(self._due)
        pending = False
        for name in due:
            self._uninstall_if_deleted(name)  # first, since another CRD may take its names
        async for name in paced(due):
            self._due.remove(name)
            self._queue_metrics.record_taken(name)
            self._uninstall_if_deleted(name)  # it may have gone during this pass
            if await self._tried(name):
                self._queue_metrics.record_retry()
                self._make_due({name})
                pending = True
            self._queue_metrics.record_done(name)
        return pending

    def _make_due(self, names: set[str]) -> None:
        for name in names - self._due:
            self._due.add(name)
            self._queue_metrics.record_added(name)

    def _note_changes(self) -> None:
        """A change may free the names that other CRDs wait for."""
        if changed := self._claims.update():
            self._make_due(changed | {name for name, claim in self._claims.values.items() if claim.waits})

    async def _tried(self, name: str) -> bool:
        """True if the CRD needs another pass. One that fails does not hinder the others."""
        entry = self._cacher.of(self._kind).get(name)
        try:
            return entry is not None and await self._one(entry.decoded())
        except (StatusError, StorageError) as error:
            logger.warning("CustomResourceDefinition %s: %s", name, error)
        except Exception:
            logger.exception("CustomResourceDefinition %s cannot be served", name)
        return True

    async def _one(self, crd: Object) -> bool:
        if not conditions.is_terminating(crd):
            await self._update_status(crd)
        # A CRD may have the name of a built-in resource. It then has no effect, and no instances to delete.
        is_shadowed = crd["metadata"]["name"] in self._builtin
        if conditions.is_true(crd, conditions.ESTABLISHED) and not is_shadowed:
            await self._install(crd)
        if conditions.is_terminating(crd):
            return await self._clean_up(crd)
        return False

    async def _update_status(self, crd: Object) -> None:
        self._note_changes()
        group, own = crd["spec"]["group"], crd["metadata"]["name"]
        others = [
            claim.names for name, claim in self._claims.values.items() if claim.group == group and name != own
        ]
        now = self._registry.settings.now()
        status = conditions.next_status(crd, others, now)
        if status == crd.get("status"):
            return

        async def change(stored: Object) -> Object:
            if stored["metadata"]["resourceVersion"] == crd["metadata"]["resourceVersion"]:
                stored["status"] = status
            return stored

        await self._write(crd, "status", change)

    async def _write(self, crd: Object, subresource: str, change: Compute) -> None:
        async def change_unless_replaced(stored: Object) -> Object:
            if not _is_same_definition(stored, crd):
                return stored
            return await change(stored)

        call = Call("update", self._kind, "", crd["metadata"]["name"], USER, subresource)
        try:
            written, _ = await self._registry.update(call, change_unless_replaced)
            # The next CRD must see the names that this one has just been given.
            await self._registry.reader.reach(written["metadata"]["resourceVersion"])
        except StatusError as error:
            if not (errors.is_not_found(error) or errors.is_conflict(error)):
                raise
            self._wake.set()

    # -- serving ---------------------------------------------------------------------------------------------

    async def _install(self, crd: Object) -> None:
        name = crd["metadata"]["name"]
        signature = digest_of(crd)
        current = self._installed.get(name)
        if current is not None and current.signature == signature:
            return
        spec = crd["spec"]
        reading = [spec["versions"], spec.get("conversion"), spec["names"]["plural"], o.uid(crd)]
        shape = hashlib.sha256(orjson.dumps(reading)).digest()
        keeps = current is not None and current.shape == shape
        kinds = tuple(kinds_of(crd, self._converter(crd)))
        caches = [] if keeps else await self._load(kinds)
        # There is no await from here on, so requests see either the old or the new kinds.
        if current is not None:
            self._withdraw(current, {kind.version for kind in kinds} if keeps else set())
        for kind, cache in zip(kinds, caches, strict=False):
            self._cacher.install(kind, cache)
        for kind in kinds:
            self._scheme.add(kind)
        self._installed[name] = Installed(o.uid(crd), signature, shape, kinds)
        logger.info("serving %s (%s)", name, ", ".join(kind.version for kind in kinds))

    async def _load(self, kinds: tuple[CustomKind, ...]) -> list[ResourceCache]:
        """The caches of all versions, or none: the next attempt makes new ones."""
        caches: list[ResourceCache] = []
        with contextlib.ExitStack() as undo:
            for kind in kinds:
                caches.append(await self._cacher.load(kind))
                undo.callback(self._cacher.drop, kind, caches[-1])
            undo.pop_all()
        return caches

    def _converter(self, crd: Object) -> WebhookConversion | None:
        conversion = crd["spec"].get("conversion") or {}
        if conversion.get("strategy") != "Webhook":
            return None
        webhook = conversion["webhook"]
        review = next((name for name in webhook["conversionReviewVersions"] if name in REVIEWS), REVIEWS[0])
        return WebhookConversion(
            webhook["clientConfig"], storage_version(crd), schemas_of(crd), self._webhooks, review=review
        )

    def _uninstall_if_deleted(self, name: str) -> None:
        if name not in self._installed or self._exists(name, self._installed[name].uid):
            return
        self._withdraw(self._installed.pop(name), set())
        logger.info("no longer serving %s", name)

    def _exists(self, name: str, uid: str) -> bool:
        """False also if a new CRD has the name. One pass may see a deletion and a creation together."""
        self._note_changes()
        claim = self._claims.values.get(name)
        return claim is not None and claim.uid == uid

    def _withdraw(self, installed: Installed, kept: set[str]) -> None:
        """Remove kinds from the scheme. The versions in `kept` keep their caches and watches."""
        self.has_withdrawn = True
        for kind in installed.kinds:
            self._scheme.remove(kind)
            self._registry.ownership.forget(kind)
            if kind.version not in kept:
                self._cacher.remove(kind)

    # -- deleting a CRD -------------------------------------------------------------------------------

    async def _clean_up(self, crd: Object) -> bool:
        """Delete the instances, then remove the finalizer. True while instances are left."""
        if conditions.FINALIZER not in (crd["metadata"].get("finalizers") or ()):
            return False
        installed = self._installed.get(crd["metadata"]["name"])
        await self._report(
            crd, "True", "InstanceDeletionInProgress", "CustomResource deletion is in progress"
        )
        if installed is not None and await self._delete_instances(crd, installed.kinds):
            return True
        await self._report(crd, "False", "InstanceDeletionCompleted", "removed all instances")

        async def release(stored: Object) -> Object:
            held = stored["metadata"].get("finalizers") or []
            stored["metadata"]["finalizers"] = [name for name in held if name != conditions.FINALIZER]
            return stored

        await self._write(crd, "", release)
        return False

    async def _delete_instances(self, crd: Object, kinds: tuple[CustomKind, ...]) -> bool:
        """Delete all instances. True if any is left in etcd."""
        if kinds:
            return await self._delete_cached_instances(crd, kinds)
        # No version is served. The instances must go all the same, or a new CRD of this name would have them.
        readable = clone(crd)
        for version in readable["spec"]["versions"]:
            version["served"] = bool(version.get("storage"))
        (kind,) = kinds_of(readable, self._converter(crd))
        self._cacher.install(kind, await self._cacher.load(kind))
        try:
            await self._registry.reader.settled(kind)
            return await self._delete_cached_instances(crd, (kind,))
        finally:
            self._cacher.remove(kind)

    async def _delete_cached_instances(self, crd: Object, kinds: tuple[CustomKind, ...]) -> bool:
        # Use the storage version, because it needs no conversion.
        kind = next((kind for kind in kinds if kind.api_version == kind.stored_version), kinds[0])
        await self._registry.reader.reach("")
        if not self._is_being_deleted(crd):
            return False
        for entry in list(self._cacher.of(kind).scan()):
            call = Call("delete", kind, entry.namespace, entry.name, USER)
            with errors.ignoring(errors.is_not_found, errors.is_conflict):
                await self._registry.delete(call, DeleteOptions(uid=o.uid(entry.decoded())))
        page = await self._registry.store.list(f"{PREFIX}{kind.storage_prefix}/", limit=1)
        return bool(page.items)

    def _is_being_deleted(self, crd: Object) -> bool:
        """False if another server has completed the deletion, or a restore of etcd has undone it."""
        entry = self._cacher.of(self._kind).get(crd["metadata"]["name"])
        return entry is not None and _is_same_definition(entry.decoded(), crd)

    async def _report(self, crd: Object, status: str, reason: str, message: str) -> None:
        wanted = conditions.terminating_condition(status, reason, message)
        found = o.condition(crd, conditions.TERMINATING) or {}
        if all(found.get(key) == value for key, value in wanted.items()):
            return
        now = self._registry.settings.now()

        async def change(stored: Object) -> Object:
            held = stored.setdefault("status", {}).get("conditions") or []
            stored["status"]["conditions"] = o.set_condition_at(held, wanted, now)
            return stored

        await self._write(crd, "status", change)


def _is_same_definition(current: Object, seen: Object) -> bool:
    """True if `current` has the UID of `seen`, and is being deleted if and only if that was."""
    same_uid = o.uid(current) == o.uid(seen)
    return same_uid and conditions.is_terminating(current) == conditions.is_terminating(seen)
