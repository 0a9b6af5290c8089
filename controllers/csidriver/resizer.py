"""Expands the volumes of claims that request more storage: the part of external-resizer, for one node.

The volume grows first, then the PersistentVolume shows its size. If the node has to take part, the claim gets
the condition FileSystemResizePending, and the kubelet finishes the work.
"""

from __future__ import annotations

from typing import Any, ClassVar

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import PersistentVolume, PersistentVolumeClaim
from apimachinery.objects import Object
from componentbase.csi.client import DriverFailure, invoke
from componentbase.csi.pb import csi_pb2 as pb
from controllers.csidriver import plan as p
from controllers.csidriver.provisioner import TIMEOUT
from controllers.localpath import plan as shared
from controllers.localpath.plan import Settings
from controllers.mutationcache import MutationCache
from controllers.runtime import Context, Controller, TryAgain
from controllers.volumes.expander import wants_more
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES


class ResizerController(Controller):
    """The keys are claims. `driver` is the stub of the Controller service."""

    name: ClassVar[str] = "csi-resizer"

    def __init__(self, ctx: Context, settings: Settings, driver: Any, topology: pb.Topology) -> None:
        super().__init__(ctx, component=f"external-resizer {settings.provisioner}")
        self.settings, self.driver, self.topology = settings, driver, topology
        self.claims = MutationCache(self.watch(PERSISTENTVOLUMECLAIMS, self.enqueue))
        self.volumes = ctx.informers.informer(PERSISTENTVOLUMES)

    async def sync(self, key: str) -> float | None:
        claim = self.claims.get(key)
        if claim is None or not wants_more(claim) or not p.unfinished(claim):
            return None
        volume = self.volumes.store.get(str(o.spec(claim).get("volumeName")))
        if volume is None or not pv.refers_to(volume, claim) or not shared.is_ours(volume, self.settings):
            return None
        if self._can_reach(volume):
            await self._expand(claim, volume)
        return None

    def _can_reach(self, volume: PersistentVolume) -> bool:
        return p.is_at(volume, self.topology)

    async def _expand(self, claim: PersistentVolumeClaim, volume: PersistentVolume) -> None:
        now = o.format_time(self.clock.now())
        text = f"External resizer is resizing volume {o.name(volume)}"
        self.event(claim, PERSISTENTVOLUMECLAIMS, "Resizing", text)
        claim = await self._write(claim, p.resizing(claim, now))
        request = pb.ControllerExpandVolumeRequest(
            volume_id=o.spec(volume)["csi"]["volumeHandle"],
            capacity_range=pb.CapacityRange(required_bytes=pv.requested(claim).value()),
        )
        try:
            response = await invoke(self.driver, "ControllerExpandVolume", request, TIMEOUT)
        except DriverFailure as error:
            text = (
                f'resize volume "{o.name(volume)}" by resizer "{self.settings.provisioner}" failed: {error}'
            )
            self.warn(claim, PERSISTENTVOLUMECLAIMS, "VolumeResizeFailed", text)
            if error.final:
                await self._write(claim, p.infeasible(claim))
                return
            raise TryAgain(text) from error
        size = o.spec(claim)["resources"]["requests"]["storage"]
        await self.client.update(
            PERSISTENTVOLUMES, {**volume, "spec": {**o.spec(volume), "capacity": {"storage": size}}}
        )
        if response.node_expansion_required:
            await self._write(claim, p.left_to_node(claim, now))
            text = "Require file system resize of volume on node"
            self.event(claim, PERSISTENTVOLUMECLAIMS, "FileSystemResizeRequired", text)
        else:
            await self._write(claim, p.expanded(claim, size))
            self.event(claim, PERSISTENTVOLUMECLAIMS, "VolumeResizeSuccessful", "Resize volume succeeded")

    async def _write(self, claim: PersistentVolumeClaim, status: Object) -> PersistentVolumeClaim:
        return self.claims.wrote(await self.client.update_status(PERSISTENTVOLUMECLAIMS, claim, status))
