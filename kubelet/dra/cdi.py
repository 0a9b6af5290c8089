"""Resolves CDI devices for a runtime that cannot.

In the Container Device Interface (CDI), a name such as `example.com/gpu=0` stands for *edits* of a container.
A driver describes them in a file on the node, and the runtime applies them. containerd before 2.0 ignores
such names by default, without an error. So the kubelet applies the edits that the CRI can express:
variables, device files, bind mounts and groups. It refuses all others by name.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from apimachinery.userfiles import configfile
from kubelet.cri.pb import api_pb2 as pb
from kubelet.devices.plugin import DeviceError

DIRECTORIES = (Path("/etc/cdi"), Path("/var/run/cdi"))  # the later one wins
_EDITS = {"env", "deviceNodes", "mounts", "additionalGids"}
# Drivers often add the last three. The CRI has no field for them, so the mount keeps those of its source.
_MOUNT_OPTIONS = {"bind", "rbind", "ro", "rw", "private", "rprivate", "nosuid", "nodev", "noexec"}
_MALFORMED = (OSError, ValueError, LookupError, TypeError, AttributeError)

Edits = Mapping[str, Any]


class _Definition(NamedTuple):
    file: Path
    edits_of_file: Edits  # they apply once, if any of its devices is used
    edits: Edits


def resolve_devices(config: pb.ContainerConfig) -> None:
    """Replace the container's CDI devices by their edits. Blocking. Raises `DeviceError`."""
    definitions, problems = _read_definitions()
    used_files = set()
    for device in config.CDI_devices:
        definition = definitions.get(device.name)
        if definition is None:
            raise DeviceError("; ".join([f"unresolvable CDI devices {device.name}", *problems]))
        try:
            if definition.file not in used_files:
                used_files.add(definition.file)
                _apply_edits(definition.edits_of_file, config)
            _apply_edits(definition.edits, config)
        except _MALFORMED as error:
            raise DeviceError(f"CDI device {device.name} in {definition.file}: {error}") from error
    del config.CDI_devices[:]


def _read_definitions() -> tuple[dict[str, _Definition], list[str]]:
    """All devices by name, and a text for each file that cannot be read. That may be another driver's."""
    definitions = {}
    problems = []
    for file in _spec_files():
        try:
            spec = configfile.load(file).root.plain()
            edits_of_file = spec.get("containerEdits") or {}
            for device in spec["devices"]:
                name = f"{spec['kind']}={device['name']}"
                definitions[name] = _Definition(file, edits_of_file, device.get("containerEdits") or {})
        except _MALFORMED as error:
            problems.append(f"{file} cannot be read: {error}")
    return definitions, problems


def _spec_files() -> Iterator[Path]:
    for directory in DIRECTORIES:
        yield from sorted(file for file in directory.glob("*") if file.suffix in (".json", ".yaml"))


def _apply_edits(edits: Edits, config: pb.ContainerConfig) -> None:
    """An edit replaces what the container has under the same name or path."""
    _refuse({name for name, value in edits.items() if value} - _EDITS)
    for variable in edits.get("env") or ():
        key, _, value = variable.partition("=")
        _replace(config.envs, "key", pb.KeyValue(key=key, value=value))
    for node in edits.get("deviceNodes") or ():
        source = node.get("hostPath") or node["path"]
        device = pb.Device(
            container_path=node["path"], host_path=source, permissions=node.get("permissions") or "rwm"
        )
        _replace(config.devices, "container_path", device)
    for mount in edits.get("mounts") or ():
        options = {mount.get("type") or "bind", *(mount.get("options") or ())}
        _refuse(options - _MOUNT_OPTIONS)
        bind = pb.Mount(
            container_path=mount["containerPath"], host_path=mount["hostPath"], readonly="ro" in options
        )
        _replace(config.mounts, "container_path", bind)
    groups = [group for group in edits.get("additionalGids") or () if group != 0]
    config.linux.security_context.supplemental_groups.extend(groups)


def _replace(entries: Any, identity: str, new: Any) -> None:
    for old in entries:
        if getattr(old, identity) == getattr(new, identity):
            old.CopyFrom(new)
            return
    entries.append(new)


def _refuse(names: set[str]) -> None:
    if names:
        raise ValueError(
            f"{', '.join(sorted(names))}: only a runtime with CDI, such as containerd 1.7, can do that"
        )
