"""Chooses the `ClusterHost` implementation for a host, so that commands need not check the host's kind."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import NamedTuple

from deploy.access.api import Api
from deploy.access.host import ClusterHost, HostAccess, LocalHost
from deploy.addons.folders import Folders
from deploy.advice import hardway
from deploy.bare import installed, layout
from deploy.bare.access import BareHost, with_containerd
from deploy.gateway import urls
from deploy.gateway.plan import router_host
from deploy.hosts import solo
from deploy.hosts.access import SimulatedHost
from deploy.machines import addonfolders, nodeports, plan, roster
from deploy.machines import lock as machine_lock
from deploy.machines.remote import Machine
from deploy.machines.ssh import each
from deploy.plan.state import State, running_from
from deploy.system import rootless
from deploy.topology import ROUTER, Host, Topology

Chooser = Callable[[Topology, State, Host], ClusterHost]
"""The type of `access_to`. Tests pass a function that returns fake hosts."""


def access_to(topology: Topology, state: State, host: Host) -> ClusterHost:
    """Return the object that operates on a cluster's host or router. This does not contact the host."""
    if topology.on_machines:
        return Machine(host, tuple(unit.name for unit in plan.units(topology, host)))
    return local_access_to(topology, state, host)


def local_access_to(topology: Topology, state: State, host: Host) -> LocalHost:
    """Return the object that operates on a host of a local cluster, as opposed to one on machines."""
    if topology.is_bare and host.name != ROUTER:
        has_pods = host.role == "controller" and topology.has_static_pods
        return BareHost(state, host.name, installed.CONTROL_PLANE if has_pods else ())
    if solo.is_its_topology(topology) and host == solo.HOST:
        return solo.SoloHost(topology, state, host)
    return SimulatedHost(topology, state, host)


def named_host(topology: Topology, name: str) -> Host:
    """Return the host with this name, which may be the router or jumpbox. Raises ValueError if unknown."""
    if name == ROUTER and not topology.on_machines:
        return router_host(topology)
    if topology.is_bare and name not in {host.name for host in topology.hosts}:
        if name != layout.JUMPBOX.name:
            names = ", ".join(host.name for host in layout.HOSTS)
            raise ValueError(f"no bare host {name!r} (there are {names})")
        return layout.JUMPBOX
    return topology.host(name)


def all_nodes(topology: Topology, admin: Path) -> list[Host]:
    """List all nodes, including machines that joined on their own. Raises Unreachable or APIError."""
    return roster.workers(topology, admin) if topology.on_machines else list(topology.nodes)


def lock(topology: Topology, state: State, purpose: str = "") -> AbstractContextManager[object]:
    """Return the lock that lets only one command change the cluster at a time. Raises Busy."""
    return machine_lock.lock(state, purpose) if topology.on_machines else state.lock(purpose)


def addon_folders(topology: Topology, state: State, *, for_change: bool) -> AbstractContextManager[Folders]:
    """Open the add-on folders of the controller hosts. Raises MachineError or ValueError."""
    if topology.on_machines:
        return addonfolders.fetched(topology, state)
    if for_change and not any(state.host(host.name).exists() for host in topology.by_role("controller")):
        raise ValueError(f"addons: there is no cluster yet; run `{hardway('up')}` to create it")
    return nullcontext(Folders(topology, state))


def service_url(topology: Topology, state: State, admin: Path, service: str) -> str:
    """Return the URL at which a Service (namespace/name) is reachable from here. Raises NotReachable."""
    if topology.on_machines:
        with contextlib.closing(Api.from_kubeconfig(admin)) as api:
            return nodeports.find(api, service)
    admin.stat()  # without a cluster, the Service can never become reachable
    has_ports = topology.publishes_node_ports
    return str(urls.find(state, service, lambda: urls.why_not_open(admin, service, has_ports))["url"])


class ImageReceivers(NamedTuple):
    """The nodes to which `hardway load` can currently copy images."""

    reached: Sequence[HostAccess]
    absent: Sequence[str]  # the first half of a message for each problem; the command appends its advice
    embedded: bool = False  # the nodes read the archives themselves


def image_receivers(topology: Topology, state: State) -> ImageReceivers:
    """Find the nodes that can import images, and make sure that the state folder exists."""
    if topology.is_bare:
        running = with_containerd(state)
        others = sorted({node.name for node in topology.nodes} - {node.host for node in running})
        absent = [f"{name}: containerd is not running; once it is," for name in others]
        return ImageReceivers(running, absent)
    if topology.on_machines:
        hosts = roster.workers(topology, state.kubeconfig)
        problems = each(hosts, roster.problem)
        machines = [Machine(host) for host, problem in zip(hosts, problems, strict=True) if not problem]
        state.make()
        return ImageReceivers(machines, [f"{problem};" for problem in problems if problem])
    if not running_from(state.root):  # without root, `load` runs outside the cluster's namespaces
        state.make()
    if topology.runtime == "embedded" or rootless.wanted():
        return ImageReceivers([], [], embedded=True)
    controls = [SimulatedHost(topology, state, host).control for host in topology.nodes]
    up = [control for control in controls if control.is_up()]
    down = ", ".join(control.host for control in controls if control not in up)
    return ImageReceivers(up, [f"{down}: not up;"] if down else [])
