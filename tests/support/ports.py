"""Ports for the servers of tests. No two tests get the same one, whichever processes run them.

A process claims a block of ports by binding an abstract socket with the block's name. The kernel refuses a
second claim, and ends the first with its process.
"""

from __future__ import annotations

import collections
import contextlib
import os
import socket
import threading
from collections.abc import Iterator

# Below the range from which the kernel takes ports for outgoing connections, so that none of those can be in
# the way by the time the server binds. Also below the node ports of clusters.
LOWEST, HIGHEST, BLOCK = 15_000, 30_000, 100


def _is_unused(port: int) -> bool:
    with (
        socket.socket(type=socket.SOCK_STREAM) as stream,
        socket.socket(type=socket.SOCK_DGRAM) as datagram,
        contextlib.suppress(OSError),
    ):
        stream.bind(("127.0.0.1", port))
        datagram.bind(("127.0.0.1", port))
        return True
    return False


def _claimed() -> Iterator[int]:
    with contextlib.ExitStack() as claims:
        for first in range(LOWEST, HIGHEST, BLOCK):
            claim = claims.enter_context(socket.socket(socket.AF_UNIX))
            try:
                claim.bind(f"\0hardway-test-ports-{first}")
            except OSError:
                claim.close()
            else:
                yield from filter(_is_unused, range(first, first + BLOCK))
    raise RuntimeError(f"all ports from {LOWEST} to {HIGHEST} are claimed")


_PORTS: dict[int, Iterator[int]] = collections.defaultdict(_claimed)  # by process: a fork claims its own
_LOCK = threading.Lock()


def free_port() -> int:
    """A port of loopback for TCP and UDP that belongs to the caller."""
    with _LOCK:
        return next(_PORTS[os.getpid()])
