"""Lets faults take turns, but only those that change the same thing. Blocking.

A lock is a file in `<state>/chaos/locks/`. It works between threads and between processes, and ends with its
process. It is held while a fault begins or ends, not while the fault is in force.
"""

from __future__ import annotations

import contextlib
import fcntl
import time
from collections.abc import Collection, Iterator
from typing import IO

from hardway.chaos.cluster import Cluster
from hardway.chaos.faults.fault import FaultError

TIMEOUT = 300.0  # seconds; more than the slowest fault takes
POLL = 0.05
NETWORK = "network"  # beside its units, a host has this part


def of_part(host: str, part: str) -> str:
    """Name the lock of a unit, or of a host's network."""
    return f"{host}.{part}"


def try_lock(file: IO[str]) -> bool:
    """Lock an open file until it is closed. False if another has the lock."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@contextlib.contextmanager
def held(cluster: Cluster, names: Collection[str]) -> Iterator[None]:
    """Hold all these locks during the block. Raises FaultError, OSError.

    It holds none while it waits. So there is no deadlock, and nobody waits for one who only waits.
    """
    folder = cluster.folder / "locks"
    folder.mkdir(parents=True, exist_ok=True)
    deadline = time.monotonic() + TIMEOUT
    while True:
        with contextlib.ExitStack() as opened:
            files = [opened.enter_context((folder / name).open("a")) for name in sorted(names)]
            if all(map(try_lock, files)):
                yield
                return
        if time.monotonic() > deadline:
            raise FaultError(f"another `hardway chaos` has worked on the same target for {TIMEOUT:g} s")
        time.sleep(POLL)
