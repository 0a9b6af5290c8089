"""Faults that kill, pause or restart daemons through each host's supervisor, which knows their PIDs."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator, Mapping
from typing import Any

from deploy.access.control import HostDown, Refused
from deploy.access.unitstatus import Phase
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
    """Stop a unit and wait until it has exited. Raises FaultError on timeout, or HostDown."""
    cluster.control(host).call("stop", unit=unit, signal=int(number))
    _wait_while_stopping(cluster, host, unit)


def _wait_while_stopping(cluster: Cluster, host: str, unit: str) -> None:
    control = cluster.control(host)
    if not polling.wait(lambda: control.units()[unit].phase is not Phase.STOPPING, STOP_TIMEOUT, POLL):
        raise FaultError(f"{host}: {unit} did not stop in {STOP_TIMEOUT:.0f} s")


def start(cluster: Cluster, host: str, unit: str, **changes: Any) -> None:
    """Start a stopped unit. `changes` are passed to `Supervisor._command_start`."""
    cluster.control(host).call("start", unit=unit, **changes)


def start_if_up(cluster: Cluster, host: str, unit: str, **changes: Any) -> None:
    """Start a unit if its host is up. A host that is down starts all its units when it comes back."""
    with contextlib.suppress(HostDown):
        _wait_while_stopping(cluster, host, unit)  # in case an earlier `stop` was interrupted
        start(cluster, host, unit, **changes)


def killed(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that sends SIGKILL to the units and keeps them stopped until it is undone.

    Without a duration, the units restart immediately.
    """

    def apply() -> None:
        for host, unit in each_unit(cluster, targets):
            cluster.control(host).call("stop", unit=unit, signal=int(signal.SIGKILL))
        for host, unit in each_unit(cluster, targets):  # signal all units first, then wait for each
            stop(cluster, host, unit, signal.SIGKILL)

    def undo() -> None:
        for host, unit in each_unit(cluster, targets):
            with contextlib.suppress(HostDown):
                stop(cluster, host, unit, signal.SIGKILL)
                start(cluster, host, unit)

    return Fault("kill", apply, undo)


def paused(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that pauses the units with SIGSTOP. Undoing it sends SIGCONT."""

    def send(host: str, unit: str, number: int) -> None:
        with contextlib.suppress(Refused):  # a unit without a process cannot be frozen
            cluster.control(host).call("signal", unit=unit, signal=number)

    def apply() -> None:
        for host, unit in each_unit(cluster, targets):
            send(host, unit, signal.SIGSTOP)

    def undo() -> None:
        for host, unit in each_unit(cluster, targets):
            with contextlib.suppress(HostDown):
                send(host, unit, signal.SIGCONT)

    return Fault("pause", apply, undo)


def restarted(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that stops the units gracefully with SIGTERM. Undoing it starts them again."""

    def apply() -> None:
        for host, unit in each_unit(cluster, targets):
            stop(cluster, host, unit)

    def undo() -> None:
        for host, unit in each_unit(cluster, targets):
            start_if_up(cluster, host, unit)

    return Fault("restart", apply, undo)
