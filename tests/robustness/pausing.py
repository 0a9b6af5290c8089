"""Freezes a process. A pidfd identifies it, so another one that gets the same pid later is never hit."""

from __future__ import annotations

import contextlib
import os
import signal

from componentbase import linux
from hardway.chaos.faults.fault import Fault


def paused(pid: int) -> Fault:
    """Send SIGSTOP, and SIGCONT to undo it. The process keeps its connections and locks."""
    held: list[int] = []

    def stop() -> None:
        held.append(linux.open_process(pid))
        linux.signal_process(held[0], signal.SIGSTOP)

    def resume() -> None:
        while held:
            descriptor = held.pop()
            with contextlib.suppress(ProcessLookupError):
                linux.signal_process(descriptor, signal.SIGCONT)
            os.close(descriptor)

    return Fault(stop, resume)
