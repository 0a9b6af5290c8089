"""Builds the ResourceClaim for those extended resources of a pod that its node lacks (KEP-5004).

Each container that runs for long gets a request of its own for each resource. An ordinary init container has
exited before later containers start, so it borrows their requests, and the init containers share one further
request for what they still lack.

Upstream: dynamicresources/extendeddynamicresources.go.
"""

from collections.abc import Mapping
from typing import NamedTuple

from apimachinery import extendedresources, objects, podresources, quantity
from apimachinery.api import Container, ContainerExtendedResourceRequest, DeviceRequest, ResourceClaim
from apimachinery.resourceclaims import FINALIZER
from scheduler.podinfo import PodInfo

# Until the API names the claim. No stored claim can have this name.
_NAME_IN_MEMORY = "<extended-resources>"


class Generated(NamedTuple):
    """A claim that exists only in memory, and the `requestMappings` for the pod's status."""

    claim: ResourceClaim
    mappings: list[ContainerExtendedResourceRequest]


class _Need(NamedTuple):
    """What one container asks of one resource."""

    position: int  # among the init containers and containers
    container: str
    request: str
    amount: int


def generate_claim(pod: PodInfo, class_names: Mapping[str, str]) -> Generated:
    """The claim for these resources, each from its class."""
    requests: list[DeviceRequest] = []
    mappings: list[ContainerExtendedResourceRequest] = []
    for resource, class_name in sorted(class_names.items()):
        counts, users = _plan_resource(pod, resource)
        for name, count in counts.items():
            requests.append(
                {
                    "name": name,
                    "exactly": {
                        "deviceClassName": class_name,
                        "allocationMode": "ExactCount",
                        "count": count,
                    },
                }
            )
        mappings += [
            {"containerName": container, "resourceName": resource, "requestName": request}
            for container, request in users
        ]
    claim: ResourceClaim = {
        "metadata": {"name": _NAME_IN_MEMORY, "namespace": pod.namespace, "uid": f"of-pod-{pod.uid}"},
        "spec": {"devices": {"requests": sorted(requests, key=lambda request: request["name"])}},
    }
    return Generated(claim, mappings)


def for_creation(pod: PodInfo, claim: ResourceClaim) -> ResourceClaim:
    """The generated claim as it is sent to the API."""
    owner = objects.owner_reference(pod.source, "v1", "Pod")
    del owner["blockOwnerDeletion"]  # the claim waits for the pod, so the pod must not wait for the claim
    return {
        "metadata": {
            "generateName": f"{pod.name}-extended-resources-",
            "namespace": pod.namespace,
            "annotations": {extendedresources.GENERATED: "true"},
            "ownerReferences": [owner],
            "finalizers": [FINALIZER],
        },
        "spec": claim["spec"],
    }


def _plan_resource(pod: PodInfo, resource: str) -> tuple[dict[str, int], list[tuple[str, str]]]:
    """The size of each request for one resource, and the pairs of a container and a request that it uses."""
    lasting, short_lived = _needs(pod, resource)
    counts = {need.request: need.amount for need in lasting}
    users = [(need.container, need.request) for need in lasting]

    borrowed: dict[_Need, list[str]] = {}
    lacking: dict[_Need, int] = {}
    for need in short_lived:
        borrowed[need], lacking[need] = [], need.amount
        for later in lasting:
            if later.position > need.position and lacking[need] > 0:
                borrowed[need].append(later.request)
                lacking[need] -= later.amount
    if short_lived:
        neediest = max(short_lived, key=lacking.__getitem__)
        if lacking[neediest] > 0:
            counts[neediest.request] = lacking[neediest]
        for need in short_lived:
            shared = [neediest.request] if lacking[need] > 0 else []
            users += [(need.container, request) for request in (*borrowed[need], *shared)]
    return counts, users


def _needs(pod: PodInfo, resource: str) -> tuple[list[_Need], list[_Need]]:
    """The needs of the containers and sidecars, and those of the other init containers."""
    spec = pod.source["spec"]
    init_containers: list[Container] = spec.get("initContainers") or []
    lasting: list[_Need] = []
    short_lived: list[_Need] = []
    for position, container in enumerate([*init_containers, *spec["containers"]]):
        requested = objects.dig(container, "resources", "requests") or {}
        amount = quantity.parse(requested.get(resource, 0)).value()
        if amount == 0:
            continue
        request = f"container-{position}-request-{sorted(requested).index(resource)}"
        exits_early = position < len(init_containers) and not podresources.is_sidecar(container)
        (short_lived if exits_early else lasting).append(_Need(position, container["name"], request, amount))
    return lasting, short_lived
