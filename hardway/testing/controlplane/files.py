"""The files through which the processes of one test run find each other."""

from __future__ import annotations

import fcntl
import json
import mmap
import os
import signal
import struct
import time
from collections.abc import Callable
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

KUBELET = "kubelet"
"""The daemon that runs all simulated nodes."""

JUMP_SECONDS = 60.0
"""The longest wait for a daemon to follow the clock. It may still be starting."""
MOVED = signal.SIGUSR2
"""The signal that tells a daemon to read the clock's file again."""


class SharedNumber:
    """A number in a file, which processes read without a system call. It begins as 0."""

    def __init__(self, path: Path) -> None:
        size = struct.calcsize("d")
        with path.open("a+b") as file:
            file.truncate(size)
            self._memory = memoryview(mmap.mmap(file.fileno(), size)).cast("d")

    def read(self) -> float:
        return self._memory[0]

    def write(self, number: float) -> None:
        self._memory[0] = number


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

    def ahead(self) -> SharedNumber:
        """The seconds by which the daemons' clock shall be ahead of the machine's."""
        return SharedNumber(self.folder / "clock-ahead")

    def released(self) -> SharedNumber:
        """The value of `ahead` that the nodes have reached, so that the other daemons may follow."""
        return SharedNumber(self.folder / "clock-released")

    def confirmed(self, package: str) -> SharedNumber:
        """The value of `ahead` that a daemon has reached."""
        return SharedNumber(self.folder / f"{package}.clock")

    def put_forward(self, seconds: float, wait_for_leases: Callable[[], object]) -> None:
        """Move the daemons' clocks in the order that clock.py explains, and wait until all have followed."""
        running = self.running()
        packages = {file.stem for file in self.folder.glob("*.clock")}
        with (self.folder / "clock-lock").open("w") as turn:
            fcntl.flock(turn, fcntl.LOCK_EX)  # tests of several processes share the clock
            wanted = self.ahead().read() + seconds
            self.ahead().write(wanted)
            try:
                for process in running.steered if running is not None else ():
                    os.kill(process, MOVED)
                if KUBELET in packages:
                    self._wait_confirmed(KUBELET, wanted)
                    wait_for_leases()
            finally:
                self.released().write(wanted)
            for package in packages:
                self._wait_confirmed(package, wanted)

    def _wait_confirmed(self, package: str, wanted: float) -> None:
        confirmed = self.confirmed(package)
        deadline = time.monotonic() + JUMP_SECONDS
        while confirmed.read() < wanted:
            if self.deaths() or time.monotonic() > deadline:
                raise TimeoutError(f"{package} has not followed the clock. {self.deaths()}".strip())
            time.sleep(0.002)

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
