"""Every shipped drill starts, judges repairs correctly, and resets on the default cluster.

`HARDWAY_DRILL_STATE=FOLDER` uses a cluster that is up, and `-k NAME` proves one drill.
"""

from __future__ import annotations

import json
import os
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from deploy import topology
from deploy.access import runtimes
from deploy.plan.state import State
from hardway.drills import catalogue, engine
from hardway.drills.schema import Drill, load
from tests.e2e.cluster import Cluster, run
from tests.hardway.drills.examples import EXAMPLE
from tests.hardway.drills.sample_solutions import SOLUTIONS, Solution, assert_verdict
from tests.support import forks

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(1800),
    pytest.mark.needs("root", "kubectl", "containerd"),
]
SHIPPED = map(load, sorted(catalogue.SHIPPED.glob("*.yaml")))
DRILLS = {each.name: each for each in SHIPPED if "kubeadm" not in each.needs}  # tests/bare has the others
SIDE_BY_SIDE = 6
ALONE = [
    name for name, drill in DRILLS.items() if drill.changes_hosts or "kubectl taint" in str(drill.breaks)
]
# Sorted so that the solutions of one drill, which cannot run in parallel, are far apart.
INTERLEAVED = sorted((each for each in SOLUTIONS if each.drill in DRILLS), key=lambda each: each.name)
# These drills break one worker, and their checks pass even while the other workers have the same fault.
ON_ONE_WORKER = (
    "logs-are-refused",
    "names-fail-on-one-node",
    "node-not-ready",
    "node-runs-nothing",
    "node-stays-silent",
    "pod-comes-back",
    "static-pod-is-missing",
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The default cluster, with objects of a user."""
    given = os.environ.get("HARDWAY_DRILL_STATE")
    state = Path(given).absolute() if given else tmp_path_factory.mktemp("drills") / "state"
    name = f"drilled{forks.worker_name()}"  # it decides the address
    made = Cluster(state / "topology.yaml", state)
    try:
        if not given:
            run(
                [sys.executable, "-m", "hardway", "up", "--name", name, "--state", str(state)],
                timeout=300,
            )
        made.kubectl("create", "configmap", "mine", "--from-literal=kept=yes", code=None)
        yield made
    finally:
        if not given:
            made.hardway("clean", timeout=120)


def selected(request: pytest.FixtureRequest, test: Callable[..., None], parameter: str) -> list[Any]:
    """Return the values of a test's parameter that this session runs."""
    return [
        item.callspec.params[parameter]
        for item in request.session.items
        if isinstance(item, pytest.Function) and item.function is test
    ]


def prepared(cluster: Cluster, drill: Drill) -> engine.Run:
    loaded = topology.load(cluster.topology)
    state = State(loaded.name, cluster.state)
    loaded = runtimes.settled(loaded, state)[0]
    engine.refuse_unfit(loaded, state, drill)
    return engine.prepare(loaded, state, drill, f"t-{drill.name}")[0]


def planted(cluster: Cluster, drill: Drill, aside: Path) -> AbstractContextManager[engine.Run]:
    started = prepared(cluster, drill)
    return broken(cluster, started, started.remember(), aside)


@contextmanager
def broken(cluster: Cluster, started: engine.Run, before: engine.Memory, aside: Path) -> Iterator[engine.Run]:
    """Start a drill. Afterwards, `reset` must give a healthy cluster that has the user's objects."""
    try:
        started.plant()
        yield started
    finally:
        started.heal(before, aside)
    after = started.remember()
    assert after["node"]["spec"] == before["node"]["spec"]
    for host, was in before["hosts"].items():
        now = after["hosts"][host]
        assert now["enabled"] == was["enabled"]
        assert [path for path, file in was["files"].items() if now["files"].get(path) != file] == []
    assert cluster.get("configmap", "mine")["data"] == {"kept": "yes"}


def assert_why_names_the_cause(cluster: Cluster, started: engine.Run) -> None:
    fill, said = started.executor.fill, ""

    def missing() -> str:
        nonlocal said
        said = cluster.hardway("why", fill(started.drill.object), "-n", started.executor.namespace, code=None)
        return ", ".join(word for word in map(fill, started.drill.why) if word.lower() not in said.lower())

    assert engine.wait(missing, 45) == "", said


def prove(cluster: Cluster, drill: Drill, aside: Path) -> None:
    # The failed repairs come first. `solve` may change the cluster for good, as a restore does etcd's ID.
    with planted(cluster, drill, aside) as started:
        if not drill.changes_hosts or drill.wrong:  # a node takes most of a minute to become NotReady
            started.await_symptom()
        for field, steps in (("half", drill.half), ("wrong", drill.wrong)):
            started.executor.run(steps, field)
            assert not steps or started.await_repair(3).unmet, f"the check passes after `{field}`"
    with planted(cluster, drill, aside) as started:
        started.await_symptom()
        assert started.evaluate().unmet
        if drill.object:
            assert_why_names_the_cause(cluster, started)
        started.executor.run(drill.solve, "solve")
        assert started.await_repair() == engine.CheckResult(
            [started.executor.fill(goal) for goal in (*drill.check, *drill.experiments)]
        )
    if drill.other:
        with planted(cluster, drill, aside) as started:
            started.await_symptom()
            started.executor.run(drill.other, "other")
            assert not (result := started.await_repair()).unmet, result


@pytest.fixture(scope="module")
def contained(
    cluster: Cluster, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[str, Future[None]]]:
    """The proofs of the chosen drills that stay in their namespaces. They run side by side."""
    chosen = selected(request, test_a_drill_in_its_namespace, "name")
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        yield {
            name: pool.submit(prove, cluster, DRILLS[name], tmp_path_factory.mktemp(name)) for name in chosen
        }
        pool.shutdown(cancel_futures=True)


@pytest.mark.fork_group("contained")  # their fixture proves all of them
@pytest.mark.parametrize("name", [name for name in DRILLS if name not in ALONE])
def test_a_drill_in_its_namespace(contained: dict[str, Future[None]], name: str) -> None:
    contained[name].result()


@pytest.mark.parametrize("name", [pytest.param(name, marks=pytest.mark.fork_group(name)) for name in ALONE])
def test_a_drill_that_needs_the_whole_cluster(cluster: Cluster, name: str, tmp_path: Path) -> None:
    prove(cluster, DRILLS[name], tmp_path)


def try_solution(cluster: Cluster, solution: Solution, aside: Path) -> None:
    with planted(cluster, DRILLS[solution.drill], aside) as started:
        started.await_symptom()
        assert_verdict(started, solution)


@pytest.fixture(scope="module")
def tried(
    cluster: Cluster, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[Solution, Future[None]]]:
    """Try the selected solutions of the namespace drills in parallel, but only one per drill at a time."""
    chosen = selected(request, test_a_solution_in_its_namespace, "solution")
    locks, aside = {name: threading.Lock() for name in DRILLS}, tmp_path_factory.mktemp("solutions")

    def try_in_turn(solution: Solution) -> None:
        with locks[solution.drill]:
            try_solution(cluster, solution, aside)

    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        yield {solution: pool.submit(try_in_turn, solution) for solution in chosen}
        pool.shutdown(cancel_futures=True)


@pytest.mark.fork_group("tried")  # their fixture tries all of them
@pytest.mark.parametrize("solution", [each for each in INTERLEAVED if each.drill not in ALONE], ids=str)
def test_a_solution_in_its_namespace(tried: dict[Solution, Future[None]], solution: Solution) -> None:
    tried[solution].result()


def try_on_separate_workers(
    cluster: Cluster, solutions: Sequence[Solution], aside: Path
) -> dict[Solution, Future[None]]:
    """Try the solutions of one drill in parallel. Each breaks and resets only its own worker."""
    first = prepared(cluster, DRILLS[solutions[0].drill])
    workers = first.executor.topology.by_role("worker")

    def try_on(worker: str, solution: Solution) -> None:
        executor = replace(first.executor, worker=worker, namespace=f"t-{solution}")
        started = replace(first, executor=executor)
        before = started.remember()
        before["hosts"] = {worker: before["hosts"][worker]}
        with broken(cluster, started, before, aside):
            started.await_symptom()
            assert_verdict(started, solution)

    with ThreadPoolExecutor(len(solutions)) as pool:
        return {each: pool.submit(try_on, workers[at].name, each) for at, each in enumerate(solutions)}


@pytest.fixture(scope="module")
def tried_on_workers() -> dict[Solution, Future[None]]:
    """The outcomes so far. The first test of each drill tries all of its selected solutions."""
    return {}


@pytest.mark.parametrize(
    "solution",
    [
        pytest.param(each, marks=pytest.mark.fork_group(f"{each.drill}-solutions"))
        for each in SOLUTIONS
        if each.drill in ON_ONE_WORKER
    ],
    ids=str,
)
def test_a_solution_on_its_own_worker(
    cluster: Cluster,
    tried_on_workers: dict[Solution, Future[None]],
    solution: Solution,
    request: pytest.FixtureRequest,
    tmp_path: Path,
) -> None:
    if solution not in tried_on_workers:
        chosen = selected(request, test_a_solution_on_its_own_worker, "solution")
        together = [each for each in chosen if each.drill == solution.drill]
        tried_on_workers.update(try_on_separate_workers(cluster, together, tmp_path))
    tried_on_workers[solution].result()


@pytest.mark.parametrize(
    "solution",
    [
        pytest.param(each, marks=pytest.mark.fork_group(str(each)))
        for each in SOLUTIONS
        if each.drill in ALONE and each.drill not in ON_ONE_WORKER
    ],
    ids=str,
)
def test_a_solution_that_needs_the_whole_cluster(
    cluster: Cluster, solution: Solution, tmp_path: Path
) -> None:
    try_solution(cluster, solution, tmp_path)


def test_a_session_at_the_command_line(cluster: Cluster, tmp_path: Path) -> None:
    """The example of the manual, beside a namespace `drill` that is the user's."""

    def drill(*words: str, code: int = 0) -> str:
        return " ".join(cluster.hardway("drill", *words, code=code).split())

    file = tmp_path / "scaled-away.yaml"
    file.write_text(EXAMPLE)
    cluster.kubectl("create", "namespace", "drill")
    assert "--yes" in drill("start", "object-was-deleted", code=1)
    assert "in the namespace drill-2 does not respond" in drill("start", str(file))
    file.unlink()
    assert "another drill is running" in drill("start", "pod-crashes", code=1)
    assert "FAIL The Deployment web" in drill("check", "--wait", "0", code=1)
    assert "Hint 1 of 1: How many pods does `kubectl -n drill-2 get" in drill("hint")
    cluster.kubectl("-n", "drill-2", "scale", "deployment/web", "--replicas=2")
    assert "Someone had scaled" in drill("check", "--wait", "120")

    assert "Stopping the drill scaled-away" in drill("start", "account-is-forbidden")
    assert "kubectl -n drill-2 patch role reporter" in drill("solve")
    drill("check")
    listed = {each["name"]: each for each in json.loads(cluster.hardway("drill", "list", "-o", "json"))}
    assert listed["account-is-forbidden"]["progress"] == "shown"

    said = drill("start", "--random", "--level", "1") + drill("show") + drill("hint")
    assert "A secret drill" in said
    assert [name for name in DRILLS if name in said.partition("Breaking the cluster")[2]] == []
    assert json.loads(cluster.hardway("drill", "list", "-o", "json")) == [
        {**each, "running": False} for each in listed.values()
    ]
    assert "The cluster is healthy" in drill("reset")
    assert "NotFound" in cluster.kubectl("get", "namespace", "drill-2", code=1)
    cluster.kubectl("delete", "namespace", "drill")
