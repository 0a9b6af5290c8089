"""`python -m bench costs [real | REVISION]`: the default cluster's CPU to start, idle CPU and memory.

With a revision, its cluster and that of this checkout start in turns, `BENCH_CYCLES` times (3). They rest
side by side, since the speed of a machine changes within minutes. The table has the medians.
`real` is the same topology with the real daemons in the place of ours.
"""

from __future__ import annotations

import contextlib
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from bench.etcd.turns import source
from bench.harness.processes import cpu_seconds, pss
from deploy import ROOT
from deploy.bringup import clusters
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.system import cgroups
from deploy.systemd import REAL_NAMES
from tests.programs import pins

CYCLES = int(os.environ.get("BENCH_CYCLES", "3"))
SETTLE, IDLE = 20.0, 60.0
START, REST, MEMORY = "CPU to start, s", "idle CPU, % of a core", "memory (PSS), MiB"
DIGITS = {START: 2, REST: 2, MEMORY: 0}
COMMAND, ALL = "the command `up`", "all"
MIB = 1024 * 1024

REAL_PROGRAMS = {  # by the unit that each replaces, as tests/programs/pins.py names them
    "etcdlite": "etcd>=3.5",
    "apiserver": "kube-apiserver",
    "controllers": "kube-controller-manager",
    "scheduler": "kube-scheduler",
    "kubelet": "kubelet",
    "kubeproxy": "kube-proxy",
}
PROXY_HEADERS = {  # metrics-server needs them, and only our API server has them as defaults
    "requestheader-username-headers": "X-Remote-User",
    "requestheader-group-headers": "X-Remote-Group",
    "requestheader-extra-headers-prefix": "X-Remote-Extra-",
}


class Side(NamedTuple):
    tree: Path
    is_real: bool = False


Costs = dict[str, dict[str, float]]  # by measure and daemon


def _by_daemon(state: State, read: Callable[[int], float]) -> dict[str, float]:
    """The sum for each name of a process, on all hosts and in all pods."""
    sums: dict[str, float] = defaultdict(float)
    for pid in cgroups.processes(cgroups.find(), state.cgroup):
        with contextlib.suppress(OSError):
            sums[Path(f"/proc/{pid}/comm").read_text().strip()] += read(pid)
    return sums


def _run(tree: Path, module: str, *arguments: str) -> float:
    """Run a module of a source tree. Returns its CPU time. Raises SubprocessError."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    argv = [sys.executable, "-m", module, *arguments]
    # Without bytecode files, every start of a new or edited tree would compile its sources again.
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    subprocess.run(argv, cwd=tree, env=environment, check=True, stdout=subprocess.DEVNULL, timeout=600)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _with_real_daemons(name: str) -> sizes.Document:
    units: dict[str, dict[str, object]] = {}
    for unit, need in REAL_PROGRAMS.items():
        folder = pins.path_entry(need)
        if folder is None:
            raise SystemExit(f"bench costs: {need} is missing; run `make programs`")
        units[unit] = {"exec": str(folder / REAL_NAMES.get(unit, unit))}
    units["apiserver"]["flags"] = PROXY_HEADERS
    return {**sizes.named(clusters.read(clusters.DEFAULT), name), "units": units}


@contextlib.contextmanager
def _started(side: Side, name: str) -> Iterator[tuple[State, Costs]]:
    """A new cluster, and what its start has cost."""
    tree = side.tree
    _run(tree, "deploy.images.stock")  # as `make` does; an environment has the stock of only one tree
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        state = State(name, Path(folder) / name)
        hardway = ("hardway", "--name", name, "--state", str(state.root))
        if side.is_real:
            clusters.write(state.root, _with_real_daemons(name))
        try:
            yield state, {START: {COMMAND: _run(tree, *hardway, "up"), **_by_daemon(state, cpu_seconds)}}
        finally:
            _run(tree, *hardway, "clean")


def measure(compared: Sequence[Side]) -> list[Costs]:
    """Start a cluster for each side, and leave them alone."""
    with contextlib.ExitStack() as stack:
        sides = [stack.enter_context(_started(side, f"costs-{at}")) for at, side in enumerate(compared)]
        time.sleep(SETTLE)
        firsts = [_by_daemon(state, cpu_seconds) for state, _ in sides]
        time.sleep(IDLE)
        for (state, costs), first in zip(sides, firsts, strict=True):
            last = _by_daemon(state, cpu_seconds)
            costs[REST] = {name: 100 * (seconds - first[name]) / IDLE for name, seconds in last.items()}
            costs[MEMORY] = _by_daemon(state, lambda pid: pss(pid) / MIB)
            for values in costs.values():
                values[ALL] = sum(values.values())
    return [costs for _, costs in sides]


def table(sides: Sequence[Sequence[Costs]]) -> Iterator[str]:
    """The lines of a table in Markdown. Each cell has the median of each side's turns."""

    def medians(what: str, name: str) -> list[float]:
        return [statistics.median(turn[what].get(name, 0.0) for turn in side) for side in sides]

    yield f"| daemon | {' | '.join(DIGITS)} |"
    yield "| --- |" + " ---: |" * len(DIGITS)
    names = {name for side in sides for turn in side for values in turn.values() for name in values}
    for name in sorted(names, key=lambda name: (name == ALL, -medians(REST, name)[-1], name)):
        cells = (" → ".join(f"{each:.{DIGITS[what]}f}" for each in medians(what, name)) for what in DIGITS)
        yield f"| {name} | {' | '.join(cells)} |"
    if len(sides) == 2:
        pairs = list(zip(*sides, strict=True))
        ratios = ([old[what][ALL] / new[what][ALL] for old, new in pairs] for what in DIGITS)
        cells = (f"{statistics.median(each):.2f} ({min(each):.2f} to {max(each):.2f})" for each in ratios)
        yield f"| ratio (range) | {' | '.join(cells)} |"


def main(arguments: Sequence[str]) -> int:
    with contextlib.ExitStack() as stack:
        sides = [Side(ROOT)]
        if arguments and arguments[0] == "real":
            sides.insert(0, Side(ROOT, is_real=True))
        elif arguments:
            sides.insert(0, Side(stack.enter_context(source(arguments[0]))))
        for side in sides:
            with _started(side, "costs-0"):  # the first start compiles the sources
                pass
        turns: dict[Side, list[Costs]] = {side: [] for side in sides}
        for _ in range(CYCLES):
            for side, costs in zip(sides, measure(sides), strict=True):
                turns[side].append(costs)
            sides.reverse()
    print("\n".join(table(list(turns.values()))))
    return 0
