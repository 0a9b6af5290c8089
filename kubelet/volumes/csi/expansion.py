"""Finishes the expansion of volumes while pods use them (KEP-556, KEP-1790).

A resizer outside the kubelet expands the volume itself, writes the new capacity into the PersistentVolume and
marks the claim: the node has to do the rest. The kubelet calls the driver and then writes the new capacity
into the claim's status.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.csi.client import DriverFailure
from componentbase.csi.pb import csi_pb2 as pb
from kubeclient.resources import GVR, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kubeclient.rest import RestClient
from kubelet.objects.source import Objects
from kubelet.volumes.csi import model
from kubelet.volumes.csi.model import Ability
from kubelet.volumes.csi.records import PUBLISHED, Record
from kubelet.volumes.csi.volumes import CsiVolumes, Tell

log = logging.getLogger(__name__)

PENDING, BUSY, IMPOSSIBLE = "NodeResizePending", "NodeResizeInProgress", "NodeResizeInfeasible"
CONDITION = "FileSystemResizePending"
LOOK = 10.0  # seconds between two looks at the claims of mounted volumes
RETRY = (5.0, 300.0)  # seconds until a failed expansion is repeated


def waits_for_node(claim: Object) -> bool:
    """True if a resizer has left the rest of an expansion to the node."""
    status = o.status(claim)
    stage = (status.get("allocatedResourceStatuses") or {}).get("storage")
    if stage == IMPOSSIBLE:  # until someone changes the requested size
        return False
    return stage in (PENDING, BUSY) or o.condition_status(claim, CONDITION) == "True"


def finished(claim: Object, capacity: str) -> Object:
    """The claim's status after its expansion."""
    status = {**o.status(claim), "capacity": {**(o.status(claim).get("capacity") or {}), "storage": capacity}}
    left = [each for each in status.get("conditions") or () if each["type"] not in (CONDITION, "Resizing")]
    stages = {k: v for k, v in (status.get("allocatedResourceStatuses") or {}).items() if k != "storage"}
    for name, value in (("conditions", left), ("allocatedResourceStatuses", stages)):
        status.pop(name, None)
        if value:
            status[name] = value
    return status


def marked(claim: Object, stage: str) -> Object:
    """The claim's status with the progress of its expansion."""
    stages = {**(o.status(claim).get("allocatedResourceStatuses") or {}), "storage": stage}
    return {**o.status(claim), "allocatedResourceStatuses": stages}


class Expansion:
    """Looks at the claims of all mounted volumes. `tell` records an event."""

    def __init__(
        self, client: RestClient, objects: Objects, volumes: CsiVolumes, clock: Clock, tell: Tell
    ) -> None:
        self._client, self._objects, self._volumes = client, objects, volumes
        self._clock, self._tell = clock, tell
        self._later: dict[str, tuple[float, Backoff]] = {}  # volumes whose expansion has failed

    async def once(self) -> None:
        """Expand what is waiting. One failure does not delay the other volumes."""
        found = await asyncio.to_thread(self._volumes.records.of_pods)
        mounted = {record.name: (uid, record) for uid, record in found if not record.inline}
        for name in set(self._later) - set(mounted):
            del self._later[name]
        now = self._clock.monotonic()
        due = [
            each for name, each in mounted.items() if name not in self._later or self._later[name][0] <= now
        ]
        await asyncio.gather(*(self._guarded(uid, record) for uid, record in due))

    async def _guarded(self, uid: str, record: Record) -> None:
        try:
            await self._look(uid, record)
            self._later.pop(record.name, None)
        except Exception as error:
            _, backoff = self._later.get(record.name, (0.0, Backoff(*RETRY)))
            self._later[record.name] = (self._clock.monotonic() + backoff.next(), backoff)
            log.warning("volume not expanded: %s", error, extra={"volume": record.name})

    async def _look(self, uid: str, record: Record) -> None:
        cached = await self._objects.volume(record.name)
        ref = o.spec(cached or {}).get("claimRef")
        if not ref:
            return
        claim = await self._read(PERSISTENTVOLUMECLAIMS, ref["name"], ref["namespace"])
        if claim is None or o.uid(claim) != ref.get("uid") or not waits_for_node(claim):
            return
        volume = await self._read(PERSISTENTVOLUMES, record.name)
        if volume is None:
            return
        capacity = str(volume["spec"]["capacity"]["storage"])
        claim = await self._write(claim, marked(claim, BUSY))
        try:
            await self._expand(uid, record, volume, quantity.parse(capacity).value())
        except DriverFailure as error:
            await self._write(claim, marked(claim, IMPOSSIBLE if error.final else PENDING))
            text = f'NodeExpandVolume failed for volume "{record.name}" : {error}'
            self._tell(_with_kind(claim), "Warning", "VolumeResizeFailed", text)
            raise
        await self._write(claim, finished(claim, capacity))
        text = f'MountVolume.NodeExpandVolume succeeded for volume "{record.name}"'
        self._tell(_with_kind(claim), "Normal", "FileSystemResizeSuccessful", text)

    async def _read(self, gvr: GVR, name: str, namespace: str | None = None) -> Object | None:
        """An object; None if it is gone, or if this node has no pod left that uses it."""
        try:
            return await self._client.get(gvr, name, namespace)
        except StatusError as error:
            if error.code in (403, 404):
                return None
            raise

    async def _write(self, claim: Object, status: Object) -> Object:
        """Write the claim's status. A change by someone else in between is an error."""
        if status == o.status(claim):
            return claim
        new = o.with_status(claim, status)
        return await self._client.update(PERSISTENTVOLUMECLAIMS, new, subresource="status")

    async def _expand(self, uid: str, record: Record, volume: Mapping[str, Any], size: int) -> None:
        """Call the driver, if it has a part in expansions. Raises `DriverFailure`, `VolumeError`."""
        driver = self._volumes.drivers.get(record.driver)
        if Ability.EXPAND_VOLUME not in driver.abilities:
            return
        wanted = model.persistent(volume)
        async with self._volumes.lock(record.driver, record.handle):
            request = pb.NodeExpandVolumeRequest(
                volume_id=record.handle,
                volume_path=str(self._volumes.records.published(uid, record.name) / PUBLISHED),
                capacity_range=pb.CapacityRange(required_bytes=size),
                staging_target_path=self._volumes.staging_path(driver, record.handle, inline=False),
                volume_capability=model.capability(wanted, driver.abilities),
                secrets=await self._volumes.secrets(wanted, "expand"),
            )
            await driver.call("NodeExpandVolume", request)


def _with_kind(claim: Object) -> Object:
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **claim}
