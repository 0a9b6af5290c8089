"""Finishes the expansion of volumes while pods use them (KEP-556, KEP-1790).

A resizer outside the kubelet expands the volume itself, writes the new capacity into the PersistentVolume and
marks the claim: the node has to do the rest. The kubelet calls the driver and then writes the new capacity
into the claim's status. A local volume has no resizer: the administrator enlarges its device, if it has one,
and then the capacity of its PersistentVolume.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import PersistentVolume, PersistentVolumeClaim
from apimachinery.errors import StatusError
from apimachinery.objects import Object, ObjectT
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.csi.client import DriverFailure
from componentbase.tasks import forever
from kubeclient.resources import GVR, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kubeclient.rest import RestClient
from kubelet.objects.source import Objects

log = logging.getLogger(__name__)

RecordEvent = Callable[[Any, str, str, str], None]
Grow = Callable[[Mapping[str, Any], int], Awaitable[None]]
"""Does the node's part for a PersistentVolume and its new size. Raises `VolumeError`, OSError."""
Mounted = Callable[[], Awaitable[Mapping[str, Grow]]]
PENDING, BUSY, IMPOSSIBLE = "NodeResizePending", "NodeResizeInProgress", "NodeResizeInfeasible"
CONDITION = "FileSystemResizePending"
INTERVAL = 10.0  # seconds between two checks of the claims of mounted volumes
RETRY = (5.0, 300.0)  # seconds until a failed expansion is repeated


def waits_for_node(claim: PersistentVolumeClaim) -> bool:
    """True if a resizer has left the rest of an expansion to the node."""
    status = o.status(claim)
    stage = (status.get("allocatedResourceStatuses") or {}).get("storage")
    if stage == IMPOSSIBLE:  # until someone changes the requested size
        return False
    return stage in (PENDING, BUSY) or o.condition_status(claim, CONDITION) == "True"


def has_grown(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """True if a volume is larger than its claim's status says."""
    sizes = [(part.get("capacity") or {}).get("storage") for part in (o.spec(volume), o.status(claim))]
    return None not in sizes and quantity.parse(str(sizes[1])) < quantity.parse(str(sizes[0]))


def finished(claim: PersistentVolumeClaim, capacity: str) -> Object:
    """The claim's status after its expansion."""
    status: Object = {
        **o.status(claim),
        "capacity": {**(o.status(claim).get("capacity") or {}), "storage": capacity},
    }
    left = [each for each in status.get("conditions") or () if each["type"] not in (CONDITION, "Resizing")]
    stages = {k: v for k, v in (status.get("allocatedResourceStatuses") or {}).items() if k != "storage"}
    for name, value in (("conditions", left), ("allocatedResourceStatuses", stages)):
        status.pop(name, None)
        if value:
            status[name] = value
    return status


def marked(claim: PersistentVolumeClaim, stage: str) -> Object:
    """The claim's status with the progress of its expansion."""
    stages = {**(o.status(claim).get("allocatedResourceStatuses") or {}), "storage": stage}
    return {**o.status(claim), "allocatedResourceStatuses": stages}


class Expansion:
    """Checks the claims of the volumes that `mounted` names. `record` records an event."""

    def __init__(
        self, client: RestClient, objects: Objects, mounted: Mounted, clock: Clock, record_event: RecordEvent
    ) -> None:
        self._client, self._objects, self._mounted = client, objects, mounted
        self._clock, self._record_event = clock, record_event
        self._later: dict[str, tuple[float, Backoff]] = {}  # volumes whose expansion has failed

    async def run(self) -> None:
        """Run until cancelled."""
        await forever("expansion of volumes", self.once, INTERVAL, clock=self._clock)

    async def once(self) -> None:
        """Expand what is waiting. One failure does not delay the other volumes."""
        mounted = await self._mounted()
        for name in set(self._later) - set(mounted):
            del self._later[name]
        now = self._clock.monotonic()
        due = [name for name in mounted if name not in self._later or self._later[name][0] <= now]
        await asyncio.gather(*(self._guarded(name, mounted[name]) for name in due))

    async def _guarded(self, name: str, grow: Grow) -> None:
        try:
            await self._check(name, grow)
            self._later.pop(name, None)
        except Exception as error:
            _, backoff = self._later.get(name, (0.0, Backoff(*RETRY)))
            self._later[name] = (self._clock.monotonic() + backoff.next(), backoff)
            log.warning("volume not expanded: %s", error, extra={"volume": name})

    async def _check(self, name: str, grow: Grow) -> None:
        cached = await self._objects.volume(name)
        ref = o.spec(cached or {}).get("claimRef")
        if not ref:
            return
        claim = await self._read(PERSISTENTVOLUMECLAIMS, ref["name"], ref["namespace"])
        if claim is None or o.uid(claim) != ref.get("uid"):
            return
        if not waits_for_node(claim) and "local" not in o.spec(cached or {}):
            return
        volume = await self._read(PERSISTENTVOLUMES, name)
        if volume is None or not (waits_for_node(claim) or has_grown(volume, claim)):
            return
        capacity = str(volume["spec"]["capacity"]["storage"])
        claim = await self._write(claim, marked(claim, BUSY))
        try:
            await grow(volume, quantity.parse(capacity).value())
        except OSError as error:
            final = isinstance(error, DriverFailure) and error.final
            await self._write(claim, marked(claim, IMPOSSIBLE if final else PENDING))
            text = f'NodeExpandVolume failed for volume "{name}" : {error}'
            self._record_event(_with_kind(claim), "Warning", "VolumeResizeFailed", text)
            raise
        await self._write(claim, finished(claim, capacity))
        text = f'MountVolume.NodeExpandVolume succeeded for volume "{name}"'
        self._record_event(_with_kind(claim), "Normal", "FileSystemResizeSuccessful", text)

    async def _read(self, gvr: GVR[ObjectT], name: str, namespace: str | None = None) -> ObjectT | None:
        """An object; None if it is gone, or if this node has no pod left that uses it."""
        try:
            return await self._client.get(gvr, name, namespace)
        except StatusError as error:
            if error.code in (403, 404):
                return None
            raise

    async def _write(self, claim: PersistentVolumeClaim, status: Object) -> PersistentVolumeClaim:
        """Write the claim's status. A change by someone else in between is an error."""
        if status == o.status(claim):
            return claim
        new = o.with_status(claim, status)
        return await self._client.update(PERSISTENTVOLUMECLAIMS, new, subresource="status")


def _with_kind(claim: PersistentVolumeClaim) -> Object:
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **claim}
