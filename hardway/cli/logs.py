"""`hardway logs`: the log of one unit as it is, or those of many merged by time."""

from __future__ import annotations

import argparse
import contextlib
import re
from collections.abc import Iterable

from componentbase.log import one_line
from deploy.plan.units import TRACE_COLLECTOR
from deploy.topology import Host
from hardway.cli import hosts, namespaces, output
from hardway.cli.context import Context
from hardway.cli.why import KINDS
from hardway.observe import logfiles, mergedlogs
from hardway.probes.daemons import OUR_NAMES


class _LinesOrNamespace(argparse.Action):
    def __call__(
        self,
        parser: argparse.ArgumentParser,
        arguments: argparse.Namespace,
        value: object,
        option: str | None = None,
    ) -> None:
        text = str(value)
        if re.fullmatch(r"[+-]?[0-9]+", text):
            arguments.lines = int(text)
            return
        try:
            arguments.namespace = namespaces.name(text)
        except argparse.ArgumentTypeError as error:
            raise argparse.ArgumentError(self, str(error)) from None


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("host", nargs="?", help="default: all hosts; a unit in its place means on all hosts")
    parser.add_argument("unit", nargs="?", help="default: all units, merged by time")
    parser.add_argument("--lines", type=int, default=50, help="how many lines (%(default)s)")
    parser.add_argument("--namespace", type=namespaces.name, help="the namespace of the object of --for")
    # It is tail's option and kubectl's.
    parser.add_argument(
        "-n",
        dest="lines",
        action=_LinesOrNamespace,
        metavar="N",
        help="--lines for a number, else --namespace",
    )
    parser.add_argument("-f", "--follow", action="store_true", help="also print lines that come later")
    parser.add_argument(
        "--for",
        dest="object",
        metavar="[KIND/][NAMESPACE/]NAME",
        help="only lines that name this object, or one generated from it",
    )


def logs(context: Context) -> int:
    arguments = context.arguments
    if arguments.namespace and not arguments.object:
        raise ValueError("logs: a namespace needs --for NAME; `kubectl logs` shows the log of a pod")
    if arguments.unit and not arguments.object and not context.topology.is_bare:
        return hosts.logs_on_machines(context) if context.topology.on_machines else hosts.logs(context)
    if arguments.lines < 0:
        raise ValueError("--lines must not be negative")
    chosen = _chosen_logs(context)
    if not context.state.root.exists():
        raise ValueError("there is no cluster yet: `hardway up` makes it")
    wanted = _filter(arguments.object, arguments.namespace or "") if arguments.object else None
    merged = mergedlogs.MergedLogs(chosen, wanted, output.warn)
    width = max(len(f"{logs.host.name}/{unit}") for logs in chosen for unit in logs.paths)
    _print(merged.past(arguments.lines), width)
    if arguments.follow:
        with contextlib.closing(merged.follow()) as later:
            _print(later, width)
    return 0


def _print(lines: Iterable[mergedlogs.Line], width: int) -> None:
    for line in lines:
        source = f"{line.host}/{line.unit}"
        # Not every daemon is ours, and escapes what a user has typed.
        print(f"{source:{width}} {one_line(line.text.expandtabs())}", flush=True)


def _chosen_logs(context: Context) -> list[logfiles.HostLogs]:
    """Raises TopologyError for an unknown host, and ValueError for an unknown unit."""
    chosen_hosts, unit = _hosts_and_unit(context)
    chosen = []
    for host in chosen_hosts:
        units = logfiles.units_of(context.topology, host)
        if unit:
            units = [name for name in units if name == unit]
        else:
            units = [name for name in units if name != TRACE_COLLECTOR]  # its log is the spans
        chosen += logfiles.sources(context.topology, context.state, host, units)
    if not chosen and context.topology.is_bare:
        names = ", ".join(host.name for host in chosen_hosts)
        raise ValueError(
            f"no log of {unit or 'any daemon'} on {names}: it never ran there, or the host is down"
        )
    if not chosen:
        known = ", ".join(logfiles.units_of(context.topology, chosen_hosts[0]))
        raise ValueError(f"{chosen_hosts[0].name} has no unit {unit!r} (there are {known})")
    return chosen


def _hosts_and_unit(context: Context) -> tuple[tuple[Host, ...], str]:
    """What the operands name. No unit means all."""
    arguments = context.arguments
    all_hosts = context.topology.hosts
    if arguments.host is None:
        return all_hosts, ""
    if arguments.unit:
        return (context.host(),), OUR_NAMES.get(arguments.unit, arguments.unit)
    unit = OUR_NAMES.get(arguments.host, arguments.host)
    is_host = any(host.name == arguments.host for host in all_hosts)
    if not is_host and any(unit in logfiles.units_of(context.topology, host) for host in all_hosts):
        return all_hosts, unit
    return (context.host(),), ""


def _filter(reference: str, default_namespace: str) -> mergedlogs.Filter:
    """A kind is accepted because kubectl prints it. The lines of its children do not have it."""
    *qualifiers, name = reference.split("/")
    if not name or len(qualifiers) > 2:
        raise ValueError(f"--for: {reference!r} is not [KIND/][NAMESPACE/]NAME")
    namespace = qualifiers[-1] if qualifiers else default_namespace
    is_kind = len(qualifiers) == 1 and ("." in namespace or namespace.lower() in KINDS)
    return mergedlogs.naming(name, default_namespace if is_kind else namespace)
