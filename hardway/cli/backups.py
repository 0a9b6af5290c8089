"""`hardway backup` and `hardway restore`."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from deploy.access.goals import Reporter
from deploy.backup import archive, restore, save
from deploy.bringup import applied, down
from deploy.hosts import keycopies
from deploy.hosts.edits import Edits
from deploy.machines import backup as on_machines
from deploy.machines.up import Up
from deploy.system import invoker
from hardway.chaos import commands as chaos
from hardway.cli import checks
from hardway.cli.context import Context

OPTIONAL = (*save.PARTS, save.UNREADABLE)


def _parts(text: str) -> list[str]:
    parts = [part.strip() for part in text.split(",")]
    if unknown := [part for part in parts if part not in OPTIONAL]:
        raise argparse.ArgumentTypeError(f"{unknown[0]!r} is not one of {', '.join(OPTIONAL)}")
    return parts


def save_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="the backup to write")
    parser.add_argument(
        "--without",
        type=_parts,
        action="extend",
        metavar="PARTS",
        help="leave out volumes, images (loaded and pushed), or unreadable (objects that no key opens)",
    )


def restore_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="a file that `hardway backup` wrote")
    parser.add_argument(
        "--replace", action="store_true", help="stop and replace the cluster that is there; its data is kept"
    )
    for role in ("controllers", "workers"):
        parser.add_argument(f"--{role}", type=int, help=f"how many {role} (default: 3)")


def _save(context: Context, source: save.Source) -> int:
    file, without = context.arguments.file, set(context.arguments.without or ())
    with context.lock():  # `worker remove` would move volumes behind its back
        try:
            about = save.save(source, file, without, print)
        except archive.BackupError:
            for problem in checks.inspector(context).expired():
                raise archive.BackupError(f"backup: {problem.detail}. {problem.remedy}") from None
            raise
    invoker.give_to_sudoer(file)
    parts = ", ".join(["objects", *(part for part in save.PARTS if part not in without)])
    size = file.stat().st_size / 1e6
    but = ", except for those below" if about.lacks else ""
    print(f"{file} ({size:.0f} MB) has the cluster's {parts} and keys{but}: let nobody else read it.")
    if about.lacks:
        print("It lacks:", *about.lacks, sep="\n  ")
    return 0


def run_backup(context: Context) -> int:
    for host in context.topology.hosts:
        edited = Edits(context.state.host(host.name)).edited()
        if lost := [path for path in edited if not keycopies.holds_key(path)]:
            print(f"{host.name}: a backup does not have your edits of {', '.join(lost)}")
    return _save(context, save.local_source(context.topology, context.state))


def save_on_machines(context: Context) -> int:
    with_volumes = archive.VOLUMES not in (context.arguments.without or ())
    return _save(context, on_machines.source(context.topology, context.state, with_volumes=with_volumes))


@contextlib.contextmanager
def _old_cluster_stopped(context: Context) -> Iterator[None]:
    old = applied.load(context.state.root) or context.topology
    chaos.before_down(old, context.state, context.arguments)
    down.stop(context.state, old)
    with context.lock():  # `stop` has removed the file of the first lock
        yield


def run_restore(context: Context) -> int:
    arguments, state = context.arguments, context.state
    if arguments.replace and restore.has_cluster(state.root) and (arguments.controllers or arguments.workers):
        raise ValueError("restore: with --replace, the cluster keeps its size. --name makes one beside it")
    record = context.recorder()
    stop_old = partial(_old_cluster_stopped, context) if arguments.replace else None
    try:
        with context.lock():
            lines = restore.into_local_cluster(
                arguments.file, context.topology, state, stop_old=stop_old, record=record
            )
            record()
    except restore.ClusterExists as error:
        raise archive.BackupError(context.for_this_cluster(str(error))) from None
    print(context.for_this_cluster("\n".join(lines)))
    return 0


def restore_on_machines(context: Context) -> int:
    if context.arguments.replace:
        raise ValueError("restore: --replace is not supported for a cluster on machines")
    record = context.recorder()
    with context.lock():
        run = Up(context.topology, context.state, Reporter())
        lines = on_machines.restore_on_machines(run, context.arguments.file)
        record()
    print(context.for_this_cluster("\n".join(lines)))
    return 0
