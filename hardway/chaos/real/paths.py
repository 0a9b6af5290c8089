"""Sends datagrams between pods on all workers, and records the losses for `checks/paths.py` to evaluate.

Each worker gets a pod that only sleeps, and this process opens sockets in the pods' network namespaces. The
kernel delivers a datagram within the send call, so a busy or frozen cluster loses none.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
import time
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path

from apimachinery.objects import Object
from deploy.access.control import HostDown
from deploy.system import namespaces
from hardway.chaos.checks.observed import Remark
from hardway.chaos.checks.paths import PROBE_INTERVAL
from hardway.chaos.checks.record import PathGap, Run
from hardway.chaos.cluster import Cluster
from hardway.chaos.load import service, setup
from hardway.chaos.load.api import FAILURES
from kubeclient.resources import DAEMONSETS, NAMESPACES
from kubeclient.rest import RestClient

NAME = "path-probe"
START_TIMEOUT = 30.0
LOOKUP_INTERVAL = 0.5
DISCARD_PORT = 9
MAX_DATAGRAM = 256  # bytes; the payload is a worker's name


def _command(namespace: str) -> list[str]:
    """Return the probe pods' command line. Its last word distinguishes them from all other processes."""
    return ["sh", "-c", "while true; do sleep 3600; done", namespace]


