"""`python -m bench applications`: the cost of `hardway chaos run maintenance --simulate -f`.

Each workload is a Deployment of two pods, with a Service, a budget and a hook that sleeps for five seconds.
The figures are those of the whole command, with its imports.
"""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path

from tests.hardway.chaos.application.samples import Sample, text_of

SIZES = (5, 50)


def measure(workloads: int, folder: Path) -> tuple[float, float]:
    """The CPU seconds, and the MiB of the largest process."""
    file = folder / "application.yaml"
    file.write_text(text_of({f"part-{number}": Sample() for number in range(workloads)}))
    command = [sys.executable, "-m", "hardway", "chaos", "run", "maintenance", "--simulate"]
    command += ["-f", str(file), "--report", str(folder / "report.html")]
    no_output = (os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)
    pid = os.posix_spawn(sys.executable, command, os.environ, file_actions=[no_output])
    _, status, usage = os.wait4(pid, 0)
    if status != 0:
        raise RuntimeError(f"the application of {workloads} workloads has not passed")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def main() -> None:
    print("| workloads | CPU seconds | MiB |\n| ---: | ---: | ---: |")
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        for workloads in SIZES:
            seconds, mebibytes = measure(workloads, Path(folder))
            print(f"| {workloads} | {seconds:.1f} | {mebibytes:.0f} |", flush=True)
