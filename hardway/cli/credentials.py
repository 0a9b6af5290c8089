"""`hardway kubeconfig` and `hardway pki`, which access no host and so work for every kind of cluster."""

from __future__ import annotations

import argparse
from dataclasses import asdict

from deploy.access.kubeconfig import advice as merge_advice
from deploy.access.kubeconfig import merge, standalone
from deploy.advice import hardway
from deploy.plan import losses
from hardway.cli import output
from hardway.cli.context import Context
from pki import layout
from pki.clock import utc_now
from pki.kubeconfig import dump
from pki.status import render, rows


def kubeconfig_options(parser: argparse.ArgumentParser) -> None:
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument("--merge", action="store_true", help="add a context to your own kubeconfig instead")
    instead.add_argument("--print", action="store_true", help="print a kubeconfig for this cluster instead")
    parser.add_argument("--context", metavar="NAME", help="the context's name (default: hardway-CLUSTER)")
    parser.add_argument("--use", action="store_true", help="with --merge, make it the current context")
    parser.add_argument(
        "--internal", action="store_true", help="use the address at which the cluster's hosts reach the API"
    )
    parser.set_defaults(refuse=parser.error)


def kubeconfig(context: Context) -> int:
    state, arguments = context.state, context.arguments
    wants_path = not (arguments.merge or arguments.print)
    if arguments.use and not arguments.merge:
        arguments.refuse("--use needs --merge")
    if wants_path and (arguments.context or arguments.internal):
        arguments.refuse("--context and --internal need --merge or --print")
    if wants_path:
        print(state.exported_kubeconfig)  # also before `up`, for `export KUBECONFIG=$(hardway kubeconfig)`
    if not (state.exported_kubeconfig if wants_path else state.kubeconfig).exists():
        raise ValueError(f"kubeconfig: the cluster has no kubeconfig yet; run `{hardway('up')}` first")
    if arguments.internal and context.topology.is_bare:
        raise ValueError(
            "kubeconfig --internal: not supported for bare hosts, which have their own kubeconfigs"
        )
    server = context.topology.server if arguments.internal else ""
    if arguments.print:
        print(dump(standalone(state, arguments.context, server)).decode(), end="")
    elif arguments.merge:
        file, name = merge(state, arguments.context, use=arguments.use, server=server, say=output.warn)
        use = ", which is the current one" if arguments.use else f": kubectl --context {name} get nodes"
        print(f"{file} now has the context {name}{use}")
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
