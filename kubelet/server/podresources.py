"""The PodResources API: which of the node's devices, CPUs and memory belong to which container.

Monitoring agents on the same machine read it from `<root-dir>/pod-resources/kubelet.sock`. This kubelet has
no device plugins, and its CPU and memory managers have the policy `none`. So no container holds anything of
its own. The answers have only names, as those of Kubernetes with these settings.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from componentbase import metrics
from componentbase.clock import Clock
from componentbase.grpcwire.server import Caller, Method, Server, Unary
from componentbase.grpcwire.status import Code, RpcError
from kubeclient.ratelimit import TokenBucket
from kubelet.pb import podresources_pb2 as pb

Pod = Mapping[str, Any]

RATE, BURST = 100.0, 10
"""Requests per second and at once, over all clients. More are refused."""
PLACE = Path("pod-resources") / "kubelet.sock"
REQUESTS = metrics.counter(
    "kubelet_pod_resources_endpoint_requests_total",
    "Cumulative number of requests to the PodResource endpoint. Broken down by server api version.",
    ["server_api_version"],
)


def resources_of(pod: Pod) -> pb.PodResources:
    """The resources of a pod's containers and sidecars. Other init containers are left out. Pure."""
    spec = pod["spec"]
    sidecars = [each for each in spec.get("initContainers") or [] if each.get("restartPolicy") == "Always"]
    return pb.PodResources(
        name=pod["metadata"]["name"],
        namespace=pod["metadata"]["namespace"],
        containers=[pb.ContainerResources(name=each["name"]) for each in [*sidecars, *spec["containers"]]],
    )


class PodResources:
    """The methods of the API. `running` returns the pods that have not ended, `known` all pods."""

    def __init__(
        self, running: Callable[[], Iterable[Pod]], known: Callable[[], Iterable[Pod]], clock: Clock
    ) -> None:
        self._running, self._known, self._clock = running, known, clock
        self._bucket = TokenBucket(RATE, BURST, clock.monotonic())

    def methods(self) -> dict[str, Method]:
        """The methods by path. `List` has the same form in v1alpha1."""
        return {
            "/v1.PodResourcesLister/List": self._limited("v1", self._list),
            "/v1.PodResourcesLister/GetAllocatableResources": self._limited("v1", self._allocatable),
            "/v1.PodResourcesLister/Get": self._limited("v1", self._get),
            "/v1alpha1.PodResourcesLister/List": self._limited("v1alpha1", self._list),
        }

    def _limited(self, version: str, answer: Callable[[bytes], bytes]) -> Unary:
        async def handle(message: bytes, _: Caller) -> bytes:
            if not self._bucket.try_take(self._clock.monotonic()):
                raise RpcError(Code.RESOURCE_EXHAUSTED, "rejected by rate limit")
            REQUESTS.labels(version).inc()
            return answer(message)

        return Unary(handle)

    def _list(self, _: bytes) -> bytes:
        found = [resources_of(pod) for pod in self._running()]
        return pb.ListPodResourcesResponse(pod_resources=found).SerializeToString()

    def _allocatable(self, _: bytes) -> bytes:
        return pb.AllocatableResourcesResponse().SerializeToString()

    def _get(self, message: bytes) -> bytes:
        asked = pb.GetPodResourcesRequest.FromString(message)
        wanted = (asked.pod_namespace, asked.pod_name)
        for pod in self._known():
            if (pod["metadata"]["namespace"], pod["metadata"]["name"]) == wanted:
                return pb.GetPodResourcesResponse(pod_resources=resources_of(pod)).SerializeToString()
        text = f"pod {asked.pod_name} in namespace {asked.pod_namespace} not found"
        raise RpcError(Code.UNKNOWN, text)


def listen(path: Path) -> socket.socket:
    """Listen on a socket file, in place of an old one. Its path may be longer than a socket's address."""
    path.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    folder = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
    made = socket.socket(socket.AF_UNIX)
    try:
        made.bind(f"/proc/self/fd/{folder}/{path.name}")
        made.listen()
    except OSError:
        made.close()
        raise
    finally:
        os.close(folder)
    return made


async def serve(api: PodResources, root: Path) -> None:
    """Serve until cancelled. Raises OSError."""
    async with Server(api.methods()) as server:
        await server.listen_on(listen(root / PLACE))
        await asyncio.Event().wait()
