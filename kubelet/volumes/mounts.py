"""Converts volumeMounts and volumeDevices for CRI, and keeps each subPath inside its volume.

A container can write to its volume while another one is being created. So a subPath could change between the
check and the mount. Therefore the checked directory is kept open and bound to a path that only the kubelet
can reach. The runtime gets this path.
"""

from __future__ import annotations

import logging
import os
import stat
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Any

from componentbase import linux
from componentbase.mountinfo import unmount
from kubelet.base import safepaths
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods.environment import ConfigError
from kubelet.pods.expand import expand, references

log = logging.getLogger(__name__)

_PROPAGATION = {
    "": pb.PROPAGATION_PRIVATE,
    "None": pb.PROPAGATION_PRIVATE,
    "HostToContainer": pb.PROPAGATION_HOST_TO_CONTAINER,
    "Bidirectional": pb.PROPAGATION_BIDIRECTIONAL,
}

LARGEST_ENV_FILE = 4 << 20  # bytes; the kernel accepts less as the environment of a process

Bind = Callable[[Path, str, str], Path]
"""Binds a subPath to a path of its own. The arguments are the volume's directory, the subPath and a name."""


@dataclass(frozen=True, slots=True)
class PodVolumes:
    """The volumes that the containers of a pod can mount, by name."""

    paths: Mapping[str, Path]
    images: Mapping[str, pb.ImageSpec] = field(default_factory=dict)
    read_only: Collection[str] = ()
    """Volumes that no container may write to."""
    recursive_read_only: bool = False
    """True if the runtime can make mounts below a volume read-only as well."""
    relabel: Collection[str] = ()
    """Volumes whose files get the container's SELinux label. Those of the host keep theirs."""
    block: Collection[str] = ()
    """Raw block volumes."""


def devices(container: Mapping[str, Any], given: PodVolumes) -> list[pb.Device]:
    """The raw block volumes of one container. Raises `ConfigError`."""
    out = []
    for device in container.get("volumeDevices") or ():
        name = device["name"]
        if name not in given.block:
            raise ConfigError(f"volume {name} has volumeMode Filesystem, but is specified in volumeDevices")
        if not device["devicePath"].startswith("/"):
            raise ConfigError(f"error DevicePath `{device['devicePath']}` must be an absolute path")
        permissions = "r" if name in given.read_only else "mrw"
        out.append(
            pb.Device(
                container_path=device["devicePath"], host_path=str(given.paths[name]), permissions=permissions
            )
        )
    return out


def mounts(
    container: Mapping[str, Any], given: PodVolumes, env: Mapping[str, str], bind: Bind
) -> list[pb.Mount]:
    """The mounts of one container. Raises `ConfigError`, OSError."""
    out = []
    for index, mount in enumerate(container.get("volumeMounts", [])):
        sub = mount.get("subPath") or _expanded(mount.get("subPathExpr") or "", env)
        if mount["name"] in given.images:
            out.append(_image(mount, given.images[mount["name"]], sub))
            continue
        if mount["name"] not in given.paths:
            raise ConfigError(
                f'cannot find volume "{mount["name"]}" to mount into container "{container["name"]}"'
            )
        if mount["name"] in given.block:
            raise ConfigError(
                f"volume {mount['name']} has volumeMode Block, but is specified in volumeMounts"
            )
        path = given.paths[mount["name"]]
        if sub.startswith("/"):
            raise ConfigError(f"error SubPath `{sub}` must not be an absolute path")
        if ".." in PurePosixPath(sub).parts:
            raise ConfigError(f"unable to provision SubPath `{sub}`: must not contain '..'")
        if sub:
            path = _bind_for(container, index, partial(bind, path, sub))
        out.append(
            pb.Mount(
                container_path=_target(mount),
                host_path=str(path),
                readonly=bool(mount.get("readOnly")) or mount["name"] in given.read_only,
                recursive_read_only=_recursive(mount, given.recursive_read_only),
                propagation=_PROPAGATION[mount.get("mountPropagation") or ""],
                selinux_relabel=mount["name"] in given.relabel,
            )
        )
    return out


