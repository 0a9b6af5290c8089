"""The parts of the kubelet that serve CSI volumes, and their loops."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from componentbase.clock import Clock
from componentbase.tasks import Background, forever
from kubeclient.rest import RestClient
from kubelet.objects.source import Objects
from kubelet.volumes.csi.attachments import Attachments
from kubelet.volumes.csi.records import Records
from kubelet.volumes.csi.registration import Drivers
from kubelet.volumes.csi.volumes import CsiVolumes

SWEEP = 60.0  # seconds between two searches for volumes that were left staged


class CsiService:
    """CSI on one node. `node` returns the Node as last seen, `report` writes its status."""

    def __init__(
        self,
        root: Path,
        name: str,
        client: RestClient,
        objects: Objects,
        clock: Clock,
        node: Callable[[], Mapping[str, Any]],
        report: Callable[[], Awaitable[None]],
        tasks: Background,
        *,
        controller_attaches: bool,
    ) -> None:
        self._clock = clock
        self.drivers = Drivers(client, objects, clock, node)
        self.attachments = Attachments(client, clock, name, report, controller_attaches)
        records = Records(root, name)
        self.volumes = CsiVolumes(records, self.drivers, self.attachments, objects, clock, tasks)

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.drivers.run(), name="csi-node")
            sweep = forever("staged volumes", self.volumes.sweep, SWEEP, clock=self._clock)
            group.create_task(sweep, name="staged-volumes")
