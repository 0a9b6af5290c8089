"""The completions that depend on a cluster or a catalogue: hosts, units, add-ons, drills and scenarios."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Mapping

from deploy.addons.table import ADDONS
from deploy.plan.units import unit_names
from deploy.system import statedir
from deploy.topology import Topology
from hardway.chaos.scenarios import schema
from hardway.cli import commandline, lookup
from hardway.drills import catalogue
from hardway.probes import placement


def _units(topology: Topology, line: commandline.Line) -> Iterable[str]:
    return unit_names(topology, topology.host(line.operands[0]))


# Maps the argparse `dest` of an option or operand to a function that returns its possible values.
VALUES: Mapping[str, Callable[[Topology, commandline.Line], Iterable[str]]] = {
    "host": lambda topology, line: (host.name for host in topology.hosts),
    "hosts": lambda topology, line: (host.name for host in topology.hosts),
    "worker": lambda topology, line: (host.name for host in topology.by_role("worker")),
    "unit": _units,
    "name": lambda topology, line: (root.name for root in statedir.known()),
    "names": lambda topology, line: (addon.name for addon in ADDONS.values() if addon.field),
    "drill": lambda topology, line: catalogue.files(),
    "scenarios": lambda topology, line: (scenario.name for scenario in schema.shipped()),
}


def find(dest: str, line: commandline.Line) -> list[str]:
    """Return the possible values of the option or operand that the parser stores as `dest`."""
    with contextlib.suppress(KeyError, ValueError, OSError):  # an invalid command line has no completions
        topology = lookup.peek(line.shared)
        values = list(VALUES[dest](topology, line))
        # The host is optional, so this may be a daemon.
        if dest == "host" and line.path in (["restart"], ["debug"]):
            values += placement.names(topology)
        return values
    return []
