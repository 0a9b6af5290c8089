"""`hardway lab check` refuses the wrong solutions of a closing task, and accepts the unusual one.

A sample of the tasks shares one cluster. Each test ends with the page's own answer, which shows that a reader
can try again after a mistake, and lets the page clean up.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.system import polling
from hardway.labs import executor
from hardway.labs.text import WORKSTATION, Command
from tests.e2e.cluster import Cluster
from tests.hardway.labs import hosts, tasks
from tests.hardway.labs.hosts import PASSED
from tests.support.ports import free_port
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(3),
    pytest.mark.needs("root", "containerd", "helm", "kubeadm"),
    pytest.mark.timeout(1200),
]

SECOND_API = "127.0.0.1:6401"  # of the second cluster in the lab "static"
SETTLE_SECONDS = 60.0


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with hosts.unbuilt() as made:
        made.hardway("lab", "worker", timeout=600)
        yield made


@pytest.fixture
def terminal(cluster: Cluster) -> Iterator[executor.Terminal]:
    with hosts.terminal(cluster) as opened:
        yield opened


def type_blocks(terminal: executor.Terminal, blocks: Iterable[Command]) -> None:
    for block in blocks:
        text = block.text.replace(SECOND_API, f"127.0.0.1:{free_port()}")
        problem = executor.perform(terminal, replace(block, text=text), block.where)
        assert problem is None, f"{problem}\nin this block:\n{text}"


def run_script(terminal: executor.Terminal, script: Path) -> None:
    """Run a script in a subshell. Only the exit code of its last command counts."""
    outcome = terminal.type(WORKSTATION, f"(source {shlex.quote(str(script))})")
    print(f"--- {script.parent.name}/{script.name}\n{outcome.output}")
    assert not outcome.failed, f"{script} has failed"


def verdict(cluster: Cluster, lab: str, expected: str) -> str:
    """Return the output of the check.

    A right solution must pass the first check, as a reader would run it. For a wrong solution, the check runs
    without its own waiting, and is repeated only until it gives the expected reason.
    """
    if expected == PASSED:
        return cluster.hardway("lab", "check", lab, code=None)
    for _ in polling.attempts(SETTLE_SECONDS, 1.0):
        output = cluster.hardway("lab", "check", lab, "--patience", "0", code=None)
        if expected in output or PASSED in output:
            break
    return output


@pytest.mark.parametrize("task", sample(tasks.load(), 1), ids=lambda task: task.lab.name)
def test_each_solution_gets_the_right_verdict(
    cluster: Cluster, terminal: executor.Terminal, task: tasks.Task
) -> None:
    type_blocks(terminal, [*(task.blocks("setup") or task.lesson), *task.blocks("save")])
    misjudged = {}
    for name, expected in {**task.refusals(), tasks.UNUSUAL: PASSED}.items():
        type_blocks(terminal, task.start)
        run_script(terminal, task.script(name))
        output = verdict(cluster, task.lab.name, expected)
        print(f"VERDICT {task.lab.name}/{name}: {output}")
        if expected not in output:
            misjudged[name] = output
        type_blocks(terminal, task.blocks("reset"))
    type_blocks(terminal, [*task.start, *task.rest])
    assert misjudged == {}
