"""The DRA drivers of this node, and the calls to them. The plugin manager finds them.

A driver publishes its ResourceSlices itself. The kubelet deletes them while the driver is away, so that the
scheduler sends no pod that could not start.

Upstream: cm/dra/plugin.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from google.protobuf.message import Message
from grpc import ChannelConnectivity, StatusCode
from grpc.aio import AioRpcError, UsageError

from componentbase import features, grpcio
from componentbase.clock import Clock
from componentbase.csi.pb.registration_pb2 import PluginInfo
from componentbase.log import V2
from componentbase.tasks import Background
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import RESOURCESLICES
from kubeclient.rest import RestClient
from kubelet.devices.plugin import DeviceError
from kubelet.dra.health import UNKNOWN, Health, Reports
from kubelet.pb import dra_pb2 as pb
from kubelet.pb import drahealth_pb2 as health_pb

log = logging.getLogger(__name__)

SERVICES = ("v1.DRAPlugin", "v1beta1.DRAPlugin")  # the preferred one first
HEALTH_SERVICES = ("v1.DRAResourceHealth", "v1alpha1.DRAResourceHealth")
CALL_TIMEOUT = 45.0  # seconds
HEALTH_RETRY = 5.0
CONNECT_TIMEOUT = 2.0
GRACE = 30.0  # seconds for which the slices outlive their driver, which may only be restarting


class Driver:
    """The one connection to a driver. Its calls can be repeated without harm, and raise `DeviceError`."""

    def __init__(self, name: str, endpoint: str, service: str) -> None:
        self.name = name
        self.endpoint = endpoint
        self.reports = Reports()
        self._service = service
        self._channel = grpcio.connect(endpoint)

    async def prepare(self, claims: Sequence[pb.Claim]) -> dict[str, list[pb.Device]]:
        """Returns the devices by the uid of their claim."""
        request = pb.NodePrepareResourcesRequest(claims=claims)
        response = pb.NodePrepareResourcesResponse.FromString(
            await self._call("NodePrepareResources", request)
        )
        _check_results("NodePrepareResources", claims, response)
        return {uid: list(result.devices) for uid, result in response.claims.items()}

    async def unprepare(self, claims: Sequence[pb.Claim]) -> None:
        request = pb.NodeUnprepareResourcesRequest(claims=claims)
        encoded = await self._call("NodeUnprepareResources", request)
        _check_results(
            "NodeUnprepareResources", claims, pb.NodeUnprepareResourcesResponse.FromString(encoded)
        )

    async def watch_health(
        self, service: str, on_report: Callable[[Sequence[health_pb.DeviceHealth]], None]
    ) -> None:
        """Pass on each report, until the driver ends the stream. Raises AioRpcError."""
        call: Any = self._channel.unary_stream(f"/{service}/NodeWatchResources")
        with grpcio.keeping_cancellation():
            async for encoded in call(health_pb.NodeWatchResourcesRequest().SerializeToString()):
                on_report(health_pb.NodeWatchResourcesResponse.FromString(encoded).devices)

    async def is_listening(self) -> bool:
        """A driver that was killed leaves its sockets behind, and so stays registered."""
        undecided = (ChannelConnectivity.IDLE, ChannelConnectivity.CONNECTING)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                while (state := self._channel.get_state(try_to_connect=True)) in undecided:
                    await self._channel.wait_for_state_change(state)
        except TimeoutError:
            return True  # it is only slow: a socket without a listener refuses at once
        except UsageError:
            return False  # it was deregistered meanwhile
        return state is ChannelConnectivity.READY

    async def close(self) -> None:
        await self._channel.close(None)

    async def _call(self, method: str, request: Message) -> bytes:
        try:
            call: Any = self._channel.unary_unary(f"/k8s.io.kubelet.pkg.apis.dra.{self._service}/{method}")
            with grpcio.keeping_cancellation():
                return bytes(await call(request.SerializeToString(), timeout=CALL_TIMEOUT))
        except AioRpcError as error:
            raise DeviceError(
                f"{method}: rpc error: code = {error.code().name} desc = {error.details()}"
            ) from error
        except asyncio.CancelledError as error:
            # Closing a channel cancels its calls. That must not look as if our own task was cancelled.
            task = asyncio.current_task()
            if task is not None and task.cancelling():
                raise
            raise DeviceError(f"{method}: DRA driver {self.name} was unregistered") from error


def _check_results(
    method: str,
    claims: Sequence[pb.Claim],
    response: pb.NodePrepareResourcesResponse | pb.NodeUnprepareResourcesResponse,
) -> None:
    names = {claim.uid: claim.name for claim in claims}
    for uid in response.claims:
        if uid not in names:
            raise DeviceError(f"{method} returned result for unknown claim UID {uid}")
        if error := response.claims[uid].error:
            raise DeviceError(f"{method} failed for ResourceClaim {names[uid]}: {error}")
    if skipped := len(names) - len(response.claims):
        raise DeviceError(f"{method} skipped {skipped} ResourceClaims")


class Drivers:
    """The registered drivers. During an update, two can have the same name."""

    def __init__(self, node_name: str, client: RestClient, clock: Clock, tasks: Background) -> None:
        self.on_health_change: Callable[[str], None] = lambda name: None  # gets the name of the driver
        self._own_slices = f"spec.nodeName={node_name}"
        self._client = client
        self._clock = clock
        self._tasks = tasks
        self._by_socket: dict[Path, Driver] = {}
        self._health_watches: dict[Path, asyncio.Task[None]] = {}
        self._unreachable: set[Path] = set()  # the sockets of drivers that did not listen at the last check
        self._left_at: dict[str, float] = {}  # by the name of a driver that may still have slices
        self._has_cleaned_up = False

    def get(self, name: str) -> Driver:
        """The newest driver of this name, if possible one that listens. Raises `DeviceError`."""
        sockets = [socket for socket, driver in self._by_socket.items() if driver.name == name]
        if not sockets:
            raise DeviceError(f"DRA driver {name} is not registered")
        reachable = [socket for socket in sockets if socket not in self._unreachable]
        return self._by_socket[(reachable or sockets)[-1]]

    async def register(self, about: PluginInfo, socket: Path) -> None:
        """Raises ValueError."""
        common = [service for service in SERVICES if service in about.supported_versions]
        if not common:
            offered = ", ".join(about.supported_versions) or "no service"
            raise ValueError(f"plugin {about.name} supports {offered}, but {' or '.join(SERVICES)} is needed")
        driver = self._by_socket[socket] = Driver(about.name, about.endpoint or str(socket), common[0])
        for_health = [service for service in HEALTH_SERVICES if service in about.supported_versions]
        if for_health and features.enabled("ResourceHealthStatus"):
            watch = self._follow_health(driver, for_health[0])
            self._health_watches[socket] = self._tasks.spawn(f"health/{driver.name}", watch)
        log.info("Registered DRA plugin", extra={"driverName": about.name})

    async def deregister(self, socket: Path) -> None:
        driver = self._by_socket.pop(socket)
        if watch := self._health_watches.pop(socket, None):
            watch.cancel()
        self._unreachable.discard(socket)
        self._left_at.setdefault(driver.name, self._clock.monotonic())
        log.info("Unregistered DRA plugin", extra={"driverName": driver.name})
        await driver.close()

    def health_of(self, name: str, pool: str, device: str) -> Health:
        """The report of the newest driver of this name that has one."""
        drivers = (driver for driver in reversed(self._by_socket.values()) if driver.name == name)
        return next(filter(None, (driver.reports.get(pool, device) for driver in drivers)), UNKNOWN)

    def expire_health(self) -> None:
        for driver in self._by_socket.values():
            if driver.reports.expire(self._clock.monotonic()):
                self.on_health_change(driver.name)

    async def _follow_health(self, driver: Driver, service: str) -> None:
        """Take in a driver's reports. They count only while its stream is open."""

        def take_report(devices: Sequence[health_pb.DeviceHealth]) -> None:
            if driver.reports.update(devices, self._clock.monotonic()):
                self.on_health_change(driver.name)

        while True:
            try:
                await driver.watch_health(service, take_report)
            except AioRpcError as error:
                fields = {"driverName": driver.name, "err": error.details()}
                log.log(V2, "WatchResources health stream has ended", extra=fields)
                if error.code() is StatusCode.UNIMPLEMENTED:
                    return  # a driver's library offers the service, whether the driver has it or not
            finally:
                if driver.reports.expire(math.inf):
                    self.on_health_change(driver.name)
            await self._clock.sleep(HEALTH_RETRY)

    async def delete_orphaned_slices(self) -> None:
        """Raises the client's errors."""
        await self._check_connections()
        present = {self._by_socket[socket].name for socket in self._by_socket.keys() - self._unreachable}
        if not self._has_cleaned_up:
            # A new kubelet cannot know which drivers will come back. Those that do will publish again.
            await self._delete_slices(*(f"spec.driver!={name}" for name in present))
            self._has_cleaned_up = True
        for name, left_at in list(self._left_at.items()):
            if name in present:
                del self._left_at[name]
            elif self._clock.monotonic() >= left_at + GRACE:
                await self._delete_slices(f"spec.driver={name}")
                del self._left_at[name]

    async def _check_connections(self) -> None:
        for socket, driver in list(self._by_socket.items()):
            if await driver.is_listening():
                self._unreachable.discard(socket)
            elif socket not in self._unreachable and self._by_socket.get(socket) is driver:
                self._unreachable.add(socket)
                self._left_at.setdefault(driver.name, self._clock.monotonic())
                log.info("Connection changed", extra={"driverName": driver.name, "connected": False})

    async def _delete_slices(self, *conditions: str) -> None:
        selector = ",".join([self._own_slices, *conditions])
        await ignore_not_found(self._client.delete_collection(RESOURCESLICES, field_selector=selector))
