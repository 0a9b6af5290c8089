"""Every shipped drill starts, accepts its own repair, and resets on the default cluster.

A sample of the other repairs is tried too: those under `proof` in a drill, and those in `solutions/`.
`HARDWAY_DRILL_STATE=FOLDER` uses a cluster that is up, and `HARDWAY_LONG=1 ... -k NAME` tries all of a drill.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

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
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(6),
    pytest.mark.timeout(1800),
    pytest.mark.needs("root", "kubectl", "containerd"),
]
SHIPPED = map(load, sorted(catalogue.SHIPPED.glob("*.yaml")))
DRILLS = {each.name: each for each in SHIPPED if "kubeadm" not in each.needs}  # tests/bare has the others
SIDE_BY_SIDE = 6
IN_ONE_GROUP = 7
ALONE = [each for each in DRILLS.values() if each.changes_hosts or "kubectl taint" in str(each.breaks)]
CONTAINED = [each for each in DRILLS.values() if each not in ALONE]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The default cluster, with objects of a user."""
    given = os.environ.get("HARDWAY_DRILL_STATE")
    state = Path(given).absolute() if given else tmp_path_factory.mktemp("drills") / "state"
    name = f"drilled{forks.worker_pid()}"  # it decides the address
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
            made.hardway("clean", "--grace-period=0", timeout=120)


@contextmanager
def planted(cluster: Cluster, drill: Drill, aside: Path) -> Iterator[engine.Run]:
    """Start a drill. Afterwards, `reset` must give a healthy cluster that has the user's objects."""
    loaded = topology.load(cluster.topology)
    state = State(loaded.name, cluster.state)
    loaded = runtimes.settled(loaded, state)[0]
    engine.refuse_unfit(loaded, state, drill)
    started = engine.prepare(loaded, state, drill, f"t-{drill.name}")[0]
    before = started.remember()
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


def own_repair(cluster: Cluster, started: engine.Run) -> None:
    drill = started.drill
    started.await_symptom()
    assert started.evaluate().unmet
    if drill.object:
        assert_why_names_the_cause(cluster, started)
    started.executor.run(drill.solve, "solve")
    assert started.await_repair() == engine.CheckResult(
        [started.executor.fill(goal) for goal in (*drill.check, *drill.experiments)]
    )


def failed_repairs(cluster: Cluster, started: engine.Run) -> None:
    drill = started.drill
    if not drill.changes_hosts or drill.wrong:  # a node takes most of a minute to become NotReady
        started.await_symptom()
    for field, steps in (("half", drill.half), ("wrong", drill.wrong)):
        started.executor.run(steps, field)
        assert not steps or started.await_repair(3).unmet, f"the check passes after `{field}`"


def other_repair(cluster: Cluster, started: engine.Run) -> None:
    started.await_symptom()
    started.executor.run(started.drill.other, "other")
    assert not (result := started.await_repair()).unmet, result


def sample_solution(solution: Solution, cluster: Cluster, started: engine.Run) -> None:
    started.await_symptom()
    assert_verdict(started, solution)


@dataclass(frozen=True)
class Proof:
    """One start of a drill, with what is tried before its reset."""

    drill: str
    name: str
    attempt: Callable[[Cluster, engine.Run], None]

    def __str__(self) -> str:
        return f"{self.drill}-{self.name}"

    def run(self, cluster: Cluster, aside: Path) -> None:
        with planted(cluster, DRILLS[self.drill], aside) as started:
            self.attempt(cluster, started)


def proofs_of(drill: Drill) -> Iterator[Proof]:
    # The failed repairs come first. `solve` may change the cluster for good, as a restore does etcd's ID.
    yield Proof(drill.name, "half-and-wrong", failed_repairs)
    yield Proof(drill.name, "solve", own_repair)
    if drill.other:
        yield Proof(drill.name, "other", other_repair)
    for solution in SOLUTIONS:
        if solution.drill == drill.name:
            yield Proof(drill.name, solution.name, partial(sample_solution, solution))


def chosen(drills: list[Drill], further: int) -> list[Proof]:
    """Each drill's own repair, and a sample of the further proofs."""
    proofs = [proof for drill in drills for proof in proofs_of(drill)]
    sampled = sample([proof for proof in proofs if proof.attempt is not own_repair], further)
    return [proof for proof in proofs if proof.attempt is own_repair or proof in sampled]


@pytest.fixture(scope="module")
def outcomes(
    cluster: Cluster, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[Proof, Future[None]]]:
    """Run the selected proofs of the drills that stay in their namespaces, side by side."""
    selected: list[Proof] = [
        item.callspec.params["proof"]
        for item in request.session.items
        if isinstance(item, pytest.Function) and item.function is test_a_drill_in_its_namespace
    ]
    locks, aside = {name: threading.Lock() for name in DRILLS}, tmp_path_factory.mktemp("aside")

    def run_in_turn(proof: Proof) -> None:
        with locks[proof.drill]:  # a drill may have objects outside its namespace
            proof.run(cluster, aside)

    selected.sort(key=lambda proof: proof.name)  # so that the proofs of one drill are far apart
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        yield {proof: pool.submit(run_in_turn, proof) for proof in selected}
        pool.shutdown(cancel_futures=True)


@pytest.mark.fork_group("drills-in-namespaces")  # their fixture runs all of them
@pytest.mark.parametrize("proof", chosen(CONTAINED, further=6), ids=str)
def test_a_drill_in_its_namespace(outcomes: dict[Proof, Future[None]], proof: Proof) -> None:
    outcomes[proof].result()


@pytest.mark.parametrize(
    "proof",
    [
        pytest.param(proof, marks=pytest.mark.fork_group(f"drills-from-{group[0].name}"))
        for group in itertools.batched(ALONE, IN_ONE_GROUP, strict=False)
        for proof in chosen(list(group), further=1)
    ],
    ids=str,
)
def test_a_drill_that_needs_the_whole_cluster(cluster: Cluster, proof: Proof, tmp_path: Path) -> None:
    proof.run(cluster, tmp_path)


@pytest.mark.fork_group("drills-in-namespaces")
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
