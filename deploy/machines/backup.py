"""`hardway backup` and `hardway restore` for a cluster on machines."""

from __future__ import annotations

import tarfile
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from deploy.machines.ssh import Remote, command_line
from deploy.machines.up import Up, ask, authority
from deploy.operate import backup
from deploy.plan.state import State
from deploy.topology import Host, Topology

DATA = "/var/lib/etcd"
RECEIVE = f"umask 077; mkdir -p {DATA} && tar -x --no-same-owner -C {DATA}"


def save(topology: Topology, state: State, file: Path) -> None:
    """Write a backup. Raises BackupError, OSError."""

    def way(host: Host, script: str) -> Sequence[str]:
        return command_line(host, script)

    backup.save(topology, state, file, way)


def restore(run: Up, file: Path) -> None:
    """Give each controller its part of the store's data, before the first `up`.

    Raises BackupError, HostTrouble, OSError.
    """
    topology, state = run.topology, run.state
    run.examine()
    used = [name for name, found in run.found.items() if found["store"] or found["active"]]
    if used:
        raise backup.BackupError(f"{', '.join(used)}: in use by a cluster; `hardway clean` removes it")
    backup.refuse_existing(topology, state)
    with (
        backup.opened(file, state.root) as content,
        tempfile.TemporaryDirectory(dir=state.root) as folder,
    ):
        backup.check(content, topology)
        for host in topology.by_role("controller"):
            backup.make_member(content, topology, host, Path(folder) / host.name)
        backup.write_keys(content, state.root / "pki")  # by them, `clean` knows the machines as ours
        for host in topology.by_role("controller"):
            ask(host, "reserve", authority(state))
            _send(host, Path(folder) / host.name)
            run.report.step(f"{host.name}: has its part of the store")


def _send(host: Host, data_dir: Path) -> None:
    def give(stdin: IO[bytes]) -> None:
        with tarfile.open(fileobj=stdin, mode="w|") as tar:
            for path in sorted(data_dir.iterdir()):
                tar.add(path, path.name)

    Remote(host).run(RECEIVE, give=give)
