"""Runs a test control plane daemon as a fork of the supervisor, which has preloaded the shared modules."""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

from componentbase import forks, portable
from hardway.testing.controlplane import clock
from hardway.testing.controlplane.files import API, RunDirectory

SHARED = (
    "componentbase.http.server",
    "componentbase.metrics",
    "componentbase.tasks",
    "componentbase.zpages",
    "apimachinery.scheme",
    "cryptography.x509",
    "etcdlite.client",
)
"""The modules that most or all of the daemons import."""


def import_shared() -> None:
    """Import the modules that the daemons have in common, so that forked daemons inherit them."""
    gc.disable()  # imports create no garbage, so collections during them would only waste time
    for module in SHARED:
        importlib.import_module(module)
    gc.freeze()  # the daemons share this memory, and their garbage collectors need not scan it
    gc.enable()


class Daemon:
    """A forked daemon process. It imports its package immediately, but starts only when `go` is called."""

    def __init__(self, package: str, arguments: Sequence[str], folder: Path) -> None:
        self.log = folder / f"{package}.log"
        self.status: int | None = None
        if package not in API:
            RunDirectory(folder).confirmed(package).write(0.0)  # makes `put_forward` wait for this daemon
        gate, self._gate = os.pipe()
        supervisor = os.getpid()
        log = os.open(self.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        self.pid = os.fork()
        if self.pid == 0:
            os.close(self._gate)
            forks.run_and_exit(lambda: _run(package, arguments, folder, log, gate, supervisor))
        os.close(log)
        os.close(gate)

    def go(self) -> None:
        """Tell the forked process to start the daemon.

        This is not an error if the process has already exited.
        """
        with contextlib.suppress(BrokenPipeError):
            os.write(self._gate, b"\n")
        os.close(self._gate)

    def exited(self) -> bool:
        if self.status is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            self.status = os.waitstatus_to_exitcode(status) if pid else None
        return self.status is not None

    def kill(self) -> None:
        if not self.exited():
            os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> None:
        if self.status is None:
            self.status = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])


def _run(package: str, arguments: Sequence[str], folder: Path, log: int, gate: int, supervisor: int) -> int:
    """Set up the forked child process, run the daemon in it, and return the exit status."""
    portable.die_with_parent()
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    for descriptor in (1, 2):
        os.dup2(log, descriptor)
    os.chdir(folder)
    portable.set_process_name(package)
    sys.argv = [package, *arguments]
    clock.follow(RunDirectory(folder), package)
    gc.disable()
    module = importlib.import_module(f"{package}.app")
    gc.enable()
    # The supervisor may have exited before this process registered for the parent-death signal.
    if not os.read(gate, 1) or os.getppid() != supervisor:
        return 1
    os.close(gate)
    status: int = module.main(arguments)
    return status
