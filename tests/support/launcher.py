"""Starts a daemon as a process of its own, for tests and benchmarks. It may be ours or the real one.

Every harness with daemons on loopback is built on `Daemon`, and takes its flags from `commandlines.py`.
Our daemons can have the names of the real programs. So a command with such a name must prove to be real.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.programs.identity import GO_PACKAGES, assert_real_process

ROOT = Path(__file__).resolve().parents[2]
START_SECONDS = 120.0  # beside three clusters, the real API server has needed more than 30
STOP_SECONDS = 30.0
POLL_SECONDS = 0.02


class Exited(RuntimeError):
    """A daemon exited before it was ready. The text ends with its log."""


@dataclass
class Daemon:
    """A command that can be started and stopped repeatedly. `process` is None while it is stopped."""

    command: list[str]
    log: Path
    tree: Path = ROOT  # the source that `python -m` runs
    process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        assert self.process is not None, f"{self.log.stem} is stopped"
        return self.process.pid

    @property
    def has_exited(self) -> bool:
        """True if it has ended without a call of `stop`."""
        return self.process is not None and self.process.poll() is not None

    def start(self) -> None:
        # Compiled modules are kept, as on a user's machine. Otherwise each start takes seconds.
        environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": "", "PYTHONPATH": str(self.tree)}
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.command, cwd=self.tree, env=environment, stdout=log, stderr=log
            )
        name = Path(self.command[0]).name
        if name in GO_PACKAGES:
            # One that refuses its flags may be gone already. The wait for it reports that.
            with contextlib.suppress(FileNotFoundError):
                assert_real_process(name, self.pid)

    def wait_until(self, is_ready: Callable[[], bool], seconds: float = START_SECONDS) -> None:
        """Raises Exited or TimeoutError, with the end of the log."""
        deadline = time.monotonic() + seconds
        while not is_ready():
            if self.process is not None and (status := self.process.poll()) is not None:
                raise Exited(f"{self.log.stem} exited with status {status}:\n{self.log_tail()}")
            if time.monotonic() > deadline:
                raise TimeoutError(f"{self.log.stem} is not ready after {seconds:g} s:\n{self.log_tail()}")
            time.sleep(POLL_SECONDS)

    def send_signal(self, number: int) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    def stop(self, how: int = signal.SIGTERM) -> int:
        """Send the signal, and return the exit status. Raises TimeoutExpired if it had to be killed."""
        if self.process is None:
            return 0
        process, self.process = self.process, None
        process.send_signal(how)
        try:
            return process.wait(STOP_SECONDS)
        finally:
            process.kill()
            process.wait()

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def close(self) -> None:
        """Stop it, by force if need be. The real API server waits a minute for open watches."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.stop()

    @contextlib.contextmanager
    def running(self) -> Iterator[subprocess.Popen[bytes]]:
        try:
            self.start()
            assert self.process is not None
            yield self.process
        finally:
            self.close()

    def log_tail(self) -> str:
        return self.log.read_text(errors="replace")[-3000:]


def is_listening(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
        return True
    return False
