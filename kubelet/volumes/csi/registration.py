"""Finds the CSI drivers of this node and publishes them in the API.

A plugin creates a socket in `<root>/plugins_registry`. The kubelet queries there the plugin's type, name and
endpoint, and reports whether it was registered. When the socket disappears, the plugin is gone; a new socket
in its place is a restarted plugin. A DRA driver is passed on to `dra/drivers.py`. Plugins of other types are
refused by name.

A CSIDriver with `nodeAllocatableUpdatePeriodSeconds` has its limit of volumes read again (KEP-4876).
"""

from __future__ import annotations

import asyncio
import logging
import stat
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from apimachinery.errors import StatusError
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.csi.client import DriverFailure, invoke
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.pb import registration_pb2 as rpb
from componentbase.csi.pb import registration_pb2_grpc as stubs
from componentbase.grpcio import connect
from componentbase.tasks import forever
from kubeclient.resources import CSINODES, NODES
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.base.directories import holds_nothing
from kubelet.base.supervisor import reason
from kubelet.dra import drivers as dra
from kubelet.objects.payload import VolumeError
from kubelet.objects.source import Objects
from kubelet.volumes.csi import model
from kubelet.volumes.csi.csinode import drivers_of, listed, new_csi_node, node_patch, renamed
from kubelet.volumes.csi.driver import QUICK, Driver

log = logging.getLogger(__name__)

SCAN = 1.0  # seconds between two scans of the directory
CHECK = 60.0  # seconds after which the CSINode is compared again
REVIEW = 10.0  # seconds between two reads of a CSIDriver without an update period; the API's shortest period
TYPE = "CSIPlugin"

Identity = tuple[int, int]  # inode and time of creation of a socket


@dataclass(slots=True)
class Plugin:
    """A socket in the directory. `driver` is None until it is registered."""

    identity: Identity
    backoff: Backoff
    driver: Driver | None = None
    info: pb.NodeGetInfoResponse | None = None
    is_dra_driver: bool = False  # it is registered as such, and has neither `driver` nor `info`
    retry_at: float = 0.0
    recount_at: float = 0.0

    def is_due_for_registration(self, now: float) -> bool:
        return self.info is None and not self.is_dra_driver and self.retry_at <= now


