"""Waits until a disk is attached to this node.

The attach/detach controller and the kubelet talk through the Node's status. The kubelet lists the disks that
it uses (`volumesInUse`) before it mounts them, so that they stay attached. The controller lists those that
are attached (`volumesAttached`), and takes a disk off that list before it detaches it. So a disk is safe to
mount if one version of the Node has it in both lists.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field

from apimachinery import objects as o
from apimachinery.api import VolumeAttachment
from apimachinery.errors import StatusError
from componentbase.clock import Clock
from componentbase.csi.volumes import CSI, attachment_name, plugin_of
from kubeclient.resources import NODES, VOLUMEATTACHMENTS
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.objects.payload import AttachLimitExceeded, VolumeError

POLL = 0.5  # seconds between two reads of the Node
LONGEST = 120.0  # seconds until the pod gets an event
RESOURCE_EXHAUSTED = 8  # the status code of gRPC


@dataclass(frozen=True, slots=True)
class Attachment:
    """The uid of a VolumeAttachment, and the attacher's data for the driver. It is empty if there is none."""

    uid: str = ""
    publish_context: Mapping[str, str] = field(default_factory=dict)


@dataclass
class Attachments:
    """The attachments of the node `node`. `report` writes its status."""

    client: RestClient
    clock: Clock
    node: str
    report: Callable[[], Awaitable[None]]
    controller_attaches: bool

    async def wait(self, disk: str, volume_name: str, *, stop_if_full: bool = False) -> Attachment:
        """Wait until a disk can be mounted. Raises `VolumeError`.

        With `stop_if_full`, it raises `AttachLimitExceeded` when the attacher reports a full node.
        """
        if not self.controller_attaches:
            raise VolumeError(
                "volumes that need attaching are not supported with enableControllerAttachDetach: false"
            )
        try:
            async with asyncio.timeout(LONGEST):
                while (attachment := await self._find(disk)) is None:
                    if stop_if_full:
                        await self._raise_if_full(disk)
                    await self.clock.sleep(POLL)
        except TimeoutError as error:
            raise VolumeError(f"timed out waiting for volume {volume_name} to be attached") from error
        except (StatusError, ConnectionFailed) as error:
            raise VolumeError(f"attachment of volume {volume_name} not read: {error}") from error
        return attachment

    async def _find(self, disk: str) -> Attachment | None:
        if not await self._is_in_both_lists(disk):
            return None
        if plugin_of(disk) != CSI:
            return Attachment()
        found = await self._read(disk)
        if not o.status(found).get("attached") or o.is_terminating(found):
            return None
        return Attachment(o.uid(found), o.status(found).get("attachmentMetadata") or {})

    async def _is_in_both_lists(self, disk: str) -> bool:
        # Not from a cache: an older Node could show the disk although it is being detached.
        status = o.status(await self.client.get(NODES, self.node))
        if disk not in (status.get("volumesInUse") or ()):
            await self.report()
            status = o.status(await self.client.get(NODES, self.node))
        attached = [each["name"] for each in status.get("volumesAttached") or ()]
        return disk in attached and disk in (status.get("volumesInUse") or ())

    async def _raise_if_full(self, disk: str) -> None:
        error = o.status(await self._read(disk)).get("attachError") or {}
        if error.get("errorCode") == RESOURCE_EXHAUSTED:
            raise AttachLimitExceeded("Node has reached its volume attachment limit, rejecting pod")

    async def _read(self, disk: str) -> VolumeAttachment:
        try:
            return await self.client.get(VOLUMEATTACHMENTS, attachment_name(disk, self.node))
        except StatusError as error:
            if error.code in (403, 404):  # a node may read an attachment only once it exists
                return {}
            raise
