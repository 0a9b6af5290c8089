"""Supports `breakpoint()` in simulated daemons. All daemons share one thread, so the whole cluster pauses."""

from __future__ import annotations

import contextlib
import os
import pdb
import signal
import sys
import termios
from collections.abc import Iterator


class _Debugger(pdb.Pdb):
    def set_quit(self) -> None:
        """End the whole command, as Ctrl-C does.

        By default pdb raises an exception, which the daemon would survive.
        """
        os.kill(os.getppid(), signal.SIGTERM)
        os._exit(1)


def _stop_at_caller(*, header: str | None = None) -> None:
    if header is not None:
        print(header)
    _Debugger(nosigint=True).set_trace(sys._getframe(1))


@contextlib.contextmanager
def on_terminal() -> Iterator[None]:
    """Make worker processes that start inside the block stop in the debugger at `breakpoint()`.

    Set $PYTHONBREAKPOINT to use a different debugger.
    """
    if not os.environ.get("PYTHONBREAKPOINT"):
        sys.breakpointhook = _stop_at_caller
    settings = termios.tcgetattr(0) if _has_terminal() else None
    try:
        yield
    finally:
        sys.breakpointhook = sys.__breakpointhook__
        # A worker that is killed at the prompt leaves the terminal without echo.
        if settings is not None and _has_terminal():
            termios.tcsetattr(0, termios.TCSANOW, settings)


def _has_terminal() -> bool:
    """Return True if this process is in the foreground of a terminal.

    A background job does not count, because changing the terminal settings would suspend it.
    """
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return False
