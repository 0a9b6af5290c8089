"""The last stage: all of the learner's code runs a simulated cluster, through one short story.

The story gives work to the code of every exercise. The judges are those of docs/simulation.md.
"""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from pathlib import Path

from hardway.chaos import expectations
from hardway.chaos.schema import Scenario, Step
from hardway.chaos.simulation import debugger, images, runner, workers
from hardway.chaos.simulation.plan import LIGHT_WORK, Plan
from hardway.chaos.simulation.user import manifests
from hardway.chaos.simulation.user.actions import Action

SEED = 1


def _story() -> Plan:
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
    # The fault comes last, because the rules for rollouts and scheduling pause after it.
    kill = Step(26, "kill", "leader/etcdlite")
    scenario = Scenario(
        name="exercises",
        title="A Deployment is rolled out, and etcd's leader dies",
        why="It needs the code of every exercise.",
        length=kill.at,
        steps=(kill,),
        work=LIGHT_WORK,
    )
    return Plan(scenario, SEED, actions)


def find_problem() -> str | None:
    """Run the story, and describe the first broken rule. The logs are kept only then."""
    plan = _story()
    log = Path(tempfile.mkdtemp(prefix="hardway-simulation-"), "daemons.log")
    with debugger.on_terminal():
        worker = workers.Worker(plan, lambda: runner.run_plan(plan, log, say=lambda line: None))
        with contextlib.closing(worker):
            run = worker.result()
    broken = next((result for result in expectations.decide(run).results if not result.holds), None)
    if broken is None:
        shutil.rmtree(log.parent)
        return None
    lines = [f"Broken rule: {broken.check}. {broken.meaning}", ""]
    if events := run.events():
        lines += ["What had happened:", *(f"{at:8.1f} s  {event}" for at, event in events), ""]
    lines += [f"Found: {broken.violations[0]}", "", f"The logs of all daemons: {log}"]
    return "\n".join(lines)
