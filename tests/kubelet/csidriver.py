"""The simulation's CSI driver on a real socket. It needs no root.

`Registrar` is the other half of a plugin: it registers the driver with a kubelet.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc

from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.pb import csi_pb2_grpc as stubs
from componentbase.csi.pb import registration_pb2 as rpb
from componentbase.csi.pb import registration_pb2_grpc as registration_stubs
from hardway.simulation.storage.driver import SimulatedDriver, make_call

NAME = "disks.example.com"
NODE_ID = "node-7"


class SocketDriver(SimulatedDriver):
    """The Node service of one node, with one disk. The state outlives a restart of the driver."""

    def __init__(self, directory: Path) -> None:
        super().__init__({NODE_ID: "east"})
        self.folder = directory
        self.max_volumes = 9
        self.disk = self.add_disk("disk-1", 1024)
        self.disk.needs_attaching = False
        self._servers: list[grpc.Server] = []

    def _handle(self, method: str, request: Any, context: grpc.ServicerContext) -> Any:
        try:
            return self.respond(make_call(NODE_ID, method, request))
        except grpc.aio.AioRpcError as error:
            context.abort(error.code(), error.details())

    def start(self) -> None:
        """Serve the driver and its registration."""
        generated: Any = stubs
        socket = self.folder / "csi.sock"
        methods = pb.DESCRIPTOR.services_by_name["Node"].methods_by_name
        service = SimpleNamespace(**{method: partial(self._handle, method) for method in methods})
        self._serve(socket, lambda server: generated.add_NodeServicer_to_server(service, server))
        registrar: Any = registration_stubs
        plugins = self.folder / "plugins_registry"
        plugins.mkdir(exist_ok=True)
        self.registrar = Registrar(str(socket))
        self._serve(
            plugins / f"{NAME}-reg.sock",
            lambda server: registrar.add_RegistrationServicer_to_server(self.registrar, server),
        )

    def _serve(self, socket: Path, add: Any) -> None:
        server = grpc.server(ThreadPoolExecutor(4))
        add(server)
        server.add_insecure_port(f"unix://{socket}")
        server.start()
        self._servers.append(server)

    def stop(self) -> None:
        """Stop the process of the driver. Its sockets disappear, what it mounted stays."""
        for server in reversed(self._servers):
            server.stop(None).wait()
        self._servers.clear()
        for socket in (self.folder / "csi.sock", self.folder / "plugins_registry" / f"{NAME}-reg.sock"):
            socket.unlink(missing_ok=True)

    def requests(self, method: str) -> list[Any]:
        return [call.request for call in list(self.calls) if call.method == method]


class Registrar:
    """The Registration service of a plugin."""

    def __init__(
        self, endpoint: str, kind: str = "CSIPlugin", versions: tuple[str, ...] = ("1.0.0",)
    ) -> None:
        self.about = rpb.PluginInfo(type=kind, name=NAME, endpoint=endpoint, supported_versions=versions)
        self.statuses: list[rpb.RegistrationStatus] = []

    def GetInfo(self, request: Any, context: Any) -> Any:
        return self.about

    def NotifyRegistrationStatus(self, request: Any, context: Any) -> Any:
        self.statuses.append(request)
        return rpb.RegistrationStatusResponse()
