"""Faults that power a whole host off or on, or shift the clock of one of its daemons."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from componentbase import version
from deploy.access.control import HostDown
from deploy.system import external
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import daemons
from hardway.chaos.faults.fault import Fault, FaultError, run_program
from hardway.chaos.faults.linux import process
from hardway.chaos.targets import Target

LIBRARIES = ("/usr/lib/*/faketime/libfaketimeMT.so.1", "/usr/lib/faketime/libfaketimeMT.so.1")
POWER_ON_TIMEOUT = 120.0


def powered_off(
    cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str
) -> Fault:
    """Build a fault that powers off hosts by killing their init processes, all at nearly the same time."""
    hosts = [target.host for target in targets]

    def apply() -> None:
        pids = []
        for host in hosts:
            with contextlib.suppress(HostDown):
                pids.append(cluster.pid(host))
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        for pid in pids:
            process.kill(pid)  # waits until the process has exited

    return Fault(apply, lambda: power_on(cluster, hosts), lambda: all(map(cluster.is_up, hosts)))


def powered_on(
    cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str
) -> Fault:
    """Build a one-shot fault that starts the targeted hosts if they are down."""
    return Fault(lambda: power_on(cluster, [target.host for target in targets]), lambda: None)


def power_on(cluster: Cluster, hosts: Sequence[str]) -> None:
    """Start the given hosts if they are down.

    This uses a new process, because hosts must be forked from a single-threaded process that has imported all
    daemons.
    """
    if down := [host for host in hosts if not cluster.is_up(host)]:
        program = [sys.executable, "-m", "hardway.chaos.faults.poweron"]
        command = [*program, str(cluster.topology_file), str(cluster.state.root), *down]
        name = f"power on {', '.join(down)}"
        environment = external.python_environment() | {version.VARIABLE: cluster.topology.release}
        run_program(command, POWER_ON_TIMEOUT, name, shorten=external.last_line, env=environment)


def faketime_library() -> str:
    """Return the path of libfaketime, which shifts a program's clock. Raises FaultError if it is missing."""
    for pattern in LIBRARIES:
        for path in sorted(Path("/").glob(pattern.lstrip("/"))):
            return str(path)
    raise FaultError("clock: libfaketime is not installed (Debian package libfaketime)")


def faketime_environment(library: str, seconds: float) -> dict[str, str]:
    """Return the environment variables that shift a program's wall clock by `seconds`.

    File timestamps and monotonic time, which timeouts and elections use, stay correct, because a wrong clock
    does not change how fast time passes.
    """
    return {
        "LD_PRELOAD": library,
        "FAKETIME": f"{seconds:+.3f}s",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "NO_FAKE_STAT": "1",
    }


def clock(cluster: Cluster, targets: tuple[Target, ...], values: Mapping[str, object], key: str) -> Fault:
    """Build a fault that restarts the unit with a shifted wall clock. Undoing it restores the real clock.

    Time namespaces shift only the monotonic and boot clocks (time_namespaces(7)), so a preloaded library
    shifts the wall clock. Raises FaultError for programs other than Hardway's daemons, because the library
    has no effect on programs that bypass libc, such as Go programs.
    """
    target = targets[0]
    host, unit = target.host, str(target.unit)
    seconds = float(str(values["seconds"]))
    if (
        unit in ("containerd", "haproxy")
        or cluster.topology.change_of(cluster.topology.host(host), unit).exec
    ):
        raise FaultError(f"clock: {target} is not one of Hardway's own daemons; its clock cannot be shifted")

    def apply() -> None:
        library = faketime_library()
        daemons.stop(cluster, host, unit)
        wrap = daemons.definition(cluster, host, unit).wrap
        daemons.start(cluster, host, unit, environment=faketime_environment(library, seconds), wrap=wrap)

    def is_repaired() -> bool:
        return "FAKETIME" not in daemons.definition(cluster, host, unit).environment

    def undo() -> None:
        with contextlib.suppress(HostDown):
            if not is_repaired():
                daemons.stop(cluster, host, unit)
            daemons.start_as_before(cluster, host, unit)

    return Fault(apply, undo, is_repaired)
