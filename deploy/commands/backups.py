"""`hardway backup` and `hardway restore`."""

from __future__ import annotations

import argparse
import shutil
from collections.abc import Sequence
from pathlib import Path

from deploy.access.goals import Reporter
from deploy.commands.context import Context
from deploy.machines import backup as on_machines
from deploy.machines.up import Up
from deploy.operate import backup
from deploy.system import invoker, namespaces
from deploy.topology import Host


def save_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path)


def restore_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path)
    for role in ("controllers", "workers"):
        parser.add_argument(f"--{role}", type=int, help=f"how many {role} (default: 3)")


def save(context: Context) -> int:
    def way(host: Host, script: str) -> Sequence[str]:
        pid = context.control(host).pid()
        return namespaces.inside(pid, ["sh", "-c", script])

    backup.save(context.topology, context.state, context.arguments.file, way)
    invoker.give_to_sudoer(context.arguments.file)
    print(backup.SAVED.format(file=context.arguments.file))
    return 0


def restore(context: Context) -> int:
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


def save_on_machines(context: Context) -> int:
    on_machines.save(context.topology, context.state, context.arguments.file)
    invoker.give_to_sudoer(context.arguments.file)
    print(backup.SAVED.format(file=context.arguments.file))
    return 0


def restore_on_machines(context: Context) -> int:
    with context.lock():
        on_machines.restore(Up(context.topology, context.state, Reporter()), context.arguments.file)
    print(backup.RESTORED)
    return 0
