"""Announces a host's shutdown, and checks the inhibitor locks with which a kubelet delays it."""

from __future__ import annotations

import fcntl
from pathlib import Path

# A host has no logind, so its kubelet uses these files (kubelet/node/logind.py).
SCHEDULED = Path("/run/systemd/shutdown/scheduled")
INHIBITORS = Path("/run/systemd/inhibit")


def announce_shutdown() -> None:
    """Notify the kubelet that the host is shutting down. Raises OSError."""
    SCHEDULED.parent.mkdir(parents=True, exist_ok=True)
    SCHEDULED.write_text("MODE=poweroff\n")


def any_is_held() -> bool:
    return INHIBITORS.is_dir() and any(map(_is_held, INHIBITORS.iterdir()))


def _is_held(path: Path) -> bool:
    """Return True if a process holds this inhibitor's lock. The lock is released when a process dies."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        return False
    return False
