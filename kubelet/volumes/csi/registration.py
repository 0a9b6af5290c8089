"""The CSI drivers that the plugin manager has found. They are published in the Node and its CSINode.

A CSIDriver with `nodeAllocatableUpdatePeriodSeconds` has its limit of volumes read again (KEP-4876).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery import objects as o
from apimachinery.errors import StatusError
from componentbase.clock import Clock
from componentbase.csi.client import DriverFailure
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.pb import registration_pb2 as rpb
from componentbase.tasks import forever
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import CSINODES, NODES
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.objects.owners import with_present_owner
from kubelet.objects.payload import VolumeError
from kubelet.objects.source import Objects
from kubelet.volumes.csi import model
from kubelet.volumes.csi.csinode import drivers_of, listed, new_csi_node, node_patch, renamed
from kubelet.volumes.csi.driver import Driver

log = logging.getLogger(__name__)

PERIOD = 1.0  # seconds between two passes
CHECK = 60.0  # seconds after which the CSINode is compared again
REVIEW = 10.0  # seconds between two reads of a CSIDriver without an update period; the API's shortest period


@dataclass(slots=True)
class Plugin:
    """A registered driver."""

    driver: Driver
    info: pb.NodeGetInfoResponse
    recount_at: float = 0.0


class Drivers:
    """The registered drivers. `node` returns the Node as last seen, empty before its registration."""

    def __init__(
        self, client: RestClient, objects: Objects, clock: Clock, node: Callable[[], Mapping[str, Any]]
    ) -> None:
        self._client = client
        self._clock = clock
        self._node = node
        self._objects = objects
        self._plugins: dict[Path, Plugin] = {}
        self._gone: set[str] = set()
        self._check_at = 0.0
        self._checked_node_uid = ""
        self._publishing = asyncio.Lock()

    def get(self, name: str) -> Driver:
        """Return a registered driver. Raises `VolumeError`."""
        for plugin in reversed(self._plugins.values()):
            if plugin.driver.name == name:
                return plugin.driver
        raise VolumeError(f"driver name {name} not found in the list of registered CSI drivers")

    async def recount(self, name: str) -> None:
        """Read a driver's limit of volumes again, and publish it. After a failure the old limit stays."""
        try:
            limit = (await self.get(name).introduce()).max_volumes_per_node
            if (info := self._infos().get(name)) and info.max_volumes_per_node != limit:
                info.max_volumes_per_node, self._check_at = limit, 0.0
                await self._publish({})
        except (VolumeError, DriverFailure, StatusError, ConnectionFailed, TimeoutError) as error:
            log.warning("limit of volumes not updated: %s", error, extra={"driver": name})

    async def _recount_if_due(self, plugin: Plugin, now: float) -> None:
        if now < plugin.recount_at:
            return
        first, plugin.recount_at = not plugin.recount_at, now + REVIEW
        period = model.rules_of(await self._objects.csi_driver(plugin.driver.name)).get(model.UPDATE_PERIOD)
        if period:
            plugin.recount_at = now + period
            if not first:
                await self.recount(plugin.driver.name)

    async def run(self) -> None:
        """Keep the API up to date until cancelled."""
        await forever("CSINode", self._update_if_due, PERIOD, on_beat=True, clock=self._clock)

    async def _update_if_due(self) -> None:
        if not self._node():
            return
        now = self._clock.monotonic()
        node_uid = o.uid(self._node())
        has_lost_driver = bool(self._gone - self._infos().keys())
        # A Node that was deleted and registered again lacks the drivers' ids and labels.
        if now >= self._check_at or has_lost_driver or node_uid != self._checked_node_uid:
            await self._publish({})
            self._check_at = now + CHECK
            self._checked_node_uid = node_uid
        for plugin in list(self._plugins.values()):
            await self._recount_if_due(plugin, now)

    async def deregister(self, socket: Path) -> None:
        driver = self._plugins.pop(socket).driver
        log.info("CSI driver deregistered", extra={"driver": driver.name})
        self._gone.add(driver.name)
        await driver.close()

    async def register(self, about: rpb.PluginInfo, socket: Path) -> None:
        """Ask a new driver about this node, and record it as a driver of the node."""
        check(about)
        driver = Driver(about.name, about.endpoint or str(socket))
        try:
            info = await driver.introduce()
            await self._publish({about.name: info})
        except BaseException:
            await driver.close()
            raise
        self._plugins[socket] = Plugin(driver, info)
        log.info("CSI driver registered", extra={"driver": about.name, "node_id": info.node_id})

    async def _publish(self, fresh: Mapping[str, pb.NodeGetInfoResponse]) -> None:
        """Write all drivers to the Node and its CSINode. Raises the client's errors, `TopologyConflict`."""
        async with self._publishing:
            await self._write({**self._infos(), **fresh})

    def _infos(self) -> dict[str, pb.NodeGetInfoResponse]:
        return {plugin.driver.name: plugin.info for plugin in self._plugins.values()}

    async def _write(self, present: Mapping[str, pb.NodeGetInfoResponse]) -> None:
        gone = self._gone - set(present)
        node = await self._client.get(NODES, self._node()["metadata"]["name"])
        if patch := node_patch(node, present, gone):
            await self._client.patch(NODES, node["metadata"]["name"], patch)
        found = await ignore_not_found(self._client.get(CSINODES, o.name(node)))
        csi_node = found or await self._client.create(CSINODES, new_csi_node(node))
        if adopted := with_present_owner(csi_node, node):
            csi_node = await self._client.update(CSINODES, adopted)
        if changed := renamed(csi_node, present):
            kept = listed(csi_node, {}, changed)
            csi_node = await self._client.update(CSINODES, {**csi_node, "spec": {"drivers": kept}})
        drivers = listed(csi_node, present, gone)
        if drivers != drivers_of(csi_node):
            await self._client.update(CSINODES, {**csi_node, "spec": {"drivers": drivers}})
        self._gone -= gone


def check(about: rpb.PluginInfo) -> None:
    """Raise ValueError if the plugin cannot be registered here."""
    if not any(version.removeprefix("v").startswith("1.") for version in about.supported_versions):
        message = ", ".join(about.supported_versions) or "none"
        raise ValueError(f"plugin {about.name} supports CSI versions {message}, but version 1 is needed")
