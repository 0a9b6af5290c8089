"""`hardway logs`: prints the log of one unit unchanged, or the logs of several units merged by time."""

from __future__ import annotations

import argparse
import contextlib
import re
from collections.abc import Iterable

from componentbase.log import one_line
from deploy.access.host import ClusterHost
from deploy.access.logs import LogFiles
from deploy.advice import hardway
from deploy.plan.units import TRACE_COLLECTOR
from deploy.systemd import OUR_NAMES
from hardway.cli import hosts, namespaces, output
from hardway.cli.context import Context
from hardway.cli.namespaces import KINDS
from hardway.observe import mergedlogs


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
    parser.add_argument("host", nargs="?", help="a host, or a unit to read on all hosts (default: all hosts)")
    parser.add_argument("unit", nargs="?", help="a unit (default: all units, merged by time)")
    parser.add_argument(
        "--lines", type=int, default=50, help="number of lines to show (default: %(default)s)"
    )
    parser.add_argument("--namespace", type=namespaces.name, help="the namespace of the --for object")
    # In tail, -n is the number of lines. In kubectl, it is the namespace.
    parser.add_argument(
        "-n",
        dest="lines",
        action=_LinesOrNamespace,
        metavar="N",
        help="short for --lines if N is a number, and otherwise for --namespace",
    )
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing new lines")
    parser.add_argument(
        "--for",
        dest="object",
        metavar="[KIND/][NAMESPACE/]NAME",
        help="show only lines that mention this object, or an object generated from it",
    )


def logs(context: Context) -> int:
    if not context.arguments.unit or context.arguments.object:
        return merged(context)
    _check(context.arguments)
    return hosts.logs(context)


def _check(arguments: argparse.Namespace) -> None:
    if arguments.namespace and not arguments.object:
        raise ValueError("logs: a namespace needs --for NAME; `kubectl logs` shows the log of a pod")
    if arguments.lines < 0:
        raise ValueError("--lines must not be negative")


def merged(context: Context) -> int:
    """Print the selected logs in time order, prefixing each line with its host and unit."""
    arguments = context.arguments
    _check(arguments)
    chosen = _chosen_logs(context)
    if not context.state.root.exists():
        raise ValueError(f"there is no cluster yet; run `{hardway('up')}` to create it")
    wanted = _filter(arguments.object, arguments.namespace or "") if arguments.object else None
    reader = mergedlogs.MergedLogs(chosen, wanted, output.warn)
    width = max(len(f"{logs.host}/{unit}") for logs in chosen for unit in logs.paths)
    _print(reader.past(arguments.lines), width)
    if arguments.follow:
        with contextlib.closing(reader.follow()) as later:
            _print(later, width)
    return 0


def _print(lines: Iterable[mergedlogs.Line], width: int) -> None:
    for line in lines:
        source = f"{line.host}/{line.unit}"
        # Third-party daemons may log control characters from user input, so escape them here.
        print(f"{source:{width}} {one_line(line.text.expandtabs())}", flush=True)


def _chosen_logs(context: Context) -> list[LogFiles]:
    """Find the logs that the arguments select. Raises ValueError for an unknown host or unit."""
    chosen_hosts, unit = _hosts_and_unit(context)
    if unit and not any(_log_names(host, unit) for host in chosen_hosts):
        first = chosen_hosts[0]
        raise ValueError(f"{first.host} has no unit {unit!r} (there are {', '.join(first.log_names())})")
    chosen = [source for host in chosen_hosts for source in host.log_sources(_log_names(host, unit))]
    if not chosen:
        names = ", ".join(host.host for host in chosen_hosts)
        raise ValueError(
            f"no log of {unit or 'any daemon'} on {names}: it never ran there, or the host is down"
        )
    return chosen


def _log_names(host: ClusterHost, unit: str) -> list[str]:
    """List the host's logs for a unit, given by its Hardway or upstream name. An empty name matches all."""
    if not unit:
        # The collector's log contains only spans.
        return [name for name in host.log_names() if name != TRACE_COLLECTOR]
    return [name for name in host.log_names() if OUR_NAMES.get(name, name) == OUR_NAMES.get(unit, unit)]


def _hosts_and_unit(context: Context) -> tuple[list[ClusterHost], str]:
    """Return the hosts and the unit given on the command line. A single operand may be a host or a unit."""
    first, unit = context.arguments.host, context.arguments.unit
    if not unit and first not in {host.name for host in context.topology.hosts}:
        all_hosts = [context.access(host) for host in context.topology.hosts]
        if first is None or (first and any(_log_names(host, first) for host in all_hosts)):
            return all_hosts, first or ""
    return [context.access()], unit or ""


def _filter(reference: str, default_namespace: str) -> mergedlogs.Filter:
    """Build the log filter for `--for`.

    The object's kind is ignored, because log lines about dependent objects do not mention it.
    """
    *qualifiers, name = reference.split("/")
    if not name or len(qualifiers) > 2:
        raise ValueError(f"--for: {reference!r} is not [KIND/][NAMESPACE/]NAME")
    namespace = qualifiers[-1] if qualifiers else default_namespace
    is_kind = len(qualifiers) == 1 and ("." in namespace or namespace.lower() in KINDS)
    return mergedlogs.naming(name, default_namespace if is_kind else namespace)
