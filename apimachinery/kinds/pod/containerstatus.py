"""Validation of what a pod's status says about its containers: their users, image volumes and devices."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from apimachinery import field, quantity
from apimachinery.api import (
    Container,
    ContainerStatus,
    LinuxContainerUser,
    PodExtendedResourceClaimStatus,
    PodSpec,
    PodStatus,
    ResourceHealth,
)
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common

_HEALTH = ("Healthy", "Unhealthy", "Unknown")
_MAX_HEALTH_MESSAGE = 1024
_MAX_IMAGE_REF = 256
_MAX_UID = 2**32 - 1  # an image may name any user, while a spec is limited to 31 bits


def validate_containers(status: PodStatus, spec: PodSpec) -> Iterator[Cause]:
    for list_name in ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"):
        containers: Sequence[ContainerStatus] = common.dig(status, list_name) or ()
        for at, container in enumerate(containers):
            path = f"status.{list_name}[{at}]"
            if (user := container.get("user", {}).get("linux")) is not None:
                yield from _linux_user(user, spec, f"{path}.user.linux")
            yield from _image_volumes(container, path)
            if "allocatedResourcesStatus" not in container:
                continue
            path = f"{path}.allocatedResourcesStatus"
            if list_name == "ephemeralContainerStatuses":
                yield field.forbidden(path, "must not be specified in container status")
            else:
                yield from _devices(container, spec, status.get("extendedResourceClaimStatus", {}), path)
    if "extendedResourceClaimStatus" in status:
        yield from _extended_resources(status["extendedResourceClaimStatus"], spec)


def _linux_user(user: LinuxContainerUser, spec: PodSpec, path: str) -> Iterator[Cause]:
    """Upstream: `validateContainerStatusUsers`."""
    if spec.get("os", {}).get("name") == "windows":
        yield field.forbidden(path, "cannot be set for a windows pod")
        return
    if not 0 <= user.get("uid", 0) <= _MAX_UID:
        yield field.invalid(f"{path}.uid", user["uid"], checks.between(0, _MAX_UID))
    yield from checks.user_or_group(f"{path}.gid", user.get("gid"))
    for at, group in enumerate(user.get("supplementalGroups", ())):
        yield from checks.user_or_group(f"{path}.supplementalGroups[{at}]", group)


def _image_volumes(container: ContainerStatus, path: str) -> Iterator[Cause]:
    """Upstream: `validateVolumeStatus`."""
    for at, mount in enumerate(container.get("volumeMounts") or ()):
        image = mount.get("volumeStatus", {}).get("image")
        if image is None:
            continue
        here = f"{path}.volumeMounts[{at}].volumeStatus.imageVolumeStatus.imageRef"
        if not image.get("imageRef"):
            yield field.required(here, "imageRef must not be empty")
        elif len(image["imageRef"].encode()) > _MAX_IMAGE_REF:
            yield field.too_long(here, _MAX_IMAGE_REF)


def _containers_by_name(spec: PodSpec) -> dict[str, Container]:
    return {each["name"]: each for each in (*spec.get("initContainers", ()), *spec.get("containers", ()))}


def _devices(
    status: ContainerStatus, spec: PodSpec, generated: PodExtendedResourceClaimStatus, path: str
) -> Iterator[Cause]:
    """Upstream: `validateContainerStatusAllocatedResourcesStatus`."""
    container = _containers_by_name(spec).get(status.get("name", ""))
    resources = container.get("resources", {}) if container else {}
    requested = set(resources.get("requests", ()))
    for claim in resources.get("claims", ()):
        requested.add(f"claim:{claim['name']}/{claim.get('request', '')}".removesuffix("/"))
    for mapping in generated.get("requestMappings", ()):
        amount = resources.get("requests", {}).get(mapping.get("resourceName", ""), "0")
        if mapping.get("containerName") == status.get("name") and quantity.parse(amount).amount:
            requested.add(f"claim:{generated.get('resourceClaimName')}/{mapping.get('requestName')}")
    for at, resource in enumerate(status["allocatedResourcesStatus"]):
        name = resource.get("name", "")
        if container and name not in requested:
            what = "claims" if name.startswith("claim:") else "requests"
            yield field.invalid(
                f"{path}[{at}].name", name, f"must match one of the container's resource {what}"
            )
        yield from _health(resource.get("resources", ()), f"{path}[{at}].resources")


def _health(devices: Sequence[ResourceHealth], path: str) -> Iterator[Cause]:
    yield from common.unique(path, "resourceID", devices)
    for at, device in enumerate(devices):
        yield from checks.supported(f"{path}[{at}].health", device.get("health", ""), _HEALTH)
        if device.get("message") == "":
            yield field.required(f"{path}[{at}].message", "must be non-empty if specified")
        elif len(device.get("message", "").encode()) > _MAX_HEALTH_MESSAGE:
            yield field.too_long(f"{path}[{at}].message", _MAX_HEALTH_MESSAGE)


def _extended_resources(claim: PodExtendedResourceClaimStatus, spec: PodSpec) -> Iterator[Cause]:
    """The claim that provides extended resources. Upstream: `validatePodExtendedResourceClaimStatus`."""
    path = "status.extendedResourceClaimStatus"
    mappings = claim.get("requestMappings", [])
    if not mappings:
        yield field.required(f"{path}.requestMappings", "at least one request mapping is required")
    containers = _containers_by_name(spec)
    duplicates = field.duplicate_indexes(mappings)
    for at, mapping in enumerate(mappings):
        here = f"{path}.requestMappings[{at}]"
        name, resource = mapping.get("containerName", ""), mapping.get("resourceName", "")
        if name not in containers:
            yield field.invalid(f"{here}.containerName", name, "must name a container or init container")
        elif resource not in containers[name].get("resources", {}).get("requests", {}):
            yield field.invalid(f"{here}.resourceName", resource, "must be requested by that container")
        yield from common.label(f"{path}.requestName", mapping.get("requestName", ""))
        if at in duplicates:
            yield from (field.duplicate(f"{here}.{key}", value) for key, value in mapping.items())
    yield from common.required(f"{path}.resourceClaimName", claim.get("resourceClaimName"), common.subdomain)
