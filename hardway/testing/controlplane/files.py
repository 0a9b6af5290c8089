"""The shared files and locks that coordinate the processes of a test run."""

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

CLUSTER_NAME = "hardway-testing"
"""The name of the cluster in the kubeconfigs of a test control plane."""

READY = "ready"
"""The line that the supervisor prints once the control plane is responding."""

API = ("apiserver", "etcdlite")
"""The daemons that serve the API. They start first, and their timers always use real time."""

LEVELS = ("api", "controllers", "nodes")
"""The levels of a test control plane.

`api` runs etcd and the API server, `controllers` adds the controllers, and `nodes` also adds the scheduler
and simulated nodes.
"""
NODES = 3
"""The default number of simulated nodes at startup."""
MAX_NODES = 1000

EXISTING = "existing"
"""The level of an existing cluster, which was not started for the tests."""

ETCD_HOST = "etcd"
"""The host name of the only etcd member."""

KUBELET = "kubelet"
"""The daemon that runs all simulated nodes."""

JUMP_SECONDS = 60.0
"""The timeout for a daemon to confirm a clock jump. It is long because the daemon may still be starting."""
MOVED = signal.SIGUSR2
"""The signal that tells a daemon to read the clock's file again."""


class SharedNumber:
    """A float shared between processes through a memory-mapped file. Its initial value is 0."""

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
    """The description of a running control plane, which its supervisor publishes for other processes."""

    supervisor: int
    server: str
    level: str
    pki: str
    steered: list[int]
    """The PIDs of the daemons whose clocks a test can advance."""


@dataclass(frozen=True, slots=True)
class RunDirectory:
    """The directory that holds a test control plane's state and lock files.

    A process that uses the control plane holds a shared lock on `users`. A process that starts or stops it
    holds the lock on `start`.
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
        """Return the path of the API server's audit log, which records all requests."""
        return self.folder / "audit.log"

    @property
    def policy(self) -> Path:
        return self.folder / "audit-policy.json"

    def report(self, deaths: str) -> None:
        """Save a message about exited daemons for the test processes to read."""
        atomicfile.write(self.folder / "deaths", deaths.encode(), durable=False)

    def deaths(self) -> str:
        """Return the saved message about exited daemons, or "" if all are running."""
        try:
            return (self.folder / "deaths").read_text(encoding="utf-8")
        except FileNotFoundError:
            return ""

    def ahead(self) -> SharedNumber:
        """Return the shared number of seconds by which the daemons' clocks should be ahead of real time."""
        return SharedNumber(self.folder / "clock-ahead")

    def released(self) -> SharedNumber:
        """Return the shared clock offset that the nodes have reached and the other daemons may now adopt."""
        return SharedNumber(self.folder / "clock-released")

    def confirmed(self, package: str) -> SharedNumber:
        """Return the shared clock offset that a daemon has confirmed reaching."""
        return SharedNumber(self.folder / f"{package}.clock")

    def put_forward(self, seconds: float, wait_for_leases: Callable[[], object]) -> None:
        """Advance the daemons' clocks as described in clock.py, and wait until all of them have confirmed."""
        running = self.running()
        packages = {file.stem for file in self.folder.glob("*.clock")}
        with (self.folder / "clock-lock").open("w") as turn:
            fcntl.flock(turn, fcntl.LOCK_EX)  # tests in several processes share the clock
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
                raise TimeoutError(f"{package} did not confirm the clock change. {self.deaths()}".strip())
            time.sleep(0.002)

    def announce(self, running: Running) -> None:
        atomicfile.write(self._running, json.dumps(asdict(running)).encode(), durable=False)

    def running(self) -> Running | None:
        """Return the running control plane's description, or None if the supervisor has not published it."""
        try:
            return Running(**json.loads(self._running.read_text()))
        except FileNotFoundError:
            return None


def node_count(given: object) -> int:
    """Parse a node count given by the user. Raises ValueError unless it is an integer from 0 to MAX_NODES."""
    if not str(given).isdecimal() or int(str(given)) > MAX_NODES:
        raise ValueError(f"{given!r} is not a number of nodes from 0 to {MAX_NODES}")
    return int(str(given))


def lock(path: Path, kind: int) -> IO[str] | None:
    """Open and lock a file, and return it. Closing the file releases the lock.

    Returns None if a non-blocking lock is already held, or if the file was deleted in the meantime.
    """
    file = path.open("a")
    try:
        fcntl.flock(file, kind)
        if os.fstat(file.fileno()).st_ino == path.stat().st_ino:
            return file
    except BlockingIOError, FileNotFoundError:
        pass
    except BaseException:
        file.close()
        raise
    file.close()
    return None
