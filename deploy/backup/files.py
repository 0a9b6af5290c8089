"""Backs up the files that users and pods have written on hosts, other than volumes.

Nothing is paused while they are copied. Each host gets one tar, with paths relative to the host's folder.
"""

from __future__ import annotations

import io
import os
import shlex
import tarfile
import tempfile
from pathlib import PurePosixPath

from apimachinery import strictpath
from deploy.access.host import ClusterHost
from deploy.backup import copies, programs, volumes
from deploy.backup.archive import FILES, SIGNING, BackupError, Writer
from deploy.backup.programs import Failed
from deploy.inventory import keys, places
from deploy.inventory.folders import Inventory
from deploy.inventory.hostfiles import HostFiles
from deploy.plan.units import PKI, unit_names
from deploy.topology import Host, Topology


def save(host: Host, access: ClusterHost, inventory: Inventory, writer: Writer) -> list[str]:
    """Add a host's files to the backup, and return a message for any that could not be included.

    Raises BackupError or OSError.
    """
    if access.state_folder is None:
        return _save_named_files(host, inventory, access, writer)
    for attempts_left in reversed(range(volumes.ATTEMPTS)):  # a file may vanish between listing and copying
        try:
            _save_once(host, inventory, writer)
            break
        except Failed as error:
            if not attempts_left:
                raise BackupError(f"{host.name}: its files cannot be copied: {error}") from None
    return []


def _save_once(host: Host, inventory: Inventory, writer: Writer) -> None:
    topology, state = inventory.topology, inventory.state
    paths = HostFiles(topology, state, host.name).written(_in_other_parts(host, inventory))
    if not paths:
        return
    with tempfile.TemporaryFile() as listing, writer.member(f"{FILES}/{host.name}.tar") as file:
        listing.write(b"".join(os.fsencode(path) + b"\0" for path in paths))
        listing.seek(0)
        command = ["tar", "-c", "-f", "-", "--format=posix", "--sparse", *shlex.split(copies.OPTIONS)]
        command += ["-C", str(state.host(host.name)), "--no-recursion", "--null", "-T", "-"]
        programs.append(command, file, exit_codes=(0, copies.CHANGED), given=listing)


def _in_other_parts(host: Host, inventory: Inventory) -> list[PurePosixPath]:
    """Return the host's paths that the backup saves separately: its volumes and its etcd data."""
    topology, state, base = inventory.topology, inventory.state, inventory.state.host(host.name)
    found = strictpath.glob(places.provisioned(state, host.name), "pvc-*")
    if topology.runs_pods(host):
        found += [base / folder for folder in inventory.host_paths(host.name)]
    if host.role == "controller":
        found += keys.etcd_files(topology, state, host)
    return [PurePosixPath(path.relative_to(base)) for path in found]


def named_by_flags(topology: Topology, host: Host) -> list[str]:
    """Return the file paths in the flags that the topology sets on a host, except logs and devices."""
    changes = (topology.change_of(host, unit) for unit in unit_names(topology, host))
    values = {value or "" for change in changes for value in change.flags.values()}
    return sorted(value for value in values if value.startswith("/") and not _is_log_or_device(value))


def _is_log_or_device(path: str) -> bool:
    return path.startswith(("/var/log/", "/dev/", "/proc/", "/sys/")) or path.endswith(".log")


def _save_named_files(host: Host, inventory: Inventory, machine: ClusterHost, writer: Writer) -> list[str]:
    """Back up the files that a machine's daemon flags refer to, and any customized signing keys.

    A signing key is saved if it differs from the copy in the state folder. Other files are skipped, because
    they cannot be distinguished from the machine's own files. Returns a message if the files that flags refer
    to cannot be read. Raises OSError.
    """
    signing = SIGNING if host.role == "controller" else ()
    usual = {f"{PKI}/{name}": (inventory.state.root / "pki" / name).read_bytes() for name in signing}
    named = named_by_flags(inventory.topology, host)
    try:
        contents = {path: programs.read(machine, path) for path in (*usual, *named)}
    except Failed as error:
        return [f"{', '.join(named)} of {host.name}: {error}"] if named else []
    own = {path: data for path, data in contents.items() if data is not None and data != usual.get(path)}
    if not own:
        return []
    with writer.member(f"{FILES}/{host.name}.tar") as file, tarfile.open(fileobj=file, mode="w|") as tar:
        for path, content in own.items():
            info = tarfile.TarInfo(str(places.folder_of(path)))
            info.size, info.mode = len(content), 0o600
            tar.addfile(info, io.BytesIO(content))
    return []
