"""`hardway kubeconfig` and `hardway pki`, which access no host and so work for every kind of cluster."""

from __future__ import annotations

import argparse
from dataclasses import asdict

from deploy.access.kubeconfig import advice as merge_advice
from deploy.access.kubeconfig import merge
from deploy.plan import losses
from hardway.cli import output
from hardway.cli.context import Context
from pki import layout
from pki.clock import utc_now
from pki.status import render, rows


def kubeconfig_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--merge", action="store_true", help="add a context to your own kubeconfig instead")


def kubeconfig(context: Context) -> int:
    state = context.state
    if not context.arguments.merge:
        print(state.exported_kubeconfig)  # also before `up`, for `export KUBECONFIG=$(hardway kubeconfig)`
    if not (state.kubeconfig if context.arguments.merge else state.exported_kubeconfig).exists():
        raise ValueError("kubeconfig: the cluster has no kubeconfig yet; run `hardway up` first")
    if not context.arguments.merge:
        return 0
    file, name = merge(state)
    print(f"{file} now has the context {name}: kubectl --context {name} get nodes")
    return 0


def pki_options(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(required=True, metavar="command", dest="action")
    output.options(actions.add_parser("status", help="show when each certificate expires"))
    actions.add_parser("generate", help="create missing certificates, and renew old ones")


def pki(context: Context) -> int:
    root, names = context.state.root, context.topology.cluster_names()
    if context.arguments.action == "generate":
        context.state.make()
        losses.check_keys(root)
        inventory = layout.generate(root, names)
        print("\n".join(inventory.changed) or "nothing to do")
        if inventory.warning:
            output.warn(inventory.warning)
        for advice in merge_advice(context.state):
            print(advice)
        return 0
    now = utc_now()
    found = rows(layout.Inventory(root / "pki", names), now)
    data = [{**asdict(row), "expires": row.expires and row.expires.isoformat()} for row in found]
    output.show(context.arguments, render(found, now), data)
    return 1 if any(row.problem for row in found) else 0
