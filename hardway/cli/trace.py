"""The command that explains the path of a packet or a request: trace."""

from __future__ import annotations

import argparse
from collections.abc import Mapping

from deploy.access.api import APIError, Unreachable
from deploy.gateway import urls
from deploy.machines import roster
from deploy.machines.ssh import MachineError, Remote
from deploy.machines.up import each
from deploy.topology import Host
from hardway.cli import namespaces
from hardway.cli.context import Context


def trace_options(parser: argparse.ArgumentParser) -> None:
    ends = "from and to, each [pod/|svc/|host/][namespace/]name[:port]; or a URL, alone or as the second"
    parser.add_argument("ends", nargs="+", metavar="end", help=ends)
    namespaces.option(parser)
    parser.add_argument("-6", "--ipv6", action="store_true", help="in a dual-stack cluster: follow IPv6")
    parser.add_argument("-X", "--method", default="GET", help="the method for a URL (default: %(default)s)")
    parser.add_argument(
        "-H", "--header", action="append", default=[], help="'NAME: VALUE' for a URL; repeatable"
    )


def trace(context: Context) -> int:
    from hardway.trace.packet import proxy_modes

    if not (context.topology.network.has_proxy and context.topology.network.has_pod_network):
        raise ValueError(
            "trace: it knows only our rules, so not with `proxyMode: none` or `podNetwork: none`"
        )
    return _traced(context, proxy_modes(context.state, context.topology))


def trace_on_machines(context: Context) -> int:
    from hardway.trace.packet import PROXY_CONFIG, modes_in

    def configuration(host: Host) -> tuple[str, str]:
        try:
            return host.name, Remote(host).run(f"cat /{PROXY_CONFIG}")[1]
        except MachineError:  # then its proxy has the mode of the topology
            return host.name, ""

    hosts = roster.workers(context.topology, context.admin_kubeconfig)
    return _traced(context, modes_in(dict(each(hosts, configuration))))


def _traced(context: Context, modes: Mapping[str, str]) -> int:
    from hardway.trace import http
    from hardway.trace import packet as tracing

    arguments, admin = context.arguments, context.admin_kubeconfig
    *sources, target = (
        namespaces.qualified(end, arguments.namespace, tracing.KINDS) for end in arguments.ends
    )
    try:
        if "://" in target and len(sources) <= 1:
            if arguments.ipv6:
                raise tracing.TraceError("--ipv6 is not supported for a URL: the ingress has only IPv4")
            asked = http.Asked.parse(target, arguments.method, arguments.header, *sources)
            return http.trace(admin, context.topology, modes, urls.reachable(context.state), asked)
        if len(sources) != 1 or arguments.header or arguments.method != "GET":
            raise tracing.TraceError("give two ends, or a URL; --method and --header are only for a URL")
        return tracing.trace(admin, context.topology, modes, sources[0], target, ipv6=arguments.ipv6)
    except (tracing.TraceError, Unreachable, APIError) as error:
        raise ValueError(f"trace: {error}") from None
