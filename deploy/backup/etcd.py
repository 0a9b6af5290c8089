"""Takes an etcd snapshot that includes every acknowledged write, and restores etcd members from it."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import IO

from apimachinery.objects import Object
from deploy.access.control import HostDown
from deploy.backup import programs
from deploy.backup.archive import BackupError
from deploy.backup.programs import Access, Failed
from deploy.inventory.keys import Keyring
from deploy.plan.units import ETCDCTL, units_for
from deploy.topology import Host, Topology

# A member responds to this read only with a quorum, and only once it has applied all acknowledged writes.
SAVE = f"""
{shlex.join(ETCDCTL)} --dial-timeout=4s --command-timeout=6s get --keys-only health >&2 ||
  {{ echo "its etcd member cannot serve reads" >&2; exit 1; }}
folder=$(mktemp -d) && trap 'rm -rf "$folder"' EXIT && trap 'exit 1' HUP INT PIPE TERM
{shlex.join(ETCDCTL)} snapshot save "$folder/db" >&2 && cat "$folder/db"
"""
ROUNDS = 2  # the first round may coincide with a leader election
REVISIONS = 1_000_000_000
"""How much a restore adds to the etcd revision.

This exceeds the number of writes that a cluster makes after a backup, so no revision is reused.
"""


def save(topology: Topology, access: Access, file: IO[bytes], say: Callable[[str], None]) -> Host:
    """Write a snapshot from the first etcd member that is known to be up to date, and return its host.

    Raises BackupError or OSError.
    """
    problems: dict[str, str] = {}
    for host in list(topology.by_role("controller")) * ROUNDS:
        try:
            file.seek(0)
            file.truncate()
            programs.append(programs.on_host(access(host), SAVE), file)
            return host
        except HostDown:
            problems[host.name] = "it is down"
        except Failed as error:
            if host.name not in problems:
                say(f"{host.name}: {error}")
            problems[host.name] = str(error)
    said = "; ".join(f"{name}: {problem}" for name, problem in problems.items())
    raise BackupError(f"no etcd member could provide an up-to-date snapshot: {said}")


def values(snapshot: Path) -> dict[str, bytes]:
    """Return all keys and values in an etcd snapshot. Raises BackupError if it is damaged."""
    from etcdlite.mvcc.errors import DatabaseDamaged
    from etcdlite.tools import offline

    try:
        found = offline.values(snapshot, (b"",))
    except DatabaseDamaged as error:
        raise BackupError(f"the snapshot cannot be restored: {error}") from None
    return {key.decode(errors="backslashreplace"): value for key, value in found.items()}


def change_objects(snapshot: Path, changed: Mapping[str, Object], keyring: Keyring) -> None:
    """Overwrite pods or volumes in an etcd snapshot. `changed` maps etcd keys to the new objects."""
    from etcdlite.tools import offline

    stored = {}
    for key, obj in changed.items():
        plain = json.dumps(obj, separators=(",", ":")).encode()
        stored[key.encode()] = keyring.sealed(key.split("/")[2], key, plain)
    if stored:
        offline.replace_values(snapshot, stored)


def make_member(
    snapshot: Path,
    topology: Topology,
    host: Host,
    data_dir: Path,
    *,
    bump: bool = True,
    wal_dir: Path | None = None,
) -> None:
    """Restore the data directory of the etcd member on `host` from a snapshot. Raises BackupError.

    Without `bump`, the member continues from the snapshot's revision, as after a plain `etcdutl snapshot
    restore`.
    """
    unit = next(unit for unit in units_for(topology, host, cgroup_root="/") if unit.name == "etcdlite")
    from etcdlite.consensus.errors import ConfigurationError
    from etcdlite.mvcc.errors import DatabaseDamaged
    from etcdlite.tools.restore import Layout, Restore, restore

    members = dict(part.split("=", 1) for part in unit.flags["initial-cluster"].split(","))
    wanted = Restore(
        snapshot=snapshot,
        data_dir=data_dir,
        wal_dir=wal_dir,
        name=unit.flags["name"],
        initial_cluster={name: [url] for name, url in members.items()},
        initial_cluster_token=unit.flags["initial-cluster-token"],
        bump_revision=REVISIONS if bump else 0,
        mark_compacted=bump,
        layout=Layout.ETCD if unit.package is None else Layout.ETCDLITE,
    )
    try:
        restore(wanted)
    except (ConfigurationError, DatabaseDamaged) as error:
        raise BackupError(f"the snapshot cannot be restored: {error}") from None
