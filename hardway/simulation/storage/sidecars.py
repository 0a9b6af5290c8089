"""The simulated CSI driver's sidecars: external-provisioner, external-attacher and external-resizer.

The provisioner and the resizer come from `controllers/csidriver`. There each instance serves one node,
whereas here one instance serves all nodes.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import Any, ClassVar

from apimachinery import objects as o
from apimachinery.api import PersistentVolume, PersistentVolumeClaim, VolumeAttachment
from apimachinery.objects import AnyObject, Object
from apimachinery.persistentvolumes import SELECTED_NODE
from componentbase.csi.client import DriverFailure, invoke
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.pb import csi_pb2_grpc as stubs
from controllers.csidriver.provisioner import TIMEOUT, ProvisionerController
from controllers.csidriver.resizer import ResizerController
from controllers.localpath.plan import Settings
from controllers.runtime import Context, Controller, Runnable, TryAgain, ignore_not_found
from hardway.simulation.storage.disks import Mode
from hardway.simulation.storage.driver import ATTACH, DETACH, SimulatedDriver
from hardway.simulation.storage.objects import ATTACHER_FINALIZER, DRIVER
from kubeclient.informer import Informer
from kubeclient.resources import GVR, PERSISTENTVOLUMES, VOLUMEATTACHMENTS

SETTINGS = Settings(provisioner=DRIVER)
RETRY = 1.0  # seconds before the attacher retries a failed call


def builders(driver: SimulatedDriver) -> list[Callable[[Context], Runnable]]:
    """Return the factory functions of the three sidecars, for use with `run_controllers`."""
    generated: Any = stubs  # the generated stubs have no types
    service = generated.ControllerStub(driver.channel())
    places = {node: pb.Topology(segments=driver.topology_of(node)) for node in driver.zones}
    return [
        lambda ctx: Provisioner(ctx, service, places),
        lambda ctx: Attacher(ctx, service),
        lambda ctx: Resizer(ctx, SETTINGS, service, pb.Topology()),
    ]


def _volume_of(attachment: VolumeAttachment) -> str:
    return attachment["spec"]["source"].get("persistentVolumeName", "")


def _attachments_of(volume: str, attachments: Informer[VolumeAttachment]) -> list[VolumeAttachment]:
    return [each for each in attachments.store.list() if _volume_of(each) == volume]


class Provisioner(ProvisionerController):
    """The external-provisioner for the simulated driver. `places` maps each node to its topology."""

    def __init__(self, ctx: Context, service: Any, places: dict[str, pb.Topology]) -> None:
        self._places = places
        super().__init__(ctx, SETTINGS, service, "", pb.Topology())
        self._attachments = self.watch(VOLUMEATTACHMENTS, lambda each: self.queue.add(_volume_of(each)))

    def _topology_for(self, claim: PersistentVolumeClaim) -> pb.Topology | None:
        if node := o.annotations_of(claim).get(SELECTED_NODE):
            return self._places.get(node)
        storage_class = self.classes.store.get(claim["spec"].get("storageClassName") or "") or {}
        if storage_class.get("volumeBindingMode") == "WaitForFirstConsumer":
            return None
        places = list(self._places.values())
        return places[zlib.crc32(o.key(claim).encode()) % len(places)]

    def _may_delete(self, volume: PersistentVolume) -> bool:
        return not _attachments_of(o.name(volume), self._attachments)


class Resizer(ResizerController):
    def _can_reach(self, volume: PersistentVolume) -> bool:
        return True


class Attacher(Controller):
    """The external-attacher for the simulated driver, whose work queue is keyed by PersistentVolume name.

    Finalizers keep a volume and its VolumeAttachments from being removed until the volume is detached.
    """

    name: ClassVar[str] = "csi-attacher"

    def __init__(self, ctx: Context, service: Any) -> None:
        super().__init__(ctx, workers=10)
        self._service = service
        self._volumes = self.watch(PERSISTENTVOLUMES, self.enqueue)
        self._attachments = self.watch(VOLUMEATTACHMENTS, lambda each: self.queue.add(_volume_of(each)))

    async def sync(self, key: str) -> float | None:
        attachments = _attachments_of(key, self._attachments)
        volume = self._volumes.store.get(key)
        if volume is not None and o.is_terminating(volume) and not attachments:
            await self._set_finalizer(PERSISTENTVOLUMES, volume, present=False)
        successes = [await self._sync_attachment(each) for each in attachments if _needs_work(each)]
        return None if all(successes) else RETRY

    async def _sync_attachment(self, cached: VolumeAttachment) -> bool:
        """Attach or detach the disk of one VolumeAttachment, and return False if the driver call failed."""
        # The cache may not have our last write yet, and repeating a call too late would undo a later one.
        attachment = await ignore_not_found(self.client.get(VOLUMEATTACHMENTS, o.name(cached)))
        if attachment is None or not _needs_work(attachment):
            return True
        is_detach = o.is_terminating(attachment)
        try:
            await (self._detach(attachment) if is_detach else self._attach(attachment))
        except DriverFailure as error:
            field = "detachError" if is_detach else "attachError"
            await self._patch_status(attachment, {field: {"message": str(error)}})
            return False
        return True

    async def _attach(self, attachment: VolumeAttachment) -> None:
        volume = self._volumes.store.get(_volume_of(attachment))
        if volume is None or o.is_terminating(volume):
            raise TryAgain(f"the PersistentVolume {_volume_of(attachment)} is missing or terminating")
        await self._set_finalizer(PERSISTENTVOLUMES, volume, present=True)
        await self._set_finalizer(VOLUMEATTACHMENTS, attachment, present=True)
        request = pb.ControllerPublishVolumeRequest(
            volume_id=volume["spec"]["csi"]["volumeHandle"],
            node_id=attachment["spec"]["nodeName"],
            volume_capability=pb.VolumeCapability(access_mode=Mode(mode=_access_mode(volume))),
        )
        response = await invoke(self._service, ATTACH, request, TIMEOUT)
        status = {"attached": True, "attachmentMetadata": dict(response.publish_context), "attachError": None}
        await self._patch_status(attachment, status)

    async def _detach(self, attachment: VolumeAttachment) -> None:
        # This works even if the volume was force-deleted, because a provisioned disk has the volume's name.
        name = _volume_of(attachment)
        handle = o.dig(self._volumes.store.get(name), "spec", "csi", "volumeHandle") or name
        request = pb.ControllerUnpublishVolumeRequest(
            volume_id=handle, node_id=attachment["spec"]["nodeName"]
        )
        await invoke(self._service, DETACH, request, TIMEOUT)
        await self._set_finalizer(VOLUMEATTACHMENTS, attachment, present=False)

    async def _set_finalizer(self, resource: GVR, obj: AnyObject, *, present: bool) -> None:
        if (ATTACHER_FINALIZER in o.finalizers(obj)) == present:
            return
        finalizers = [name for name in o.finalizers(obj) if name != ATTACHER_FINALIZER]
        if present:
            finalizers.append(ATTACHER_FINALIZER)
        metadata = {"finalizers": finalizers, "resourceVersion": obj["metadata"]["resourceVersion"]}
        await self.client.patch(resource, o.name(obj), {"metadata": metadata})

    async def _patch_status(self, attachment: VolumeAttachment, status: Object) -> None:
        patch = {"metadata": {"uid": o.uid(attachment)}, "status": status}
        await self.client.patch(VOLUMEATTACHMENTS, o.name(attachment), patch, subresource="status")


def _needs_work(attachment: VolumeAttachment) -> bool:
    if attachment["spec"]["attacher"] != DRIVER:
        return False
    if o.is_terminating(attachment):
        return ATTACHER_FINALIZER in o.finalizers(attachment)
    return not o.status(attachment).get("attached")


def _access_mode(volume: PersistentVolume) -> Mode.Mode:
    modes = volume["spec"]["accessModes"]
    if "ReadWriteMany" in modes:
        return Mode.MULTI_NODE_MULTI_WRITER
    return Mode.MULTI_NODE_READER_ONLY if "ReadOnlyMany" in modes else Mode.SINGLE_NODE_WRITER
