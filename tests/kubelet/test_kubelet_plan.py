"""Tables for the pod plan: the steps that follow from a spec and the state of the containers."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubelet.pods.facts import Facts
from kubelet.pods.observed import ContainerView, PodView
from kubelet.pods.plan import (
    CrashBackoff,
    KillContainer,
    PodActions,
    ProbeResults,
    StartContainer,
    compute_pod_actions,
)
from kubelet.pods.status import compute_pod_status
from tests.kubelet.builders import CREATED, EXITED, NOW, RUNNING, UNKNOWN, container, pod, sandbox, seen, view
from tests.kubelet.plans import plan

SIDECAR = container("side", restartPolicy="Always")


def test_a_new_pod_gets_a_sandbox_and_all_its_containers() -> None:
    assert plan(pod(container("a"), container("b"))) == PodActions(
        create_sandbox=True, start=(StartContainer("a", 0), StartContainer("b", 0))
    )


def test_a_new_pod_with_init_containers_starts_the_first_alone() -> None:
    made = pod(init=(container("i"), container("j")))
    assert plan(made) == PodActions(create_sandbox=True, start=(StartContainer("i", 0, init=True),))


def test_a_running_pod_is_left_alone() -> None:
    assert plan(pod(), sandbox(), seen()).is_empty


@pytest.mark.parametrize(
    ("policy", "code", "restarted"),
    [
        ("Always", 0, True),
        ("Always", 1, True),
        ("OnFailure", 0, False),
        ("OnFailure", 1, True),
        ("Never", 0, False),
        ("Never", 1, False),
    ],
)
def test_restart_policy(policy: str, code: int, restarted: bool) -> None:
    """A second container keeps running, so the pod has not terminated."""
    made = pod(container("a"), container("b"), restartPolicy=policy)
    actions = plan(made, sandbox(), seen("a", EXITED, code=code), seen("b"))
    assert actions.start == ((StartContainer("a", 1),) if restarted else ())


def rule(operator: str, *values: int) -> dict[str, Any]:
    return {"action": "Restart", "exitCodes": {"operator": operator, "values": list(values)}}


@pytest.mark.parametrize(
    ("own", "code", "restarted", "phase"),
    [
        ({"restartPolicy": "OnFailure"}, 1, True, "Running"),
        ({"restartPolicy": "OnFailure"}, 0, False, "Succeeded"),
        ({"restartPolicy": "Never", "restartPolicyRules": [rule("In", 42)]}, 42, True, "Running"),
        ({"restartPolicy": "Never", "restartPolicyRules": [rule("In", 42)]}, 1, False, "Failed"),
        ({"restartPolicy": "Never", "restartPolicyRules": [rule("NotIn", 42)]}, 1, True, "Running"),
    ],
)
def test_a_containers_own_policy_and_rules_go_first(
    own: dict[str, Any], code: int, restarted: bool, phase: str
) -> None:
    """KEP-5307. If no container restarts, the pod has terminated."""
    made, ended = pod(container("a", **own), restartPolicy="Never"), seen("a", EXITED, code=code)
    actions = plan(made, sandbox(), ended)
    assert actions == (
        PodActions(start=(StartContainer("a", 1),)) if restarted else PodActions(kill_pod=True)
    )
    assert compute_pod_status(made, view(sandbox(), ended), Facts(NOW, ()))["phase"] == phase


@pytest.mark.parametrize(("policy", "codes"), [("Never", (0, 3)), ("OnFailure", (0, 0))])
def test_a_pod_that_is_over_loses_its_sandbox(policy: str, codes: tuple[int, int]) -> None:
    made = pod(container("a"), container("b"), restartPolicy=policy)
    ended = [seen(name, EXITED, code=code) for name, code in zip("ab", codes, strict=True)]
    assert plan(made, sandbox(), *ended) == PodActions(kill_pod=True)


def test_a_crashed_container_rests_before_it_starts_again() -> None:
    crashed = seen(state=EXITED, code=1, ended=NOW)
    early = plan(pod(), sandbox(), crashed, now=NOW + 9.9, backoffs={"c": CrashBackoff(10.0)})
    assert early.is_empty
    assert early.waiting == {"c": NOW + 10.0}
    late = plan(pod(), sandbox(), crashed, now=NOW + 10.0, backoffs={"c": CrashBackoff(10.0)})
    assert late.start == (StartContainer("c", 1),)


def test_init_containers_run_one_after_another() -> None:
    made = pod(init=(container("i"), container("j")))
    done = seen("i", EXITED)
    assert plan(made, sandbox(), seen("i")).is_empty
    assert plan(made, sandbox(), done).start == (StartContainer("j", 0, init=True),)
    assert plan(made, sandbox(), done, seen("j", EXITED)).start == (StartContainer("c", 0),)


def test_a_failed_init_container_is_retried_unless_the_policy_is_never() -> None:
    failed = seen("i", EXITED, code=1)
    retried = plan(pod(init=(container("i"),)), sandbox(), failed)
    assert retried.start == (StartContainer("i", 1, init=True),)
    assert plan(pod(init=(container("i"),), restartPolicy="Never"), sandbox(), failed).kill_pod


def test_a_sidecar_must_run_before_the_next_starts_and_is_kept_afterwards() -> None:
    made = pod(init=(SIDECAR, container("i")))
    assert plan(made, sandbox(), seen("side")).start == (StartContainer("i", 0, init=True),)
    crashed = plan(made, sandbox(), seen("side", EXITED, code=1), seen("i", EXITED), seen("c"))
    assert crashed.start == (StartContainer("side", 1, init=True),)


def test_a_sidecar_with_a_startup_probe_holds_the_others_until_it_passed() -> None:
    probed_sidecar = {**SIDECAR, "startupProbe": {"exec": {"command": ["true"]}}}
    made = pod(init=(probed_sidecar,))
    assert plan(made, sandbox(), seen("side")).is_empty
    passed = plan(made, sandbox(), seen("side"), probed={"side-0": ProbeResults(startup=True)})
    assert passed.start == (StartContainer("c", 0),)


@pytest.mark.parametrize(
    ("result", "reason"),
    [(ProbeResults(live=False), "LivenessProbe"), (ProbeResults(startup=False), "StartupProbe")],
)
def test_a_failed_probe_kills_and_restarts(result: ProbeResults, reason: str) -> None:
    actions = plan(pod(), sandbox(), seen(), probed={"c-0": result})
    assert [(kill.id, kill.reason) for kill in actions.kill] == [("c-0", reason)]
    assert actions.start == (StartContainer("c", 1),)
    assert not plan(pod(restartPolicy="Never"), sandbox(), seen(), probed={"c-0": result}).start


@pytest.mark.parametrize("state", [CREATED, UNKNOWN])
def test_a_container_in_limbo_is_replaced(state: str) -> None:
    actions = plan(pod(), sandbox(), seen(state=state))
    assert [kill.id for kill in actions.kill] == ["c-0"]
    assert actions.start == (StartContainer("c", 1),)


def test_a_new_image_replaces_the_container() -> None:
    actions = plan(pod(container(image="other:2")), sandbox(), seen())
    message = "Container c definition changed, will be restarted"
    assert actions.kill == (KillContainer("c-0", "c", message),)
    assert actions.start == (StartContainer("c", 1),)


def test_after_a_power_cut_the_pod_is_made_anew_with_the_next_attempt() -> None:
    dead = seen(state=EXITED, code=255)
    actions = plan(pod(), sandbox(0, ready=False), dead)
    assert actions == PodActions(
        kill_pod=True, create_sandbox=True, attempt=1, start=(StartContainer("c", 1),)
    )


def test_after_a_power_cut_a_pod_that_never_restarts_is_over() -> None:
    made = pod(restartPolicy="Never")
    assert plan(made, sandbox(0, ready=False), seen(state=EXITED, code=255)) == PodActions(kill_pod=True)


def test_init_containers_run_again_in_a_new_sandbox() -> None:
    made = pod(init=(container("i"),))
    old = [seen("i", EXITED), seen("c", EXITED)]
    first = plan(made, sandbox(0, ready=False), *old)
    assert first.start == (StartContainer("i", 1, init=True),)
    again = plan(made, sandbox(1), sandbox(0, ready=False), *old)
    assert again.start == (StartContainer("i", 1, init=True),)


states = st.sampled_from([CREATED, RUNNING, EXITED, UNKNOWN])


@given(
    policy=st.sampled_from(["Always", "OnFailure", "Never"]),
    found=st.dictionaries(st.sampled_from(["i", "side", "a", "b"]), st.tuples(states, st.integers(0, 2))),
    ready=st.booleans(),
)
def test_no_plan_starts_what_runs_or_starts_anything_twice(
    policy: str, found: dict[str, tuple[str, int]], ready: bool
) -> None:
    made = pod(container("a"), container("b"), init=(container("i"), SIDECAR), restartPolicy=policy)
    held: PodView = view(sandbox(ready=ready), *(seen(n, s, code=c) for n, (s, c) in found.items()))
    actions = compute_pod_actions(made, held, now=NOW, backoffs={}, probed={})
    names = [start.name for start in actions.start]
    assert len(names) == len(set(names))
    killed = {kill.name for kill in actions.kill}
    if not (actions.kill_pod or actions.create_sandbox):
        running = {name for name, (state, _) in found.items() if state == RUNNING}
        assert not (running & set(names)) - killed
    for start in actions.start:
        last = held.latest(start.name)
        assert start.attempt == (last.attempt + 1 if last else 0)


def test_a_container_that_is_done_does_not_run_again_in_a_new_sandbox() -> None:
    spec = pod(container("done"), container("c"), restartPolicy="OnFailure")
    ended = seen("done", EXITED), seen("c", EXITED, code=137)
    assert plan(spec, sandbox(ready=False), sandbox(1), *ended).start == (StartContainer("c", 1),)


@pytest.mark.parametrize(("ran", "waits"), [(599.0, True), (600.0, False)])
def test_a_container_that_ran_for_long_does_not_wait_for_its_old_back_off(ran: float, waits: bool) -> None:
    crashed = seen("c", EXITED, code=1, ended=NOW + ran)
    made = plan(pod(), sandbox(), crashed, now=NOW + ran, backoffs={"c": CrashBackoff(300.0)})
    assert (bool(made.waiting), bool(made.start)) == (waits, not waits)


def steps(actions: PodActions) -> str:
    """`stop` the pod, a new sandbox `s1`, `-c` kills, `c1` starts that attempt, `c?` waits."""
    words = ["stop"] * actions.kill_pod + [f"s{actions.attempt}"] * actions.create_sandbox
    words += [f"-{each.name}" for each in actions.kill] + [
        f"{each.name}{each.attempt}" for each in actions.start
    ]
    assert actions.is_empty == (not words)
    return " ".join(words + [f"{name}?" for name in actions.waiting])


UP, DEAD, INIT, NEVER = sandbox(), sandbox(ready=False), (container("i"),), {"restartPolicy": "Never"}
DOWN = replace(DEAD, stopped=True)
CRASHED, RESTED = seen(state=EXITED, code=1), seen(state=EXITED, code=1, ended=NOW - 10)
TWO = container(), container("d")


@pytest.mark.parametrize(
    ("made", "parts", "expected"),
    [
        (pod(), [UP, sandbox(1), seen()], "stop s2"),
        (pod(), [DOWN, CRASHED], "s1 c?"),
        (pod(), [DOWN, RESTED], "s1 c1"),
        (pod(), [DEAD, RESTED], "stop s1 c1"),
        (pod(*TWO, **NEVER), [DEAD, CRASHED], "stop"),
        (pod(), [DOWN, seen()], "stop s1 c1"),
        (pod(), [UP, replace(CRASHED, started_at=0, finished_at=0)], "c?"),
        (pod(), [UP, replace(CRASHED, started_at=0)], "c?"),
        (pod(), [UP, replace(seen(), hash="")], ""),
        (pod(**NEVER), [DOWN], "s1 c0"),
        (pod(**NEVER), [DOWN, seen()], "stop"),
        (pod(*TWO, **NEVER), [DOWN, CRASHED], ""),
        (pod(*TWO, **NEVER), [CRASHED], "s0 d0"),
        (pod(container(restartPolicy="Always"), container("d"), **NEVER), [DOWN, RESTED], "s1 c1 d0"),
        (pod(restartPolicy="OnFailure"), [DOWN, seen(state=EXITED)], ""),
        (pod(*TWO), [UP, replace(seen(), outdated=True), replace(seen("d", EXITED), outdated=True)], "-c"),
        (pod(init=INIT), [UP, replace(seen("i", EXITED), outdated=True)], "i1"),
        (pod(init=INIT, **NEVER), [UP, seen("i", EXITED)], "c0"),
        (pod(init=INIT, **NEVER), [UP, seen("i", UNKNOWN, code=1)], "-i i1"),
        (pod(init=INIT, **NEVER), [DOWN, sandbox(1), seen("i", EXITED, code=1)], "i1"),
        (pod(*TWO, init=INIT), [UP, seen()], "d0"),  # the init container's record is gone
        (pod(init=INIT), [UP, seen(state=CREATED)], "-c c1"),  # its creation proves the initialization
        (pod(init=(SIDECAR,)), [UP], "side0"),
        (pod(init=(SIDECAR,)), [UP, seen("side", EXITED)], "side1"),
        (pod(init=(SIDECAR,)), [UP, seen("side", EXITED), RESTED], "side1 c1"),
        (pod(ephemeralContainers=[container("e"), container("f")]), [UP, seen(), seen("e", EXITED)], "f0"),
    ],
)
def test_where_two_rules_meet(made: Any, parts: list[Any], expected: str) -> None:
    assert steps(plan(made, *parts, backoffs={"c": CrashBackoff(10.0)})) == expected


@pytest.mark.parametrize(
    ("made", "previous", "expected", "message"),
    [
        (pod(), RESTED, "-c c2", "Container c failed liveness probe, will be restarted"),
        (pod(), CRASHED, "-c", "Container c failed liveness probe, will be restarted"),
        (pod(container(**NEVER)), RESTED, "-c", "Container c failed liveness probe"),
        (pod(TWO[1], init=(SIDECAR | TWO[0],)), RESTED, "-c c2 d0", "Init container c failed liveness probe"),
    ],
)
def test_the_restart_after_a_failed_probe(
    made: Any, previous: ContainerView, expected: str, message: str
) -> None:
    actions = plan(
        made,
        UP,
        previous,
        seen(attempt=1),
        backoffs={"c": CrashBackoff(10.0)},
        probed={"c-1": ProbeResults(live=False)},
    )
    assert (steps(actions), actions.kill[0].message) == (expected, message)


def test_a_restart_of_all_containers_survives_the_loss_of_the_sandbox() -> None:
    held = replace(view(DOWN, replace(CRASHED, outdated=True)), round=1)
    assert steps(compute_pod_actions(pod(**NEVER), held, now=NOW, backoffs={}, probed={})) == "s1 c1"
