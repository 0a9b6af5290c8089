"""A Kubernetes API for a test run (`hardway.testing`), beside the real etcd and the bare interpreter.

    python -m bench testing

CPU seconds can be compared on a busy machine too.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.harness.load import Row, heading, percentile, show
from bench.harness.processes import cpu_seconds, descendants, pss
from hardway.testing import Cluster, explore, start
from hardway.testing.controlplane.files import RunDirectory
from tests.support.ports import free_port

ROUNDS = 3
NAMESPACES = 20
MIB = 1 << 20
PLUGIN = """\
import time, pytest
began = time.perf_counter()
import hardway.testing.plugin
print(time.perf_counter() - began)
"""
FIRST_TEST = """\
def test_first(hardway):
    hardway.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}")
"""
OPERATORS = Path(__file__).resolve().parents[2] / "tests" / "hardway" / "operators"
INTERPRETER = "import sys; print(flush=True); sys.stdin.read()"


@dataclass(frozen=True, slots=True)
class Start:
    """The seconds from a start to the first response, with the CPU time and memory of all processes then."""

    seconds: float
    cpu: float
    memory: float

    def rows(self, name: str, seconds: float | None = None, memory: float | None = None) -> list[Row]:
        return [
            Row(f"{name}: start to first response", 1000 * self.seconds, "ms", seconds, more=False),
            Row(f"{name}: CPU time until then", 1000 * self.cpu, "ms"),
            Row(f"{name}: memory", self.memory / MIB, "MiB", memory, more=False),
        ]


def _measured(began: float, process: int) -> Start:
    seconds, processes = time.perf_counter() - began, list(descendants(process))
    return Start(seconds, sum(map(cpu_seconds, processes)), sum(map(pss, processes)))


def _best(measure: Callable[[], Start]) -> Start:
    return min((measure() for _ in range(ROUNDS)), key=lambda each: each.seconds)


@contextlib.contextmanager
def _api() -> Iterator[tuple[Cluster, Start]]:
    began = time.perf_counter()
    cluster = start()
    try:
        cluster.api.get("/api/v1/namespaces/default")
        running = RunDirectory(cluster.folder).running()
        assert running is not None
        yield cluster, _measured(began, running.supervisor)
    finally:
        cluster.close()


def api() -> Start:
    with _api() as (_, measured):
        return measured


def namespaces() -> tuple[list[float], list[float]]:
    """The seconds in which namespaces are made, and those in which they are deleted."""
    made, gone = [], []
    with _api() as (cluster, _):
        for _ in range(NAMESPACES):
            began = time.perf_counter()
            namespace = cluster.namespace()
            made.append(time.perf_counter() - began)
            began = time.perf_counter()
            namespace.delete()
            cluster.wait_gone()
            gone.append(time.perf_counter() - began)
    return made, gone


def etcd() -> Start:
    """The real etcd, without TLS."""
    client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    with tempfile.TemporaryDirectory() as folder:
        flags = {
            "data-dir": folder,
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer,
            "initial-cluster": f"default={peer}",
        }
        began = time.perf_counter()
        process = subprocess.Popen(
            ["etcd", *(f"--{name}={value}" for name, value in flags.items())],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        try:
            while process.poll() is None:
                with contextlib.suppress(OSError), urllib.request.urlopen(f"{client}/health", timeout=5):
                    return _measured(began, process.pid)
                time.sleep(0.005)
            raise RuntimeError(f"etcd exited with status {process.returncode}")
        finally:
            process.kill()
            process.wait()


def interpreter() -> Start:
    """Python without any import."""
    began = time.perf_counter()
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", INTERPRETER], stdin=pipe, stdout=pipe) as process:
        assert process.stdout is not None
        process.stdout.readline()
        return _measured(began, process.pid)


def plugin() -> float:
    """The seconds that importing the pytest plugin adds to a run."""
    run = [sys.executable, "-c", PLUGIN]
    return min(
        float(subprocess.run(run, check=True, capture_output=True, text=True).stdout) for _ in range(ROUNDS)
    )


def first_test() -> float:
    """The seconds of a whole `pytest` with one test that writes an object."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "test_first.py").write_text(FIRST_TEST)
        only_ours = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        command = [sys.executable, "-m", "pytest", "-p", "hardway.testing.plugin"]
        began = time.perf_counter()
        subprocess.run(command, cwd=folder, env=only_ours, check=True, capture_output=True)
        return time.perf_counter() - began


def explored_fault() -> float:
    """The median seconds from one run's result to the next: a correct operator, two steps, `quiet` 1 s."""
    ends: list[float] = []
    command = [sys.executable, str(OPERATORS / "leak.py"), "--fixed"]
    found = explore(command, OPERATORS / "scenario.yaml", report=lambda _: ends.append(time.perf_counter()))
    if found.code:
        raise RuntimeError(f"exploring a correct operator has failed: {found.problem or found.findings}")
    return statistics.median(later - earlier for earlier, later in itertools.pairwise(ends[1:]))


def main() -> None:
    heading("A Kubernetes API for tests")
    show(Row("import of the pytest plugin", 1000 * plugin(), "ms", 10, more=False))
    show(*_best(api).rows("etcd and API server", 1500, 150))
    made, gone = namespaces()
    show(
        Row("a namespace made, median", percentile(made, 0.5), "ms", 20, more=False),
        Row("an empty namespace deleted, median", percentile(gone, 0.5), "ms"),
    )
    show(Row("pytest with a first test", min(first_test() for _ in range(ROUNDS)), "s"))
    show(Row("an explored fault, median", explored_fault(), "s"))
    if shutil.which("etcd"):
        show(*_best(etcd).rows("real etcd"))
    else:
        print("the real etcd is not installed (package etcd-server)")
    show(*_best(interpreter).rows("bare interpreter"))
