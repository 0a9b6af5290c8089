"""Validation of volume mounts and volume devices."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks
from apimachinery.kinds.pod.context import Spec

_PROPAGATIONS = ("Bidirectional", "HostToContainer", "None")
_RECURSIVE = ("Disabled", "Enabled", "IfPossible")


def validate_mounts(container: Spec, path: str, volumes: Mapping[str, Spec]) -> Iterator[Cause]:
    here, seen = f"{path}.volumeMounts", set[str]()
    devices = {
        item.get("name", ""): item.get("devicePath", "") for item in container.get("volumeDevices") or ()
    }
    for at, mount in enumerate(container.get("volumeMounts") or ()):
        name, where, item = mount.get("name", ""), mount.get("mountPath", ""), f"{here}[{at}]"
        if not name:
            yield field.required(f"{item}.name")
        if name not in volumes:
            yield field.not_found(f"{item}.name", name)
        if not where:
            yield field.required(f"{item}.mountPath")
        if where in seen:
            yield field.invalid(f"{item}.mountPath", where, "must be unique")
        seen.add(where)
        if name in devices:
            yield field.invalid(f"{item}.name", name, "must not already exist in volumeDevices")
        if where in devices.values():
            detail = "must not already exist as a path in volumeDevices"
            yield field.invalid(f"{item}.mountPath", where, detail)
        yield from _sub_paths(mount, item, here)
        yield from _propagation(mount, container, here)
        yield from _recursive(mount, f"{here}.recursiveReadOnly")


def _sub_paths(mount: Spec, path: str, mounts: str) -> Iterator[Cause]:
    """Validate `subPath` and `subPathExpr`.
    As in Kubernetes, path faults are reported for the list, not for the mount.
    """
    part, expression = mount.get("subPath", ""), mount.get("subPathExpr", "")
    yield from checks.below(f"{mounts}.subPath", part)
    if part and expression:
        detail = "subPathExpr and subPath are mutually exclusive"
        yield field.invalid(f"{path}.subPathExpr", expression, detail)
    yield from checks.below(f"{mounts}.subPathExpr", expression)


def _propagation(mount: Spec, container: Spec, mounts: str) -> Iterator[Cause]:
    mode, here = mount.get("mountPropagation"), f"{mounts}.mountPropagation"
    yield from checks.supported(here, mode, _PROPAGATIONS)
    if mode == "Bidirectional" and not (container.get("securityContext") or {}).get("privileged"):
        detail = "Bidirectional mount propagation is available only to privileged containers"
        yield field.forbidden(here, detail)


def _recursive(mount: Spec, path: str) -> Iterator[Cause]:
    mode = mount.get("recursiveReadOnly")
    if mode is None or mode == "Disabled":
        return
    if mode not in _RECURSIVE:
        yield field.not_supported(path, mode, _RECURSIVE)
        return
    if not mount.get("readOnly"):
        yield field.forbidden(path, "may only be specified when readOnly is true")
    if mount.get("mountPropagation", "None") != "None":
        detail = "may only be specified when mountPropagation is None or not specified"
        yield field.forbidden(path, detail)


def validate_devices(container: Spec, path: str, volumes: Mapping[str, Spec]) -> Iterator[Cause]:
    names, device_paths = set[str](), set[str]()
    mounts = {item.get("name", ""): item.get("mountPath", "") for item in container.get("volumeMounts") or ()}
    for at, device in enumerate(container.get("volumeDevices") or ()):
        here = f"{path}.volumeDevices[{at}]"
        name, where = device.get("name", ""), device.get("devicePath", "")
        yield from _device_name(name, f"{here}.name", volumes, names)
        yield from _device_path(where, f"{here}.devicePath", device_paths)
        if name in mounts:
            yield field.invalid(f"{here}.name", name, "must not already exist in volumeMounts")
        if where in mounts.values():
            detail = "must not already exist as a path in volumeMounts"
            yield field.invalid(f"{here}.devicePath", where, detail)


def _device_name(name: str, path: str, volumes: Mapping[str, Spec], seen: set[str]) -> Iterator[Cause]:
    if not name:
        yield field.required(path)
    if name in seen:
        yield field.invalid(path, name, "must be unique")
    if name:
        seen.add(name)
    volume = volumes.get(name)
    if volume is None:
        yield field.not_found(path, name)
    elif volume.get("persistentVolumeClaim") is None and volume.get("ephemeral") is None:
        detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"
        yield field.invalid(path, name, detail)


def _device_path(where: str, path: str, seen: set[str]) -> Iterator[Cause]:
    if not where:
        yield field.required(path)
    if where in seen:
        yield field.invalid(path, where, "must be unique")
    if ".." in where.split("/"):
        yield field.invalid(path, where, "can not contain backsteps ('..')")
    else:
        seen.add(where)
