"""`hardway down`: stops every host and removes everything but the state directory."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from apimachinery import objects as o
from deploy.access import kubeconfig
from deploy.access.control import Control, HostDown, Refused
from deploy.bringup import grace, nfs
from deploy.hosts import network, staticpods, storage
from deploy.hosts import start as hosts
from deploy.inventory import objects
from deploy.inventory.folders import Inventory
from deploy.plan import configs, folder
from deploy.plan.state import State
from deploy.plan.units import static_units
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
    its daemons exit when the host does.
    """
    if not topology.has_static_pods:
        _stop_on_controllers(state, topology, ELECTED + ELECTED_ADDONS)
        return
    pids: list[int] = []
    for host in topology.by_role("controller"):
        pids += _stop_elected_pods(Control(host.name, state.socket(host.name)), topology, host)
    polling.wait(lambda: not any(map(_process_exists, pids)), RELEASE_TIMEOUT, POLL)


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


def _stop_elected_pods(control: Control, topology: Topology, host: Host) -> Iterator[int]:
    """Send SIGTERM to the static pods that use leader election, and yield their pids.

    The kubelet is stopped first, because it would restart them.
    """
    with contextlib.suppress(HostDown, Refused, OSError):
        control.stop("kubelet")
        for unit, pid in staticpods.processes(control.pid(), static_units(topology, host)):
            if unit in ELECTED:
                os.kill(pid, signal.SIGTERM)
                yield pid


def _process_exists(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


def _still_runs(control: Control, unit: str) -> bool:
    try:
        return not control.units()[unit].is_stopped
    except HostDown, Refused:
        return False


def stop_pods(
    state: State, topology: Topology, workers: Sequence[Host], limit: float | None, say: Callable[[str], None]
) -> None:
    """Stop the pods on these workers gracefully, allowing each pod at most `limit` seconds."""
    running = [host for host in workers if Control(host.name, state.socket(host.name)).is_up()]
    nfs_clients = nfs.clients(state, running)
    if limit == 0 or not running:
        nfs.flush(nfs_clients, say)
        return
    stored = objects.current(topology, state)
    for volume in Inventory.of(topology, state, stored).in_memory():
        say(
            f"warning: {volume.title}: its data in {volume.path} is only in memory, and will be lost "
            "when its host stops"
        )
    if seconds := configs.shutdown_seconds(topology):
        # The kubelets stop the pods themselves, and can still report to the API how they terminated.
        seconds = min(seconds, limit or seconds)
        nfs.flush(nfs_clients, say)
        say(f"waiting up to {seconds:g} s for the kubelets to stop their pods")
        hosts.stop_hosts(state, [host.name for host in running], grace=seconds + hosts.STOP_GRACE)
        return
    stop_gracefully = partial(
        grace.stop_pods,
        start=partial(grace.start_on_local_host, topology, state),
        stop_kubelet=lambda host: Control(host.name, state.socket(host.name)).stop("kubelet"),
    )
    if nfs_clients:  # their server may be one of the other pods
        uids = {uid for client in nfs_clients.values() for uid in client.pods}
        stop_gracefully(running, {key: pod for key, pod in stored.items() if o.uid(pod) in uids}, limit, say)
        nfs.flush(nfs_clients, say)
    stop_gracefully(running, stored, limit, say)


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
    try:
        stop_pods(state, topology, topology.by_role("worker"), limit, say)
    except Exception as error:  # the hosts must stop after any error, even a broken import
        say(f"warning: the pods could not be stopped gracefully: {type(error).__name__}: {error}")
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
