"""Lets device plugins register, and follows the devices that they offer.

A plugin listens on a socket in `<root>/device-plugins`, and calls Register on `kubelet.sock` there. The
kubelet connects back and watches its devices. Their number is the node's capacity of that resource, and the
number of healthy ones is allocatable.

A kubelet that starts removes all sockets of that directory. That is the plugins' signal to register again.
A plugin can also wait in `plugins_registry` until the plugin manager finds it.

Upstream: cm/devicemanager/plugin/v1beta1.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import grpc
import grpc.aio

from apimachinery.kinds.resourcenames import is_extended
from componentbase.clock import Clock
from componentbase.csi.pb.registration_pb2 import PluginInfo
from componentbase.log import V2
from componentbase.tasks import Background
from kubelet.base import metrics, unixgrpc
from kubelet.devices.plugin import DeviceError, Plugin
from kubelet.pb import deviceplugin_pb2 as pb

log = logging.getLogger(__name__)

DIRECTORY = "device-plugins"
SOCKET = "kubelet.sock"
API_VERSION = "v1beta1"
GRACE = 300.0  # seconds for which a node keeps the capacity of a plugin that has gone


@dataclass
class Resource:
    """The devices behind one resource name, by id."""

    plugin: Plugin | None = None
    devices: dict[str, pb.Device] = field(default_factory=dict)
    offers: dict[Plugin, dict[str, pb.Device]] = field(default_factory=dict)
    """The devices of each connected plugin. During an update there are two, and the newer one counts."""
    lost_at: float = 0.0
    """Since when there is no plugin (monotonic)."""

    def healthy_ids(self) -> list[str]:
        """Without its plugin, no device counts as healthy."""
        if self.plugin is None:
            return []
        return [device.ID for device in self.devices.values() if device.health == "Healthy"]


class Registry:
    """The resources of this node's plugins. `changed` is set when the Node's status may be outdated."""

    def __init__(self, root: Path, clock: Clock, tasks: Background) -> None:
        self._directory = root / DIRECTORY
        self._clock = clock
        self._tasks = tasks
        self._watches: dict[tuple[str, Path], asyncio.Task[None]] = {}  # by resource and endpoint
        self._watches_by_socket: dict[Path, asyncio.Task[None]] = {}  # for the plugin manager
        self.resources: dict[str, Resource] = {}
        self.changed = asyncio.Event()

    def expect_plugins(self, names: Iterable[str]) -> None:
        """Note the resources of an earlier kubelet. Otherwise a pod would start without its devices."""
        for name in names:
            self.resources.setdefault(name, Resource(lost_at=self._clock.monotonic()))
            self.changed.set()

    def count_devices(self, reported: Mapping[str, str]) -> tuple[dict[str, str], dict[str, str]]:
        """Capacity and allocatable for the Node, whose present capacity is `reported`."""
        capacity = {}
        allocatable = {}
        for name, resource in list(self.resources.items()):
            if resource.plugin is None and self._clock.monotonic() >= resource.lost_at + GRACE:
                resource.devices = {}
                # The Node keeps a 0, and the name is forgotten only when it has that.
                if reported.get(name, "0") == "0":
                    del self.resources[name]
                    self.changed.set()
                    continue
            capacity[name] = str(len(resource.devices))
            allocatable[name] = str(len(resource.healthy_ids()))
        return capacity, allocatable

    async def serve(self) -> None:
        """Take registrations until cancelled. Raises OSError."""
        await asyncio.to_thread(self._remove_sockets)
        method: grpc.RpcMethodHandler[pb.RegisterRequest, bytes] = grpc.unary_unary_rpc_method_handler(
            self._handle_register, pb.RegisterRequest.FromString
        )
        service = grpc.method_handlers_generic_handler(f"{API_VERSION}.Registration", {"Register": method})
        await unixgrpc.serve([service], self._directory / SOCKET)

    def _remove_sockets(self) -> None:
        for path in self._directory.glob("*"):
            if path.is_socket():
                path.unlink(missing_ok=True)

    async def _handle_register(
        self, request: pb.RegisterRequest, context: grpc.aio.ServicerContext[pb.RegisterRequest, bytes]
    ) -> bytes:
        fields = {"resourceName": request.resource_name}
        log.info("Got registration request from device plugin with resource", extra=fields)
        try:
            _check_request(request)
            await self._connect_plugin(request.resource_name, self._directory / request.endpoint)
        except DeviceError as error:
            log.error("Bad registration request from device plugin", extra={**fields, "err": error})
            await context.abort(grpc.StatusCode.UNKNOWN, str(error))
        metrics.PLUGIN_REGISTRATIONS.labels(request.resource_name).inc()
        return pb.Empty().SerializeToString()

    async def register(self, about: PluginInfo, socket: Path) -> None:
        """Take a plugin from the plugin manager. Its name is that of its resource. Raises `DeviceError`."""
        if API_VERSION not in about.supported_versions:
            offered = ", ".join(about.supported_versions) or "no version"
            raise DeviceError(f"plugin {about.name} supports {offered}, but {API_VERSION} is needed")
        _check_resource_name(about.name)
        endpoint = Path(about.endpoint.removeprefix("unix://") or socket)
        self._watches_by_socket[socket] = await self._connect_plugin(about.name, endpoint)
        log.info("Registered device plugin", extra={"resourceName": about.name})

    async def deregister(self, socket: Path) -> None:
        self._watches_by_socket.pop(socket).cancel()

    async def _connect_plugin(self, name: str, socket: Path) -> asyncio.Task[None]:
        plugin = Plugin(socket)
        try:
            await plugin.read_options()
        except BaseException:
            await plugin.close()
            raise
        key = (name, socket)
        self._watches = {other: watch for other, watch in self._watches.items() if not watch.done()}
        if key in self._watches:  # the new plugin has taken the socket of the old one
            self._watches[key].cancel()
        resource = self.resources.setdefault(name, Resource())
        resource.plugin = plugin
        watch = self._tasks.spawn(f"devices/{name}", self._follow_plugin(name, resource, plugin))
        self._watches[key] = watch
        return watch

    async def _follow_plugin(self, name: str, resource: Resource, plugin: Plugin) -> None:
        def replace_devices(devices: Sequence[pb.Device]) -> None:
            listed = resource.offers[plugin] = {device.ID: device for device in devices}
            if resource.plugin is not plugin:
                return
            resource.devices = listed
            fields = {
                "resourceName": name,
                "totalCount": len(listed),
                "healthyCount": len(resource.healthy_ids()),
            }
            log.log(V2, "Processed device updates for resource", extra=fields)
            self.changed.set()

        try:
            await plugin.watch_devices(replace_devices)
        except DeviceError as error:
            log.error(
                "ListAndWatch ended unexpectedly for device plugin", extra={"resource": name, "err": error}
            )
        finally:
            resource.offers.pop(plugin, None)
            if resource.plugin is plugin:
                # If an update has failed, the older plugin takes over again.
                resource.plugin, resource.devices = next(
                    reversed(resource.offers.items()), (None, resource.devices)
                )
                resource.lost_at = self._clock.monotonic()
                self.changed.set()
            await plugin.close()


def _check_request(request: pb.RegisterRequest) -> None:
    if request.version != API_VERSION:
        supported = f'Supported version is ["{API_VERSION}"]'
        raise DeviceError(
            f'requested API version "{request.version}" is not supported by kubelet. {supported}'
        )
    _check_resource_name(request.resource_name)
    endpoint = Path(request.endpoint)
    if not endpoint.name or endpoint.is_absolute() or ".." in endpoint.parts:
        raise DeviceError(f'the endpoint "{request.endpoint}" must name a socket below {DIRECTORY}')


def _check_resource_name(name: str) -> None:
    if not is_extended(name):
        raise DeviceError(f'the ResourceName "{name}" is invalid')
