"""Grades the exercise on the kubelet's pod plan. Kill messages and the order within a plan are ignored."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from apimachinery.api import Container, Pod
from hardway.labs.exercises.cases import Case, case, expect
from kubelet.pods import plan
from kubelet.pods.observed import (
    CREATED,
    EXITED,
    RUNNING,
    UNKNOWN,
    ContainerView,
    PodView,
    SandboxView,
    hash_container,
)

NOW = 1000.0
EXITED_AT = 995.0
ATTEMPTS = (0, 2)
RESTARTING = ("Always", "OnFailure")
POLICIES = (*RESTARTING, "Never")
STATES = {
    "created": CREATED,
    "unknown": UNKNOWN,
    "succeeded": EXITED,
    "failed": EXITED,
    "outdated, exited": EXITED,
    "failed for good": EXITED,
    "failed for now": EXITED,
    "killed by a probe, exit code 0": EXITED,
}
PROBES = {
    "liveness failed": plan.ProbeResults(live=False),
    "old image, liveness failed": plan.ProbeResults(live=False),
    "startup failed": plan.ProbeResults(startup=False),
    "probes passed": plan.ProbeResults(startup=True, live=True),
}


def _is_init(name: str) -> bool:
    return name.startswith(("init", "sidecar"))


def _make_pod(containers: Mapping[str, str], policy: str) -> Pod:
    pod: Pod = {"metadata": {"name": "web"}, "spec": {"containers": [], "restartPolicy": policy}}
    for name, state in containers.items():
        container: Container = {"name": name, "image": "server"}
        if name.startswith("sidecar") or state == "failed for now":
            container["restartPolicy"] = "Always"
        if state == "failed for good":
            container["restartPolicy"] = "Never"
        if state in (*PROBES, "startup pending"):
            container["startupProbe"] = {"exec": {"command": ["check"]}}
            container["livenessProbe"] = {"exec": {"command": ["check"]}}
        if name == "debug":
            pod["spec"]["ephemeralContainers"] = [{"name": name, "image": "server"}]
        elif _is_init(name):
            pod["spec"].setdefault("initContainers", []).append(container)
        else:
            pod["spec"]["containers"].append(container)
    return pod


def _make_container(name: str, state: str, attempt: int) -> ContainerView:
    image = "older" if state.startswith("old image") else "server"
    digest = "" if state == "no hash" else hash_container({"name": name, "image": image})
    view = ContainerView(f"id-{name}", name, "sandbox-0", attempt, STATES.get(state, RUNNING), digest)
    view = replace(view, created_at=900.0, started_at=900.0, outdated=state.startswith("outdated"))
    if view.state == EXITED:
        is_killed = state.startswith("killed")
        exit_code = 0 if is_killed or state == "succeeded" else 1
        return replace(view, finished_at=EXITED_AT, exit_code=exit_code, unhealthy=is_killed)
    return view


def _describe(actions: plan.PodActions) -> list[str]:
    steps = ["kill_pod"] if actions.kill_pod else []
    steps += ["create_sandbox"] if actions.create_sandbox else []
    steps += [f"kill {kill.name} ({kill.reason})" for kill in actions.kill]
    steps += [f"start {start.name}" for start in actions.start]
    steps += [f"{name} waits until {time:g}" for name, time in actions.waiting.items()]
    return sorted(steps)


def check_plan(
    rule: str,
    containers: Mapping[str, str],
    policy: str,
    sandboxes: Sequence[str],
    right_plan: list[str],
    backoff: float,
    attempt: int,
) -> None:
    """The time is 1000, and any exited container exited at 995. All containers have the given `attempt`.
    `init` is an init container, `sidecar` is a sidecar, and `debug` is an ephemeral container.
    Sandboxes are listed oldest first. The first has the containers. A `dead` one is not ready or `stopped`.
    A container's own restartPolicy is Never if it `failed for good`, and Always if it `failed for now`.
    """
    boxes = [
        SandboxView(f"sandbox-{n}", attempt + n, state == "ready", stopped=state == "stopped")
        for n, state in enumerate(sandboxes)
    ]
    existing = {
        name: _make_container(name, state, attempt) for name, state in containers.items() if state != "absent"
    }
    actions = plan.compute_pod_actions(
        _make_pod(containers, policy),
        PodView("uid", sandboxes=tuple(reversed(boxes)), containers=tuple(existing.values())),
        now=NOW,
        backoffs={name: plan.CrashBackoff(backoff) for name in existing if backoff},
        probed={existing[name].id: PROBES[state] for name, state in containers.items() if state in PROBES},
    )
    expect(rule, "the plan", _describe(actions), sorted(right_plan))
    if actions.create_sandbox:
        expect(
            "attempts", "the attempt of the sandbox", actions.attempt, boxes[-1].attempt + 1 if boxes else 0
        )
    for start in actions.start:
        following = attempt + 1 if start.name in existing else 0
        expect(
            "attempts", "the start", start, plan.StartContainer(start.name, following, _is_init(start.name))
        )
    for kill in actions.kill:
        expect(rule, "the id to kill", kill.id, existing[kill.name].id)


def _row(
    rule: str,
    right_plan: list[str],
    policies: Sequence[str] = POLICIES,
    sandboxes: Sequence[str] = ("ready",),
    backoff: float = 0.0,
    **containers: str,
) -> Iterator[Case]:
    for policy, attempt in itertools.product(policies, ATTEMPTS):
        inputs = {
            "containers": containers,
            "policy": policy,
            "sandboxes": list(sandboxes),
            "backoff": backoff,
            "attempt": attempt,
        }
        yield case(check_plan, rule=rule, **inputs, right_plan=right_plan)


def plain_cases() -> Iterator[Case]:
    yield from _row("new-sandbox", ["create_sandbox", "start app"], sandboxes=[], app="absent")
    yield from _row(
        "new-sandbox", ["create_sandbox", "start init"], sandboxes=[], init="absent", app="absent"
    )
    yield from _row("start", ["start app", "start db"], app="absent", db="absent")
    yield from _row("leave-alone", [], app="running")
    yield from _row("init-order", ["start init"], init="absent", app="absent")
    yield from _row("init-order", [], init="running", app="absent")
    yield from _row("init-order", ["start app"], init="succeeded", app="absent")
    yield from _row("restart", ["start app"], RESTARTING, app="failed")
    yield from _row("restart", ["start app"], ["Always"], app="succeeded")
    yield from _row("finished", ["kill_pod"], ["OnFailure", "Never"], app="succeeded")


def _sandbox_cases() -> Iterator[Case]:
    dead, stopped, new = ["dead"], ["stopped"], "create_sandbox"
    yield from _row("new-sandbox", [new, "start app", "start db"], sandboxes=[], app="absent", db="absent")
    yield from _row(
        "new-sandbox", [new, "start init"], sandboxes=[], init="absent", init2="absent", app="absent"
    )
    yield from _row("new-sandbox", [new, "start app"], POLICIES, stopped, app="absent")
    yield from _row("new-sandbox", ["kill_pod", new, "start app"], RESTARTING, dead, app="failed")
    yield from _row("new-sandbox", ["kill_pod", new, "start app"], RESTARTING, dead, app="running")
    yield from _row("new-sandbox", [new, "start init"], RESTARTING, stopped, init="succeeded", app="failed")
    yield from _row("new-sandbox", [new, "start db"], ["OnFailure"], stopped, app="succeeded", db="failed")
    yield from _row("no-second-run", [], ["OnFailure", "Never"], stopped, app="succeeded")
    yield from _row("no-second-run", ["kill_pod"], ["OnFailure", "Never"], dead, app="succeeded")
    yield from _row("no-second-run", ["kill_pod"], ["Never"], dead, app="running")
    yield from _row("back-off", [new, "app waits until 1005"], RESTARTING, stopped, 10, app="failed")
    yield from _row("one-sandbox", ["kill_pod", new], POLICIES, ["ready", "ready"], app="running")
    yield from _row("one-sandbox", ["kill_pod", new], POLICIES, ["ready"] * 3, app="running")
    for state in ("succeeded", "outdated"):
        yield from _row("one-sandbox", ["kill_pod", new], POLICIES, ["ready", "ready"], app=state)
    second = ["stopped", "ready"]
    yield from _row("init-order", ["start init"], RESTARTING, second, init="succeeded", app="failed")
    yield from _row("start", ["start db"], ["OnFailure"], second, app="succeeded", db="failed")
    yield from _row("restart-all", ["kill app (RestartAllContainers)"], app="outdated", db="absent")
    yield from _row("restart-all", ["kill app (RestartAllContainers)"], app="outdated", db="running")
    yield from _row("restart-all", ["kill sidecar (RestartAllContainers)"], sidecar="outdated", app="failed")
    yield from _row("restart-all", ["start app"], RESTARTING, app="outdated, exited")
    yield from _row(
        "new-sandbox", [new, "start sidecar"], sandboxes=[], sidecar="absent", init="absent", app="absent"
    )
    yield from _row("finished", ["kill_pod"], ["Never"], init="failed", app="absent")
    yield from _row("finished", ["kill_pod"], ["Never"], sidecar="running", app="failed")


def _order_cases() -> Iterator[Case]:
    yield from _row("init-order", ["start init"], init="absent", init2="absent", app="absent")
    yield from _row("init-order", ["start init2"], init="succeeded", init2="absent", app="absent")
    yield from _row("init-order", ["start init"], RESTARTING, init="failed", app="absent")
    yield from _row("init-order", [], init="running", sidecar="absent", app="absent")
    yield from _row("initialized", [], init="absent", app="running")
    yield from _row("initialized", [], init="absent", init2="running", app="absent")
    yield from _row("initialized", ["start app"], sidecar="startup pending", init="succeeded", app="absent")
    yield from _row("initialized", ["start sidecar"], sidecar="failed", init="running", app="absent")
    yield from _row("initialized", ["start app"], RESTARTING, init="absent", app="failed")
    yield from _row(
        "initialized", ["start sidecar", "start db"], sidecar="failed", app="running", db="absent"
    )
    yield from _row(
        "initialized", ["start sidecar2"], sidecar="startup pending", sidecar2="failed", app="running"
    )
    for state in ("absent", "succeeded", "failed"):
        yield from _row("sidecars", ["start sidecar"], sidecar=state, app="absent")
        yield from _row("sidecars", ["start sidecar"], sidecar=state, app="running")
    yield from _row("sidecars", [], sidecar="startup pending", app="absent")
    yield from _row("sidecars", ["start app"], sidecar="probes passed", app="absent")
    yield from _row("sidecars", ["start init"], sidecar="running", init="absent", app="absent")
    yield from _row("ephemeral", ["start debug"], init="running", app="absent", debug="absent")
    yield from _row("ephemeral", ["start debug"], app="running", debug="absent")
    yield from _row("ephemeral", [], app="running", debug="failed")


def _container_cases() -> Iterator[Case]:
    yield from _row("restart", [], ["OnFailure", "Never"], app="succeeded", db="running")
    yield from _row("restart", [], ["Never"], app="failed", db="running")
    yield from _row("restart", [], app="failed for good", db="running")
    yield from _row("restart", ["start app"], app="failed for now", db="running")
    yield from _row("restart", ["start app"], RESTARTING, app="killed by a probe, exit code 0")
    both_wait = ["app waits until 1015", "db waits until 1015"]
    yield from _row("back-off", both_wait, RESTARTING, backoff=20, app="failed", db="failed")
    yield from _row("back-off", ["app waits until 1005"], RESTARTING, backoff=10, app="failed")
    yield from _row(
        "back-off", ["init waits until 1005"], RESTARTING, backoff=10, init="failed", app="absent"
    )
    yield from _row("back-off", ["start app"], RESTARTING, backoff=5, app="failed")
    for state in ("created", "unknown", "old image", "old image, liveness failed"):
        yield from _row("replace", ["kill app (Replaced)", "start app"], backoff=10, app=state)
        yield from _row("replace", ["kill sidecar (Replaced)", "start sidecar"], sidecar=state, app="running")
    for state in ("created", "unknown"):
        yield from _row("replace", ["kill init (Replaced)", "start init"], init=state, app="absent")
    yield from _row("replace", [], init="old image", app="absent")
    for state in ("no hash", "startup pending", "probes passed"):
        yield from _row("leave-alone", [], app=state)
    for state, reason in (("liveness failed", "LivenessProbe"), ("startup failed", "StartupProbe")):
        yield from _row("probes", [f"kill app ({reason})", "start app"], RESTARTING, app=state)
        yield from _row("probes", [f"kill app ({reason})"], ["Never"], app=state)
        yield from _row("probes", [f"kill sidecar ({reason})", "start sidecar"], sidecar=state, app="running")


def edge_cases() -> Iterator[Case]:
    yield from _sandbox_cases()
    yield from _order_cases()
    yield from _container_cases()
