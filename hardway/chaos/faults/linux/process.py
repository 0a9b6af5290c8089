"""Kills a process and waits for it to exit.

The process is identified by a pidfd (pidfd_open(2)), so a later process that reuses the PID is never killed.
"""

from __future__ import annotations

import os
import select
import signal

from componentbase import linux
from hardway.chaos.faults.fault import FaultError


def kill(pid: int, *, timeout: float = 10.0) -> None:
    """Send SIGKILL to a process and wait until it has exited, even if it has not been reaped yet.

    It is not an error if the process has already exited. Raises FaultError if it is still alive after
    `timeout` seconds.
    """
    try:
        descriptor = linux.open_process(pid)
    except ProcessLookupError:
        return
    try:
        linux.signal_process(descriptor, signal.SIGKILL)
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        if not poll.poll(timeout * 1000):
            raise FaultError(f"kill: process {pid} is still running {timeout:g} s after SIGKILL")
    except ProcessLookupError:
        pass
    finally:
        os.close(descriptor)
