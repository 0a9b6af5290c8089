"""`hardway down`: stops every host and removes everything but the state directory."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from apimachinery.objects import Object
from deploy.access import kubeconfig
from deploy.access.control import Control, HostDown, Refused
from deploy.bringup import grace, nfs, stoporder
from deploy.bringup.localnode import KUBELET_SIGNAL, LocalNode
from deploy.hosts import network, storage
from deploy.hosts import start as hosts
from deploy.inventory import objects, volumes
from deploy.inventory.folders import Inventory
from deploy.plan import configs, folder
from deploy.plan.state import State
from deploy.system import cgroups, polling
from deploy.topology import Host, Topology

ELECTED = ("controllers", "scheduler", "cloudcontroller")
ELECTED_ADDONS = ("metricsserver", "addonmanager")
RELEASE_TIMEOUT = 3.0
POLL = 0.02


@dataclass(frozen=True)
class Stopped:
    """The hosts that `down` stopped, and the cgroups that it could not remove."""

    hosts: tuple[str, ...]
    leftovers: tuple[str, ...]


def known_hosts(state: State, topology: Topology) -> list[str]:
    """Return the names of the topology's hosts, and of running hosts that are no longer in the topology."""
    names = [host.name for host in topology.hosts]
    if state.run.is_dir():
        names += sorted(path.stem for path in state.run.glob("*.sock") if path.stem not in names)
    return names


def finish_shutdowns(state: State, topology: Topology, say: Callable[[str], None]) -> None:
    """Wait for hosts that are still shutting down after an interrupted `down`."""
    names = known_hosts(state, topology)
    if stopping := [name for name in names if Control(name, state.socket(name)).is_shutting_down()]:
        say(f"waiting for hosts that are shutting down: {', '.join(stopping)}")
        hosts.stop_hosts(state, stopping, grace=configs.shutdown_seconds(topology) + hosts.STOP_GRACE)


def release_leases(state: State, topology: Topology) -> None:
    """Stop the daemons that use leader election while an API server is still up to release their Leases.

    Otherwise the next `up` would wait until the leases expire. A host that does not respond is skipped, and
    its daemons exit when the host does. Static pods have stopped before.
    """
    _stop_on_controllers(state, topology, ELECTED + ELECTED_ADDONS)


def _stop_on_controllers(state: State, topology: Topology, units: Sequence[str]) -> None:
    """Stop these units on all controllers that respond, and wait until they have exited."""
    waiting: list[Callable[[], bool]] = []
    for host in topology.by_role("controller"):
        control = Control(host.name, state.socket(host.name))
        for unit in units:
            with contextlib.suppress(HostDown, Refused):
                control.call("stop", unit=unit)
                waiting.append(partial(_still_runs, control, unit))
    polling.wait(lambda: not any(runs() for runs in waiting), RELEASE_TIMEOUT, POLL)


def _still_runs(control: Control, unit: str) -> bool:
    try:
        return not control.units()[unit].is_stopped
    except HostDown, Refused:
        return False


def stop_pods(
    state: State,
    topology: Topology,
    nodes: Sequence[Host],
    limit: float | None,
    say: Callable[[str], None],
    *,
    keeps_volumes: bool = True,
) -> None:
    """Stop the pods on those of the nodes that are up gracefully, within `limit` seconds."""
    running = [node for host in nodes if (node := LocalNode(topology, state, host)).control.is_up()]
    if limit == 0 and not keeps_volumes:
        nfs.flush(nfs.clients(running), say)
        return
    has_shutdown = bool(configs.shutdown_seconds(topology)) and limit != 0
    by_kubelet = [node for node in running if has_shutdown and node.host.role == "worker"]
    others = [node for node in running if node not in by_kubelet]
    for node in others:  # they exit while the objects are read
        with contextlib.suppress(HostDown, Refused):
            node.control.call("stop", unit="kubelet", signal=KUBELET_SIGNAL)
    stored: dict[str, Object] = {}
    if running and limit != 0:
        collections = stoporder.COLLECTIONS | (volumes.COLLECTIONS if keeps_volumes else {})
        stored = objects.current(topology, state, collections)
    for volume in Inventory.of(topology, state, stored).in_memory() if keeps_volumes else ():
        say(
            f"warning: {volume.title}: its data in {volume.path} is only in memory, and will be lost "
            "when its host stops"
        )
    if by_kubelet:
        _shut_down(state, by_kubelet, min(configs.shutdown_seconds(topology), limit or math.inf), say)
    grace.stop_pods(others, lambda: stored, limit, say)


def _shut_down(state: State, nodes: Sequence[LocalNode], seconds: float, say: Callable[[str], None]) -> None:
    """Stop nodes whose kubelets stop the pods themselves, and report to the API how they terminated."""
    nfs.flush(nfs.clients(nodes), say)
    say(f"waiting up to {seconds:g} s for the kubelets to stop their pods")
    hosts.stop_hosts(state, [node.name for node in nodes], grace=seconds + hosts.STOP_GRACE)


def stop(
    state: State,
    topology: Topology,
    *,
    limit: float | None = None,
    say: Callable[[str], None] = print,
    at_once: bool = False,
) -> Stopped:
    """Stop all pods and hosts, then remove the outer namespace, the cgroups and the sockets.

    A host stops when its pid 1 exits. Processes that are still in the cluster's cgroups are killed as well.
    With `at_once`, the daemons get no time to stop, which suits a cluster whose data is about to be deleted.
    """
    names = known_hosts(state, topology)
    were_up = [name for name in names if Control(name, state.socket(name)).is_up()]
    if not topology.is_bare:  # `deploy.bare.grace` has stopped theirs
        with grace.best_effort(say):
            stop_pods(state, topology, topology.nodes, limit, say, keeps_volumes=not at_once)
    if not at_once:
        release_leases(state, topology)
        # Without etcd, an API server would spend its whole grace period on requests that cannot end.
        _stop_on_controllers(state, topology, ["apiserver"])
    hosts.stop_hosts(state, names, at_once=at_once)
    groups = cgroups.find()
    cgroups.kill(groups, state.cgroup)
    for name in names:
        storage.log_out(state.host(name))
    network.close_router(state.router_netns)
    leftovers = cgroups.remove(groups, state.cgroup)
    cgroups.update_weights(groups)
    state.forget()
    return Stopped(tuple(were_up), tuple(leftovers))


def clean(state: State) -> str:
    """Delete the cluster's files from its state directory, and return a message about what was removed.

    The cluster must be down. Raises OSError, or ValueError if the directory does not belong to the cluster.
    """
    state.refuse_running()
    warning = ""
    if folder.is_state(state.root):
        warning = kubeconfig.leave_linked_file(state)
        kubeconfig.rescue(state)
    outcome = _remove_files(state)
    return f"{outcome}\n{warning}" if warning else outcome


def _remove_files(state: State) -> str:
    left = folder.empty(state.root)
    if state.root.parent.name == ".state":
        with contextlib.suppress(OSError):
            state.root.parent.rmdir()
    if left:
        return f"removed the cluster from {state.root}, but kept files that may be yours: {', '.join(left)}"
    return f"removed the cluster from {state.root}" if state.root.exists() else f"removed {state.root}"


def refuse_foreign(state: State) -> None:
    """Raise ValueError if the state directory is not a local cluster's, so `clean` must not remove it."""
    if folder.examine(state.root).machines:
        raise ValueError(
            f"{state.root} contains the keys of a cluster on machines: pass that cluster's --topology, "
            "so that `clean` also removes it from the machines"
        )
