"""Measures how long the cluster's threads run, and how long they wait for a CPU.

The kernel counts both in /proc/PID/task/TID/schedstat. The wait time covers all causes, such as other
programs, a quota or a low priority. A hung or stopped process does not wait for a CPU, so a hang is never
mistaken for CPU starvation.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from deploy.access.control import HostDown
from hardway.chaos.checks.record import CpuSample
from hardway.chaos.cluster import Cluster

INTERVAL = 2.0  # seconds
NANOSECOND = 1e-9


class Meter:
    """Reads the run time and CPU wait time of all threads on all hosts."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._roots: dict[str, Path] = {}
        self._counters = self._read()
        self._read_at = time.monotonic()

    def sample(self) -> CpuSample:
        """Return the CPU usage since the last sample, counting only threads that existed throughout."""
        before, start = self._counters, self._read_at
        self._counters, self._read_at = self._read(), time.monotonic()
        ran = waited = 0
        for thread in self._counters.keys() & before.keys():
            ran += self._counters[thread][0] - before[thread][0]
            waited += self._counters[thread][1] - before[thread][1]
        return CpuSample(start, self._read_at, ran * NANOSECOND, waited * NANOSECOND)

    def _read(self) -> dict[Path, tuple[int, int]]:
        counters = {}
        for host in self._cluster.topology.hosts:
            for file in self._files(host.name):
                with contextlib.suppress(OSError):  # the thread has exited
                    ran, waited, _ = file.read_bytes().split()
                    counters[file] = (int(ran), int(waited))
        return counters

    def _files(self, host: str) -> list[Path]:
        try:
            # A starved supervisor does not accept connections, so query it only once per boot.
            if host not in self._roots or not self._roots[host].exists():
                self._roots[host] = self._cluster.root(host)
            return list(self._roots[host].glob("proc/[0-9]*/task/*/schedstat"))
        except HostDown, OSError:
            return []


@contextlib.contextmanager
def measuring(cluster: Cluster, samples: list[CpuSample]) -> Iterator[None]:
    """Sample the cluster's CPU usage in a background thread during the block, appending to `samples`."""
    stop = threading.Event()

    def measure() -> None:
        meter = Meter(cluster)
        while not stop.wait(INTERVAL):
            samples.append(meter.sample())

    threading.Thread(target=measure, name="CPU meter", daemon=True).start()
    try:
        yield
    finally:
        stop.set()  # do not join the thread, which would block the caller's event loop
