"""A bare simulated machine with the hosts `a` and `b`."""

from __future__ import annotations

import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path

from hardway.simulation.machine import patches
from hardway.simulation.machine.processes import Machine, Process


def run[T](main: Callable[[Machine], Awaitable[T]], seed: int = 0) -> T:
    with tempfile.TemporaryDirectory() as folder:
        machine = Machine(seed, Path(folder))
        machine.add_host("a", "10.0.0.1")
        machine.add_host("b", "10.0.0.2")
        with patches.applied(machine):
            return machine.run(lambda: main(machine))


def spawn(machine: Machine, host: str, program: Callable[[], Awaitable[object]]) -> Process:
    """Start a process. An exception in it fails the run."""

    def check(task) -> None:
        machine.call_as_user(task.result)

    process = Process(machine, machine.hosts[host], "daemon")
    process.start(program).add_done_callback(check)
    return process
