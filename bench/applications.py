"""`python -m bench applications`: the cost of `hardway chaos run --simulate -f`.

Each workload is a Deployment of two pods, with a Service, a budget and a hook that sleeps for five seconds.
An upgrade changes all images.
The figures are those of the whole command, with its imports.
"""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path

from tests.hardway.application.samples import Sample, text_of

RUNS = (("maintenance", 5), ("upgrade", 5), ("worker-lost", 5), ("maintenance", 50))


def measure(scenario: str, workloads: int, folder: Path) -> tuple[float, float]:
    """The CPU seconds, and the MiB of the largest process."""
    file = folder / "application.yaml"
    file.write_text(text_of({f"part-{number}": Sample() for number in range(workloads)}))
    command = [sys.executable, "-m", "hardway", "chaos", "run", scenario, "--simulate"]
    command += ["-f", str(file), "--report", str(folder / "report.html")]
    if scenario == "upgrade":
        old = folder / "old.yaml"
        old.write_text(file.read_text().replace("busybox:1.35", "busybox:1.34"))
        command += ["--from", str(old)]
    no_output = (os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)
    pid = os.posix_spawn(sys.executable, command, os.environ, file_actions=[no_output])
    _, status, usage = os.wait4(pid, 0)
    if status != 0:
        raise RuntimeError(f"the application of {workloads} workloads has not passed {scenario}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def main() -> None:
    print("| scenario | workloads | CPU seconds | MiB |\n| --- | ---: | ---: | ---: |")
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        for scenario, workloads in RUNS:
            seconds, mebibytes = measure(scenario, workloads, Path(folder))
            print(f"| {scenario} | {workloads} | {seconds:.1f} | {mebibytes:.0f} |", flush=True)
