"""Remembers how the hosts were set up before a drill, and puts that back.

A repair that went wrong can leave any edit behind. So `reset` does not undo the fault. It restores all
files that decide how daemons run, and restarts each daemon that may have read other ones.
"""

from __future__ import annotations

import base64
import hashlib
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import TypedDict

from deploy import systemd
from deploy.access.host import LocalHost
from deploy.bare import installed
from deploy.hosts import programs
from deploy.hosts.edits import Edits
from deploy.hosts.files import write_file
from deploy.plan.units import ADDONS, ETC
from deploy.systemd.services import KUBELET_DEFAULTS

CNI = "/etc/cni/net.d"
WATCHED = (
    ETC,
    "/etc/etcd",
    "/etc/haproxy",
    "/etc/containerd/config.toml",
    CNI,
    systemd.DIRECTORY,
    KUBELET_DEFAULTS,
)
# A kubelet also runs the copy that a user keeps beside a manifest.
COPIED_MANIFESTS = tuple(f"{ETC}/manifests/{name}" for name in installed.CONTROL_PLANE)
# Add-ons are the user's objects. With an older key for encryption, the user's Secrets could not be read.
LEFT_ALONE = (f"{ADDONS}/", f"{ETC}/encryption-config.yaml")


class Before(TypedDict):
    """One host before a drill."""

    files: dict[str, tuple[str, int]]  # path -> content in base64, mode
    edited: list[str]  # those of the files that the user had changed since `up` wrote them
    enabled: list[str]
    processes: dict[str, str]  # unit -> a text that changes when it restarts


def _has_link(root: Path, path: str) -> bool:
    """True if a part of a host's path is a link. From here, it could lead to the machine's files."""
    parts = Path(path).parts[1:]
    return any(root.joinpath(*parts[: at + 1]).is_symlink() for at in range(len(parts)))


def _files(host: LocalHost) -> Iterator[tuple[str, Path]]:
    """The watched files, without links."""
    root = host.root
    watched = (*WATCHED, *host.kubeadm_paths)
    for start in (root / top.lstrip("/") for top in watched if not _has_link(root, top)):
        below = (Path(folder, name) for folder, _, names in os.walk(start) for name in names)
        for file in (start, *below):
            path = f"/{file.relative_to(root)}"
            if file.is_file() and not file.is_symlink() and not path.startswith(LEFT_ALONE):
                yield path, file


def _acts_by_itself(path: str) -> bool:
    """True for a new file that changes a daemon although no other file names it."""
    return (
        path == KUBELET_DEFAULTS
        or path.startswith((f"{CNI}/", *COPIED_MANIFESTS))
        or path.rpartition("/")[0].endswith(".service.d")
    )


def _processes(host: LocalHost) -> dict[str, str]:
    first, units = host.init_pid(), host.units().values()
    return {unit.name: f"{first}/{unit.pid}" for unit in units if unit.is_running and unit.supervised}


def _link(root: Path, unit: str) -> Path:
    return root / systemd.WANTS.lstrip("/") / f"{unit}.service"


def remember(host: LocalHost) -> Before:
    """The present set-up of a host. Raises HOST_ERRORS, OSError."""
    root, processes = host.root, _processes(host)
    files = {
        path: (base64.b64encode(file.read_bytes()).decode(), stat.S_IMODE(file.stat().st_mode))
        for path, file in _files(host)
    }
    enabled = [unit for unit in processes if _link(root, unit).is_symlink()]
    edited = [path for path in Edits(root, runs=True).edited() if path in files]
    return Before(files=files, edited=edited, enabled=enabled, processes=processes)


def _settle_links(root: Path) -> None:
    """Let an edit at one of kubeadm's paths reach the real file now, and not when a unit next starts."""
    paths = {
        f"{root}{link}": f"{root}{target}"
        for link, target in programs.KUBEADM.items()
        if not _has_link(root, target) and not _has_link(root, link)
    }
    if (mark := Path(f"{root}{programs.LINKED}")).exists():
        programs.link_paths(paths, mark)


def restore_files(host: LocalHost, before: Before, aside: Path) -> None:
    """Give a host its files back. Those that it loses are copied below `aside`.

    Raises HOST_ERRORS, OSError.
    """
    root = host.root
    _settle_links(root)
    wanted = {path: (base64.b64decode(content), mode) for path, (content, mode) in before["files"].items()}
    written = Edits(root, runs=True).written()
    for path, file in _files(host):
        content = file.read_bytes()
        if path in wanted and content == wanted[path][0]:
            continue
        if path not in before["edited"] and written.get(path) == hashlib.sha256(content).hexdigest():
            wanted.pop(path, None)  # `up` has written it since, for a newer topology
        elif path in wanted or _acts_by_itself(path):
            write_file(aside, aside / host.host / path.lstrip("/"), content, 0o600)
            file.unlink()
    for path, (content, mode) in wanted.items():
        write_file(root, root / path.lstrip("/"), content, mode)
    for unit in before["enabled"]:
        if not _link(root, unit).is_symlink():
            host.enable_unit(unit)
    host.reload_units()


def restart_units(host: LocalHost, before: Before, *, only_stopped: bool) -> None:
    """Start the units that ran before. One that has restarted since then may have read a wrong file.

    Raises HOST_ERRORS.
    """
    now, known = _processes(host), host.units()
    for unit, process in before["processes"].items():
        if unit in known and (unit not in now if only_stopped else now.get(unit) != process):
            host.restart_unit(unit)