def _bind_for(container: Mapping[str, Any], index: int, bind: Callable[[str], Path]) -> Path:
    """Bind a mount's subPath. Only the log gets the cause of a failure, which tells of the node's files."""
    volume, name = container["volumeMounts"][index]["name"], container["name"]
    try:
        return bind(f"{volume}/{name}/{index}")
    except (ConfigError, OSError) as error:
        fields = {"containerName": name, "volumeMountName": volume, "err": error}
        log.error("Failed to prepare subPath for volumeMount of the container", extra=fields)
        raise ConfigError(
            f'failed to prepare subPath for volumeMount "{volume}" of container "{name}"'
        ) from error


def _expanded(expression: str, env: Mapping[str, str]) -> str:
    """A subPathExpr with its variables. Raises `ConfigError` if one is unknown or empty."""
    if missing := sorted({name for name in references(expression) if not env.get(name)}):
        raise ConfigError(f"missing value for {', '.join(missing)}")
    return expand(expression, env)


def _target(mount: Mapping[str, Any]) -> str:
    path = str(mount["mountPath"])
    return path if path.startswith("/") else f"/{path}"


def _image(mount: Mapping[str, Any], image: pb.ImageSpec, sub: str) -> pb.Mount:
    """The mount of an image volume. It is always read-only."""
    return pb.Mount(container_path=_target(mount), readonly=True, image=image, image_sub_path=sub)


def _recursive(mount: Mapping[str, Any], possible: bool) -> bool:
    """True if mounts below the volume are also read-only (KEP-3857). Raises `ConfigError`."""
    requested = mount.get("recursiveReadOnly") or "Disabled"
    if requested == "Enabled" and not possible:
        raise ConfigError(
            f'failed to resolve recursive read-only mode: volume "{mount["name"]}" requested recursive '
            "read-only mode, but it is not supported by the runtime"
        )
    return possible and requested != "Disabled"


def bind_sub_path(volume: Path, sub: str, path: Path) -> Path:
    """Bind the subPath `sub` of a volume to `path`, and return `path`.

    A missing directory is created with the volume's permissions. Blocking; raises `ConfigError`, OSError.
    """
    if sub.startswith("/") or ".." in PurePosixPath(sub).parts:
        raise ConfigError(f"subPath {sub!r} must stay inside its volume")
    with safepaths.opened(volume, os.O_PATH | os.O_CLOEXEC) as root:
        mode = stat.S_IMODE(os.fstat(root).st_mode)
        try:
            found = safepaths.resolve(root, sub, make="directory", mode=mode)
        except safepaths.PathEscapes as error:
            raise ConfigError(f"subPath {sub!r} leads outside its volume") from error
    try:
        _prepare(path, stat.S_ISDIR(os.fstat(found).st_mode))
        linux.mount(safepaths.by_descriptor(found), path, flags=linux.MS_BIND)
    finally:
        os.close(found)
    return path


def _prepare(path: Path, directory: bool) -> None:
    """Create a mount point of the right type. Unmount what an earlier container had there."""
    unmount(path)
    if path.exists() and path.is_dir() != directory:
        path.rmdir() if path.is_dir() else path.unlink()
    path.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    path.mkdir(exist_ok=True) if directory else path.touch()


def read_in_volume(volume: Path, path: str) -> str | None:
    """A container's env file; None if there is none. Blocking; raises `ConfigError`, OSError."""
    with safepaths.opened(volume, os.O_PATH | os.O_CLOEXEC) as root:
        try:
            found = safepaths.resolve(root, path)
        except FileNotFoundError:
            return None
    try:
        if not stat.S_ISREG(os.fstat(found).st_mode):  # opening a pipe would never return
            raise ConfigError(f'env file "{path}" is no regular file')
        with Path(safepaths.by_descriptor(found)).open("rb") as file:
            content = file.read(LARGEST_ENV_FILE + 1)
    finally:
        os.close(found)
    if len(content) > LARGEST_ENV_FILE:
        raise ConfigError(f'env file "{path}" has more than {LARGEST_ENV_FILE} bytes')
    return content.decode("utf-8-sig", "replace")
