"""A client for one device plugin, over gRPC on a Unix socket. Every call raises `DeviceError`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from grpc.aio import AioRpcError, UsageError

from componentbase import grpcio
from kubelet.pb import deviceplugin_pb2 as pb
from kubelet.pb import deviceplugin_pb2_grpc as stubs

CONNECT_TIMEOUT = 10.0  # seconds
CALL_TIMEOUT = 30.0


class DeviceError(Exception):
    """A plugin cannot be used, or a pod cannot have its devices. The message is for the user."""


class Plugin:
    """The connection to the plugin of one resource."""

    def __init__(self, socket: Path) -> None:
        self.options = pb.DevicePluginOptions()
        self._channel = grpcio.connect(str(socket))
        generated: Any = stubs  # the generated stubs have no types
        self._stub = generated.DevicePluginStub(self._channel)

    async def read_options(self) -> None:
        # A plugin may register a moment before it listens.
        self.options = await self._call("GetDevicePluginOptions", pb.Empty(), CONNECT_TIMEOUT, wait=True)

    async def watch_devices(self, on_list: Callable[[Sequence[pb.Device]], None]) -> None:
        """Pass on each list of devices, until the plugin ends the stream."""
        try:
            with grpcio.keeping_cancellation():
                async for response in self._stub.ListAndWatch(pb.Empty()):
                    on_list(response.devices)
        except AioRpcError as error:
            raise DeviceError(f"ListAndWatch: {error.details()}") from error

    async def ask_preference(self, free: list[str], chosen: list[str], count: int) -> list[str]:
        """The plugin's advice on `count` devices that work well together. They should include `chosen`."""
        if not self.options.get_preferred_allocation_available:
            return []
        request = pb.PreferredAllocationRequest()
        request.container_requests.add(
            available_deviceIDs=chosen + free, must_include_deviceIDs=chosen, allocation_size=count
        )
        response: pb.PreferredAllocationResponse = await self._call("GetPreferredAllocation", request)
        if not response.container_responses:
            return []
        return list(response.container_responses[0].deviceIDs)

    async def allocate(self, device_ids: Sequence[str]) -> pb.ContainerAllocateResponse:
        """What a container needs to use these devices. The protocol has no call that gives them back."""
        request = pb.AllocateRequest()
        request.container_requests.add(devices_ids=device_ids)
        response: pb.AllocateResponse = await self._call("Allocate", request)
        if not response.container_responses:
            raise DeviceError("no containers return in allocation response")
        return response.container_responses[0]

    async def pre_start(self, device_ids: Sequence[str]) -> None:
        await self._call("PreStartContainer", pb.PreStartContainerRequest(devices_ids=device_ids))

    async def close(self) -> None:
        await self._channel.close(None)

    async def _call(
        self, method: str, request: object, timeout: float = CALL_TIMEOUT, *, wait: bool = False
    ) -> Any:
        try:
            with grpcio.keeping_cancellation():
                return await getattr(self._stub, method)(request, timeout=timeout, wait_for_ready=wait)
        except AioRpcError as error:
            raise DeviceError(f"device plugin {method} rpc failed with err: {error.details()}") from error
        except UsageError as error:
            raise DeviceError("the device plugin has stopped") from error
