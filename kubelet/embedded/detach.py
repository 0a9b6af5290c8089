"""Detaches a shim, so that it outlives the kubelet.

The kubelet starts the shim and reads its report from a pipe. The shim continues in a child process
whose parent is the host's pid 1. As long as it lives, it holds a file lock in its directory. A later kubelet
checks these locks, because process ids can be reused. Standard library only.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import sys
from collections.abc import Callable
from typing import Any, NoReturn

LOCK = "lock"
SETTINGS = "shim.json"
STARTED = "started.json"
EXITED = "exited.json"
BUFFER = 4096
STARTED_LINE = b"started\n"


def reserve(path: str) -> None:
    """Reserve disk space for a later `write_whole` of a small document. The disk may be full by then."""
    with open(f"{path}.new", "wb") as file:
        file.write(bytes(BUFFER))


def is_reserved(path: str) -> bool:
    return os.path.exists(f"{path}.new")


def write_whole(path: str, document: dict[str, Any]) -> None:
    """Replace a JSON file atomically. Uses the space that `reserve` has taken."""
    fresh = os.open(f"{path}.new", os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o644)
    with os.fdopen(fresh, "wb") as file:
        file.write(json.dumps(document).encode())
        file.truncate()
    os.replace(f"{path}.new", path)


def held(directory: str) -> bool:
    """True if the process of this directory's container or sandbox is alive."""
    try:
        # A holder's lock is a FIFO, and a plain `open` would wait for a writer.
        with os.fdopen(os.open(f"{directory}/{LOCK}", os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        return False
    return False


def forget_descriptors(keep: set[int]) -> None:
    """Close all inherited descriptors except 0, 1 and 2 and those in `keep`."""
    for name in os.listdir("/proc/self/fd"):
        number = int(name)
        if number > 2 and number not in keep:
            with contextlib.suppress(OSError):
                os.close(number)


def detached(live: Callable[[dict[str, Any], int, int], None]) -> NoReturn:
    """Continue in a child process as `live(settings, lock, report)`. The working directory is the bundle.

    `report` is a pipe to the kubelet, for `send_report`.
    """
    # The event loop may leave copies of the pipes open in its child processes (uvloop does).
    forget_descriptors(set())
    report = os.dup(1)
    with open(SETTINGS) as file:
        settings = json.load(file)
    lock = os.open(LOCK, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    if os.fork():
        os._exit(0)
    os.setsid()
    os.dup2(2, 1)
    exit_after(lambda: live(settings, lock, report))


def send_report(report: int, line: bytes) -> None:
    """Tell the kubelet `STARTED_LINE`, or the error."""
    with contextlib.suppress(BrokenPipeError):  # the kubelet has exited, and the next one reads our files
        os.write(report, line)
    os.close(report)


def exit_after(work: Callable[[], None]) -> NoReturn:
    """Do the work of a forked process. It never returns into the code of its parent."""
    try:
        work()
        os._exit(0)
    except BaseException as error:
        sys.excepthook(type(error), error, error.__traceback__)
        sys.stderr.flush()
    finally:
        os._exit(1)
