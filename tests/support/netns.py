"""Network namespaces without a name. Each ends with the process that holds it.

They leave no mount behind. `ip netns add` would make /run/netns a shared mount that stays.
"""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

OURS = Path("/proc/self/ns/net")


@contextlib.contextmanager
def namespace() -> Iterator[int]:
    """Create a namespace. Gives the pid of the process in it; `/proc/<pid>/ns/net` is its file."""
    holder = subprocess.Popen(["unshare", "--net", "sleep", "3600"])
    try:
        deadline = time.monotonic() + 60
        while Path(f"/proc/{holder.pid}/ns/net").readlink() == OURS.readlink():
            assert time.monotonic() < deadline, "unshare did not make a namespace"
            time.sleep(0.005)
        yield holder.pid
    finally:
        holder.kill()
        holder.wait()
