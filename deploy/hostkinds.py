"""Chooses the implementation of `ClusterHost` for a host. Commands do not look at its kind themselves."""

from __future__ import annotations

from collections.abc import Callable

from deploy.access.host import ClusterHost
from deploy.bare import installed
from deploy.bare.access import BareHost
from deploy.hosts import solo
from deploy.hosts.access import SimulatedHost
from deploy.machines import plan
from deploy.machines.remote import Machine
from deploy.plan.state import State
from deploy.topology import ROUTER, Host, Topology

Chooser = Callable[[Topology, State, Host], ClusterHost]
"""The type of `access_to`. Tests pass a function that returns fake hosts."""


def access_to(topology: Topology, state: State, host: Host) -> ClusterHost:
    """Return the access to a host of a cluster, or to its router. This does not contact the host."""
    if topology.on_machines:
        return Machine(host, tuple(unit.name for unit in plan.units(topology, host)))
    if topology.is_bare and host.name != ROUTER:
        has_pods = host.role == "controller" and topology.has_static_pods
        return BareHost(state, host.name, installed.CONTROL_PLANE if has_pods else ())
    if solo.is_its_topology(topology) and host == solo.HOST:
        return solo.SoloHost(topology, state, host)
    return SimulatedHost(topology, state, host)
