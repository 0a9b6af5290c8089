"""Creates and deletes the volumes of claims: the part of external-provisioner, for one node.

One instance runs beside the driver on each node. It serves the claims for which the scheduler has selected
its node, and deletes the volumes of its node. The driver is called over its socket, as a sidecar would.
"""

from __future__ import annotations

from typing import Any, ClassVar

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import PersistentVolume, PersistentVolumeClaim
from componentbase.csi.client import DriverFailure, invoke
from componentbase.csi.pb import csi_pb2 as pb
from controllers.csidriver import plan as p
from controllers.localpath import plan as shared
from controllers.localpath.plan import FINALIZER, Settings, Unprovisionable
from controllers.mutationcache import MutationCache
from controllers.runtime import Context, Controller, TryAgain, ignore_not_found
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES

TIMEOUT = 60.0


class ProvisionerController(Controller):
    """Has a CSI driver create and delete volumes.

    Its keys name volumes (`pvc-<uid of the claim>`). `driver` is the stub of the Controller service.
    """

    name: ClassVar[str] = "csi-provisioner"

    def __init__(
        self, ctx: Context, settings: Settings, driver: Any, node: str, topology: pb.Topology
    ) -> None:
        super().__init__(ctx, workers=4, component=settings.provisioner)
        self.settings, self.driver, self.node, self.topology = settings, driver, node, topology
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self._on_claim)
        self.claims.add_index("volume", lambda claim: (shared.volume_name(claim),))
        self.informer = self.watch(PERSISTENTVOLUMES, self.enqueue)
        self.volumes = MutationCache(self.informer)
        self.classes = ctx.informers.informer(STORAGECLASSES)
        self._in_progress: set[str] = set()
        """The volumes that the driver may have created, and that are not known to have a PersistentVolume."""

    def _topology_for(self, claim: PersistentVolumeClaim) -> pb.Topology | None:
        """Where the claim's volume belongs, or None if this provisioner must not create it."""
        return self.topology if o.annotations_of(claim).get(pv.SELECTED_NODE) == self.node else None

    def _may_delete(self, volume: PersistentVolume) -> bool:
        return p.is_at(volume, self.topology)

    def _on_claim(self, claim: PersistentVolumeClaim) -> None:
        if self._topology_for(claim) is not None:
            self.queue.add(shared.volume_name(claim))

    async def sync(self, key: str) -> float | None:
        """Create the volume of a claim that waits for this driver, or delete one that is no longer needed."""
        volume = self.volumes.get(key)
        if volume is not None:
            self._in_progress.discard(key)
            if shared.is_ours(volume, self.settings) and self._may_delete(volume):
                await self._clean(volume)
            return None
        claim = next(iter(self.claims.store.by_index("volume", key)), None)
        if claim is None or o.is_terminating(claim):
            await self._abandon(key)
        elif shared.wants_volume(claim, self.settings) and (topology := self._topology_for(claim)):
            await self._provision(claim, topology)
        return None

    async def _provision(self, claim: PersistentVolumeClaim, topology: pb.Topology) -> None:
        storage_class = self.classes.store.get(pv.class_of(claim)) or {}
        try:
            request = p.request_for(claim, storage_class, topology)
            self._in_progress.add(request.name)
            made = await invoke(self.driver, "CreateVolume", request, TIMEOUT)
        except (Unprovisionable, DriverFailure) as error:
            text = f'failed to provision volume with StorageClass "{pv.class_of(claim)}": {error}'
            self.warn(claim, PERSISTENTVOLUMECLAIMS, "ProvisioningFailed", text)
            if isinstance(error, DriverFailure) and error.exhausted:
                # The node's disk is full, so the scheduler has to choose another.
                await self.client.update(PERSISTENTVOLUMECLAIMS, pv.without_selected_node(claim))
            elif isinstance(error, DriverFailure) and not error.final:
                raise TryAgain(text) from error
            return
        volume = p.new_volume(claim, storage_class, made.volume, self.settings)
        if created := await ignore_already_exists(self.client.create(PERSISTENTVOLUMES, volume)):
            self.volumes.wrote(created)
        self._in_progress.discard(request.name)
        text = f"Successfully provisioned volume {o.name(volume)}"
        self.event(claim, PERSISTENTVOLUMECLAIMS, "ProvisioningSucceeded", text)

    async def _abandon(self, key: str) -> None:
        """Clean up after a deleted claim.

        Delete what was created for it, if it never became a PersistentVolume.

        A missing PersistentVolume alone does not show that: the user may have deleted one whose data is kept.
        """
        if key not in self._in_progress:
            return
        # The cache may lack a volume whose creation has lost its response.
        if await ignore_not_found(self.client.get(PERSISTENTVOLUMES, key)) is None:
            await invoke(self.driver, "DeleteVolume", pb.DeleteVolumeRequest(volume_id=key), TIMEOUT)
        self._in_progress.discard(key)

    async def _clean(self, cached: PersistentVolume) -> None:
        """Delete a released volume with its data, or give up one whose data is to be kept."""
        if not shared.must_go(cached) and not shared.may_go(cached):
            return
        live = await ignore_not_found(self.client.get(PERSISTENTVOLUMES, o.name(cached)))
        if live is None or o.uid(live) != o.uid(cached):
            return
        if shared.must_go(live):
            handle = o.spec(live)["csi"]["volumeHandle"]
            try:
                await invoke(self.driver, "DeleteVolume", pb.DeleteVolumeRequest(volume_id=handle), TIMEOUT)
            except DriverFailure as error:
                self.warn(live, PERSISTENTVOLUMES, "VolumeFailedDelete", str(error))
                raise TryAgain(str(error)) from error
            if not o.is_terminating(live):
                await ignore_not_found(self.client.delete_object(PERSISTENTVOLUMES, live))
                live = await ignore_not_found(self.client.get(PERSISTENTVOLUMES, o.name(live)))
        elif not shared.may_go(live):
            return
        if live is not None and FINALIZER in o.finalizers(live):
            body = o.without_finalizer(live, FINALIZER)
            await ignore_not_found(self.client.update(PERSISTENTVOLUMES, body))
