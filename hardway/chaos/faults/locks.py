"""File locks that serialize faults which change the same unit or network. Calls block.

A lock is a file in `<state>/chaos/locks/`. It works between threads and between processes, and is released
when its process exits. It is held while a fault is being applied or undone, but not in between.
"""

from __future__ import annotations

import contextlib
import fcntl
from collections.abc import Collection, Iterator
from typing import IO

from deploy.advice import hardway
from deploy.system import polling
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults.fault import FaultError

TIMEOUT = 300.0  # seconds; longer than the slowest fault takes to apply or undo
POLL = 0.05
NETWORK = "network"  # a lockable part of each host, in addition to its units


def lock_name(host: str, part: str) -> str:
    """Return the name of the lock for a unit or for a host's network."""
    return f"{host}.{part}"


def try_lock(file: IO[str]) -> bool:
    """Try to lock an open file until it is closed, and return False if it is already locked."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@contextlib.contextmanager
def held(cluster: Cluster, names: Collection[str], timeout: float = TIMEOUT) -> Iterator[None]:
    """Hold all the named locks during the block. Raises FaultError on timeout, or OSError.

    No lock is held while waiting for another, so there is no deadlock and a waiter blocks no other command.
    """
    folder = cluster.folder / "locks"
    folder.mkdir(parents=True, exist_ok=True)
    for _ in polling.attempts(timeout, POLL):
        with contextlib.ExitStack() as opened:
            files = [opened.enter_context((folder / name).open("a")) for name in sorted(names)]
            if all(map(try_lock, files)):
                yield
                return
    raise FaultError(f"another `{hardway('chaos')}` command has locked the same target for {timeout:g} s")
