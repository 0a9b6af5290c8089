"""The time from a saved edit of the scheduler to its effect: by `restart`, and by `down` and `up`.

With a revision, it also compares the first `up` of that revision with the checkout's.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from bench.etcd.turns import source
from deploy import ROOT
from deploy.access.api import Api
from hardway.labs import sourcecopy

CYCLES = int(os.environ.get("BENCH_CYCLES", "3"))
NAMESPACE = "/api/v1/namespaces/default"
EDITED = "scheduler/report.py"
TIMEOUT = 60.0
SETTLE = 3.0
WAYS = {"down and up": (["down"], ["up"]), "restart": (["restart", "scheduler"],)}


def _run(tree: Path, module: str, *arguments: str) -> None:
    command = [sys.executable, "-m", module, *arguments]
    environment = {**os.environ, "PYTHONPATH": str(tree), "PYTHONDONTWRITEBYTECODE": ""}
    subprocess.run(command, cwd=tree, env=environment, check=True, stdout=subprocess.DEVNULL, timeout=600)


@contextlib.contextmanager
def _cluster(tree: Path) -> Iterator[tuple[Callable[..., None], Path]]:
    """The command `hardway` for a new default cluster, and its state."""
    with tempfile.TemporaryDirectory(prefix="hardway-bench-") as folder:
        state = Path(folder) / "edits"
        hardway = functools.partial(_run, tree, "hardway", "--name", "edits", "--state", str(state))
        try:
            yield hardway, state
        finally:
            hardway("clean")


def _wait_for_effect(state: Path, word: str) -> None:
    """Create a pod, and wait for the scheduler's event with the new word. Raises TimeoutError."""
    container = {"name": "main", "image": "busybox:1.35", "command": ["sleep", "3600"]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": word}, "spec": {"containers": [container]}}
    events = f"{NAMESPACE}/events?fieldSelector=involvedObject.name={word},reason=Scheduled"
    deadline = time.monotonic() + TIMEOUT
    with contextlib.closing(Api.from_kubeconfig(state / "pki/admin.kubeconfig")) as api:
        api.request("POST", f"{NAMESPACE}/pods", pod)
        while not any(event["message"].startswith(word) for event in api.get(events)["items"]):
            if time.monotonic() > deadline:
                raise TimeoutError(f"no event shows the edit {word}")
            time.sleep(0.05)
        api.request("DELETE", f"{NAMESPACE}/pods/{word}?gracePeriodSeconds=0")


def measure_edits() -> dict[str, list[float]]:
    seconds: dict[str, list[float]] = {way: [] for way in WAYS}
    with sourcecopy.temporary() as copy, _cluster(copy.root) as (hardway, state):
        hardway("up")
        file = copy.root / EDITED
        for number, way in enumerate([*WAYS] * CYCLES):
            time.sleep(SETTLE)
            word = f"edit{number}"
            file.write_text(re.sub(r'"\w+ assigned ', f'"{word} assigned ', file.read_text()))
            started = time.monotonic()
            for command in WAYS[way]:
                hardway(*command)
            _wait_for_effect(state, word)
            seconds[way].append(time.monotonic() - started)
    return seconds


def measure_starts(trees: Mapping[str, Path]) -> dict[str, list[float]]:
    seconds: dict[str, list[float]] = {name: [] for name in trees}
    for _ in range(1 + CYCLES):
        for name, tree in trees.items():
            _run(tree, "deploy.images.stock")  # as `make` does; an environment has the stock of only one tree
            with _cluster(tree) as (hardway, _state):
                started = time.monotonic()
                hardway("up")
                seconds[name].append(time.monotonic() - started)
    return {name: turns[1:] for name, turns in seconds.items()}  # the first start compiles the sources


def _report(title: str, seconds: Mapping[str, Sequence[float]], goal: float) -> bool:
    """Print two series. True if the ratio of the second to the first is at most the goal."""
    for name, turns in seconds.items():
        print(f"{title}, {name}: {statistics.median(turns):.1f} s ({min(turns):.1f} to {max(turns):.1f})")
    first, second = map(statistics.median, seconds.values())
    print(f"ratio {second / first:.2f}, goal at most {goal:.2f}", flush=True)
    return second / first <= goal


def main(arguments: Sequence[str]) -> int:
    reached = _report("from edit to effect", measure_edits(), goal=0.5)
    for revision in arguments[:1]:
        with source(revision) as old:
            reached &= _report("first up", measure_starts({revision: old, "checkout": ROOT}), goal=1.1)
    return 0 if reached else 1
