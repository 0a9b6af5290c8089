"""Maps a path on a simulated host to its location on the machine, as `deploy.hosts.tree` mounts it."""

from __future__ import annotations

import os
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path, PurePosixPath

from componentbase import wellknown
from controllers.localpath.plan import SHARED_DIRECTORY, Settings
from deploy.hosts import allowlist
from deploy.hosts.layers import is_below
from deploy.plan.state import State
from deploy.topology import Topology

PROVISIONED = Settings().directory  # holds the default class's volumes, each in a folder `pvc-<uid>`
# The parts of a host's folder in the state. A path is stored under the first prefix that matches.
PARTS = {"/var/lib": "var-lib", "/var/log": "var-log", "/etc": "etc", "/": "root"}
IN_MEMORY = ("/tmp", "/run", "/dev")
OF_THE_KERNEL = ("/proc", "/sys")
# Paths that the node itself owns. A new node creates them itself, and must not get another node's.
NODE_OWNED_PATHS = (
    *(wellknown.KUBELET_ROOT, wellknown.EMBEDDED_ROOT, "/var/lib/containerd", "/var/lib/cni"),
    *("/var/lib/hardway", "/var/log/pods", "/var/log/containers", "/etc", "/opt/cni", "/usr/local/bin"),
)
CONTROLLER_OWNED_PATHS = ("/var/lib/etcd",)
MAXIMUM_LINKS = 40  # as in the kernel


@dataclass(frozen=True)
class Place:
    """Where a host path is stored on the machine.

    `folder` is relative to the host's state folder. If it is None, `reason` explains why.
    """

    folder: PurePosixPath | None = None
    reason: str = ""
    is_in_memory: bool = False
    is_shared: bool = False  # every host sees the same files there
    is_users_folder: bool = False  # it is in one of the topology's `shares`


@lru_cache(maxsize=1024)  # the same hundred paths are looked up for every host
def folder_of(path: str | PurePosixPath) -> PurePosixPath:
    """Map a host path without symlinks to where it is stored, relative to the host's state folder."""
    plain = PurePosixPath(os.path.normpath("/" + str(path).lstrip("/")))  # `..` stops at the host's root
    top = next(top for top in PARTS if plain.is_relative_to(top))
    return PARTS[top] / plain.relative_to(top)


def path_of(folder: PurePosixPath) -> PurePosixPath:
    """Map a path in a host's state folder to the path that the host sees. The inverse of `folder_of`."""
    top = next(top for top, part in PARTS.items() if part == folder.parts[0])
    return PurePosixPath(top, *folder.parts[1:])


def is_on_overlay(folder: PurePosixPath) -> bool:
    """Return True if the folder is in an overlay's upper layer, on top of the machine's files."""
    return folder.parts[0] in (PARTS["/"], PARTS["/etc"])


def provisioned(state: State, host: str) -> Path:
    """Return the folder that holds a host's volumes of the default StorageClass."""
    return state.host(host) / folder_of(PROVISIONED)


def find(topology: Topology, state: State, host: str, given: str) -> Place:
    """Return where a host path is stored on the machine, even if the host is down or the path is missing."""
    if topology.on_machines:
        return Place(reason="which is one of the machine's own folders")
    path = _resolved(state.host(host), PurePosixPath("/", given))
    for share in topology.shares:
        if share.covers(host, path):
            reason = f"which is the machine's folder {share.folder}"
            return Place(reason=reason, is_shared=True, is_users_folder=True)
    if path.is_relative_to(SHARED_DIRECTORY):
        return Place(reason="which all nodes share", is_shared=True)
    if _is_of_the_kernel(Path(path)):
        return Place(reason="which is a device or another file of the machine's kernel", is_shared=True)
    if is_below(Path(path), IN_MEMORY):
        return Place(reason="which a host keeps only in memory", is_in_memory=True)
    has_a_part = any(PurePosixPath(top).is_relative_to(path) for top in PARTS)
    is_controller = any(each.name == host for each in topology.by_role("controller"))
    if has_a_part or is_below(
        Path(path), (*NODE_OWNED_PATHS, *(CONTROLLER_OWNED_PATHS if is_controller else ()))
    ):
        return Place(reason="which has the node's own files")
    return Place(folder_of(path))


def _is_of_the_kernel(path: Path) -> bool:
    """Return True for a path such as /dev/loop0, whose content does not end with a host."""
    is_device = path.is_relative_to("/dev") and (path.is_block_device() or path.is_char_device())
    return is_device or path == Path("/dev") or is_below(path, OF_THE_KERNEL)


def _resolved(base: Path, path: PurePosixPath) -> PurePosixPath:
    """Resolve a path's symlinks as the host would. From outside, absolute links point to the machine."""
    done, ahead, links = PurePosixPath("/"), list(path.parts[1:]), 0
    while ahead:
        name = ahead.pop(0)
        step = done.parent if name == ".." else done / name
        target = _link_at(base, step)
        if target is None or links == MAXIMUM_LINKS:
            done = step
            continue
        links += 1
        if target.is_absolute():
            done, target = PurePosixPath("/"), target.relative_to("/")
        ahead = [*target.parts, *ahead]
    return done


def _link_at(base: Path, path: PurePosixPath) -> PurePosixPath | None:
    folder = folder_of(path)
    seen = base / folder
    if not os.path.lexists(seen) and str(path) in allowlist.LINKS:
        return PurePosixPath(allowlist.LINKS[str(path)])
    if not os.path.lexists(seen) and (path.parent.name == "" or is_below(Path(path), allowlist.SYSTEM)):
        seen = Path(path)  # the machine's link shows through
    # Unlike `Path.is_symlink`, this does not raise if a parent folder is unreadable.
    return PurePosixPath(seen.readlink()) if os.path.islink(seen) else None  # noqa: PTH114
