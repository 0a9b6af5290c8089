"""Runs a function in a forked child process, so that `up` can use a second core without threads."""

from __future__ import annotations

import os
import select
import signal
from collections.abc import Callable
from dataclasses import dataclass

from componentbase import linux

LIMIT = 4000  # maximum bytes of an error, so that it fits in the pipe's buffer


@dataclass
class Background:
    """A function that runs in a child process."""

    name: str
    action: Callable[[], None]
    pid: int = 0
    error: str | None = None
    _read: int = -1

    def start(self) -> Background:
        """Fork a child process that runs the action, and return self."""
        self._read, write = os.pipe()
        self.pid = os.fork()
        if self.pid == 0:
            code = 1
            try:
                linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL)  # it shares the lock of `up`
                self.action()
                code = 0
            except BaseException as error:
                os.write(write, f"{type(error).__name__}: {error}".encode()[:LIMIT])
            finally:
                os._exit(code)
        os.close(write)
        return self

    def lacking(self, timeout: float = 0.0) -> str | None:
        """Wait up to `timeout` seconds for the child process to finish.

        Returns None if the action succeeded, or else a message that says that it is unfinished or why it
        failed.
        """
        if self.pid == 0:
            return self.error
        if timeout:
            child = linux.open_process(self.pid)
            select.select([child], [], [], timeout)
            os.close(child)
        done, status = os.waitpid(self.pid, os.WNOHANG)
        if done == 0:
            return f"{self.name} is not finished"
        self.pid = 0
        with os.fdopen(self._read, "rb") as pipe:
            text = pipe.read().decode(errors="replace")
        if status != 0:
            self.error = f"{self.name}: {text or 'died'}"
        return self.error

    def abandon(self) -> None:
        """Kill the child process if it is still running."""
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
            os.close(self._read)
            self.pid = 0