def _daemon_set(namespace: str, workers: Sequence[str]) -> Object:
    labels = {"chaos.hardway.dev/part": NAME}
    terms = [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [w]}]} for w in workers]
    on_workers = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    pod = {
        "affinity": {"nodeAffinity": on_workers},
        "tolerations": [{"operator": "Exists"}],
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 0,
        "containers": [{"name": NAME, "image": service.IMAGE, "command": _command(namespace)}],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": NAME, "namespace": namespace},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }


class Mesh:
    """Probes the paths between all pairs of workers in one IP family, with one UDP socket per worker."""

    def __init__(self, family: str, gaps: list[PathGap]) -> None:
        self._family = family
        self._gaps = gaps
        self._sockets: dict[str, socket.socket] = {}
        self._open_gaps: dict[tuple[str, str], PathGap] = {}

    def attach(self, worker: str, bound: socket.socket) -> None:
        """Take ownership of a worker's probe socket, closing the socket of its previous pod."""
        if worker in self._sockets:
            self._sockets[worker].close()
        bound.setblocking(False)
        self._sockets[worker] = bound

    async def probe(self) -> None:
        """Send one datagram between each pair of workers, wait, and record those that did not arrive."""
        sent_at = time.monotonic()
        pairs = list(itertools.permutations(self._sockets, 2))
        for source, destination in pairs:
            with contextlib.suppress(OSError):  # a failed send counts as a lost datagram
                self._sockets[source].sendto(source.encode(), self._sockets[destination].getsockname())
        await asyncio.sleep(PROBE_INTERVAL)
        arrived = {(source, worker) for worker in self._sockets for source in self._receive(worker)}
        for pair in pairs:
            if pair in arrived:
                self._open_gaps.pop(pair, None)
            elif pair in self._open_gaps:
                self._open_gaps[pair].lost.append(sent_at)
            else:
                self._open_gaps[pair] = PathGap(*pair, self._family, [sent_at])
                self._gaps.append(self._open_gaps[pair])

    def _receive(self, worker: str) -> list[str]:
        sources = []
        with contextlib.suppress(OSError):  # no more datagrams are waiting
            while True:
                sources.append(self._sockets[worker].recv(MAX_DATAGRAM).decode(errors="replace"))
        return sources

    async def keep_probing(self) -> None:
        while True:
            await self.probe()

    def close(self) -> None:
        for each in self._sockets.values():
            each.close()


def _find_process(cluster: Cluster, worker: str, namespace: str) -> Path:
    """Find the /proc directory of the worker's probe pod. Raises OSError if there is none, or HostDown."""
    wanted = "".join(f"{word}\0" for word in _command(namespace)).encode()
    for process in cluster.root(worker).glob("proc/[0-9]*"):
        with contextlib.suppress(OSError):  # the process has exited
            if (process / "cmdline").read_bytes() == wanted:
                return process
    raise ProcessLookupError(f"no {NAME} pod is running on {worker}")


def _open_socket(process: Path, router: str) -> socket.socket:
    """Open a socket on a pod's address, in the IP family of `router`. Raises OSError."""
    network = process / "ns/net"
    family = socket.AF_INET6 if ":" in router else socket.AF_INET
    with namespaces.socket_in(network, family, socket.SOCK_DGRAM) as outgoing:
        outgoing.connect((router, DISCARD_PORT))  # sends nothing, but selects the source address
        address = outgoing.getsockname()[0]
    with contextlib.ExitStack() as on_error:
        bound = on_error.enter_context(namespaces.socket_in(network, family, socket.SOCK_DGRAM))
        bound.bind((address, 0))
        on_error.pop_all()
    return bound


class _Pods:
    """Manages the probe pod on each worker. `meshes` has one Mesh for each of the router's addresses."""

    def __init__(self, cluster: Cluster, namespace: str, meshes: dict[str, Mesh]) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._meshes = meshes
        self._found = {worker: asyncio.Event() for worker in cluster.hosts("worker")}

    async def start(self, client: RestClient, warn: Callable[[Remark], None]) -> None:
        """Create the probe pods and wait for them. If a pod does not start, warn and continue without it."""
        name = self._namespace
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        try:
            async with asyncio.timeout(START_TIMEOUT):
                await setup.create(client, NAMESPACES, namespace)
                await setup.create(client, DAEMONSETS, _daemon_set(name, list(self._found)), name)
                for found in self._found.values():
                    await found.wait()
        except FAILURES as error:
            missing = ", ".join(worker for worker, found in self._found.items() if not found.is_set())
            cause = str(error) or f"no {name}/{NAME} pod started there within {START_TIMEOUT:g} s"
            warn(
                Remark(None, f"The run is starting without monitoring the pod network on {missing}: {cause}")
            )

    async def follow(self, worker: str) -> None:
        """Keep sockets open in the worker's probe pod, reopening them when it restarts after a power loss."""
        while True:
            with contextlib.suppress(OSError, HostDown):
                process = await asyncio.to_thread(_find_process, self._cluster, worker, self._namespace)
                for router, mesh in self._meshes.items():
                    with contextlib.suppress(OSError):  # a custom pod network may lack an IP family
                        mesh.attach(worker, await asyncio.to_thread(_open_socket, process, router))
                        self._found[worker].set()
                while await asyncio.to_thread(process.exists):  # noqa: ASYNC110
                    await asyncio.sleep(LOOKUP_INTERVAL)
            await asyncio.sleep(LOOKUP_INTERVAL)


@contextlib.asynccontextmanager
async def watching(
    cluster: Cluster, client: RestClient, namespace: str, run: Run, warn: Callable[[Remark], None]
) -> AsyncIterator[None]:
    """Record pod network outages in `run.path_gaps` during the block. The caller deletes the namespace."""
    workers, network = cluster.hosts("worker"), cluster.topology.network
    if len(workers) < 2:
        yield
        return
    routers = network.addresses_of(str(network.router.ip))
    meshes = {router: Mesh("IPv6" if ":" in router else "IPv4", run.path_gaps) for router in routers}
    pods = _Pods(cluster, namespace, meshes)
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(pods.follow(worker), name=f"pod on {worker}") for worker in workers]
            tasks += [group.create_task(mesh.keep_probing(), name="probes") for mesh in meshes.values()]
            await pods.start(client, warn)
            yield
            for task in tasks:
                task.cancel()
    finally:
        for mesh in meshes.values():
            mesh.close()
