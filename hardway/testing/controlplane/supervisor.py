"""The supervisor process of a test API. `access.py` starts it with `FOLDER LEVEL PORT NODES [WITHOUT...]`.

It starts the daemons, and stops them once no process is using them, even if the last user was killed.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import sys
import time
from pathlib import Path
from types import FrameType
from typing import IO

from hardway.testing.controlplane.daemons import ControlPlane, NotStarted
from hardway.testing.controlplane.files import MOVED, READY, RunDirectory, Running, lock

POLL_INTERVAL = 0.05
MIN_FREE_BYTES = 1 << 20


def _wait_until_unused(directory: RunDirectory) -> tuple[IO[str], ...]:
    """Wait until no process uses the control plane, and return the locks to hold while shutting it down."""
    while True:
        users = lock(directory.users, fcntl.LOCK_EX)
        if users is None:
            return ()
        start = lock(directory.start, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if start is not None:
            return users, start
        users.close()
        time.sleep(POLL_INTERVAL)


def full(folder: Path) -> str:
    """Return a note to append to an error message if the disk is full, and otherwise "".

    A full disk makes daemons fail with many different errors.
    """
    return f" (no space is left in {folder})" if shutil.disk_usage(folder).free < MIN_FREE_BYTES else ""


def _stop(number: int, frame: FrameType | None) -> None:
    raise SystemExit(0)


def main() -> int:
    """Start the control plane, print READY or the error, and stop it when no process uses it any more."""
    directory, level = RunDirectory(Path(sys.argv[1])), sys.argv[2]
    signal.signal(signal.SIGTERM, _stop)
    signal.signal(MOVED, signal.SIG_IGN)  # daemons inherit this until they have a handler
    held: tuple[IO[str], ...] = ()
    plane = ControlPlane(directory.folder, level, int(sys.argv[3]), sys.argv[5:], nodes=int(sys.argv[4]))
    try:
        plane.start()
        signal.signal(signal.SIGCHLD, lambda *_: plane.report_exits())
        plane.report_exits()
        directory.announce(Running(os.getpid(), plane.server, level, str(plane.pki), plane.steered()))
        print(READY, flush=True)
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        held = _wait_until_unused(directory)
    except (NotStarted, OSError) as error:
        print(f"{error}{full(directory.folder)}", flush=True)
        return 1
    finally:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        plane.kill()
        shutil.rmtree(directory.folder, ignore_errors=True)
        for file in held:
            file.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
