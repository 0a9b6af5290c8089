"""The files through which the processes of one test run find each other."""

from __future__ import annotations

import fcntl
import json
import mmap
import os
import signal
import struct
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import IO

from apimachinery import atomicfile

READY = "ready"
"""The supervisor prints this when the control plane responds."""

API = ("apiserver", "etcdlite")
"""The daemons that make the API. They start before all others, and their timers keep the machine's time."""

LEVELS = ("api", "controllers", "nodes")
"""The daemons that run: etcd and API server; also all controllers; also scheduler and simulated nodes."""
NODES = 3
"""The default number of nodes that are there from the start."""
MAX_NODES = 1000

EXISTING = "existing"
"""The level of a cluster that nobody started for the tests."""

ETCD_HOST = "etcd"
"""The host name of the only etcd member."""

AHEAD = struct.Struct("d")
"""The content of the clock's file: the seconds by which the daemons' clock is ahead of the machine's."""
MOVED = signal.SIGUSR2
"""The signal that tells a daemon to read the clock's file again."""


@dataclass(frozen=True, slots=True)
class Running:
    """A running control plane, as its supervisor describes it for other processes."""

    supervisor: int
    server: str
    level: str
    pki: str
    steered: list[int]
    """The processes that follow the clock's file."""


@dataclass(frozen=True, slots=True)
class RunDirectory:
    """The directory of a run.

    A process that uses the control plane holds a shared lock on `users`. A process that starts or stops it
    holds `start`.
    """

    folder: Path

    @property
    def users(self) -> Path:
        return self.folder / "users.lock"

    @property
    def start(self) -> Path:
        return self.folder / "start.lock"

    @property
    def log(self) -> Path:
        return self.folder / "supervisor.log"

    @property
    def _running(self) -> Path:
        return self.folder / "running.json"

    @property
    def clock(self) -> Path:
        return self.folder / "clock"

    @property
    def audit(self) -> Path:
        """The API server's audit log: all requests."""
        return self.folder / "audit.log"

    @property
    def policy(self) -> Path:
        return self.folder / "audit-policy.json"

    def report(self, deaths: str) -> None:
        """Leave the message about daemons that have exited."""
        atomicfile.write(self.folder / "deaths", deaths.encode(), durable=False)

    def deaths(self) -> str:
        """The message about daemons that have exited; "" if all run."""
        try:
            return (self.folder / "deaths").read_text(encoding="utf-8")
        except FileNotFoundError:
            return ""

    def put_forward(self, seconds: float) -> None:
        """Move the daemons' clock forward and notify them."""
        with self.clock.open("r+b") as file, mmap.mmap(file.fileno(), AHEAD.size) as shared:
            AHEAD.pack_into(shared, 0, AHEAD.unpack_from(shared)[0] + seconds)
        running = self.running()
        for process in running.steered if running is not None else ():
            os.kill(process, MOVED)

    def announce(self, running: Running) -> None:
        atomicfile.write(self._running, json.dumps(asdict(running)).encode(), durable=False)

    def running(self) -> Running | None:
        """The control plane of this run, if its supervisor has announced one."""
        try:
            return Running(**json.loads(self._running.read_text()))
        except FileNotFoundError:
            return None


def node_count(given: object) -> int:
    """A user's number of nodes. Raises ValueError."""
    if not str(given).isdecimal() or int(str(given)) > MAX_NODES:
        raise ValueError(f"{given!r} is not a number of nodes from 0 to {MAX_NODES}")
    return int(str(given))


def lock(path: Path, kind: int) -> IO[str] | None:
    """Lock a file until it is closed. Returns None if the lock is taken or the file was deleted meanwhile."""
    file = path.open("a")
    try:
        fcntl.flock(file, kind)
        if os.fstat(file.fileno()).st_ino == path.stat().st_ino:
            return file
    except (BlockingIOError, FileNotFoundError):
        pass
    except BaseException:
        file.close()
        raise
    file.close()
    return None
