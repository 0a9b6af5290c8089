"""`hardway backup` and `hardway restore`."""

from __future__ import annotations

import argparse
from pathlib import Path

from deploy.access.goals import Reporter
from deploy.backup import archive, restore, save
from deploy.hosts.edits import Edits
from deploy.machines import backup as on_machines
from deploy.machines.up import Up
from deploy.system import invoker
from hardway.cli.context import Context


def _parts(text: str) -> list[str]:
    parts = [part.strip() for part in text.split(",")]
    if unknown := [part for part in parts if part not in save.PARTS]:
        raise argparse.ArgumentTypeError(f"{unknown[0]!r} is not one of {', '.join(save.PARTS)}")
    return parts


def save_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="the backup to write")
    parser.add_argument(
        "--without",
        type=_parts,
        action="extend",
        metavar="PARTS",
        help="leave out volumes (the data of the default class), images (loaded and pushed), or both",
    )


def restore_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="a file that `hardway backup` wrote")
    for role in ("controllers", "workers"):
        parser.add_argument(f"--{role}", type=int, help=f"how many {role} (default: 3)")


def _save(context: Context, source: save.Source) -> int:
    file, without = context.arguments.file, set(context.arguments.without or ())
    save.save(source, file, without, print)
    invoker.give_to_sudoer(file)
    parts = ", ".join(["objects", *(part for part in save.PARTS if part not in without)])
    size = file.stat().st_size / 1e6
    print(f"{file} ({size:.0f} MB) has the cluster's {parts} and keys: let nobody else read it.")
    return 0


def run_backup(context: Context) -> int:
    for host in context.topology.hosts:
        edited = Edits(context.state.host(host.name)).edited()
        if lost := [path for path in edited if not path.endswith(f"/{archive.ENCRYPTION}")]:
            print(f"{host.name}: a backup does not have your edits of {', '.join(lost)}")
    return _save(context, save.local_source(context.topology, context.state))


def save_on_machines(context: Context) -> int:
    with_volumes = archive.VOLUMES not in (context.arguments.without or ())
    return _save(context, on_machines.source(context.topology, context.state, with_volumes=with_volumes))


def run_restore(context: Context) -> int:
    record = context.recorder()
    with context.lock():
        lines = restore.into_local_cluster(context.arguments.file, context.topology, context.state)
        record()
    print(context.for_this_cluster("\n".join(lines)))
    return 0


def restore_on_machines(context: Context) -> int:
    record = context.recorder()
    with context.lock():
        run = Up(context.topology, context.state, Reporter())
        lines = on_machines.restore_on_machines(run, context.arguments.file)
        record()
    print(context.for_this_cluster("\n".join(lines)))
    return 0
