"""The announcement of a host's shutdown, and the locks with which a kubelet delays it."""

from __future__ import annotations

import fcntl
import time
from pathlib import Path

# The files of systemd that the kubelet reads on real machines as well (kubelet.shutdown).
SCHEDULED = Path("/run/systemd/shutdown/scheduled")
INHIBITORS = Path("/run/systemd/inhibit")


def announce_shutdown() -> None:
    """Raises OSError."""
    SCHEDULED.parent.mkdir(parents=True, exist_ok=True)
    SCHEDULED.write_text(f"USEC={int(time.time() * 1e6)}\nWARN_WALL=1\nMODE=poweroff\n")


def any_is_held() -> bool:
    return INHIBITORS.is_dir() and any(map(_is_held, INHIBITORS.iterdir()))


def _is_held(path: Path) -> bool:
    """True if a process holds the lock of this inhibitor. The lock of a dead process is free."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        return False
    return False
