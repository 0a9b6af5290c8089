"""A real terminal, at which a test types."""

from __future__ import annotations

import contextlib
import os
import pty
import re
import select
import signal
import termios
import time


class Terminal:
    """Runs a program on a terminal of its own, as for a person."""

    def __init__(self, *argv: str) -> None:
        self.pid, self.master = pty.fork()
        if self.pid == 0:
            os.execvp(argv[0], argv)
        self.seen = ""

    def __enter__(self) -> Terminal:
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        with contextlib.suppress(ChildProcessError):
            os.waitpid(self.pid, 0)
        os.close(self.master)

    def type(self, text: str) -> None:
        os.write(self.master, text.encode())

    def resize(self, rows: int, columns: int) -> None:
        termios.tcsetwinsize(self.master, (rows, columns))

    def until(self, pattern: str, timeout: float = 90) -> str:
        """Read until the pattern appears. The text up to there is consumed."""
        deadline = time.monotonic() + timeout
        while (found := re.search(pattern, self.seen)) is None:
            ready, _, _ = select.select([self.master], [], [], max(0.0, deadline - time.monotonic()))
            chunk = ""
            with contextlib.suppress(OSError):  # EIO: the other side has hung up
                chunk = os.read(self.master, 4096).decode(errors="replace") if ready else ""
            if not chunk:
                raise AssertionError(f"{pattern!r} was not seen:\n{self.seen}")
            self.seen += chunk
        self.seen = self.seen[found.end() :]
        return found[0]
