"""A DRA driver for tests.

It does not read the API. Each claim gets two CDI devices, for the requests `a` and `b`, which are /dev/zero.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc.aio

from componentbase.csi.pb import registration_pb2 as registration
from componentbase.csi.pb.registration_pb2_grpc import add_RegistrationServicer_to_server
from componentbase.grpcio import connect
from kubelet.pb import dra_pb2 as pb
from kubelet.pb import drahealth_pb2 as health_pb
from kubelet.pb.dra_pb2_grpc import add_DRAPluginServicer_to_server

NAME = "gpu.example.com"
KIND = "example.com/gpu"


class Driver:
    def __init__(self, root: Path, cdi: Path, service: str = "v1.DRAPlugin") -> None:
        self.socket = root / "plugins_registry" / "gpu.sock"
        self.cdi = cdi
        self.service = service
        self.health_service = ""
        self.health_reports: asyncio.Queue[dict[str, Any] | None] = asyncio.Queue()  # None ends the stream
        self.calls: list[str] = []
        self.batch_sizes: list[int] = []
        self.error = ""
        self.further_edits: dict[str, Any] = {}
        self.verdicts: asyncio.Queue[str] = asyncio.Queue()  # the error of each registration, or ""
        self.unprepared = asyncio.Event()
        for directory in (self.socket.parent, cdi):
            directory.mkdir(parents=True, exist_ok=True)

    @contextlib.asynccontextmanager
    async def serving(self) -> AsyncIterator[Driver]:
        async with connect(str(self.socket)) as channel:
            server = grpc.aio.server()
            add_RegistrationServicer_to_server(self, server)
            add_DRAPluginServicer_to_server(self, server)
            methods = {"NodeWatchResources": grpc.unary_stream_rpc_method_handler(self._watch_health)}
            server.add_generic_rpc_handlers(
                [grpc.method_handlers_generic_handler(self.health_service, methods)]
            )
            server.add_insecure_port(f"unix:{self.socket}")
            await server.start()
            try:
                await channel.channel_ready()
                yield self
            finally:
                await server.stop(None)

    async def GetInfo(self, request: Any, context: Any) -> Any:
        services = filter(None, (self.service, self.health_service))
        return registration.PluginInfo(type="DRAPlugin", name=NAME, supported_versions=services)

    async def _watch_health(self, request: Any, context: Any) -> Any:
        while report := await self.health_reports.get():
            devices = [{"device": {"device_name": "a"}, **report}]
            yield health_pb.NodeWatchResourcesResponse(devices=devices).SerializeToString()

    async def NotifyRegistrationStatus(self, request: Any, context: Any) -> Any:
        self.verdicts.put_nowait(request.error)
        return registration.RegistrationStatusResponse()

    async def NodePrepareResources(self, request: Any, context: Any) -> Any:
        response = pb.NodePrepareResourcesResponse()
        self.batch_sizes.append(len(request.claims))
        for claim in request.claims:
            self.calls.append(f"prepare {claim.name}")
            await asyncio.to_thread(self._write_spec, claim)
            result = response.claims[claim.uid]
            result.error = self.error
            for name in "ab":
                result.devices.add(
                    request_names=[name], device_name=name, cdi_device_ids=[f"{KIND}={claim.uid}-{name}"]
                )
        return response

    async def NodeUnprepareResources(self, request: Any, context: Any) -> Any:
        response = pb.NodeUnprepareResourcesResponse()
        self.batch_sizes.append(len(request.claims))
        for claim in request.claims:
            self.calls.append(f"unprepare {claim.name}")
            await asyncio.to_thread((self.cdi / f"{claim.uid}.json").unlink, missing_ok=True)
            response.claims[claim.uid].error = self.error
        self.unprepared.set()
        return response

    def _write_spec(self, claim: pb.Claim) -> None:
        devices = []
        for name in "ab":
            edits = {"deviceNodes": [{"path": f"/dev/gpu-{name}", "hostPath": "/dev/zero"}]}
            devices.append({"name": f"{claim.uid}-{name}", "containerEdits": edits})
        common = {"env": [f"CLAIM={claim.name}"], **self.further_edits}
        spec = {"cdiVersion": "0.6.0", "kind": KIND, "devices": devices, "containerEdits": common}
        (self.cdi / f"{claim.uid}.json").write_text(json.dumps(spec))
