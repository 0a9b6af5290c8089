"""Every lab runs once as it is written, with `hardway lab run`, which `make labs` also calls.

Labs 01 to 12 build on each other. The later labs run in groups that share a cluster, which `lab run` builds.
The exercises share one copy of the source, as they do for a reader.
"""

from __future__ import annotations

import itertools
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace

import pytest

from hardway.labs import course, executor, text
from tests.e2e.cluster import Cluster
from tests.hardway.labs import hosts
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(7),
    pytest.mark.needs("root", "containerd"),
    pytest.mark.timeout(1800),
]

EXERCISES = [lab for lab in text.load() if any(block.where == text.EXERCISES for block in lab.commands)]
LATER = [lab for lab in text.load() if lab.part != course.BUILD and lab not in EXERCISES]
# With our own code in place, the exercises would all repeat the same simulation.
SIMULATED = sample(EXERCISES, 1)


def in_groups(labs: list[text.Lab], size: int) -> list[object]:
    return [
        pytest.param(lab.name, marks=pytest.mark.fork_group(f"labs-from-{group[0].name}"))
        for group in itertools.batched(labs, size, strict=False)
        for lab in group
    ]


def run(cluster: Cluster, word: str) -> None:
    log = cluster.topology.with_name("output")  # a run that is cut short also shows how far it came
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    command = [sys.executable, "-um", "hardway", *where, "lab", "run", word, f"--patience={hosts.PATIENCE}"]
    try:
        with log.open("w") as file:
            done = subprocess.run(command, stdout=file, stderr=file, timeout=1700, check=False)
    finally:
        print(output := log.read_text())
    assert done.returncode == 0
    name, commands, _, differences, *_ = output.splitlines()[-1].split()
    blocks = [block for lab in text.select(word) for block in lab.commands if not block.manual]
    assert (name, int(commands), int(differences)) == ("all", len(blocks), 0)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with hosts.unbuilt() as made:
        yield made


@pytest.mark.fork_group("lab-00")
def test_lab_00(cluster: Cluster) -> None:
    run(cluster, "00")
    assert not cluster.state.exists()


@pytest.mark.ci
@pytest.mark.fork_group("labs-from-01")
def test_labs_01_to_12(cluster: Cluster) -> None:
    run(cluster, "01-12")


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    with hosts.unbuilt() as made:
        yield made


@pytest.mark.needs("helm", "kubeadm")
@pytest.mark.parametrize("name", in_groups([lab for lab in LATER if lab.needs_hosts], 4))
def test_a_lab_on_the_built_cluster(shared: Cluster, name: str) -> None:
    try:
        run(shared, name)
    except AssertionError:
        hosts.clean(shared)  # the lab has not cleaned up, and the next one must not fail for that
        raise


@pytest.mark.parametrize("name", in_groups([lab for lab in LATER if not lab.needs_hosts], 4))
def test_a_lab_without_the_built_cluster(cluster: Cluster, name: str) -> None:
    run(cluster, name)


@pytest.fixture(scope="module")
def terminal() -> Iterator[executor.Terminal]:
    with hosts.unbuilt() as cluster, hosts.terminal(cluster) as opened:
        yield opened


def without_simulation(block: text.Command) -> text.Command:
    if not block.text.startswith("hardway lab check") or block.expected is None:
        return block
    expected = block.expected.replace("simulation: passed\n", "")
    return replace(block, text=f"{block.text.strip()} --no-simulation", expected=expected)


@pytest.mark.fork_group("exercises")
@pytest.mark.parametrize("lab", EXERCISES, ids=lambda lab: lab.name)
def test_an_exercise(terminal: executor.Terminal, lab: text.Lab) -> None:
    for block in lab.commands:
        typed = block if lab in SIMULATED else without_simulation(block)
        assert executor.perform(terminal, typed, block.where) is None, block.text
