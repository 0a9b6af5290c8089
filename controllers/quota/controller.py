"""The ResourceQuota loop: counts the usage of a namespace and writes it to status.used.

Admission charges the quota for a new object before the object is stored. A count in between would miss the
object and revert the charge. So this loop counts only when a quota is new or its limits change, when an
object is deleted or changes its usage, and every few minutes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, ClassVar, NamedTuple

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery import quota as qu
from apimachinery.api import ResourceQuota
from apimachinery.objects import AnyObject, Object
from apimachinery.quantity import ZERO
from componentbase import features, tasks
from componentbase.failures import Contained
from controllers import discovery
from controllers.runtime import (
    SETTLE_RETRY,
    Context,
    Controller,
    count_in_namespace,
    in_namespace,
)
from kubeclient.informer import Handler, Informer
from kubeclient.resources import (
    CONFIGMAPS,
    DEVICECLASSES,
    GVR,
    PERSISTENTVOLUMECLAIMS,
    PODS,
    REPLICATIONCONTROLLERS,
    RESOURCECLAIMS,
    RESOURCEQUOTAS,
    SECRETS,
    SERVICES,
)

COUNT = "count/"
_OBJECTS = {gvr.resource: gvr for gvr in (CONFIGMAPS, REPLICATIONCONTROLLERS, RESOURCEQUOTAS, SECRETS)}
PAGE = 500
STORED = 0.5  # seconds after an admission's charge until its object is surely in the caches here


def compute_status(quota: ResourceQuota, used: Mapping[str, quantity.Quantity]) -> Object:
    """`hard` from the spec, and the usage of exactly the resources that `hard` limits."""
    hard = {name: quantity.canonical(value) for name, value in (o.spec(quota).get("hard") or {}).items()}
    return {"hard": hard, "used": {name: str(used.get(name, ZERO)) for name in hard}}


def counted(name: str) -> tuple[str, str] | None:
    """Group and resource of a `count/<resource>[.<group>]` limit; None if no separate count is needed."""
    if not name.startswith(COUNT):
        return None
    resource, _, group = name.removeprefix(COUNT).partition(".")
    if not group and resource in ("pods", "services", "persistentvolumeclaims", *_OBJECTS):
        return None
    return None if (group, resource) == (RESOURCECLAIMS.group, RESOURCECLAIMS.resource) else (group, resource)


def _other_resources(quota: ResourceQuota) -> set[tuple[str, str]]:
    return {other for name in o.spec(quota).get("hard") or {} if (other := counted(name)) is not None}


class _Monitor(NamedTuple):
    informer: Informer
    handler: Handler[Object]


class ResourceQuotaController(Controller):
    name: ClassVar[str] = "resourcequota-controller"
    queue_name: ClassVar[str] = "resourcequota_primary"
    account: ClassVar[str] = "resourcequota-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_resource_quota_syncs)
        self._charged: dict[str, float] = {}  # quota -> time of its last status change
        self.quotas = self.watch(RESOURCEQUOTAS)
        self.quotas.add_handler(self.enqueue, self._on_quota_update, self._on_quota_gone)
        self.pods = self._watch_usage(PODS, lambda pod: qu.pod_usage(pod, self.clock.now()))
        self.services = self._watch_usage(SERVICES, qu.service_usage)
        self.claims = self._watch_usage(PERSISTENTVOLUMECLAIMS, qu.claim_usage)
        self.devices = self._watch_usage(RESOURCECLAIMS, self._device_usage)
        self._related = self._watch_device_classes() if features.enabled("DRAExtendedResource") else None
        self.counted: dict[str, Informer[Any]] = {
            resource: self._watch_usage(gvr, lambda _: {})
            for resource, gvr in _OBJECTS.items()
            if gvr != RESOURCEQUOTAS
        }
        self.counted[RESOURCEQUOTAS.resource] = self.quotas
        self.written = self.written_to(RESOURCEQUOTAS)
        self._surface = discovery.Surface()
        self._others: dict[tuple[str, str], _Monitor] = {}  # by group and resource

    async def run(self) -> None:
        await tasks.all_of([super().run(), self._follow_discovery()])

    async def sync(self, key: str) -> float | None:
        quota = self.quotas.store.get(key)
        if quota is None:
            self.written.forget(key)
            return None
        if not self.written.settled(key):
            return SETTLE_RETRY
        charged = self._charged.get(key)
        if charged is not None and self.clock.monotonic() < charged + STORED:
            return STORED
        status = compute_status(quota, await self._used(quota))
        if written := await self.write_status(RESOURCEQUOTAS, quota, status):
            self.written.wrote(key, written)
        return self.ctx.options.resource_quota_sync_period

    async def _used(self, quota: ResourceQuota) -> qu.Usage:
        namespace, now = o.namespace(quota), self.clock.now()

        def sum_of(gvr: GVR, informer: Informer, usage: Callable[[Object], qu.Usage]) -> qu.Usage:
            mine = (
                obj for obj in in_namespace(informer, namespace) if qu.in_scope(quota, obj, gvr.qualified)
            )
            return qu.total(mine, usage)

        used = sum_of(PODS, self.pods, lambda pod: qu.pod_usage(pod, now))
        used = qu.add(used, sum_of(PERSISTENTVOLUMECLAIMS, self.claims, qu.claim_usage))
        if qu.scopes_of(quota):
            return used
        used = qu.add(used, sum_of(SERVICES, self.services, qu.service_usage))
        used = qu.add(used, sum_of(RESOURCECLAIMS, self.devices, self._device_usage))
        for resource, informer in self.counted.items():
            number = quantity.parse(count_in_namespace(informer, namespace))
            used = qu.add(used, {resource: number, COUNT + resource: number})
        for name in o.spec(quota).get("hard") or {}:
            if (other := counted(name)) is not None:
                used[name] = quantity.parse(await self._count(other, namespace))
        return used

    def _device_usage(self, claim: Object) -> qu.Usage:
        return qu.device_usage(claim, self.clock.now(), self._related)

    def _watch_device_classes(self) -> qu.Related:
        """A class decides for which extended resource the claims of its devices count."""

        def count_devices_again(_: AnyObject) -> None:
            for claim in {o.namespace(each): each for each in self.devices.store.list()}.values():
                self._count_again(claim)

        return qu.Related(
            self.watch(DEVICECLASSES, count_devices_again).store.get,
            lambda namespace, name: self.pods.store.get(f"{namespace}/{name}"),
            lambda namespace: in_namespace(self.devices, namespace),
        )

    async def _count(self, wanted: tuple[str, str], namespace: str) -> int:
        """The number of objects of any other resource; 0 if it is not served.

        The resource is watched from then on, so that a deletion frees the quota. Until its informer has
        synced the objects are listed, so that a resource that fails holds up no other quota.
        """
        monitor = self._others.get(wanted)
        if monitor is not None and monitor.informer.synced:
            return count_in_namespace(monitor.informer, namespace)
        if self._resource(wanted) is None:
            self._surface = await discovery.discover(self.client, previous=self._surface)
        gvr = self._resource(wanted)
        if gvr is None:
            return 0
        if wanted not in self._others:
            informer: Informer = self.ctx.informers.informer(gvr)
            handler = informer.add_handler(
                on_delete=self._count_again, after_list=lambda: self._enqueue_counting(wanted)
            )
            self._others[wanted] = _Monitor(informer, handler)
        number, following = 0, None
        while True:
            page = await self.client.list(gvr, namespace, limit=PAGE, continue_=following)
            number += len(page.get("items") or ())
            following = (page.get("metadata") or {}).get("continue")
            if not following:
                return number

    def _resource(self, wanted: tuple[str, str]) -> GVR | None:
        """The resource in its served version, if its objects can be counted in a namespace."""
        found = (each.gvr for each in self._surface.resources if {"list", "watch"} <= each.verbs)
        return next((gvr for gvr in found if gvr.namespaced and (gvr.group, gvr.resource) == wanted), None)

    async def _follow_discovery(self) -> None:
        while True:
            await self.clock.sleep(discovery.PERIOD)
            with Contained(self.log, "discovery failed"):
                await self._resync_monitors()

    async def _resync_monitors(self) -> None:
        """Stop the informers that no quota needs, or whose version is gone. Syncs start the missing ones."""
        needed = {other for quota in self.quotas.store.list() for other in _other_resources(quota)}
        if needed:
            self._surface = await discovery.discover(self.client, previous=self._surface)
        else:
            self._surface = discovery.Surface()
        for other in sorted(needed | self._others.keys()):
            served = self._resource(other) if other in needed else None
            watched = self._others[other].informer.gvr if other in self._others else None
            if served == watched:
                continue
            if watched is not None:
                informer, handler = self._others.pop(other)
                informer.remove_handler(handler)
                self.ctx.informers.release(informer)
            self._enqueue_counting(other)

    def _enqueue_counting(self, other: tuple[str, str]) -> None:
        for quota in self.quotas.store.list():
            if other in _other_resources(quota):
                self.enqueue(quota)

    def _watch_usage(self, gvr: GVR, usage: Callable[[Object], qu.Usage]) -> Informer:
        """The informer of a resource.

        When an object is deleted, or changes its usage or scopes, its namespace is counted again.
        """

        def on_update(old: Object, new: Object) -> None:
            quotas = in_namespace(self.quotas, o.namespace(new))
            moved = (
                qu.in_scope(each, old, gvr.qualified) != qu.in_scope(each, new, gvr.qualified)
                for each in quotas
            )
            if quotas and (usage(old) != usage(new) or any(moved)):
                self._count_again(new)

        informer = self.watch(gvr)
        informer.add_handler(on_update=on_update, on_delete=self._count_again)
        return informer

    def _on_quota_update(self, old: ResourceQuota, new: ResourceQuota) -> None:
        if o.spec(old) != o.spec(new):
            self.enqueue(new)
            return
        self._charged[o.key(new)] = self.clock.monotonic()
        used = o.status(new).get("used") or {}
        unwatched = {counted(name) for name, amount in used.items() if amount != "0"} - {None, *self._others}
        if unwatched or not o.status(new).get("hard"):  # a CRD that is newer than the quota, or a lost status
            self.enqueue(new)

    def _on_quota_gone(self, quota: ResourceQuota) -> None:
        self._charged.pop(o.key(quota), None)
        self.enqueue(quota)
        self._count_again(quota)

    def _count_again(self, obj: AnyObject) -> None:
        for quota in in_namespace(self.quotas, o.namespace(obj)):
            self.enqueue(quota)
