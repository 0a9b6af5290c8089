"""Faults that kill, pause or restart daemons, on local hosts and on machines."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from deploy.access.control import HostDown, Refused
from deploy.access.unitstatus import Phase
from deploy.plan.units import Unit
from deploy.system import polling
from hardway.chaos.cluster import Cluster, Layout
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.targets import Target

STOP_TIMEOUT = 30.0
POLL = 0.05


def units_of(cluster: Layout, target: Target) -> tuple[str, ...]:
    """Return the target's unit, or all units of the host if the target has no unit."""
    return (target.unit,) if target.unit is not None else cluster.units(target.host)


def each_unit(cluster: Layout, targets: tuple[Target, ...]) -> Iterator[tuple[str, str]]:
    """Yield the host and the name of every unit that the targets include."""
    for target in targets:
        for unit in units_of(cluster, target):
            yield target.host, unit


def stop(cluster: Cluster, host: str, unit: str, number: int = signal.SIGTERM) -> None:
    """Stop a unit and wait until it has exited. Raises HOST_ERRORS."""
    cluster.host(host).stop_unit(unit, number)


def _wait_while_stopping(cluster: Cluster, host: str, unit: str) -> None:
    """Wait for a unit to exit, in case an earlier `stop` was interrupted."""
    units = cluster.host(host).units
    if not polling.wait(lambda: units()[unit].phase is not Phase.STOPPING, STOP_TIMEOUT, POLL):
        raise FaultError(f"{host}: {unit} did not stop in {STOP_TIMEOUT:.0f} s")


def start(cluster: Cluster, host: str, unit: str, **changes: Any) -> None:
    """Start a stopped unit of a local host. `changes` are passed to `Supervisor._command_start`."""
    cluster.control(host).call("start", unit=unit, **changes)


def start_if_up(cluster: Cluster, host: str, unit: str) -> None:
    """Start a unit if its host is up. A host that is down starts all its units when it comes back."""
    with contextlib.suppress(HostDown):
        _wait_while_stopping(cluster, host, unit)
        start(cluster, host, unit)


def definition(cluster: Cluster, host: str, unit: str) -> Unit:
    """Return a unit's definition, including the changes of its last start. Raises HostDown."""
    return Unit.from_json(cluster.control(host).call("describe", unit=unit)["unit"])


def start_as_before(cluster: Cluster, host: str, unit: str) -> None:
    """Start a unit if its host is up, under the same wrapper as before, which another fault may need."""
    with contextlib.suppress(HostDown):
        _wait_while_stopping(cluster, host, unit)
        cluster.host(host).resume_unit(unit)


def _stopped(cluster: Cluster, targets: tuple[Target, ...], apply: Callable[[], None]) -> Fault:
    """Build a fault whose `apply` stops the units. Undoing it starts those that are still stopped."""

    def undo() -> None:
        for host, unit in each_unit(cluster, targets):
            start_as_before(cluster, host, unit)

    def is_repaired() -> bool:
        phases = (cluster.host(host).units()[unit].phase for host, unit in each_unit(cluster, targets))
        return all(phase in (Phase.RUNNING, Phase.WAITING) for phase in phases)

    return Fault(apply, undo, is_repaired)


def _is_paused(cluster: Cluster, host: str, unit: str) -> bool:
    """Return True if SIGSTOP has stopped a unit's process, or will do so when its system call returns."""
    if (pid := cluster.host(host).units()[unit].pid) is None:
        return False
    read = cluster.host(host).read_process
    pending = read(pid, "status").partition("\nShdPnd:")[2].split()[0]
    states = (line.rpartition(") ")[2][:1] for line in read(pid, "task/*/stat").splitlines())
    return bool(int(pending, 16) >> (signal.SIGSTOP - 1) & 1) or "T" in states


def killed(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that sends SIGKILL to the units and keeps them stopped until it is undone.

    Without a duration, the units restart immediately.
    """

    def apply() -> None:
        for host, unit in each_unit(cluster, targets):
            cluster.host(host).begin_stop(unit, signal.SIGKILL)
        for host, unit in each_unit(cluster, targets):  # signal all units first, then wait for each
            stop(cluster, host, unit, signal.SIGKILL)

    return _stopped(cluster, targets, apply)


def paused(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that pauses the units with SIGSTOP. Undoing it sends SIGCONT."""

    def send(host: str, unit: str, number: int) -> None:
        try:
            cluster.host(host).signal(unit, number)
        except Refused:
            if cluster.host(host).units()[unit].pid is not None:  # without a process, nothing is frozen
                cluster.host(host).signal(unit, number)  # it may have just started

    def apply() -> None:
        for host, unit in each_unit(cluster, targets):
            send(host, unit, signal.SIGSTOP)

    def undo() -> None:
        for host, unit in each_unit(cluster, targets):
            with contextlib.suppress(HostDown):
                send(host, unit, signal.SIGCONT)

    def is_repaired() -> bool:
        return not any(_is_paused(cluster, host, unit) for host, unit in each_unit(cluster, targets))

    return Fault(apply, undo, is_repaired)


def restarted(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that stops the units gracefully with SIGTERM. Undoing it starts them again."""

    def apply() -> None:
        for host, unit in each_unit(cluster, targets):
            stop(cluster, host, unit)

    return _stopped(cluster, targets, apply)
