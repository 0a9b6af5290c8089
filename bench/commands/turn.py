"""One run of a scenario on one source tree, and the figures that it records."""

from __future__ import annotations

import contextlib
import os
import re
import resource
import select
import subprocess
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from bench.cluster import running
from bench.harness.processes import cpu_seconds
from componentbase import linux
from deploy.plan.state import State

NAME = os.environ.get("BENCH_NAME", "commands")
MEMORY_POLL = 0.1


class Sample(NamedTuple):
    """The cost of one row: its time, the CPU time of the commands and the cluster, and the commands' MiB."""

    seconds: float
    cpu: float
    memory: float


def _peak_memory(pid: int) -> float:
    """Return a process's peak resident MiB so far. `getrusage` would include the memory of its parent."""
    found = re.search(r"^VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text(), re.M)
    return int(found[1]) / 1024 if found else 0.0


class Side(NamedTuple):
    """A source tree, and the repository and revision from which it can be cloned."""

    tree: Path
    repository: Path
    revision: str = "HEAD"


@dataclass
class Turn:
    """Runs a scenario's commands with the code of one side, and keeps their files in `folder`.

    `limits` holds the seconds that a bare tool needs for a row, if the turn `measures_limits`.
    """

    side: Side
    folder: Path
    measures_limits: bool = False
    samples: dict[str, Sample] = field(default_factory=dict)
    limits: dict[str, float] = field(default_factory=dict)
    cluster: running.Cluster = field(init=False)
    _memory: float = 0.0

    def __post_init__(self) -> None:
        self.cluster = running.Cluster(self.tree, State(NAME, self.folder / NAME))

    @property
    def tree(self) -> Path:
        return self.side.tree

    def _cpu(self) -> tuple[float, float]:
        """Return the CPU seconds of the finished commands, and of the cluster's processes."""
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime, sum(map(cpu_seconds, self.cluster.processes()))

    @contextlib.contextmanager
    def row(self, name: str) -> Iterator[None]:
        """Record the cost of the block. If it stops the cluster, only the commands' CPU time is known."""
        self._memory, before, began = 0.0, self._cpu(), time.monotonic()
        yield
        seconds = time.monotonic() - began
        cpu = sum(max(0.0, last - first) for first, last in zip(before, self._cpu(), strict=True))
        self.samples[name] = Sample(seconds, cpu, self._memory)

    @contextlib.contextmanager
    def limit(self, name: str) -> Iterator[None]:
        """Record the time of the block as a row's limit."""
        began = time.monotonic()
        yield
        self.limits[name] = time.monotonic() - began

    def run(self, *argv: str | Path, variables: Mapping[str, str] = {}, cwd: Path | None = None) -> Path:
        """Run a program, and return the file with its output. Raises SystemExit if it fails."""
        output, deadline = self.folder / "output", time.monotonic() + running.TIMEOUT
        # hardway-kind would otherwise add its context to the user's own kubeconfig.
        given = {**running.environment_of(self.tree), "KUBECONFIG": str(self.folder / "config"), **variables}
        with (
            output.open("wb") as file,
            subprocess.Popen(argv, cwd=cwd or self.tree, env=given, stdout=file, stderr=file) as process,
            os.fdopen(linux.open_process(process.pid), "rb") as exited,
        ):
            try:
                while not select.select([exited], [], [], MEMORY_POLL)[0] and time.monotonic() < deadline:
                    self._memory = max(self._memory, _peak_memory(process.pid))
            finally:  # after an interruption too, or the program's lock would prevent `clean`
                process.kill()
                process.wait()
        if process.returncode:
            said = output.read_text(errors="replace")[-3000:]
            raise SystemExit(f"{' '.join(map(str, argv))} exited with {process.returncode}:\n{said}")
        return output

    def hardway(self, *command: str | Path) -> Path:
        return self.run(running.python_of(self.tree), "-m", "hardway", *self.cluster.options, *command)

    def kubectl(self, *command: str | Path) -> Path:
        files = (f"--kubeconfig={self.cluster.kubeconfig}", f"--cache-dir={self.folder / 'cache'}")
        return self.run("kubectl", *files, *command)

    def timed(self, *command: str | Path, name: str = "") -> None:
        """Run a `hardway` command as a row, which is named after the command by default."""
        with self.row(name or str(command[0])):
            self.hardway(*command)
