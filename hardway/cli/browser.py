"""Commands that show something in a browser: open, console."""

from __future__ import annotations

import argparse
import contextlib
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

from deploy.access.api import Api
from deploy.gateway import urls
from deploy.hostkinds import service_url
from deploy.topology import Topology
from hardway.chaos.cluster import Cluster
from hardway.cli import namespaces, output
from hardway.cli.context import Context
from hardway.console.subject import Follower, Subject
from hardway.console.tracing import Tracing

MAX_PORT = 65535


def _port(text: str) -> int:
    if not text.isdecimal() or int(text) > MAX_PORT:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port number between 0 and {MAX_PORT}")
    return int(text)


def open_options(parser: argparse.ArgumentParser) -> None:
    what = "[svc/|ingress/|httproute/][namespace/]name (default: the cluster's objects)"
    parser.add_argument("service", nargs="?", help=what)
    namespaces.option(parser)
    parser.add_argument("--kubeconfig", type=Path, help="use this kubeconfig instead of the administrator's")
    parser.add_argument(
        "--port",
        type=_port,
        default=0,
        help="port on 127.0.0.1 for the cluster's web page (default: any free port)",
    )
    parser.add_argument("--url", action="store_true", help="only print the URL")


def open_page(context: Context) -> int:
    arguments = context.arguments
    if arguments.service is None:
        from hardway.webui.app import fetch_libraries, page

        shown = None if arguments.url else urls.show
        kubeconfig = arguments.kubeconfig or context.admin_kubeconfig
        return page(kubeconfig, arguments.port, fetch_libraries(), shown, arguments.namespace)
    from hardway.cli import ingressurl

    name = namespaces.qualified(
        arguments.service, arguments.namespace, (*urls.SERVICE_KINDS, *ingressurl.KINDS)
    )
    url = _by_ingress(context, name) or service_url(
        context.topology, context.state, context.admin_kubeconfig, urls.parse_service(name)
    )
    print(url)
    if not arguments.url and url.startswith("http"):
        urls.show(url)
    return 0


def _by_ingress(context: Context, name: str) -> str:
    """Return the URL of the Ingress or route that has this name or serves this Service, or "" if none."""
    from hardway.cli import ingressurl

    with contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api:
        way = ingressurl.find(api, context.state, name)
    if way is not None and way.advice:
        print(way.advice, file=sys.stderr)
    return way.url if way else ""


def console_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--port",
        type=_port,
        default=8443,
        help="port on 127.0.0.1, or 0 for any free port (default: %(default)s)",
    )
    parser.add_argument(
        "--prometheus",
        type=Path,
        metavar="FILE",
        help="write a Prometheus configuration that scrapes all daemons",
    )


def console(context: Context) -> int:
    from hardway.console import command

    follower = Follower(context.topology, context.state, partial(_subject, context))
    port, prometheus = context.arguments.port, context.arguments.prometheus
    return command.console(follower, context.admin_kubeconfig, port, prometheus)


def _subject(context: Context, applied: Topology) -> Subject:
    from hardway.console.chaosfaults import ChaosFaults
    from hardway.console.localhosts import LocalHosts
    from hardway.console.remote import MachineHosts

    cluster = Cluster.settled(applied, context.state, context.arguments.topology)
    topology = cluster.topology
    return Subject(
        topology=topology,
        watcher=MachineHosts(topology) if topology.on_machines else LocalHosts(topology, context.state),
        injector=ChaosFaults(cluster),
        tracing=Tracing(topology, context.state, output.warn),
        access=replace(context, topology=topology).access,
    )
