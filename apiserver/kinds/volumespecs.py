"""Validation of the spec of a PersistentVolume, in its own object or inline in a VolumeAttachment."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping

from apimachinery import field, quantity
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.claimrules import ACCESS_MODES, VOLUME_MODES
from apimachinery.kinds.pod.placement import validate_node_selector
from apimachinery.kinds.pod.volumes import driver_name, validate_source

Spec = Mapping[str, object]

RECLAIM_POLICIES = ("Delete", "Recycle", "Retain")
# In the order of Kubernetes. If there are several sources, the later ones are refused.
SOURCES = (
    *("hostPath", "gcePersistentDisk", "awsElasticBlockStore", "glusterfs", "flocker", "nfs", "rbd"),
    *("quobyte", "cephfs", "iscsi", "cinder", "fc", "flexVolume", "azureFile", "vsphereVolume"),
    *("photonPersistentDisk", "portworxVolume", "azureDisk", "scaleIO", "local", "storageos", "csi"),
)
_SECRETS = (
    *("controllerPublishSecretRef", "controllerExpandSecretRef", "nodePublishSecretRef"),
    "nodeExpandSecretRef",
)
_INLINE = "may not be specified in the context of inline volumes"


def validate(spec: dict[str, object], path: str = "spec") -> Iterator[Cause]:
    yield from _access_modes(spec, path)
    capacity = common.dig(spec, "capacity") or {}
    if not capacity:
        yield field.required(f"{path}.capacity")
    if set(capacity) != {"storage"}:
        yield field.not_supported(f"{path}.capacity", capacity, ("storage",))
    for name, value in capacity.items():
        if quantity.parse(value) <= quantity.ZERO:
            shown = quantity.canonical(value)
            yield field.invalid(f"{path}.capacity[{name}]", shown, "must be greater than zero")
    policy = common.dig(spec, "persistentVolumeReclaimPolicy")
    if policy:
        yield from checks.supported(f"{path}.persistentVolumeReclaimPolicy", policy, RECLAIM_POLICIES)
    yield from _affinity(spec, path)
    yield from _sources(spec, path)
    where = common.dig(spec, "hostPath", "path")
    if where and posixpath.normpath(where) == "/" and policy == "Recycle":
        detail = "may not be 'recycle' for a hostPath mount of '/'"
        yield field.forbidden(f"{path}.persistentVolumeReclaimPolicy", detail)
    if name := common.dig(spec, "storageClassName"):
        yield from common.subdomain(f"{path}.storageClassName", name)
    yield from checks.supported(f"{path}.volumeMode", common.dig(spec, "volumeMode"), VOLUME_MODES)
    name = common.dig(spec, "volumeAttributesClassName")
    if name == "":
        yield field.required(f"{path}.volumeAttributesClassName", "an empty string is disallowed")
    elif name is not None:
        yield from common.subdomain(f"{path}.volumeAttributesClassName", name)


def validate_inline(spec: dict[str, object], path: str) -> Iterator[Cause]:
    """Validate an inline volume. It must be a CSI volume, and has no claim."""
    for name in ("claimRef", "capacity", "nodeAffinity", "storageClassName", "volumeMode"):
        if spec.get(name):
            yield field.forbidden(f"{path}.{name}", _INLINE)
    if spec.get("csi") is None:
        yield field.required(f"{path}.csi", "has to be specified in the context of inline volumes")
    yield from _access_modes(spec, path)
    if spec.get("persistentVolumeReclaimPolicy") not in (None, "", "Retain"):
        detail = "may only be Retain in the context of inline volumes"
        yield field.forbidden(f"{path}.persistentVolumeReclaimPolicy", detail)
    yield from _sources(spec, path)


def _access_modes(spec: Spec, path: str) -> Iterator[Cause]:
    path, modes = f"{path}.accessModes", common.dig(dict(spec), "accessModes") or []
    if not modes:
        yield field.required(path)
    for mode in modes:
        yield from checks.supported(path, mode, ACCESS_MODES)
    if "ReadWriteOncePod" in modes and set(modes) != {"ReadWriteOncePod"}:
        yield field.forbidden(path, "may not use ReadWriteOncePod with other access modes")


def _affinity(spec: dict[str, object], path: str) -> Iterator[Cause]:
    affinity = common.dig(spec, "nodeAffinity")
    required = common.dig(spec, "nodeAffinity", "required")
    if affinity is not None and required is None:
        yield field.required(f"{path}.nodeAffinity.required", "must specify required node constraints")
    elif required is not None:
        yield from validate_node_selector(required, f"{path}.nodeAffinity.required")
    if affinity is None and spec.get("local") is not None:
        yield field.required(f"{path}.nodeAffinity", "Local volume requires node affinity")


# -- sources ------------------------------------------------------------------------------------------------


def _sources(spec: Spec, path: str) -> Iterator[Cause]:
    """A volume needs exactly one source. If there are several, only the first is validated."""
    given = [name for name in SOURCES if spec.get(name) is not None]
    if not given:
        yield field.required(path, "must specify a volume type")
        return
    source = common.dig(dict(spec), given[0])
    here = f"{path}.{given[0]}"
    match given[0]:
        case "csi":
            yield from _csi(source, here)
        case "local":
            yield from _local(source, here)
        case "azureFile":
            yield from validate_source("azureFile", source, here)
            if source.get("secretNamespace") == "":
                yield field.required(f"{here}.secretNamespace")
        case "cinder":
            yield from validate_source("cinder", {**source, "secretRef": None}, here)
            yield from _secret(source.get("secretRef"), f"{here}.secretRef")
        case "glusterfs":
            yield from validate_source("glusterfs", source, here)
            if source.get("endpointsNamespace") is not None:
                yield from common.label(f"{here}.endpointsNamespace", source["endpointsNamespace"])
        case name:
            yield from validate_source(name, source, here)
    for name in given[1:]:
        yield field.forbidden(f"{path}.{name}", "may not specify more than 1 volume type")


def _local(source: Mapping[str, str], path: str) -> Iterator[Cause]:
    if source.get("path"):
        yield from checks.no_steps_back(f"{path}.path", source["path"])
    else:
        yield field.required(f"{path}.path")


def _csi(source: dict[str, dict[str, str]], path: str) -> Iterator[Cause]:
    yield from driver_name(str(source.get("driver") or ""), f"{path}.driver")
    if not source.get("volumeHandle"):
        yield field.required(f"{path}.volumeHandle")
    for name in _SECRETS:
        yield from _secret(source.get(name), f"{path}.{name}")


def _secret(reference: Mapping[str, str] | None, path: str) -> Iterator[Cause]:
    for name in ("name", "namespace") if reference is not None else ():
        if not (reference or {}).get(name):
            yield field.required(f"{path}.{name}")
