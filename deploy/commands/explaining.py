"""The command that explains the path of a packet: trace."""

from __future__ import annotations

import argparse
from collections.abc import Mapping

from deploy.access.api import APIError, Unreachable
from deploy.commands.context import Context
from deploy.machines import roster
from deploy.machines.ssh import HostTrouble, Remote
from deploy.machines.up import each
from deploy.topology import Host


def trace_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("ends", nargs=2, metavar="end", help="[pod/|svc/|host/][namespace/]name[:port]")


def trace(context: Context) -> int:
    from deploy.operate.trace import proxy_modes

    return _traced(context, proxy_modes(context.state, context.topology))


def trace_on_machines(context: Context) -> int:
    from deploy.operate.trace import PROXY_CONFIG, modes_in

    def configuration(host: Host) -> tuple[str, str]:
        try:
            return host.name, Remote(host).run(f"cat /{PROXY_CONFIG}")[1]
        except HostTrouble:  # then its proxy has the mode of the topology
            return host.name, ""

    hosts = roster.workers(context.topology, context.admin_kubeconfig)
    return _traced(context, modes_in(dict(each(hosts, configuration))))


def _traced(context: Context, modes: Mapping[str, str]) -> int:
    from deploy.operate import trace as tracing

    try:
        return tracing.trace(context.admin_kubeconfig, context.topology, modes, *context.arguments.ends)
    except (tracing.TraceError, Unreachable, APIError) as error:
        raise ValueError(f"trace: {error}") from None
