"""The last grading stage, which runs the learner's code in a simulated cluster through a short scenario.

The scenario exercises the code of every exercise, and is verified by the checks in docs/simulation.md. It is
too short to trigger log compaction, so the Raft exercises first run the standalone Raft simulation.
"""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from hardway.chaos.catalogue import FAULTS
from hardway.chaos.checks import expectations
from hardway.chaos.scenarios.schema import Scenario, Step
from hardway.labs.exercises import grading
from hardway.labs.exercises.catalogue import Exercise
from hardway.labs.exercises.graders import raftsimulation
from hardway.simulation import debugger, images, runner, workers
from hardway.simulation.plan import LIGHT_WORK, Plan
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import Action

SEED = 1
RAFT_SECONDS = 20.0  # CPU time limit for one seed of the standalone Raft simulation


def _network_faults(start: float) -> list[Step]:
    """Return fault steps that delay and drop packets, and repeatedly cut the etcd leader off from its peers.

    Clients can still reach the partitioned leader, so it appends entries that its successor must overwrite.
    """

    def step(at: float, fault: str, target: str, seconds: float, values: dict[str, object]) -> Step:
        return Step(start + at, fault, target, seconds, FAULTS[fault].values(values))

    from_peers = {"from": "controllers", "traffic": "store-peers"}
    steps = [
        step(0, "loss", "controller-0", 36, {"from": "controllers", "percent": 5}),
        step(0, "delay", "controller-1", 36, {"ms": 30, "jitter": 25}),
    ]
    for number, direction in enumerate(("both", "out", "in") * 2):
        steps.append(step(1 + 6 * number, "partition", "leader", 4, {**from_peers, "direction": direction}))
    return steps


def _story(exercise: Exercise) -> Plan:
    labels = {"app": "web"}
    template = manifests.pod_template("web", images.CRASHES_ONCE, ["init container"])
    deployment = {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}
    service = {"type": "NodePort", "selector": labels, "ports": [{"port": 80, "targetPort": 8080}]}
    new_image = {"template": {"spec": {"containers": [{"name": "main", "image": "server:2"}]}}}
    actions = (
        Action(0, "taint", "Node", "worker-2", body={"key": manifests.TAINT, "effect": "NoSchedule"}),
        Action(1, "create", "Deployment", "web", "default", {"spec": deployment}),
        Action(1, "create", "Service", "web", "default", {"spec": service}),
        Action(12, "patch", "Deployment", "web", "default", {"spec": new_image}, comment="a new image"),
        Action(24, "scale", "Deployment", "web", "default", {"spec": {"replicas": 1}}),
    )
    steps = [Step(26, "kill", "leader/etcdlite")]
    if exercise.is_raft:
        steps += _network_faults(30)
    scenario = Scenario(
        name="exercises",
        title="A Deployment is rolled out, and etcd's leader dies",
        why="It needs the code of every exercise.",
        length=steps[-1].at,
        steps=tuple(steps),
        work=LIGHT_WORK,
    )
    return Plan(scenario, SEED, actions)


def find_problem(exercise: Exercise) -> str | None:
    """Run the simulation and describe the first failed check, or return None if all checks pass.

    The daemons' logs are kept only on failure.
    """
    if exercise.is_raft and (failure := grading.first_failure(raftsimulation.cases(), RAFT_SECONDS)):
        return grading.describe(failure, page="")
    plan = _story(exercise)
    log = Path(tempfile.mkdtemp(prefix="hardway-simulation-"), "daemons.log")
    with debugger.on_terminal():
        run = workers.run(plan, lambda: runner.run_plan(plan, log, say=lambda line: None))
    broken = next((result for result in expectations.decide(run).results if not result.holds), None)
    if broken is None:
        shutil.rmtree(log.parent)
        return None
    lines = [f"Broken rule: {broken.check}. {broken.meaning}", ""]
    if events := run.events():
        lines += ["What had happened:", *(f"{at:8.1f} s  {event}" for at, event in events), ""]
    lines += [f"Found: {broken.violations[0]}", "", f"The logs of all daemons: {log}"]
    return "\n".join(lines)
