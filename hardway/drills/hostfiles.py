"""Records the configuration of the hosts before a drill, and restores it afterwards.

A failed repair can leave arbitrary edits behind, so `reset` does not just undo the drill's fault. It restores
all files that configure the daemons, and restarts each daemon that may have read a changed file.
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
# A kubelet also runs a backup copy that a user leaves next to one of these manifests.
COPIED_MANIFESTS = tuple(f"{ETC}/manifests/{name}" for name in installed.CONTROL_PLANE)
# Add-ons belong to the user, and restoring an older encryption key would make the user's Secrets unreadable.
NOT_RESTORED = (f"{ADDONS}/", f"{ETC}/encryption-config.yaml")


class Before(TypedDict):
    """The configuration files and running units of one host before a drill."""

    files: dict[str, tuple[str, int]]  # path -> content in base64, mode
    edited: list[str]  # the files that the user had changed since `up` wrote them
    enabled: list[str]
    processes: dict[str, str]  # unit -> a text that changes when it restarts


def _has_link(root: Path, path: str) -> bool:
    """Return True if any component of a path on a host is a symbolic link.

    When followed from outside the host, such a link could point to the machine's own files.
    """
    parts = Path(path).parts[1:]
    return any(root.joinpath(*parts[: at + 1]).is_symlink() for at in range(len(parts)))


def _files(host: LocalHost) -> Iterator[tuple[str, Path]]:
    """Yield the path on the host and the local path of each watched file, skipping symbolic links."""
    root = host.root
    watched = (*WATCHED, *host.kubeadm_paths)
    for start in (root / top.lstrip("/") for top in watched if not _has_link(root, top)):
        below = (Path(folder, name) for folder, _, names in os.walk(start) for name in names)
        for file in (start, *below):
            path = f"/{file.relative_to(root)}"
            if file.is_file() and not file.is_symlink() and not path.startswith(NOT_RESTORED):
                yield path, file


def _is_read_implicitly(path: str) -> bool:
    """Return True if a daemon would read a new file at this path even though no other file refers to it."""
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
    """Record the current configuration files and running units of a host. Raises HOST_ERRORS, OSError."""
    root, processes = host.root, _processes(host)
    files = {
        path: (base64.b64encode(file.read_bytes()).decode(), stat.S_IMODE(file.stat().st_mode))
        for path, file in _files(host)
    }
    enabled = [unit for unit in processes if _link(root, unit).is_symlink()]
    edited = [path for path in Edits(root, runs=True).edited() if path in files]
    return Before(files=files, edited=edited, enabled=enabled, processes=processes)


def _sync_kubeadm_paths(root: Path) -> None:
    """Apply edits made at kubeadm's paths to the real files now, instead of when a unit next starts."""
    paths = {
        f"{root}{link}": f"{root}{target}"
        for link, target in programs.KUBEADM.items()
        if not _has_link(root, target) and not _has_link(root, link)
    }
    if (mark := Path(f"{root}{programs.LINKED}")).exists():
        programs.link_paths(paths, mark)


def restore_files(host: LocalHost, before: Before, aside: Path) -> None:
    """Restore the configuration files of a host, and copy each file that this replaces or deletes to `aside`.

    Raises HOST_ERRORS, OSError.
    """
    root = host.root
    _sync_kubeadm_paths(root)
    wanted = {path: (base64.b64decode(content), mode) for path, (content, mode) in before["files"].items()}
    written = Edits(root, runs=True).written()
    for path, file in _files(host):
        content = file.read_bytes()
        if path in wanted and content == wanted[path][0]:
            continue
        if path not in before["edited"] and written.get(path) == hashlib.sha256(content).hexdigest():
            wanted.pop(path, None)  # `up` has rewritten the file for a newer topology
        elif path in wanted or _is_read_implicitly(path):
            write_file(aside, aside / host.host / path.lstrip("/"), content, 0o600)
            file.unlink()
    for path, (content, mode) in wanted.items():
        write_file(root, root / path.lstrip("/"), content, mode)
    for unit in before["enabled"]:
        if not _link(root, unit).is_symlink():
            host.enable_unit(unit)
    host.reload_units()


def restart_units(host: LocalHost, before: Before, *, only_stopped: bool) -> None:
    """Start the units that were running before the drill and have stopped since.

    Unless `only_stopped` is set, also restart the units that have restarted since then, because they may have
    read a changed file. Raises HOST_ERRORS.
    """
    now, known = _processes(host), host.units()
    for unit, process in before["processes"].items():
        if unit in known and (unit not in now if only_stopped else now.get(unit) != process):
            host.restart_unit(unit)
