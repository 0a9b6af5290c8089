"""`hardway addons`: lists, adds and removes the manifests that the add-on managers keep in place."""

from __future__ import annotations

import argparse
import contextlib
from pathlib import Path

from apimachinery.columns import table
from controllers.addons.plan import MODES
from deploy.access.api import Api, APIError, Unreachable
from deploy.addons import edit
from deploy.addons.folders import Folders
from deploy.addons.presence import Presence
from deploy.addons.staging import staged
from deploy.addons.table import ADDONS, AddOn
from deploy.bringup.plan import Plan
from deploy.hostkinds import addon_folders
from hardway.cli import output
from hardway.cli.context import Context

HEADER = ("ADD-ON", "MODE", "OBJECTS", "STATE")


def options(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(metavar="command", dest="action")
    parser.set_defaults(action="list")
    output.options(parser)
    output.options(actions.add_parser("list", help="list the add-ons (the default)"))
    add = actions.add_parser("add", help="install manifests as add-ons")
    add.add_argument(
        "files", nargs="+", metavar="FILE", help="a YAML or JSON file; the add-on is named after the file"
    )
    add.add_argument(
        "--mode",
        choices=MODES,
        help="Reconcile: restore changed and deleted objects; EnsureExists: only create missing ones "
        "(default: the label in the file, or Reconcile)",
    )
    add.add_argument(
        "--replace", action="store_true", help="replace a different add-on of the same name; its data is kept"
    )
    remove = actions.add_parser("remove", help="remove add-ons and their objects, but keep their data")
    remove.add_argument(
        "--delete-data",
        action="store_true",
        help="also delete their claims, volumes, namespaces and CRDs, with everything in them",
    )
    remove.add_argument(
        "names", nargs="+", metavar="NAME", help="the add-on's name, as shown by `addons list`"
    )


def addons(context: Context) -> int:
    for_change = context.arguments.action != "list"
    with addon_folders(context.topology, context.state, for_change=for_change) as folders:
        return _act(context, folders)


def _withdraw(context: Context, addon: AddOn) -> None:
    """Remove an add-on's objects and daemons now. If the cluster is down, the next `up` removes them."""
    plan = Plan(context.topology, context.state)
    with (
        contextlib.suppress(Unreachable, APIError, OSError),
        contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api,
    ):
        for note in plan.withdraw(api, addon):
            print(note)


def _act(context: Context, folders: Folders) -> int:
    arguments = context.arguments
    presence = Presence(lambda: Api.from_kubeconfig(context.admin_kubeconfig))
    if arguments.action == "add":
        names = [Path(file).stem for file in arguments.files]
        if twice := [file for file in arguments.files if names.count(Path(file).stem) > 1]:
            raise ValueError(
                f"{' and '.join(twice)} would be the same add-on; give the files different names"
            )
        with staged(folders) as copy:
            said = [
                edit.add(copy, file, arguments.mode, replace=arguments.replace) for file in arguments.files
            ]
        print(*said, sep="\n")
    elif arguments.action == "remove":
        for name in arguments.names:
            edit.check_removable(folders, name)
        for name in dict.fromkeys(arguments.names):
            print(edit.remove(folders, name, presence if arguments.delete_data else None))
            if name in ADDONS:
                _withdraw(context, ADDONS[name])
    else:
        rows = edit.rows(folders, presence)
        output.show(arguments, table(HEADER, rows), output.records(HEADER, rows))
    return 0
