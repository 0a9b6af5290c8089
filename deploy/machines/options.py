"""The command lines of the commands that exist only for clusters on machines."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from pathlib import Path
from typing import Any

from deploy.bringup.up import DEFAULT_TIMEOUT


def add_commands(
    commands: argparse._SubParsersAction[argparse.ArgumentParser], run: Callable[[Any], int]
) -> None:
    """Add the commands. `run` refuses them for a cluster of simulated hosts."""
    bundle = commands.add_parser(
        "bundle", help="write an archive for each machine, to install it without ssh"
    )
    bundle.add_argument("hosts", nargs="*", metavar="host", help="default: all")
    bundle.add_argument("--to", type=Path, default=Path(), help="folder for the archives (default: this one)")
    reboot = commands.add_parser("reboot", help="reboot a machine; a worker's pods move to other nodes first")
    reboot.add_argument("host")
    reboot.add_argument("--timeout", type=float, default=DEFAULT_TIMEOUT * 4, help="seconds (%(default)s)")
    undo = commands.add_parser("undo", help="go back to what a machine had before `up` changed it")
    undo.add_argument("host")
    undo.add_argument("--timeout", type=float, default=DEFAULT_TIMEOUT, help="seconds (%(default)s)")
    token = commands.add_parser("token", help="let new machines join as workers")
    actions = token.add_subparsers(required=True, metavar="command", dest="action")
    create = actions.add_parser("create", help="print the command with which a machine joins")
    create.add_argument("--ttl", default="24h", help="how long it works (%(default)s)")
    for command in (bundle, reboot, undo, create):
        command.set_defaults(run=run)
