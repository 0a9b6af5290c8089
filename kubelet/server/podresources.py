"""The PodResources API: which of the node's devices, CPUs and memory belong to which container.

Monitoring agents on the same machine read it from `<root-dir>/pod-resources/kubelet.sock`. The CPU and
memory managers have the policy `none`, so containers hold only devices.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

from apimachinery.api import Pod
from componentbase import metrics
from componentbase.clock import Clock
from kubeclient.ratelimit import TokenBucket
from kubelet.base import unixgrpc
from kubelet.devices.manager import DeviceManager
from kubelet.dra.manager import ClaimManager
from kubelet.pb import podresources_pb2 as pb

RATE, BURST = 100.0, 10
"""Requests per second and at once, over all clients. More are refused."""
SOCKET = Path("pod-resources") / "kubelet.sock"
REQUESTS = metrics.counter(
    "kubelet_pod_resources_endpoint_requests_total",
    "Cumulative number of requests to the PodResource endpoint. Broken down by server api version.",
    ["server_api_version"],
)


def resources_of(pod: Pod, devices: DeviceManager, claims: ClaimManager) -> pb.PodResources:
    """The resources of a pod's containers and sidecars. Other init containers are left out."""
    spec = pod["spec"]
    sidecars = [each for each in spec.get("initContainers") or [] if each.get("restartPolicy") == "Always"]
    metadata = pod["metadata"]
    resources = pb.PodResources(name=metadata["name"], namespace=metadata["namespace"])
    for container in [*sidecars, *spec["containers"]]:
        entry = resources.containers.add(name=container["name"])
        for held in devices.allocations_of(metadata["uid"], container["name"]):
            entry.devices.extend(
                _describe_device(devices, held.resource, device) for device in held.device_ids
            )
        for name, prepared in claims.devices_of(pod, container):
            claim = entry.dynamic_resources.add(claim_name=name, claim_namespace=metadata["namespace"])
            for device in prepared:
                shown = claim.claim_resources.add(
                    driver_name=device.driver, pool_name=device.pool, device_name=device.name
                )
                shown.cdi_devices.extend(pb.CDIDevice(name=cdi_id) for cdi_id in device.cdi_ids)
    return resources


def _describe_device(devices: DeviceManager, resource_name: str, device_id: str) -> pb.ContainerDevices:
    entry = pb.ContainerDevices(resource_name=resource_name, device_ids=[device_id])
    resource = devices.registry.resources.get(resource_name)
    if resource is not None and device_id in resource.devices:
        for numa_node in resource.devices[device_id].topology.nodes:
            entry.topology.nodes.add(ID=numa_node.ID)
    return entry


class PodResources:
    """The methods of the API. `running` returns the pods that have not terminated, `known` all pods."""

    def __init__(
        self,
        running: Callable[[], Iterable[Pod]],
        known: Callable[[], Iterable[Pod]],
        devices: DeviceManager,
        claims: ClaimManager,
        clock: Clock,
    ) -> None:
        self._running, self._known, self._clock = running, known, clock
        self._devices = devices
        self._claims = claims
        self._bucket = TokenBucket(RATE, BURST, clock.monotonic())

    def services(self) -> list[grpc.GenericRpcHandler]:
        """Both versions of the service. `List` has the same format in v1alpha1."""
        versions: dict[str, dict[str, Callable[[bytes], bytes]]] = {
            "v1": {"List": self._list, "GetAllocatableResources": self._allocatable, "Get": self._get},
            "v1alpha1": {"List": self._list},
        }
        return [
            grpc.method_handlers_generic_handler(
                f"{version}.PodResourcesLister",
                {name: self._limited(version, response) for name, response in methods.items()},
            )
            for version, methods in versions.items()
        ]

    def _limited(
        self, version: str, response: Callable[[bytes], bytes]
    ) -> grpc.RpcMethodHandler[bytes, bytes]:
        async def handle(message: bytes, context: grpc.aio.ServicerContext[bytes, bytes]) -> bytes:
            if not self._bucket.try_take(self._clock.monotonic()):
                await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "rejected by rate limit")
            REQUESTS.labels(version).inc()
            try:
                return response(message)
            except (LookupError, DecodeError) as error:
                await context.abort(grpc.StatusCode.UNKNOWN, str(error))

        return grpc.unary_unary_rpc_method_handler(handle)

    def _list(self, _: bytes) -> bytes:
        found = [resources_of(pod, self._devices, self._claims) for pod in self._running()]
        return pb.ListPodResourcesResponse(pod_resources=found).SerializeToString()

    def _allocatable(self, _: bytes) -> bytes:
        healthy = [
            _describe_device(self._devices, name, device)
            for name, resource in self._devices.registry.resources.items()
            for device in resource.healthy_ids()
        ]
        return pb.AllocatableResourcesResponse(devices=healthy).SerializeToString()

    def _get(self, message: bytes) -> bytes:
        request = pb.GetPodResourcesRequest.FromString(message)
        wanted = (request.pod_namespace, request.pod_name)
        for pod in self._known():
            if (pod["metadata"]["namespace"], pod["metadata"]["name"]) == wanted:
                return pb.GetPodResourcesResponse(
                    pod_resources=resources_of(pod, self._devices, self._claims)
                ).SerializeToString()
        raise LookupError(f"pod {request.pod_name} in namespace {request.pod_namespace} not found")


async def serve(api: PodResources, root: Path) -> None:
    """Serve until cancelled. Raises OSError."""
    await unixgrpc.serve(api.services(), root / SOCKET)
