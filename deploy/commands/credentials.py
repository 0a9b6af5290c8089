"""`hardway kubeconfig` and `hardway pki`. They touch no host, so they are the same for a lab and machines."""

from __future__ import annotations

import argparse

from deploy.commands.context import Context
from deploy.operate import userconfig
from pki import layout
from pki.ca import utc_now
from pki.status import render, rows


def kubeconfig_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--merge", action="store_true", help="add a context to your own kubeconfig instead")


def kubeconfig(context: Context) -> int:
    if not context.arguments.merge:
        print(context.admin_kubeconfig)
        return 0
    if not context.admin_kubeconfig.exists():
        raise ValueError("kubeconfig: there is none before `hardway up`")
    file, name = userconfig.merge(context.admin_kubeconfig, context.topology.name)
    print(f"{file} has the context {name}: kubectl --context {name} get nodes")
    return 0


def pki_options(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(required=True, metavar="command", dest="action")
    actions.add_parser("status", help="show when each certificate expires")
    actions.add_parser("generate", help="create missing certificates, and renew old ones")


def pki(context: Context) -> int:
    root, names = context.state.root, context.topology.cluster_names()
    if context.arguments.action == "generate":
        context.state.make()
        print("\n".join(layout.generate(root, names).changed) or "nothing to do")
        return 0
    now = utc_now()
    found = rows(layout.Inventory(root / "pki", names), now)
    print(render(found, now))
    return 1 if any(row.problem for row in found) else 0
