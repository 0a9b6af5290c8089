"""`hardway backup` and `hardway restore` for a lab."""

from __future__ import annotations

import argparse
import shutil
from collections.abc import Sequence
from pathlib import Path

from deploy.access.control import Control
from deploy.commands.context import Context
from deploy.operate import backup
from deploy.system import namespaces
from deploy.topology import Host


def add_commands(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare `backup` and `restore`."""
    backup = commands.add_parser("backup", help="save the cluster's objects and keys in one file")
    backup.set_defaults(run=save_lab)
    restoring = commands.add_parser("restore", help="begin a new cluster with the content of a backup")
    restoring.set_defaults(run=restore_lab)
    for role in ("controllers", "workers"):
        restoring.add_argument(f"--{role}", type=int, help=f"how many {role} (default: 3)")
    for command in (backup, restoring):
        command.add_argument("file", type=Path)


def save_lab(context: Context) -> int:
    """`hardway backup FILE`."""

    def way(host: Host, script: str) -> Sequence[str]:
        pid = Control(host.name, context.state.socket(host.name)).pid()
        return namespaces.inside(pid, ["sh", "-c", script])

    backup.save(context.topology, context.state, context.arguments.file, way)
    print(backup.SAVED.format(file=context.arguments.file))
    return 0


def restore_lab(context: Context) -> int:
    """`hardway restore FILE`."""
    state, topology = context.state, context.topology
    with state.lock():
        backup.refuse_existing(topology, state)
        state.make()
        with backup.opened(context.arguments.file, state.root) as content:
            backup.check(content, topology)
            try:
                for host in topology.by_role("controller"):
                    backup.make_member(content, topology, host, state.host(host.name) / "var-lib" / "etcd")
            except BaseException:
                shutil.rmtree(state.root / "hosts", ignore_errors=True)
                raise
            backup.write_keys(content, state.root / "pki")
    print(backup.RESTORED)
    return 0
