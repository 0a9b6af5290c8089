"""Functions for the containers in a pod's spec. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Any

from apimachinery import api
from apimachinery.podresources import containers_of

Container = Mapping[str, Any]
KINDS = ("initContainers", "containers", "ephemeralContainers")


def find_container(spec: Mapping[str, Any], name: str) -> api.Container:
    """The container of that name. Raises `KeyError`."""
    found = next((container for container in containers_of(spec) if container["name"] == name), None)
    if found is None:
        raise KeyError(name)
    return found


def field_path(spec: Mapping[str, Any], name: str) -> str:
    """The field path of a container, `spec.containers{name}`; "" if the pod has no such container."""
    for kind in KINDS:
        if any(container["name"] == name for container in spec.get(kind) or []):
            return f"spec.{kind}{{{name}}}"
    return ""


def full_name(pod: Mapping[str, Any]) -> str:
    """A pod as the messages of Kubernetes name it: `name_namespace(uid)`."""
    metadata = pod["metadata"]
    return f"{metadata['name']}_{metadata.get('namespace', 'default')}({metadata['uid']})"


def about_container(pod: Mapping[str, Any], name: str) -> dict[str, Any]:
    """The object for an event about one container of a pod."""
    return {**pod, "fieldPath": field_path(pod["spec"], name)}


def used_volumes(spec: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """The volumes that a container refers to. The others are never set up."""
    names = set()
    for container in containers_of(spec):
        names |= {mount["name"] for mount in container.get("volumeMounts") or ()}
        names |= {device["name"] for device in container.get("volumeDevices") or ()}
        origins = (variable.get("valueFrom") or {} for variable in container.get("env") or ())
        names |= {origin["fileKeyRef"]["volumeName"] for origin in origins if "fileKeyRef" in origin}
    return [volume for volume in spec.get("volumes") or () if volume["name"] in names]


def mount_points_in(spec: Mapping[str, Any], volume: str) -> set[str]:
    """The paths inside a volume at which some container mounts another one."""
    found = set()
    for container in containers_of(spec):
        mounts = [(m, PurePosixPath("/", m["mountPath"])) for m in container.get("volumeMounts") or ()]
        for mount, outer in mounts:
            if mount["name"] == volume and not (mount.get("subPath") or mount.get("subPathExpr")):
                inner = [path for _, path in mounts if outer in path.parents]
                nearest = (path for path in inner if not any(other in path.parents for other in inner))
                found |= {str(path.relative_to(outer)) for path in nearest}
    return {path for path in found if ".." not in PurePosixPath(path).parts and not path.startswith("..")}


def container_type(spec: Mapping[str, Any], name: str) -> str:
    """The label `container_type` of metrics."""
    kind = field_path(spec, name).removeprefix("spec.").partition("{")[0]
    return {"initContainers": "init_container", "ephemeralContainers": "ephemeral_container"}.get(
        kind, "container"
    )
