"""The step that expands a disk on this node: before a pod starts, and while it runs (KEP-556, KEP-1790).

A resizer outside the kubelet expands the volume itself, writes the new capacity into the PersistentVolume and
marks the claim: the node has to do the rest. The kubelet calls the driver and then writes the new capacity
into the claim's status. A local volume has no resizer: the administrator enlarges its device, if it has one,
and then the capacity of its PersistentVolume.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import PersistentVolumeClaim
from apimachinery.errors import StatusError
from apimachinery.objects import AnyObject, Object
from componentbase.clock import Clock
from componentbase.csi.client import DriverFailure
from componentbase.csi.volumes import State
from kubeclient.resources import GVR, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kubeclient.rest import RestClient
from kubelet.volumes.mounter import Mounter, PodVolume
from kubelet.volumes.states import Disk

PENDING, IN_PROGRESS, INFEASIBLE = "NodeResizePending", "NodeResizeInProgress", "NodeResizeInfeasible"
PENDING_CONDITION, ERROR_CONDITION = "FileSystemResizePending", "NodeResizeError"
RESIZE_CONDITIONS = (PENDING_CONDITION, ERROR_CONDITION, "Resizing", "ControllerResizeError")
NOT_REQUIRED = "volume.kubernetes.io/node-expansion-not-required"
INTERVAL = 10.0  # seconds between two checks of the claims of mounted volumes
RETRY = (5.0, 120.0)  # seconds until a failed expansion is repeated


def pending_size(volume: AnyObject, claim: AnyObject) -> str | None:
    """The size for which a claim waits, if it is a node's turn. `volume` is its PersistentVolume. Pure."""
    status = o.status(claim)
    capacity = _storage(o.spec(volume).get("capacity"))
    allocated = _storage(status.get("allocatedResources"))
    if stage := _storage(status.get("allocatedResourceStatuses")):
        # In all other stages, also after a failure for good, it is the resizer's turn.
        return (allocated or capacity) if stage in (PENDING, IN_PROGRESS) else None
    if o.condition_status(claim, PENDING_CONDITION) == "True":
        return capacity
    has_grown = 0 < _reported_size(claim) < _bytes(capacity)
    return capacity if has_grown and not allocated else None


def lags_behind(claim: AnyObject, size: int | None) -> bool:
    """True if another node has finished an expansion that this one needs too. Pure.

    `size` is what this node has reached, or None if that is not known.
    """
    is_shared = "ReadWriteMany" in (o.spec(claim).get("accessModes") or ())
    if not is_shared or NOT_REQUIRED in o.annotations_of(claim):
        return False
    if size is None:
        return bool(o.status(claim).get("allocatedResources"))  # only an expansion sets this
    return size < _reported_size(claim)


def _storage(resources: Mapping[str, Any] | None) -> str:
    return str((resources or {}).get("storage") or "")


def _bytes(size: str) -> int:
    return quantity.parse(size or "0").value()


def _reported_size(claim: AnyObject) -> int:
    return _bytes(_storage(o.status(claim).get("capacity")))


def _marked(claim: PersistentVolumeClaim, stage: str) -> Object:
    """The claim's status with the progress of its expansion."""
    stages = {**(o.status(claim).get("allocatedResourceStatuses") or {}), "storage": stage}
    return {**o.status(claim), "allocatedResourceStatuses": stages}


def _finished(claim: PersistentVolumeClaim, size: str) -> Object:
    """The claim's status after its expansion."""
    status: Object = {**o.status(claim)}
    status["capacity"] = {**(status.get("capacity") or {}), "storage": size}
    conditions = [each for each in status.get("conditions") or () if each["type"] not in RESIZE_CONDITIONS]
    stages = dict(status.get("allocatedResourceStatuses") or {})
    stages.pop("storage", None)
    for name, value in (("conditions", conditions), ("allocatedResourceStatuses", stages)):
        status.pop(name, None)
        if value:
            status[name] = value
    return status


