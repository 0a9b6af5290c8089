"""`hardway backup` and `hardway restore`: a cluster in one file, for a new cluster.

The file is a tar with a snapshot of the store, and with the keys that its objects depend on: they sign tokens
and certificates, and encrypt Secrets. It has no data of pods and no images.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import shlex
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from deploy.access.control import HostDown
from deploy.plan.state import State
from deploy.plan.units import ETCDCTL, Unit, units_for
from deploy.topology import Host, Topology

FORMAT = 1
ABOUT, SNAPSHOT = "about.json", "snapshot.db"
KEYS = ("ca.pem", "ca-key.pem", "service-account.pem", "service-account-key.pem", "encryption-config.yaml")
SAVE = f"""
folder=$(mktemp -d) && trap 'rm -rf "$folder"' EXIT
{shlex.join(ETCDCTL)} snapshot save "$folder/db" >&2 && cat "$folder/db"
"""
REVISIONS = 1_000_000_000
"""More revisions than a cluster writes after a backup. Clients must not see one of them twice."""

SAVED = "{file} has the cluster's objects. It also has its keys: let nobody else read it."
RESTORED = "The new cluster has the objects of the backup. `hardway up` starts it."

Way = Callable[[Host, str], Sequence[str]]
"""The command line that runs a shell command on a host."""


class BackupError(ValueError):
    """A backup cannot be made or restored."""


# -- saving ------------------------------------------------------------------------------------------------


def save(topology: Topology, state: State, file: Path, way: Way) -> None:
    """Write a backup of a running cluster. Raises BackupError, OSError."""
    keys = {name: (state.root / "pki" / name).read_bytes() for name in KEYS}
    fresh = file.with_name(f".{file.name}.new")
    with tempfile.TemporaryFile(dir=file.parent) as snapshot:
        _take_snapshot(topology, way, snapshot)
        fresh.unlink(missing_ok=True)  # in a shared folder, it may belong to another user
        try:
            with os.fdopen(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as out:
                _write(out, topology, keys, snapshot)
                out.flush()
                os.fsync(out.fileno())
            fresh.replace(file)
        finally:
            fresh.unlink(missing_ok=True)


def _take_snapshot(topology: Topology, way: Way, target: IO[bytes]) -> None:
    """Write a snapshot of the first member of the store that gives one. Raises BackupError."""
    said = ""
    for host in topology.by_role("controller"):
        target.seek(0)
        target.truncate()
        try:
            done = subprocess.run(way(host, SAVE), stdout=target, stderr=subprocess.PIPE, check=False)
        except HostDown as error:
            said = str(error)
            continue
        if done.returncode == 0:
            return
        lines = done.stderr.decode(errors="replace").strip().splitlines()
        said = f"{host.name}: {lines[-1] if lines else f'exit code {done.returncode}'}"
    raise BackupError(f"no member of the store gives a snapshot: {said}")


def _write(out: IO[bytes], topology: Topology, keys: Mapping[str, bytes], snapshot: IO[bytes]) -> None:
    about = {"format": FORMAT, "cluster": topology.name, "network": _addresses(topology)}
    with tarfile.open(fileobj=out, mode="w") as tar:
        for name, content in {ABOUT: json.dumps(about, indent=1).encode(), **keys}.items():
            info = tarfile.TarInfo(name)
            info.size, info.mode = len(content), 0o600
            tar.addfile(info, io.BytesIO(content))
        info = tarfile.TarInfo(SNAPSHOT)
        info.size, info.mode = snapshot.seek(0, os.SEEK_END), 0o600
        snapshot.seek(0)
        tar.addfile(info, snapshot)


def _addresses(topology: Topology) -> dict[str, str]:
    """The parts of the address plan that objects repeat, so that they must stay the same."""
    network = topology.network
    return {
        "pods": str(network.pods),
        "services": str(network.services),
        "clusterDNS": network.cluster_dns,
        "clusterDomain": network.cluster_domain,
    }


# -- restoring ---------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Content:
    """An opened backup."""

    about: Mapping[str, Any]
    keys: Mapping[str, bytes]
    snapshot: Path


@contextlib.contextmanager
def opened(file: Path, folder: Path) -> Iterator[Content]:
    """The content of a backup, with its snapshot as a file below `folder`. Raises BackupError, OSError."""
    with tempfile.TemporaryDirectory(dir=folder) as place:
        snapshot = Path(place) / SNAPSHOT
        try:
            with tarfile.open(file) as tar:
                about = json.loads(_member(tar, ABOUT).read())
                keys = {name: _member(tar, name).read() for name in KEYS}
                with snapshot.open("wb") as out:
                    source = _member(tar, SNAPSHOT)
                    while piece := source.read(1 << 20):
                        out.write(piece)
        except (tarfile.TarError, KeyError, ValueError, AttributeError) as error:
            raise BackupError(f"{file}: is no backup of `hardway backup`, or is damaged ({error})") from None
        if about.get("format") != FORMAT:
            raise BackupError(f"{file}: has format {about.get('format')}, and only {FORMAT} is known")
        yield Content(about, keys, snapshot)


def _member(tar: tarfile.TarFile, name: str) -> IO[bytes]:
    found = tar.extractfile(name)
    if found is None:
        raise KeyError(name)
    return found


def check(content: Content, topology: Topology) -> None:
    """Raise BackupError if the objects do not fit to the cluster's network."""
    now = _addresses(topology)
    for name, value in content.about["network"].items():
        if now.get(name) != value:
            raise BackupError(
                f"the backup's objects need network.{name}: {value}, but the topology has {now.get(name)}"
            )


