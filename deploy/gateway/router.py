"""Plans and manages the router host, whose programs run in the machine's network but can reach the cluster.

Like other hosts it has a supervisor, logs and a clean shutdown, but no network of its own.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from componentbase import accounts, portguard
from deploy.access.control import Control
from deploy.gateway import plan
from deploy.hosts import network
from deploy.hosts import start as hosts
from deploy.hosts.start import HostPlan
from deploy.plan.state import State
from deploy.plan.units import Unit
from deploy.system import rootless, statedir
from deploy.topology import ROUTER, Topology

RESOLV_CONF = Path("/etc/resolv.conf")
# What apt needs to download packages. Its sources may contain passwords, so no node sees these.
APT_FILES = ("/etc/apt", "/etc/dpkg", "/var/lib/dpkg", "/etc/hosts")
STARTED_FOR = "router"  # a file in <run>: the settings with which the router was started


def control(state: State) -> Control:
    """Return a client for the router's supervisor."""
    return Control(ROUTER, state.socket(ROUTER))


def planned(state: State, topology: Topology, environment: Mapping[str, str]) -> HostPlan:
    """Build the HostPlan that starts the router, and record the settings it was built from."""
    pki = state.root / "pki"
    pki.mkdir(mode=0o700, exist_ok=True)
    (state.run / STARTED_FOR).write_text(_settings_text(topology))
    shows = {plan.PKI_FOLDER: pki}
    if topology.machine_registries:
        state.node_sockets.mkdir(exist_ok=True)
        shows[plan.NODE_SOCKETS] = state.node_sockets
    made = HostPlan(
        host=plan.router_host(topology),
        units=tuple(_naming_the_cluster(unit, state) for unit in plan.units(topology, environment)),
        files={},
        own_network=False,
        shows=shows,
        needs=(RESOLV_CONF, *package_files()),
    )
    return _with_owners(made, environment) if topology.local_registry else made


def _naming_the_cluster(unit: Unit, state: State) -> Unit:
    if unit.name != "gateway":
        return unit
    return replace(unit, flags={**unit.flags, "advice-for": statedir.for_advice(state).encoded()})


def package_files() -> tuple[Path, ...]:
    """Return the machine's files that a host needs in order to download and unpack Debian packages."""
    return tuple(Path(path).absolute() for path in (*APT_FILES, os.environ.get("APT_CONFIG")) if path)


def _with_owners(router: HostPlan, environment: Mapping[str, str]) -> HostPlan:
    """Return the router's plan with the variables that tell the gateway who may use the local registry."""
    asking, users = owners(environment)
    variables = {
        plan.ACCOUNTS_VARIABLE: str(asking.fileno()),
        plan.OWNERS_VARIABLE: ",".join(map(str, users)),
    }
    units = tuple(
        replace(unit, environment={**unit.environment, **variables}, inherits=(asking.fileno(),))
        if unit.name == "gateway"
        else unit
        for unit in router.units
    )
    return replace(router, units=units, sockets={plan.ACCOUNTS_VARIABLE: asking})


def owners(environment: Mapping[str, str]) -> tuple[socket.socket, list[int]]:
    """Return a socket for looking up which user owns a connection, and the UIDs allowed to use our ports."""
    if (outside := rootless.accounts_outside()) is not None:
        return outside, [0, int(rootless.user_outside())]
    return accounts.new_socket(), portguard.own_users({} if rootless.inside() else environment)


def start_egress(state: State, topology: Topology) -> None:
    """Set up the router's egress routes and rules before any packet can leave. Raises NetworkError."""
    if not topology.network.is_open:
        return
    # First delete the rules of an earlier run.
    network.run(state.router_netns, [f"rule delete pref {each}" for each in plan.ROUTE_RULES], force=True)
    network.run(state.router_netns, plan.rules_of_routes(topology.network))
    rules = plan.rules(topology.network, topology.local_registry)
    if cause := network.feed(state.router_netns, ["nft", "-f", "-"], rules):
        raise network.NetworkError(f"nft: {cause}")


def _settings_text(topology: Topology) -> str:
    """Serialize the topology's router settings to a string, for detecting changes."""
    units = plan.units(topology, {})
    lines = [" ".join((unit.name, *unit.argv)) for unit in units]
    return "\n".join([*lines, plan.rules(topology.network) if topology.network.is_open else ""])


def stop_if_changed(state: State, topology: Topology) -> bool:
    """Stop the router if its settings differ from the topology's. Returns True if it was stopped."""
    if not control(state).is_up():
        return False
    try:
        raised_for = (state.run / STARTED_FOR).read_text()
    except FileNotFoundError:
        raised_for = ""
    if raised_for == _settings_text(topology):
        return False
    hosts.stop_hosts(state, [ROUTER])
    return True
