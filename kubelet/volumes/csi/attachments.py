"""Waits until a volume is attached to this node.

The attach-detach controller and the kubelet talk through the Node's status. The kubelet lists the volumes
that it uses (`volumesInUse`) before it mounts them, so that they stay attached. The controller lists those
that are attached (`volumesAttached`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable

from apimachinery import objects as o
from apimachinery.api import VolumeAttachmentStatus
from apimachinery.errors import StatusError
from componentbase.clock import Clock
from kubeclient.resources import NODES, VOLUMEATTACHMENTS
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.objects.payload import AttachLimitExceeded, VolumeError
from kubelet.volumes.csi.model import CsiVolume, attachment_name

log = logging.getLogger(__name__)

POLL = 0.5  # seconds between two reads of the Node
LONGEST = 120.0  # seconds until the pod gets an event
RESOURCE_EXHAUSTED = 8  # the status code of gRPC
Key = tuple[str, str]
"""The uid of a pod and the name of a volume."""


class Attachments:
    """The volumes of this node that need attaching. `report` writes the Node's status."""

    def __init__(
        self,
        client: RestClient,
        clock: Clock,
        node: str,
        report: Callable[[], Awaitable[None]],
        managed: bool,
    ) -> None:
        self._client, self._clock, self._node, self._report = client, clock, node, report
        self._managed = managed
        self._used: dict[Key, str] = {}

    def in_use(self) -> list[str]:
        """The names for `status.volumesInUse`."""
        return sorted(set(self._used.values()))

    def restore(self, used: Iterable[tuple[Key, str]]) -> None:
        """Add the volumes that an earlier kubelet mounted."""
        self._used.update(used)

    async def until_attached(self, uid: str, name: str, unique_name: str, attachment: str = "") -> None:
        """Wait until the Node's status lists the PersistentVolume `name`. Raises `VolumeError`.

        With the name of its VolumeAttachment, it stops waiting when the attacher reports a full node.
        """
        if not self._managed:
            raise VolumeError(
                "volumes that need attaching are not supported with enableControllerAttachDetach: false"
            )
        self._used[uid, name] = unique_name
        try:
            async with asyncio.timeout(LONGEST):
                while not await self._is_attached(unique_name):
                    if attachment and await self._is_exhausted(attachment):
                        raise AttachLimitExceeded(
                            "Node has reached its volume attachment limit, rejecting pod"
                        )
                    await self._clock.sleep(POLL)
        except TimeoutError as error:
            raise VolumeError(f"timed out waiting for volume {name} to be attached") from error
        except (StatusError, ConnectionFailed) as error:
            raise VolumeError(f"attachment of volume {name} not read: {error}") from error

    async def wait(self, uid: str, volume: CsiVolume, *, limited: bool) -> dict[str, str]:
        """Wait until a CSI volume is attached. Returns the attacher's data for the driver (publish context).

        Raises `VolumeError`; if the driver's limit of volumes can change (`limited`), `AttachLimitExceeded`.
        """
        name = attachment_name(volume, self._node)
        await self.until_attached(uid, volume.name, volume.unique_name, name if limited else "")
        try:
            found = await self._client.get(VOLUMEATTACHMENTS, name)
        except (StatusError, ConnectionFailed, TimeoutError) as error:
            raise VolumeError(f"attachment of volume {volume.name} not read: {error}") from error
        status: VolumeAttachmentStatus = found.get("status") or {}
        if not status.get("attached") or found["metadata"].get("deletionTimestamp"):
            raise VolumeError(f"volume attachment {name} is not attached")
        return dict(status.get("attachmentMetadata") or {})

    async def _is_attached(self, unique_name: str) -> bool:
        # Not from a cache: an older Node could show the volume although it is being detached.
        status = o.status(await self._client.get(NODES, self._node))
        if unique_name not in (status.get("volumesInUse") or ()):
            await self._report()
            status = o.status(await self._client.get(NODES, self._node))
        attached = status.get("volumesAttached") or ()
        return any(each["name"] == unique_name for each in attached)

    async def _is_exhausted(self, attachment: str) -> bool:
        try:
            status = (await self._client.get(VOLUMEATTACHMENTS, attachment)).get("status") or {}
        except StatusError as error:
            if error.code in (403, 404):  # a node may read an attachment only once it exists
                return False
            raise
        return bool((status.get("attachError") or {}).get("errorCode") == RESOURCE_EXHAUSTED)

    async def release(self, uid: str) -> None:
        """The volumes of a pod are unmounted: they may be detached."""
        gone = [key for key in self._used if key[0] == uid]
        if not gone:
            return
        for key in gone:
            del self._used[key]
        try:
            await self._report()
        except Exception as error:  # the next regular report does it
            log.warning("volumes not in use any more, but not reported: %s", error)
