"""Recognizes a hostPath that exists on the machine, although the pod's node cannot see it there."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from apimachinery import strictpath
from deploy.hosts import allowlist, named
from deploy.hosts.layers import is_below
from deploy.inventory import places
from deploy.plan.state import State
from deploy.topology import Topology
from deploy.topology.reading import NOT_SHARED, RESERVED_PATHS

# Pods that mount these paths mean the node's own files, although the machine may have such files too.
OF_THE_NODE = (
    *NOT_SHARED,
    *("/run", "/var/run", "/boot", "/etc/kubernetes", "/etc/cni", "/etc/containerd", "/etc/systemd"),
    *(path for path in (*places.NODE_OWNED_PATHS, *places.CONTROLLER_OWNED_PATHS) if path != "/etc"),
)


def folder_to_share(topology: Topology, state: State, node: str, given: str) -> str:
    """Return the folder that `shares` needs for the node to see the machine's path `given`, or else ""."""
    host = next((host for host in topology.hosts if host.name == node), None)
    if host is None or topology.on_machines or topology.is_bare or not given.startswith("/"):
        return ""
    path = Path("/", os.path.normpath(given).lstrip("/"))
    if not (os.path.isdir(path) or os.path.isfile(path)):  # noqa: PTH112, PTH113 - no error if it is closed
        return ""
    folder = path if strictpath.is_dir(path) else path.parent
    if str(folder) in RESERVED_PATHS or is_below(path, OF_THE_NODE):
        return ""
    if places.find(topology, state, node, given).is_shared or _has_files(
        state.host(node) / places.folder_of(path)
    ):
        return ""
    return (
        "" if allowlist.for_all_hosts().following(named.for_host(topology, host)).shows(path) else str(folder)
    )


def _has_files(path: Path) -> bool:
    """Return True if a file is at or below the path. A runtime creates a missing hostPath as a folder."""
    with contextlib.suppress(OSError):
        if strictpath.is_file(path):
            return path.stat().st_size > 0
    return any(files for _, _, files in os.walk(path))