def write_keys(content: Content, pki: Path) -> None:
    """Write the keys, with which `up` makes the certificates of the new cluster."""
    pki.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, data in content.keys.items():
        with os.fdopen(os.open(pki / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(data)


def make_member(content: Content, topology: Topology, host: Host, data_dir: Path) -> None:
    """Make the data directory of the store's member on `host`. Raises BackupError."""
    unit = next(unit for unit in units_for(topology, host, cgroup_root="/") if unit.name == "etcdlite")
    if unit.package is None:
        _restore_etcd(content.snapshot, unit, data_dir)
        return
    from etcdlite.consensus.errors import ConfigurationError
    from etcdlite.mvcc.errors import DatabaseDamaged
    from etcdlite.tools.restore import Restore, restore

    members = dict(part.split("=", 1) for part in unit.flags["initial-cluster"].split(","))
    wanted = Restore(
        snapshot=content.snapshot,
        data_dir=data_dir,
        name=unit.flags["name"],
        initial_cluster={name: [url] for name, url in members.items()},
        initial_cluster_token=unit.flags["initial-cluster-token"],
        bump_revision=REVISIONS,
        mark_compacted=True,
    )
    try:
        restore(wanted)
    except (ConfigurationError, DatabaseDamaged) as error:
        raise BackupError(f"the snapshot cannot be restored: {error}") from None


def _restore_etcd(snapshot: Path, unit: Unit, data_dir: Path) -> None:
    """The same with the tool of the real etcd, which knows its own snapshots only."""
    names = ("name", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls")
    flags = [f"--{name}={unit.flags[name]}" for name in names]
    command = ["etcdctl", "snapshot", "restore", str(snapshot), f"--data-dir={data_dir}", *flags]
    environment = {**os.environ, "ETCDCTL_API": "3"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise BackupError(f"etcd cannot restore the snapshot: {(done.stderr or done.stdout).strip()}")


# -- the commands for a lab --------------------------------------------------------------------------------


def refuse_existing(topology: Topology, state: State) -> None:
    """Raise BackupError if there is a cluster already."""
    if (state.root / "pki").exists() or (state.root / "hosts").exists():
        raise BackupError(
            f"restore: cluster {topology.name!r} exists already; `hardway clean` removes it with its data"
        )