class Drivers:
    """The registered drivers. `node` returns the Node as last seen, empty before its registration."""

    def __init__(
        self,
        root: Path,
        client: RestClient,
        objects: Objects,
        clock: Clock,
        node: Callable[[], Mapping[str, Any]],
        dra_drivers: dra.Drivers,
    ) -> None:
        self._dra_drivers = dra_drivers
        self._directory, self._client, self._clock, self._node = (
            root / "plugins_registry",
            client,
            clock,
            node,
        )
        self._objects = objects
        self._plugins: dict[Path, Plugin] = {}
        self._gone: set[str] = set()
        self._check_at = 0.0
        self._publishing = asyncio.Lock()

    def get(self, name: str) -> Driver:
        """A registered driver. Raises `VolumeError`."""
        for plugin in reversed(self._plugins.values()):
            if plugin.driver is not None and plugin.driver.name == name:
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
        if plugin.driver is None or now < plugin.recount_at:
            return
        first, plugin.recount_at = not plugin.recount_at, now + REVIEW
        period = model.rules_of(await self._objects.csi_driver(plugin.driver.name)).get(model.UPDATE_PERIOD)
        if period:
            plugin.recount_at = now + period
            if not first:
                await self.recount(plugin.driver.name)

    async def run(self) -> None:
        """Scan for plugins until cancelled."""
        try:
            await forever("plugin registration", self.scan, SCAN, on_beat=True, clock=self._clock)
        finally:
            for plugin in self._plugins.values():
                await self._close(plugin)
            self._plugins.clear()

    async def scan(self) -> None:
        """Register new plugins and forget those that have left."""
        if not self._node():
            return
        unused = holds_nothing(self._directory) and self._directory.is_dir()
        found = {} if unused else await asyncio.to_thread(_sockets, self._directory)
        for path in [p for p, plugin in self._plugins.items() if found.get(p) != plugin.identity]:
            await self._leave(path)
        for path, identity in found.items():
            if path not in self._plugins:
                self._plugins[path] = Plugin(identity, Backoff(0.5, 60.0))
        now = self._clock.monotonic()
        fresh = [path for path, each in self._plugins.items() if each.is_due_for_registration(now)]
        await asyncio.gather(*(self._meet(path, self._plugins[path]) for path in fresh))
        if now >= self._check_at:
            await self._publish({})
            self._check_at = now + CHECK
        for plugin in self._plugins.values():
            await self._recount_if_due(plugin, now)

    async def _leave(self, path: Path) -> None:
        plugin = self._plugins.pop(path)
        if plugin.is_dra_driver:
            self._dra_drivers.deregister(path)
        if plugin.driver is not None:
            log.info("CSI driver has left", extra={"driver": plugin.driver.name})
            self._gone.add(plugin.driver.name)
            self._check_at = 0.0
        await self._close(plugin)

    async def _close(self, plugin: Plugin) -> None:
        if plugin.driver is not None:
            await plugin.driver.close()

    async def _meet(self, path: Path, plugin: Plugin) -> None:
        """Register one plugin, or try again later."""
        generated: Any = stubs  # the generated stubs have no types
        channel = connect(str(path))
        stub = generated.RegistrationStub(channel)
        try:
            try:
                about = await invoke(stub, "GetInfo", rpb.InfoRequest(), QUICK)
                await self._register(about, path, plugin)
                response = rpb.RegistrationStatus(plugin_registered=True)
            except Exception as error:
                plugin.retry_at = self._clock.monotonic() + plugin.backoff.next()
                log.warning("plugin not registered: %s", reason(error), extra={"socket": str(path)})
                response = rpb.RegistrationStatus(plugin_registered=False, error=str(error))
            await invoke(stub, "NotifyRegistrationStatus", response, QUICK)
        except DriverFailure as error:
            log.debug("plugin not notified: %s", error, extra={"socket": str(path)})
        finally:
            await channel.close()

    async def _register(self, about: rpb.PluginInfo, path: Path, plugin: Plugin) -> None:
        if about.type == dra.PLUGIN_TYPE:
            self._dra_drivers.register(about, path)
            plugin.is_dra_driver = True
            return
        check(about)
        driver = Driver(about.name, about.endpoint or str(path))
        try:
            info = await driver.introduce()
            await self._publish({about.name: info})
        except BaseException:
            await driver.close()
            raise
        plugin.driver, plugin.info = driver, info
        plugin.backoff.reset()
        log.info("CSI driver registered", extra={"driver": about.name, "node_id": info.node_id})

    async def _publish(self, fresh: Mapping[str, pb.NodeGetInfoResponse]) -> None:
        """Write all drivers to the Node and its CSINode. Raises the client's errors, `TopologyConflict`."""
        async with self._publishing:
            await self._write({**self._infos(), **fresh})

    def _infos(self) -> dict[str, pb.NodeGetInfoResponse]:
        return {p.driver.name: p.info for p in self._plugins.values() if p.driver is not None and p.info}

    async def _write(self, present: Mapping[str, pb.NodeGetInfoResponse]) -> None:
        gone = self._gone - set(present)
        node = await self._client.get(NODES, self._node()["metadata"]["name"])
        if patch := node_patch(node, present, gone):
            await self._client.patch(NODES, node["metadata"]["name"], patch)
        csi_node = await self._csi_node(node)
        if changed := renamed(csi_node, present):
            kept = listed(csi_node, {}, changed)
            csi_node = await self._client.update(CSINODES, {**csi_node, "spec": {"drivers": kept}})
        drivers = listed(csi_node, present, gone)
        if drivers != drivers_of(csi_node):
            await self._client.update(CSINODES, {**csi_node, "spec": {"drivers": drivers}})
        self._gone -= gone

    async def _csi_node(self, node: Mapping[str, Any]) -> dict[str, Any]:
        try:
            return await self._client.get(CSINODES, node["metadata"]["name"])
        except StatusError as error:
            if error.code != 404:
                raise
        return await self._client.create(CSINODES, new_csi_node(node))


def check(about: rpb.PluginInfo) -> None:
    """Raise ValueError if the plugin cannot be registered here."""
    if about.type != TYPE:
        raise ValueError(
            f"plugins of type {about.type!r} are not supported, only {TYPE} and {dra.PLUGIN_TYPE}"
        )
    if not any(version.removeprefix("v").startswith("1.") for version in about.supported_versions):
        message = ", ".join(about.supported_versions) or "none"
        raise ValueError(f"plugin {about.name} supports CSI versions {message}, but version 1 is needed")


def _sockets(directory: Path) -> dict[Path, Identity]:
    """The sockets below a directory, which is created if necessary."""
    directory.mkdir(mode=0o750, parents=True, exist_ok=True)
    found = {}
    for path in sorted(directory.rglob("*")):
        try:
            about = path.lstat()
        except FileNotFoundError:
            continue
        if stat.S_ISSOCK(about.st_mode) and not path.name.startswith("."):
            found[path] = (about.st_ino, about.st_ctime_ns)
    return found
