"""The driver on one node: its services, its registration, and the loops that replace the sidecars."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc

from componentbase import daemon, filelock, version, wellknown
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.pb import csi_pb2_grpc as stubs
from componentbase.csi.pb import registration_pb2 as rpb
from componentbase.csi.pb import registration_pb2_grpc as registration_stubs
from componentbase.flags import Flags, Values
from componentbase.grpcio import connect
from controllers.csidriver.capacity import CapacityController
from controllers.csidriver.provisioner import ProvisionerController
from controllers.csidriver.resizer import ResizerController
from controllers.csidriver.services import TOPOLOGY, Controller, Identity, Node
from controllers.csidriver.store import Store
from controllers.localpath.plan import Settings
from controllers.options import Options
from kubeclient.manager.loops import run_controllers
from kubeclient.rest import RestClient

log = logging.getLogger(__name__)

AGENT = "csi-driver"
NAME = "csi.hardway.dev"
THREADS = 8


class Registrar:
    """Offers the driver to the kubelet, as node-driver-registrar does."""

    def __init__(self, name: str, endpoint: str) -> None:
        self._about = rpb.PluginInfo(
            type="CSIPlugin", name=name, endpoint=endpoint, supported_versions=["1.0.0"]
        )

    def GetInfo(self, request: Any, context: grpc.ServicerContext) -> rpb.PluginInfo:
        return self._about

    def NotifyRegistrationStatus(
        self, request: rpb.RegistrationStatus, context: grpc.ServicerContext
    ) -> rpb.RegistrationStatusResponse:
        if request.plugin_registered:
            log.info("registered with the kubelet")
        else:
            log.warning("the kubelet refused the driver: %s", request.error)
        return rpb.RegistrationStatusResponse()


def declare_flags() -> Flags:
    flags = Flags(AGENT, "A CSI driver: volumes are directories of the node.", version=version.GIT_VERSION)
    flags.string("kubeconfig", "", "How to reach the API; without it the pod's service account is used.")
    flags.string("driver-name", NAME, "The name of the driver, also in storage classes.")
    flags.string("node-name", "", "The name of this node (default: the host name).")
    flags.string("directory", "/var/lib/csi-volumes", "Where the volumes are.")
    flags.string("kubelet-dir", wellknown.KUBELET_ROOT, "The kubelet's --root-dir, for the driver's sockets.")
    flags.boolean("sidecars", True, "Create and expand volumes too; false if the standard sidecars do it.")
    return flags


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM."""
    return daemon.main(AGENT, declare_flags(), run, argv)


@contextmanager
def serving(path: Path, *add: Callable[[grpc.Server], None]) -> Iterator[None]:
    """Serve gRPC services on a Unix socket, which is removed at the end."""
    path.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    server = grpc.server(ThreadPoolExecutor(THREADS, path.stem))
    for service in add:
        service(server)
    server.add_insecure_port(f"unix://{path}")
    server.start()
    try:
        yield
    finally:
        server.stop(None).wait()
        path.unlink(missing_ok=True)


@contextmanager
def offered(name: str, node: str, directory: Path, kubelet: Path) -> Iterator[Path]:
    """Serve the driver, then offer it to the kubelet. Returns the driver's socket."""
    volumes, generated, registration = Store(directory), _untyped(stubs), _untyped(registration_stubs)
    endpoint = kubelet / "plugins" / name / "csi.sock"
    registrar = Registrar(name, str(endpoint))
    endpoint.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    with (
        filelock.locked(endpoint.parent),  # a second driver would replace the sockets, and remove them
        serving(
            endpoint,
            lambda server: generated.add_IdentityServicer_to_server(Identity(name), server),
            lambda server: generated.add_ControllerServicer_to_server(Controller(volumes, node), server),
            lambda server: generated.add_NodeServicer_to_server(Node(volumes, node), server),
        ),
        serving(
            kubelet / "plugins_registry" / f"{name}-reg.sock",
            lambda server: registration.add_RegistrationServicer_to_server(registrar, server),
        ),
    ):
        yield endpoint


def _untyped(module: Any) -> Any:
    """The generated stubs have no types."""
    return module


async def run(values: Values) -> None:
    """Serve the driver; with `--sidecars` also create, expand and delete the volumes of claims."""
    node = values.node_name or socket.gethostname().lower()
    name = values.driver_name
    with offered(name, node, Path(values.directory), Path(values.kubelet_dir)) as endpoint:
        if not values.sidecars:
            await asyncio.Event().wait()
        settings, here = Settings(provisioner=name), pb.Topology(segments={TOPOLOGY: node})
        async with (
            connect(str(endpoint)) as channel,
            RestClient.connect(values.kubeconfig, user_agent=AGENT) as client,
        ):
            driver = _untyped(stubs).ControllerStub(channel)
            builders = (
                lambda ctx: ProvisionerController(ctx, settings, driver, node, here),
                lambda ctx: ResizerController(ctx, settings, driver, here),
                lambda ctx: CapacityController(ctx, settings, driver, node, here),
            )
            await run_controllers(client, Options(), builders)
