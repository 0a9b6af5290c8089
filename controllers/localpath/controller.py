"""The provisioner's loop: one key per volume (`pvc-<uid>`), one step at a time (`plan.next_step`)."""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import Node, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass
from apimachinery.objects import Object
from controllers.localpath import plan as p
from controllers.localpath.plan import Settings, Step
from controllers.mutationcache import MutationCache
from controllers.runtime import SETTLE_RETRY, Context, Controller, TryAgain, ignore_not_found
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.manager.written import Written
from kubeclient.resources import NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, STORAGECLASSES


class LocalPathController(Controller):
    name: ClassVar[str] = "local-path-provisioner"

    def __init__(self, ctx: Context, settings: Settings) -> None:
        super().__init__(ctx, workers=4, component=settings.provisioner)
        self.settings = settings
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, lambda claim: self.queue.add(p.volume_name(claim)))
        self.claims.add_index("volume", lambda claim: (p.volume_name(claim),))
        self.volume_informer = self.watch(PERSISTENTVOLUMES, self.enqueue)
        self.volumes = MutationCache(self.volume_informer)
        self.classes = ctx.informers.informer(STORAGECLASSES)
        self.nodes = ctx.informers.informer(NODES)
        self.nodes.add_index("hostname", lambda node: (o.labels(node).get(p.HOSTNAME, ""),))
        self.helpers = ctx.informers.informer(
            PODS, namespace=settings.namespace, label_selector=p.VOLUME_LABEL
        )
        self.helpers.add_index("volume", lambda pod: (o.labels(pod).get(p.VOLUME_LABEL, ""),))
        self.helpers.add_handler(self._on_helper, lambda _, new: self._on_helper(new), self._on_helper)
        self.written = {PODS: Written(self.helpers), PERSISTENTVOLUMES: Written(self.volume_informer)}

    async def sync(self, key: str) -> float | None:
        if not all(written.settled(key) for written in self.written.values()):
            return SETTLE_RETRY
        view = self._view(key)
        if view.volume is not None and not p.is_ours(view.volume, self.settings):
            return None
        step = p.next_step(view, self.settings)
        if step is Step.NOTHING and view.claim is not None and view.volume is not None:
            await self._grow(view.claim, view.volume, view.storage_class)
        try:
            await self._take(step, key, view)
        except p.Unprovisionable as error:
            text = f'failed to provision volume with StorageClass "{pv.class_of(view.claim or {})}": {error}'
            self.warn(view.claim or {}, PERSISTENTVOLUMECLAIMS, "ProvisioningFailed", text)
        return None

    def _view(self, key: str) -> p.View:
        claim = next(iter(self.claims.store.by_index("volume", key)), None)
        volume = self.volumes.get(key)
        helpers = {o.labels(h).get(p.TASK_LABEL, ""): h for h in self.helpers.store.by_index("volume", key)}
        storage_class = self.classes.store.get(pv.class_of(claim)) if claim is not None else None
        return p.View(claim, storage_class, volume, helpers, self._node(volume, helpers) is not None)

    def _node(self, volume: PersistentVolume | None, helpers: dict[str, Pod]) -> Node | None:
        """The node of the volume, or the node on which it is being created."""
        if volume is not None and p.is_shared(volume):
            return p.best_node(self.nodes.store.list()) if self.settings.has_shared_directory else None
        if volume is not None:
            return next(iter(self.nodes.store.by_index("hostname", p.hostname_of(volume))), None)
        names = [str(o.spec(pod).get("nodeName", "")) for pod in helpers.values()]
        return self.nodes.store.get(names[0]) if names else None

    # -- steps -----------------------------------------------------------------------------------------------

    async def _take(self, step: Step, key: str, view: p.View) -> None:
        match step:
            case Step.START_MAKE:
                assert view.claim is not None
                await self._start_make(
                    key, view.claim, p.check(view.claim, view.storage_class, self.settings)
                )
            case Step.CREATE_VOLUME:
                await self._create_volume(key, view)
            case Step.START_REMOVE:
                if view.volume is None or await self._still_must_go(view.volume):
                    node_object = self._node(view.volume, dict(view.helpers))
                    await self._start(p.REMOVE, key, o.name(node_object or {}), shared=view.is_shared)
            case Step.DROP_VOLUME:
                assert view.volume is not None
                await self._drop_volume(key, view.volume)
            case Step.RETRY:
                await self._clean(key, view)
                raise TryAgain(self._failed(key, view))
            case Step.CLEAN:
                await self._clean(key, view)

    async def _start_make(self, key: str, claim: PersistentVolumeClaim, node: str) -> None:
        """Start the helper pod that creates the directory.

        If the node has been deleted, it is removed from the claim, so that the scheduler chooses another.
        """
        if self.nodes.store.get(node) is None:
            await self.client.update(PERSISTENTVOLUMECLAIMS, pv.without_selected_node(claim))
            raise p.Unprovisionable(f'node "{node}" not found')
        text = f'External provisioner is provisioning volume for claim "{o.key(claim)}"'
        self.event(claim, PERSISTENTVOLUMECLAIMS, "Provisioning", text)
        await self._start(p.MAKE, key, node, shared=p.needs_sharing(claim))

    async def _start(self, task: str, key: str, node: str, *, shared: bool) -> None:
        body = p.helper(task, key, node, self.settings, shared=shared)
        made = await ignore_already_exists(self.client.create(PODS, body, self.settings.namespace))
        if made is None:
            raise TryAgain(f"{key}: its helper pod exists and is not shown yet")
        self.written[PODS].wrote(key, made)

    def _build_volume(self, claim: PersistentVolumeClaim, storage_class: StorageClass | None) -> Object:
        node = p.check(claim, storage_class, self.settings)
        hostname = o.labels(self.nodes.store.get(node) or {}).get(p.HOSTNAME, node)
        return p.new_volume(claim, storage_class or {}, hostname, self.settings)

    async def _create_volume(self, key: str, view: p.View) -> None:
        assert view.claim is not None
        volume = self._build_volume(view.claim, view.storage_class)
        made = await ignore_already_exists(self.client.create(PERSISTENTVOLUMES, volume))
        if made is None:
            raise TryAgain(f"{key}: the volume exists and is not shown yet")
        self.written[PERSISTENTVOLUMES].wrote(key, made)
        text = f"Successfully provisioned volume {key}"
        self.event(view.claim, PERSISTENTVOLUMECLAIMS, "ProvisioningSucceeded", text)

    async def _still_must_go(self, cached: PersistentVolume) -> bool:
        """Reads from the API once more, because deleted data cannot be restored."""
        live = await ignore_not_found(self.client.get(PERSISTENTVOLUMES, o.name(cached)))
        return live is not None and o.uid(live) == o.uid(cached) and p.must_go(live)

    async def _drop_volume(self, key: str, volume: PersistentVolume) -> None:
        if not o.is_terminating(volume):
            await ignore_not_found(self.client.delete_object(PERSISTENTVOLUMES, volume))
            self.written[PERSISTENTVOLUMES].deleted(key, volume)
        live = await ignore_not_found(self.client.get(PERSISTENTVOLUMES, key))
        if live is None or p.FINALIZER not in o.finalizers(live):
            return
        body = o.without_finalizer(live, p.FINALIZER)
        updated = await ignore_not_found(self.client.update(PERSISTENTVOLUMES, body))
        if updated is not None:
            self.volumes.wrote(updated)

    async def _clean(self, key: str, view: p.View) -> None:
        for pod in view.helpers.values():
            await ignore_not_found(self.client.delete_object(PODS, pod, gracePeriodSeconds=0))
            self.written[PODS].deleted(key, pod)

    async def _grow(
        self, claim: PersistentVolumeClaim, volume: PersistentVolume, storage_class: StorageClass | None
    ) -> None:
        """Write the new size to the volume first, because a repeated sync compares the volume's size."""
        size = p.grown(claim, volume, storage_class)
        if not size:
            return
        if pv.capacity(volume) < pv.size(size):
            body = {**volume, "spec": {**o.spec(volume), "capacity": {"storage": size}}}
            self.volumes.wrote(await self.client.update(PERSISTENTVOLUMES, body))
        status = {**o.status(claim), "capacity": {"storage": size}}
        await self.client.update_status(PERSISTENTVOLUMECLAIMS, claim, status)
        text = "Resize volume succeeded"
        self.event(claim, PERSISTENTVOLUMECLAIMS, "VolumeResizeSuccessful", text)

    def _failed(self, key: str, view: p.View) -> str:
        """The reason why a helper pod failed; also recorded as an event on the volume or the claim."""
        text = f"{key}: a helper pod failed: {_failures(view)}"
        if view.volume is not None:
            self.warn(view.volume, PERSISTENTVOLUMES, "VolumeFailedDelete", text)
        elif view.claim is not None:
            self.warn(view.claim, PERSISTENTVOLUMECLAIMS, "ProvisioningFailed", text)
        return text

    def _on_helper(self, pod: Pod) -> None:
        self.queue.add(o.labels(pod).get(p.VOLUME_LABEL, ""))


def _failures(view: p.View) -> str:
    failed = (pod for pod in view.helpers.values() if o.status(pod).get("phase") == "Failed")
    return "; ".join(f"{o.name(pod)} on {o.spec(pod).get('nodeName')}: {_why(pod)}" for pod in failed)


def _why(pod: Pod) -> str:
    for found in o.status(pod).get("containerStatuses") or ():
        state = (found.get("state") or {}).get("terminated") or {}
        return (
            f"exit code {state.get('exitCode')} {state.get('message') or state.get('reason') or ''}".strip()
        )
    return str(o.status(pod).get("message") or o.status(pod).get("reason") or "no reason given")