def _failed(claim: PersistentVolumeClaim, size: str, error: DriverFailure, now: str) -> Object:
    """The claim's status after the driver has refused its expansion."""
    requested = _storage(o.dig(claim, "spec", "resources", "requests"))
    has_failed_before = o.condition_status(claim, ERROR_CONDITION) == "True"
    # The user tries another size. The resizer takes it up only when the node has given up this one.
    is_outdated = has_failed_before and _bytes(requested) != _bytes(size)
    status = _marked(claim, INFEASIBLE if error.final or is_outdated else IN_PROGRESS)
    condition = {
        "type": ERROR_CONDITION,
        "status": "True",
        "lastTransitionTime": now,
        "message": f"failed to expand pvc with {error}",
    }
    return {**status, "conditions": o.set_condition_once(status.get("conditions") or (), condition)}


@dataclass
class Expander:
    """Compares disks with their claims, and reports in the claims' status."""

    client: RestClient
    clock: Clock
    record_event: Callable[[Any, str, str, str], None]

    async def expand(
        self, disk: Disk, volume: PodVolume, mounter: Mounter, *, claim_is_fresh: bool = False
    ) -> None:
        """Expand a disk if it needs that. After an error, which it raises, `disk.expanded` is uncertain."""
        disk.expanded = State.UNCERTAIN
        if disk.size is None and not disk.is_reconstructed:
            disk.size = _reported_size(volume.backing.claim)
        claim = volume.backing.claim
        try:
            if (
                not claim_is_fresh
                or pending_size(volume.backing.volume, claim)
                or lags_behind(claim, disk.size)
            ):
                await self._expand(disk, volume, mounter)
        except DriverFailure as error:
            if not error.failed_precondition:
                raise
            # The driver expands no disk that is in use. The pod gets it as it is.
            disk.expanded = State.NO
        else:
            disk.expanded = State.YES

    async def _expand(self, disk: Disk, volume: PodVolume, mounter: Mounter) -> None:
        # The claim comes first: a resizer marks it only after it has written the PersistentVolume.
        claim = await self._read_again(PERSISTENTVOLUMECLAIMS, volume.backing.claim)
        persistent = await self._read_again(PERSISTENTVOLUMES, volume.backing.volume)
        if claim is None or persistent is None or o.uid(claim) != o.uid(volume.backing.claim):
            return
        if size := pending_size(persistent, claim):
            claim = await self._write(claim, _marked(claim, IN_PROGRESS))
            try:
                await mounter.expand(volume, _bytes(size))
            except OSError as error:
                await self._report_failure(volume, claim, size, error)
                raise
            disk.size = _bytes(size)
            await self._write(claim, _finished(claim, size))
            text = f'MountVolume.NodeExpandVolume succeeded for volume "{volume.backing.name}"'
            for subject in (volume.pod, _with_kind(claim)):
                self.record_event(subject, "Normal", "FileSystemResizeSuccessful", text)
            return
        if lags_behind(claim, disk.size):
            await mounter.expand(volume, _reported_size(claim))
        disk.size = _reported_size(claim)

    async def _report_failure(
        self, volume: PodVolume, claim: PersistentVolumeClaim, size: str, error: OSError
    ) -> None:
        if isinstance(error, DriverFailure) and not error.uncertain:
            await self._write(claim, _failed(claim, size, error, o.format_time(self.clock.now())))
        text = f'NodeExpandVolume failed for volume "{volume.backing.name}" : {error}'
        self.record_event(_with_kind(claim), "Warning", "VolumeResizeFailed", text)

    async def _read_again[ObjectT: AnyObject](self, gvr: GVR[ObjectT], old: AnyObject) -> ObjectT | None:
        """An object as it is now; None if it is gone, or if this node has no pod left that uses it."""
        try:
            return await self.client.get(gvr, o.name(old), o.namespace(old) or None)
        except StatusError as error:
            if error.code in (403, 404):
                return None
            raise

    async def _write(self, claim: PersistentVolumeClaim, status: Object) -> PersistentVolumeClaim:
        """Write the claim's status. A change by someone else in between is an error."""
        if status == o.status(claim):
            return claim
        new = o.with_status(claim, status)
        return await self.client.update(PERSISTENTVOLUMECLAIMS, new, subresource="status")


def _with_kind(claim: PersistentVolumeClaim) -> Object:
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **claim}
