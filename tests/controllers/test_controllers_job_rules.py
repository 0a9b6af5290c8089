"""The rules of a Job at their edges: limits that are just reached, and pods to which two rules apply."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.job import backoff, indexes, plan, policy, tracking
from controllers.job.outcome import REACHED, Outcome, compute_outcome, is_finished
from controllers.job.plan import Plan
from controllers.job.status import compute_status
from controllers.job.template import build_template
from tests.controllers import make
from tests.controllers.make import T0, at, changed, deleted

RULES = [
    {"action": action, "onExitCodes": {"operator": "In", "values": [code]}}
    for code, action in enumerate(("Ignore", "FailIndex", "FailJob"), 2)
]
IGNORE, FAIL_INDEX, FAIL_JOB = 2, 3, 4
FAILURE = Outcome("Failed", "", "")


def job(status: Object | None = None, **spec: Any) -> Object:
    return {"metadata": make.meta("j"), "spec": {"template": make.TEMPLATE, **spec}, "status": status or {}}


def indexed(status: Object | None = None, **spec: Any) -> Object:
    return job(status, **{"completionMode": "Indexed", "completions": 2, "parallelism": 2, **spec})


def per_index(status: Object | None = None, **spec: Any) -> Object:
    return indexed(status, backoffLimitPerIndex=2, podFailurePolicy={"rules": RULES}, **spec)


def exited(code: int, second: int = 0) -> Object:
    return {"name": "c", "state": {"terminated": {"exitCode": code, "finishedAt": at(second)}}}


def pod(name: str, phase: str = "Running", code: int = 1, *, failures: int = 0, second: int = 0) -> Object:
    """The name is its UID, and has its index after the first letter."""
    notes = {indexes.INDEX: name[1:], indexes.FAILURES: str(failures)}
    made = make.pod(name, phase=phase, uid=name, annotations=notes, finalizers=[tracking.FINALIZER])
    return changed(made, status={"containerStatuses": [exited(code, second)]})


def counted(made: Object) -> Object:
    return changed(made, metadata={"finalizers": []})


@pytest.mark.parametrize(
    ("made", "pods", "released", "failures", "completed", "failed"),
    [
        (indexed(), [pod("a0", "Failed"), pod("b2", "Failed"), pod("c", "Failed")], "a0 b2 c", 1, [], []),
        (
            indexed(),
            [counted(pod("a0", "Succeeded")), pod("b2", "Succeeded"), pod("c", "Succeeded")],
            "b2 c",
            0,
            [],
            [],
        ),
        (per_index(), [pod("a0", "Failed")], "", 1, [], []),
        (per_index(), [pod("a0", "Failed"), pod("b0")], "", 1, [], []),
        (per_index(), [pod("a0", "Failed"), pod("b0", failures=2)], "a0", 1, [], []),
        (per_index(), [pod("a0", "Failed"), pod("b0", "Failed", failures=1)], "a0", 2, [], []),
        (per_index(), [pod("a0", "Failed"), counted(pod("b0", "Failed", failures=1))], "", 1, [], []),
        (per_index(), [pod("a0", "Failed", IGNORE, failures=2)], "", 0, [], []),
        (per_index(), [pod("a0", "Failed", FAIL_INDEX)], "a0", 1, [], [0]),
        (per_index(), [pod("b2", "Failed"), pod("c", "Failed")], "b2 c", 0, [], []),
        (per_index(), [deleted(pod("a0"))], "", 0, [], []),
        (per_index({"completedIndexes": "0,1-x"}), [pod("a0", "Failed")], "a0", 1, [0], []),
        (deleted(per_index()), [pod("a0", "Failed")], "a0", 1, [], []),
        (job(completions=2), [pod("a0", "Succeeded")], "a0", 0, [], []),
    ],
)
def test_counting(
    made: Object, pods: list[Object], released: str, failures: int, completed: list[int], failed: list[int]
) -> None:
    counts = tracking.compute_counts(made, pods)
    assert (make.names(counts.release), counts.all_failed, counts.fail_job) == (released, failures, "")
    assert (sorted(counts.completed), sorted(counts.failed_indexes)) == (completed, failed)


def test_a_finishing_job_holds_no_pod_back() -> None:
    assert tracking.compute_counts(per_index(), [pod("a0", "Failed")], "Failed").uncounted_failed == ("a0",)


def test_the_status_has_room_for_500_uids() -> None:
    counts = tracking.compute_counts(
        job(), [pod(f"p{n}", ("Failed", "Succeeded")[n % 2]) for n in range(501)]
    )
    assert len(counts.release) == counts.all_failed + counts.all_succeeded == 500


ON_FAILURE = {"spec": {"restartPolicy": "OnFailure"}}


def restarted(times: int, phase: str = "Running") -> Object:
    return counted(changed(pod("a", phase), status={"containerStatuses": [{"restartCount": times}]}))


@pytest.mark.parametrize(
    ("made", "pods", "reason"),
    [
        (job({"conditions": [{"type": "FailureTarget", "status": "False"}]}), [], None),
        (job({"startTime": at(-5)}, activeDeadlineSeconds=5), [], "DeadlineExceeded"),
        (job({"startTime": at(-4)}, activeDeadlineSeconds=5), [], None),
        (per_index({"failedIndexes": "0"}, maxFailedIndexes=1), [], None),
        (indexed({"completedIndexes": "0,1"}), [], "CompletionsReached"),
        (indexed({"completedIndexes": "0"}, successPolicy={"rules": [{}]}), [], None),
        (
            indexed({"completedIndexes": "0"}, successPolicy={"rules": [{"succeededCount": 1}]}),
            [],
            "SuccessPolicy",
        ),
        (per_index(), [pod("a0", "Running", FAIL_JOB)], None),
        (job(podFailurePolicy={"rules": RULES}), [pod("a", "Succeeded", IGNORE)], "CompletionsReached"),
        (job(backoffLimit=0, template=ON_FAILURE), [restarted(0)], None),
        (job(backoffLimit=0, template=ON_FAILURE), [restarted(1)], "BackoffLimitExceeded"),
        (job(backoffLimit=0, template=ON_FAILURE), [restarted(1, "Succeeded")], None),
        (job(backoffLimit=0), [restarted(1)], None),
    ],
)
def test_outcomes(made: Object, pods: list[Object], reason: str | None) -> None:
    outcome = compute_outcome(made, tracking.compute_counts(made, pods), pods, T0)
    assert (outcome and outcome.reason) == reason


@pytest.mark.parametrize(
    ("container", "action"), [({}, "Count"), (exited(0), "Count"), (exited(1), "FailJob")]
)
def test_only_a_failed_container_has_an_exit_code_for_a_rule(container: Object, action: str) -> None:
    made = job(
        podFailurePolicy={
            "rules": [{"action": "FailJob", "onExitCodes": {"operator": "NotIn", "values": [9]}}]
        }
    )
    assert (
        policy.match_failure_policy(made, changed(pod("a"), status={"containerStatuses": [container]})).action
        == action
    )


A0, B1, C2, BARE = pod("a0"), pod("b1"), pod("c2"), pod("d")


@pytest.mark.parametrize(
    ("made", "pods", "outcome", "delay", "expected"),
    [
        (job(), [A0], FAILURE, 0, Plan(fail=(A0,))),
        (job(), [A0], REACHED, 0, Plan(discard=(A0,))),
        (deleted(job()), [], None, 0, Plan()),
        (job(parallelism=3), [A0], None, 0, Plan(create=2)),
        (job(), [A0], None, 1, Plan()),
        (indexed(), [], None, 1, Plan(wait=1)),
        (indexed(), [deleted(A0)], None, 0, Plan(2, (0, 1))),
        (indexed(), [C2, BARE], None, 0, Plan(discard=(C2, BARE))),
        (indexed(parallelism=1), [C2, A0, B1], None, 0, Plan(discard=(C2, A0))),
        (per_index(), [pod("a0", "Failed"), pod("b1", "Failed", failures=1)], None, 0, Plan(wait=10)),
    ],
)
def test_plans(made: Object, pods: list[Object], outcome: Outcome, delay: int, expected: Plan) -> None:
    assert plan.compute_plan(made, tracking.compute_counts(made, pods), pods, outcome, delay, T0) == expected


@pytest.mark.parametrize(("index", "notes"), [(None, {}), (1, {indexes.INDEX: "1"})])
def test_a_template_gets_only_what_it_lacks(index: int | None, notes: Object) -> None:
    containers = [{"env": [{"name": "JOB_COMPLETION_INDEX", "value": "own"}]}]
    made = build_template(indexed(template={"spec": {"containers": containers}}), index, None)
    assert (o.annotations_of(made), made["spec"]["containers"]) == (notes, containers)


STARTED = {"startTime": at(0)}
SUSPENDED = STARTED | {"conditions": [{"type": "Suspended", "status": "True"}]}


@pytest.mark.parametrize(
    ("made", "pods", "outcome", "expected"),
    [
        (indexed(STARTED), [], None, {}),
        (deleted(job(STARTED, suspend=True)), [], None, {}),
        (job(SUSPENDED), [], None, {"startTime": at(9), "conditions": ["Suspended"]}),
        (job(STARTED, suspend=True), [], FAILURE, {"conditions": ["FailureTarget", "Failed"]}),
        (job(STARTED), [counted(A0)], FAILURE, {"conditions": ["FailureTarget"], "active": 1, "ready": 1}),
    ],
)
def test_statuses(made: Object, pods: list[Object], outcome: Outcome, expected: Object) -> None:
    status = compute_status(made, tracking.compute_counts(made, pods), outcome, Plan(), T0 + 9)
    assert is_finished({"status": status}) == ("Failed" in expected.get("conditions", ()))
    if "conditions" in status:
        status["conditions"] = [each["type"] for each in status["conditions"]]
    assert status == {**STARTED, "ready": 0, "terminating": 0, "uncountedTerminatedPods": {}, **expected}


@pytest.mark.parametrize(("other", "second"), [(exited(0, 7), 7), ({}, 0)])
def test_a_pod_has_finished_with_its_last_container(other: Object, second: int) -> None:
    status = {
        "containerStatuses": [exited(1, 5), other],
        "conditions": [{"type": "Ready", "status": "False"}],
    }
    assert backoff.finished_at(changed(A0, status=status)) == T0 + second


def test_only_failures_after_the_last_success_delay_a_pod() -> None:
    phases = {
        "a": ("Succeeded", 1),
        "b": ("Succeeded", 3),
        "c": ("Failed", 3),
        "d": ("Failed", 4),
        "e": ("Running", 5),
    }
    assert list(
        backoff.record_failures({}, job(), [pod(n, phase, second=s) for n, (phase, s) in phases.items()])
    ) == ["d"]
    assert not tracking.is_failed(job(), deleted(pod("a", "Succeeded")))


def test_counts_that_are_no_numbers_are_zero() -> None:
    made = make.pod("p", annotations={indexes.FAILURES: "x", indexes.IGNORED_FAILURES: "-1"})
    assert (indexes.failures_of(made), indexes.ignored_failures_of(made)) == (0, 0)
