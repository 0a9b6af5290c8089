"""A device plugin for tests. Each of its devices is /dev/zero under another name."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc.aio

from componentbase.csi.pb import registration_pb2 as registration
from componentbase.csi.pb.registration_pb2_grpc import add_RegistrationServicer_to_server
from componentbase.grpcio import connect
from kubelet.pb import deviceplugin_pb2 as pb
from kubelet.pb import deviceplugin_pb2_grpc as stubs

RESOURCE = "example.com/gpu"


class Plugin:
    def __init__(self, root: Path, ids: str, **options: bool) -> None:
        self.socket = root / "device-plugins" / f"{ids}.sock"
        self.health = dict.fromkeys(ids, "Healthy")
        self.options = pb.DevicePluginOptions(**options)
        self.changed = asyncio.Event()
        self.calls: list[str] = []
        self.error = ""

    @contextlib.asynccontextmanager
    async def registered(self, **fields: str) -> AsyncIterator[Plugin]:
        request = {"version": "v1beta1", "endpoint": self.socket.name, "resource_name": RESOURCE, **fields}
        async with connect(str(self.socket.with_name("kubelet.sock"))) as channel:
            await channel.channel_ready()
            server = grpc.aio.server()
            stubs.add_DevicePluginServicer_to_server(self, server)
            server.add_insecure_port(f"unix:{self.socket}")
            await server.start()
            try:
                await stubs.RegistrationStub(channel).Register(pb.RegisterRequest(**request))
                yield self
            finally:
                await server.stop(None)

    async def GetDevicePluginOptions(self, request: Any, context: Any) -> Any:
        return self.options

    async def ListAndWatch(self, request: Any, context: Any) -> Any:
        while True:
            self.changed.clear()
            devices = [pb.Device(ID=name, health=health) for name, health in self.health.items()]
            yield pb.ListAndWatchResponse(devices=devices)
            await self.changed.wait()

    async def GetPreferredAllocation(self, request: Any, context: Any) -> Any:
        """It always prefers its last device, even if that is taken."""
        return pb.PreferredAllocationResponse(container_responses=[{"deviceIDs": [max(self.health)]}])

    async def Allocate(self, request: Any, context: Any) -> Any:
        if self.error:
            await context.abort(grpc.StatusCode.INTERNAL, self.error)
        ids = "".join(request.container_requests[0].devices_ids)
        self.calls.append(f"allocate {ids}")
        response = pb.ContainerAllocateResponse(
            envs={"GPUS": ids, "MODE": "plugin"}, annotations={"gpus": ids}
        )
        response.mounts.add(container_path="/driver", host_path="/usr/share", read_only=True)
        for name in ids:
            response.devices.add(container_path=f"/dev/gpu-{name}", host_path="/dev/zero", permissions="rw")
        return pb.AllocateResponse(container_responses=[response])

    async def PreStartContainer(self, request: Any, context: Any) -> Any:
        self.calls.append(f"prestart {''.join(request.devices_ids)}")
        return pb.PreStartContainerResponse()


class WaitingPlugin(Plugin):
    """It waits in `plugins_registry` until a kubelet finds it."""

    def __init__(self, root: Path, ids: str, **fields: Any) -> None:
        super().__init__(root, ids)
        self.socket = root / "plugins_registry" / self.socket.name
        self.socket.parent.mkdir(exist_ok=True)
        self.info = {"type": "DevicePlugin", "name": RESOURCE, "supported_versions": ["v1beta1"], **fields}
        self.verdicts: asyncio.Queue[str] = asyncio.Queue()  # the error of each registration, or ""

    @contextlib.asynccontextmanager
    async def serving(self) -> AsyncIterator[WaitingPlugin]:
        server = grpc.aio.server()
        stubs.add_DevicePluginServicer_to_server(self, server)
        add_RegistrationServicer_to_server(self, server)
        server.add_insecure_port(f"unix:{self.socket}")
        await server.start()
        try:
            yield self
        finally:
            await server.stop(None)

    async def GetInfo(self, request: Any, context: Any) -> Any:
        return registration.PluginInfo(**self.info)

    async def NotifyRegistrationStatus(self, request: Any, context: Any) -> Any:
        self.verdicts.put_nowait(request.error)
        return registration.RegistrationStatusResponse()
