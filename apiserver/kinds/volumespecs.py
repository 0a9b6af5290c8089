"""Validation of the spec of a PersistentVolume, in its own object or inline in a VolumeAttachment."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from apimachinery import field, quantity
from apimachinery.api import (
    CSIPersistentVolumeSource,
    LocalVolumeSource,
    PersistentVolumeSpec,
    SecretReference,
)
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.claimrules import VOLUME_MODES, validate_access_modes
from apimachinery.kinds.pod.placement import validate_node_selector
from apimachinery.kinds.pod.volumes import driver_name, validate_source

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


def validate(spec: PersistentVolumeSpec, path: str = "spec") -> Iterator[Cause]:
    """Upstream: `ValidatePersistentVolumeSpec`."""
    yield from validate_access_modes(spec.get("accessModes") or (), f"{path}.accessModes")
    capacity = spec.get("capacity") or {}
    if not capacity:
        yield field.required(f"{path}.capacity")
    if set(capacity) != {"storage"}:
        yield field.not_supported(f"{path}.capacity", capacity, ("storage",))
    for name, value in capacity.items():
        if quantity.parse(value) <= quantity.ZERO:
            shown = quantity.canonical(value)
            yield field.invalid(f"{path}.capacity[{name}]", shown, "must be greater than zero")
    policy = spec.get("persistentVolumeReclaimPolicy")
    if policy:
        yield from checks.supported(f"{path}.persistentVolumeReclaimPolicy", policy, RECLAIM_POLICIES)
    yield from _affinity(spec, path)
    yield from _sources(spec, path)
    where = common.dig(spec, "hostPath", "path")
    if where and posixpath.normpath(where) == "/" and policy == "Recycle":
        detail = "may not be 'recycle' for a hostPath mount of '/'"
        yield field.forbidden(f"{path}.persistentVolumeReclaimPolicy", detail)
    if class_name := spec.get("storageClassName"):
        yield from common.subdomain(f"{path}.storageClassName", class_name)
    yield from checks.supported(f"{path}.volumeMode", spec.get("volumeMode"), VOLUME_MODES)
    yield from _attributes_class(spec, path)


def _attributes_class(spec: PersistentVolumeSpec, path: str) -> Iterator[Cause]:
    name = spec.get("volumeAttributesClassName")
    if name is None:
        return
    if name:
        yield from common.subdomain(f"{path}.volumeAttributesClassName", name)
    else:
        yield field.required(f"{path}.volumeAttributesClassName", "an empty string is disallowed")
    if "csi" not in spec:
        yield field.required(f"{path}.csi", "has to be specified when using volumeAttributesClassName")


def validate_inline(spec: PersistentVolumeSpec, path: str) -> Iterator[Cause]:
    """Validate an inline volume. It must be a CSI volume, and has no claim."""
    for name in ("claimRef", "capacity", "nodeAffinity", "storageClassName"):
        if name in spec:
            yield field.forbidden(f"{path}.{name}", _INLINE)
    if spec.get("volumeMode", "Filesystem") != "Filesystem":
        yield field.forbidden(f"{path}.volumeMode", "may only be Filesystem in the context of inline volumes")
    yield from _attributes_class(spec, path)
    if spec.get("csi") is None:
        yield field.required(f"{path}.csi", "has to be specified in the context of inline volumes")
    yield from validate_access_modes(spec.get("accessModes") or (), f"{path}.accessModes")
    if spec.get("persistentVolumeReclaimPolicy") not in (None, "", "Retain"):
        detail = "may only be Retain in the context of inline volumes"
        yield field.forbidden(f"{path}.persistentVolumeReclaimPolicy", detail)
    yield from _sources(spec, path)


def _affinity(spec: PersistentVolumeSpec, path: str) -> Iterator[Cause]:
    """Upstream: `validateVolumeNodeAffinity`."""
    affinity = spec.get("nodeAffinity")
    required = common.dig(spec, "nodeAffinity", "required")
    if affinity is not None and required is None:
        yield field.required(f"{path}.nodeAffinity.required", "must specify required node constraints")
    elif required is not None:
        yield from validate_node_selector(required, f"{path}.nodeAffinity.required")
    if affinity is None and spec.get("local") is not None:
        yield field.required(f"{path}.nodeAffinity", "Local volume requires node affinity")


# -- sources ------------------------------------------------------------------------------------------------


def _sources(spec: PersistentVolumeSpec, path: str) -> Iterator[Cause]:
    """A volume needs exactly one source. If there are several, only the first is validated."""
    given = [name for name in SOURCES if spec.get(name) is not None]
    if not given:
        yield field.required(path, "must specify a volume type")
        return
    source = common.dig(spec, given[0])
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
        case "gcePersistentDisk":
            yield from validate_source("gcePersistentDisk", source, f"{path}.persistentDisk")
        case "iscsi":
            yield from validate_source("iscsi", source, here)
            if "secretRef" in source and not source["secretRef"].get("name"):
                yield field.required(f"{here}.secretRef.name")
        case "cinder" | "storageos" as name:
            yield from validate_source(name, {**source, "secretRef": None}, here)
            yield from _secret(source.get("secretRef"), f"{here}.secretRef")
        case "glusterfs":
            yield from validate_source("glusterfs", source, here)
            if source.get("endpointsNamespace") is not None:
                yield from common.label(f"{here}.endpointsNamespace", source["endpointsNamespace"])
        case name:
            yield from validate_source(name, source, here)
    for name in given[1:]:
        yield field.forbidden(f"{path}.{name}", "may not specify more than 1 volume type")


def _local(source: LocalVolumeSource, path: str) -> Iterator[Cause]:
    yield from common.required(f"{path}.path", source.get("path"), checks.no_steps_back)


def _csi(source: CSIPersistentVolumeSource, path: str) -> Iterator[Cause]:
    """Upstream: `validateCSIPersistentVolumeSource`."""
    yield from driver_name(source.get("driver", ""), f"{path}.driver")
    if not source.get("volumeHandle"):
        yield field.required(f"{path}.volumeHandle")
    for name in _SECRETS:
        secret: SecretReference | None = common.dig(source, name)
        yield from _secret(secret, f"{path}.{name}")
        if secret and secret.get("name"):
            yield from common.subdomain(f"{path}.{name}.name", secret["name"])
        if secret and secret.get("namespace"):
            yield from common.label(f"{path}.{name}.namespace", secret["namespace"])


def _secret(reference: SecretReference | None, path: str) -> Iterator[Cause]:
    for name in ("name", "namespace") if reference is not None else ():
        if not (reference or {}).get(name):
            yield field.required(f"{path}.{name}")
