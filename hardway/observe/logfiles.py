"""Where the daemons' logs are, and how a program is run on them: here, or over ssh on their machine."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from deploy.hosts import staticpods
from deploy.machines import plan, ssh
from deploy.plan.state import State
from deploy.plan.units import unit_names
from deploy.topology import ROUTER, Host, Topology


@dataclass(frozen=True)
class HostLogs:
    """Some logs of one host. `paths` has the file of each unit, as `command` sees it."""

    host: Host
    paths: Mapping[str, str]

    def command(self, *words: str) -> list[str]:
        if self.host.machine:
            return list(ssh.command_line(self.host, shlex.join(words)))
        return list(words)


def units_of(topology: Topology, host: Host) -> list[str]:
    """The units that the topology gives a host."""
    if topology.on_machines:
        return [unit.name for unit in plan.units(topology, host)]
    if host.name == ROUTER:
        return ["supervisor", "gateway"]
    return ["supervisor", *unit_names(topology, host), *staticpods.names(topology, host)]


def path_of(topology: Topology, state: State, host: Host, unit: str) -> Path:
    if topology.on_machines:
        return Path(f"/var/log/{unit}.log")
    if unit in staticpods.names(topology, host) and (of_container := staticpods.log_of(state, host, unit)):
        return of_container
    return state.log(host.name, unit)


def of_units(topology: Topology, state: State, host: Host, units: list[str]) -> HostLogs:
    return HostLogs(host, {unit: str(path_of(topology, state, host, unit)) for unit in units})
