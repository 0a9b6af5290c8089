"""Jobs: tables of counts, results and plans, then the loop with the API in memory."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apimachinery import interruptions
from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.job import JobController, backoff, indexes, policy
from controllers.job.outcome import compute_outcome
from controllers.job.plan import Plan, compute_plan
from controllers.job.status import compute_status
from controllers.job.template import build_template, name_prefix
from controllers.job.tracking import FINALIZER, compute_counts
from kubeclient.resources import JOBS, PODS
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.jobs import job, new
from tests.controllers.world import World, running_status
from tests.support.fakeapi.api import FakeApi

NOW = o.parse_time(make.START) + 1000


def indexed(completions: int, **spec: Any) -> Object:
    return job(
        **{"completions": completions, "completionMode": "Indexed", "parallelism": completions, **spec}
    )


def pod(
    owner: Object,
    phase: str = "Running",
    *,
    index: int | None = None,
    code: int = 1,
    conditions: tuple[str, ...] = (),
    failures: int | None = None,
    exited: float = 0.0,
    **extra: Any,
) -> Object:
    notes = {} if index is None else {indexes.INDEX: str(index)}
    if failures is not None:
        notes[indexes.FAILURES] = str(failures)
    extra = {"finalizers": [FINALIZER], "labels": {"app": "web"}, "annotations": notes, **extra}
    out = make.pod(f"sum-{id(extra)}", owner=owner, kind="Job", phase=phase, **extra)
    if phase in ("Failed", "Succeeded"):
        code = code if phase == "Failed" else 0
        state = {"terminated": {"exitCode": code, "finishedAt": o.format_time(exited or NOW - 900)}}
        out["status"]["containerStatuses"] = [{"name": "c", "state": state}]
    out["status"]["conditions"] += [{"type": kind, "status": "True"} for kind in conditions]
    return out


@pytest.mark.parametrize(
    ("numbers", "text"),
    [((), ""), ((3,), "3"), ((1, 2), "1,2"), ((1, 2, 3), "1-3"), ((0, 2, 3, 4, 9), "0,2-4,9")],
)
def test_index_text(numbers: tuple[int, ...], text: str) -> None:
    assert indexes.text_of(numbers) == text
    assert indexes.parse(text, 10) == set(numbers)


@given(st.sets(st.integers(0, 300)))
def test_index_text_goes_there_and_back(numbers: set[int]) -> None:
    assert indexes.parse(indexes.text_of(numbers), 301) == numbers


def test_indexes_beyond_completions_are_forgotten() -> None:
    assert indexes.parse("0-99999999,2000000000", 3) == {0, 1, 2}


# -- counting ------------------------------------------------------------------------------------------------


def test_a_pod_is_counted_in_two_steps_and_never_twice() -> None:
    owner = job(completions=3, parallelism=3)
    succeeded, failed, running = pod(owner, "Succeeded"), pod(owner, "Failed"), pod(owner)
    first = compute_counts(owner, [succeeded, failed, running])
    assert (first.succeeded, first.failed) == (0, 0)
    assert first.uncounted_succeeded == (o.uid(succeeded),) and first.uncounted_failed == (o.uid(failed),)
    assert first.release == (succeeded, failed) and first.active == (running,)
    owner = o.with_status(owner, compute_status(owner, first, None, Plan(), NOW))
    again = compute_counts(owner, [succeeded, failed, running])
    assert again == first  # crashed before the finalizers went: the same once more
    bare = {**succeeded, "metadata": {**succeeded["metadata"], "finalizers": []}}
    half = compute_counts(owner, [bare, failed, running])
    assert (half.succeeded, half.uncounted_succeeded, half.failed) == (1, (), 0)
    gone = compute_counts(owner, [running])
    assert (gone.succeeded, gone.failed) == (1, 1)
    owner = o.with_status(owner, compute_status(owner, gone, None, Plan(), NOW))
    settled = compute_counts(owner, [bare, running])
    assert (settled.succeeded, settled.failed, settled.uncounted_succeeded) == (1, 1, ())


def test_indexed_successes_are_counted_by_index() -> None:
    owner = indexed(3)
    pods = [pod(owner, "Succeeded", index=1), pod(owner, "Succeeded", index=1)]
    pods += [pod(owner, "Succeeded", index=7)]
    counts = compute_counts(owner, pods)
    assert counts.completed == {1} and counts.succeeded == 1 and len(counts.release) == 3
    assert counts.uncounted_succeeded == ()


def test_a_deleted_pod_has_failed_unless_only_failed_ones_are_replaced() -> None:
    for rule, count in (("TerminatingOrFailed", 1), ("Failed", 0)):
        owner = job(podReplacementPolicy=rule)
        going = pod(owner, deletionTimestamp=make.START)
        counts = compute_counts(owner, [going])
        assert (len(counts.uncounted_failed), counts.terminating, counts.active) == (count, 1, ())
        outcome = compute_outcome(owner, counts, [going], NOW)
        plan = compute_plan(owner, counts, [going], outcome, 0, NOW)
        assert plan.create == count


# -- policies ------------------------------------------------------------------------------------------------

ON_42 = {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42]}}
NOT_1 = {"action": "Ignore", "onExitCodes": {"operator": "NotIn", "values": [1], "containerName": "c"}}
DISRUPTED = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}


@pytest.mark.parametrize(
    ("rules", "code", "conditions", "action"),
    [
        ([], 42, (), "Count"),
        ([ON_42], 42, (), "FailJob"),
        ([ON_42], 1, (), "Count"),
        ([ON_42, NOT_1], 7, (), "Ignore"),
        ([NOT_1, ON_42], 42, (), "Ignore"),
        ([NOT_1], 1, (), "Count"),
        ([DISRUPTED], 1, ("DisruptionTarget",), "Ignore"),
        ([{**NOT_1, "onExitCodes": {**NOT_1["onExitCodes"], "containerName": "d"}}], 7, (), "Count"),  # type: ignore[dict-item]
    ],
)
def test_failure_policy(rules: list[Object], code: int, conditions: tuple[str, ...], action: str) -> None:
    owner = job(podFailurePolicy={"rules": rules})
    assert (
        policy.match_failure_policy(owner, pod(owner, "Failed", code=code, conditions=conditions)).action
        == action
    )


def test_the_message_of_the_failure_policy() -> None:
    owner = job(podFailurePolicy={"rules": [NOT_1, ON_42]})
    owner["spec"]["podFailurePolicy"]["rules"][0] = DISRUPTED
    failed = pod(owner, "Failed", code=42)
    counts = compute_counts(owner, [failed])
    outcome = compute_outcome(owner, counts, [failed], NOW)
    assert outcome is not None and outcome.reason == "PodFailurePolicy"
    assert outcome.message == (
        f"Container c for pod {o.key(failed)} failed with exit code 42 matching FailJob rule at index 1"
    )


@pytest.mark.parametrize(
    ("rules", "succeeded", "number"),
    [
        ([{"succeededIndexes": "0-2"}], {0, 1}, None),
        ([{"succeededIndexes": "0-2"}], {0, 1, 2}, 0),
        ([{"succeededIndexes": "0-2", "succeededCount": 1}], {2}, 0),
        ([{"succeededIndexes": "9"}, {"succeededCount": 2}], {3, 4}, 1),
        ([{"succeededCount": 3}], {3, 4}, None),
    ],
)
def test_success_policy(rules: list[Object], succeeded: set[int], number: int | None) -> None:
    assert policy.match_success_policy(indexed(10, successPolicy={"rules": rules}), succeeded) == number


@pytest.mark.parametrize(("failures", "seconds"), [(0, 0), (1, 10), (2, 20), (3, 40), (7, 600), (99, 600)])
def test_delays(failures: int, seconds: float) -> None:
    assert backoff.delay_after(failures) == seconds


def test_backoff_counts_failures_since_the_last_success() -> None:
    owner = job()
    early, late = pod(owner, "Failed", exited=NOW - 50), pod(owner, "Failed", exited=NOW - 5)
    succeeded = pod(owner, "Succeeded", exited=NOW - 20)
    rows = [([early, late], 15), ([early, late, succeeded], 5), ([early, succeeded], 0)]
    for mine, seconds in rows:
        assert backoff.seconds_left(backoff.record_failures({}, owner, mine), NOW) == seconds


JUST_NOW = o.format_time(NOW)


@pytest.mark.parametrize(
    ("before", "extra", "seconds"),
    [
        ({}, {}, 10),
        ({}, {"conditions": ("DisruptionTarget",)}, 10),  # ignored by the policy
        ({"deleted": NOW - 60}, {}, 20),
        ({str(n): NOW - 60 for n in range(40)}, {}, 600),
        ({}, {"finalizers": []}, 0),  # deleted by a suspension, or recorded before
        (None, {"finalizers": []}, 10),  # counted by an earlier manager
        (None, {"finalizers": [], "deletionTimestamp": JUST_NOW}, 0),
    ],
)
def test_the_failures_that_cause_a_backoff(before: Any, extra: Any, seconds: float) -> None:
    owner = job(podFailurePolicy={"rules": [DISRUPTED]})
    mine = [pod(owner, "Failed", exited=NOW, **extra)]
    once = backoff.record_failures(before, owner, mine)
    assert backoff.seconds_left(once, NOW) == seconds
    assert backoff.record_failures(once, owner, mine) == once and len(once) <= backoff.REMEMBERED


@pytest.mark.parametrize(
    ("extra", "ago"),
    [
        ({"deletionTimestamp": o.format_time(NOW + 25), "deletionGracePeriodSeconds": 30}, 5),
        ({"deletionTimestamp": JUST_NOW, "ready": False, "since": o.format_time(NOW - 9)}, 9),
        ({}, 1000),
    ],
)
def test_when_a_pod_without_an_exit_has_failed(extra: Any, ago: float) -> None:
    assert backoff.finished_at(pod(job(), **extra)) == NOW - ago


# -- outcomes ------------------------------------------------------------------------------------------------


def reason(owner: Object, *mine: Object, now: float = NOW) -> str:
    outcome = compute_outcome(owner, compute_counts(owner, mine), mine, now)
    return outcome.reason if outcome else ""


def test_outcomes() -> None:
    owner = job(backoffLimit=1)
    assert reason(owner, pod(owner, "Failed")) == ""
    assert reason(owner, pod(owner, "Failed"), pod(owner, "Failed")) == "BackoffLimitExceeded"
    assert reason(job(activeDeadlineSeconds=999)) == "DeadlineExceeded"
    assert reason(job(activeDeadlineSeconds=1001)) == ""
    assert reason(job(activeDeadlineSeconds=1, suspend=True)) == ""
    owner = job(completions=None, parallelism=2)
    assert reason(owner, pod(owner, "Succeeded"), pod(owner)) == ""
    assert reason(owner, pod(owner, "Succeeded")) == "CompletionsReached"
    owner = job(completions=None, parallelism=2, suspend=True)
    assert reason(owner, pod(owner, "Succeeded"), pod(owner)) == "CompletionsReached"
    owner = indexed(3, backoffLimitPerIndex=0, backoffLimit=99)
    failed = pod(owner, "Failed", index=0, failures=0)
    succeeded = [pod(owner, "Succeeded", index=n) for n in (1, 2)]
    assert reason(owner, failed) == ""
    assert reason(owner, failed, *succeeded) == "FailedIndexes"
    owner = indexed(3, backoffLimitPerIndex=1, backoffLimit=0)
    assert reason(owner, pod(owner, "Failed", index=0, failures=0)) == "BackoffLimitExceeded"
    owner = indexed(3, backoffLimitPerIndex=0, maxFailedIndexes=0, backoffLimit=99)
    assert reason(owner, pod(owner, "Failed", index=0, failures=0)) == "MaxFailedIndexesExceeded"


def test_restarts_use_up_the_limit_with_on_failure() -> None:
    owner = job(backoffLimit=2)
    owner["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure"
    running = pod(owner)
    running["status"]["containerStatuses"] = [{"name": "c", "restartCount": 1, "state": {}}]
    assert reason(owner, running) == ""
    running["status"]["containerStatuses"][0]["restartCount"] = 2
    assert reason(owner, running) == "BackoffLimitExceeded"
    running["status"]["conditions"].append(interruptions.restarts_condition(1))
    assert reason(owner, running) == ""


@pytest.mark.parametrize("phase", ["Running", "Failed"])
def test_a_pod_that_hardway_has_evicted_uses_up_no_retry(phase: str) -> None:
    owner, marked = job(backoffLimit=0), {interruptions.DRAINED: "true"}
    assert reason(owner, pod(owner, phase, annotations=marked, deletionTimestamp=make.START)) == ""
    assert reason(owner, pod(owner, phase, deletionTimestamp=make.START)) == "BackoffLimitExceeded"
    assert reason(owner, pod(owner, "Failed", annotations=marked)) == "BackoffLimitExceeded"


# -- pods ----------------------------------------------------------------------------------------------------


def plan_of(owner: Object, *mine: Object, now: float = NOW) -> tuple[int, tuple[int, ...], int, int]:
    counts = compute_counts(owner, mine)
    delay = backoff.seconds_left(backoff.record_failures(None, owner, mine), now)
    plan = compute_plan(owner, counts, mine, compute_outcome(owner, counts, mine, now), delay, now)
    return plan.create, plan.indexes, len(plan.discard), len(plan.fail)


def test_plans() -> None:
    owner = job(completions=5, parallelism=3)
    assert plan_of(owner) == (3, (), 0, 0)
    assert plan_of(owner, pod(owner), *(pod(owner, "Succeeded") for _ in range(3))) == (1, (), 0, 0)
    assert plan_of(owner, *(pod(owner) for _ in range(5))) == (0, (), 2, 0)
    owner = job(completions=None, parallelism=3)
    assert plan_of(owner, pod(owner, "Succeeded"), pod(owner)) == (0, (), 0, 0)
    owner = job(suspend=True)
    assert plan_of(owner, pod(owner)) == (0, (), 1, 0)
    owner = job(backoffLimit=0, parallelism=2)
    assert plan_of(owner, pod(owner), pod(owner, "Failed")) == (0, (), 0, 1)
    assert plan_of(job(), pod(job(), "Failed", exited=NOW - 1))[0] == 0


@pytest.mark.parametrize(
    ("finishing", "terminating_job", "failed", "released"),
    [("", False, 0, 0), ("Failed", False, 2, 1), ("Complete", False, 0, 1), ("", True, 0, 2)],
)
def test_unfinished_pods_of_a_job_that_stops(
    finishing: str, terminating_job: bool, failed: int, released: int
) -> None:
    owner = job(podReplacementPolicy="Failed")
    owner["metadata"] |= {"deletionTimestamp": JUST_NOW} if terminating_job else {}
    counts = compute_counts(owner, [pod(owner), pod(owner, deletionTimestamp=JUST_NOW)], finishing)
    assert (counts.all_failed, len(counts.release)) == (failed, released)


def test_a_pod_that_a_failing_job_deletes_does_not_fail_its_index() -> None:
    owner = indexed(2, backoffLimitPerIndex=0)
    deleted = pod(owner, "Failed", index=1)
    assert compute_counts(owner, [deleted]).failed_indexes == {1}
    owner["status"]["uncountedTerminatedPods"] = {"failed": [o.uid(deleted)]}
    assert not compute_counts(owner, [deleted]).failed_indexes


def test_a_deleted_pod_is_neither_active_nor_ready() -> None:
    owner = job()
    mine = [pod(owner), pod(owner)]
    status = compute_status(owner, compute_counts(owner, mine), None, Plan(fail=(mine[0],)), NOW)
    assert (status["active"], status["ready"], status["terminating"]) == (1, 1, 1)


@pytest.mark.parametrize(
    "first", [{"ready": False}, {"phase": "Pending"}, {"since": JUST_NOW}, {"creationTimestamp": JUST_NOW}]
)
def test_the_least_advanced_pod_is_the_surplus(first: Any) -> None:
    owner = indexed(2, parallelism=1)
    mine = [pod(owner, index=0, **first), pod(owner, index=1)]
    assert compute_plan(owner, compute_counts(owner, mine), mine, None, 0, NOW).discard == (mine[0],)


@pytest.mark.parametrize(
    ("length", "index", "kept"), [(3, 7, 3), (55, 7, 55), (56, 7, 55), (56, 10, 54), (63, None, 63)]
)
def test_the_index_stays_in_a_long_name(length: int, index: int | None, kept: int) -> None:
    prefix = name_prefix({"metadata": {"name": "x" * length}}, index)
    assert prefix == "x" * kept + ("-" if index is None else f"-{index}-")


def test_an_index_in_backoff_keeps_its_turn() -> None:
    owner = indexed(2, parallelism=1, backoffLimitPerIndex=3)
    assert plan_of(owner, pod(owner, "Failed", index=0, exited=NOW)) == (0, (), 0, 0)


def test_indexed_plans() -> None:
    owner = indexed(5, parallelism=3)
    assert plan_of(owner) == (3, (0, 1, 2), 0, 0)
    done = [pod(owner, "Succeeded", index=n) for n in (0, 2)]
    assert plan_of(owner, pod(owner, index=1), *done) == (2, (3, 4), 0, 0)
    double = [pod(owner, index=1), pod(owner, index=1), pod(owner, index=9)]
    assert plan_of(owner, *double)[2] == 2


def test_an_index_carries_its_failures_over_and_waits_for_itself() -> None:
    owner = indexed(2, backoffLimitPerIndex=3, backoffLimit=99)
    first = pod(owner, "Failed", index=0, failures=1, exited=NOW - 15)
    counts = compute_counts(owner, [first])
    assert counts.release == () and counts.uncounted_failed == ()  # held until its successor exists
    plan = compute_plan(owner, counts, [first], None, 0, NOW)
    assert plan.indexes == (1,) and plan.wait == 5
    later = compute_plan(owner, counts, [first], None, 0, NOW + 5)
    assert later.indexes == (0, 1)
    made = build_template(owner, 0, first)
    assert made["metadata"]["annotations"] == {indexes.INDEX: "0", indexes.FAILURES: "2"}
    assert made["spec"]["hostname"] == "sum-0"
    assert made["spec"]["containers"][0]["env"][0]["name"] == "JOB_COMPLETION_INDEX"
    successor = pod(owner, index=0, failures=2)
    assert compute_counts(owner, [first, successor]).release == (first,)


# -- loops ---------------------------------------------------------------------------------------------------


def work(
    world: World, result: Callable[[Object, int], str] = lambda pod, number: "Succeeded"
) -> Callable[[], None]:
    """Simulate kubelets: pods run, then exit with the phase that `result` returns.

    Terminating pods fail if they have a finalizer. Otherwise they are removed.
    """
    seen = [0]

    def play() -> None:
        for found in world.api.all(PODS):
            phase = found.get("status", {}).get("phase", "Pending")
            if o.is_terminating(found):
                if found["metadata"].get("finalizers") and phase not in ("Failed", "Succeeded"):
                    world.api.put(PODS, {**found, "status": {**found["status"], "phase": "Failed"}})
                elif not found["metadata"].get("finalizers"):
                    world.api.drop(PODS, o.name(found), o.namespace(found))
            elif phase == "Pending":
                found["spec"]["nodeName"] = "n1"
                world.api.put(PODS, {**found, "status": running_status(world.now())})
            elif phase == "Running":
                seen[0] += 1
                outcome = result(found, seen[0])
                if outcome != "Running":
                    code = 0 if outcome == "Succeeded" else 1
                    state = {"terminated": {"exitCode": code, "finishedAt": world.now()}}
                    status = {"phase": outcome, "containerStatuses": [{"name": "c", "state": state}]}
                    world.api.put(PODS, {**found, "status": status})

    return play


def status_of(api: FakeApi) -> Object:
    found = api.get(JOBS, "sum", "default")
    assert found is not None
    return o.status(found)


def has(api: FakeApi, kind: str) -> bool:
    found = o.find_condition(status_of(api).get("conditions") or (), kind)
    return found is not None and found["status"] == "True"


def test_a_job_completes_and_counts_every_pod_once() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(JOBS, new(completions=7, parallelism=3))
        async with world.running(JobController):
            await world.until(lambda: has(world.api, "Complete"), each=work(world))
            status = status_of(world.api)
            assert status["succeeded"] == 7 and not status.get("failed") and not status.get("active")
            assert status["uncountedTerminatedPods"] == {}
            assert [c["type"] for c in status["conditions"]] == ["SuccessCriteriaMet", "Complete"]
            assert status["startTime"] and status["completionTime"]
            assert len(world.api.all(PODS)) == 7
            assert not any(o.finalizers(found) for found in world.api.all(PODS))
            assert world.events.reasons.count("Completed") == 1

    run(scenario())


def test_a_job_that_fails_too_often_has_the_condition_and_the_event() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(JOBS, new(completions=2, parallelism=2, backoffLimit=1))
        play = work(world, lambda pod, number: "Failed" if number < 3 else "Running")
        async with world.running(JobController):
            await world.until(lambda: has(world.api, "Failed"), each=play)
            status = status_of(world.api)
            found = o.find_condition(status["conditions"], "Failed")
            assert found is not None and found["reason"] == "BackoffLimitExceeded"
            assert status["failed"] >= 2 and not status.get("active")
            assert not any(o.finalizers(found) for found in world.api.all(PODS))
            expected = ("Warning", "BackoffLimitExceeded", "Job has reached the specified backoff limit")
            assert expected in world.events.seen

    run(scenario())


def test_after_its_deadline_a_job_waits_for_pods_that_exit_slowly() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(JOBS, new(activeDeadlineSeconds=10))

        def slow() -> None:
            for found in world.api.all(PODS):
                if found.get("status", {}).get("phase", "Pending") == "Pending":
                    found["metadata"]["finalizers"].append("example.com/still-running")
                    world.api.put(PODS, {**found, "status": running_status(world.now())})

        async with world.running(JobController):
            await world.until(lambda: has(world.api, "FailureTarget"), each=slow)
            await world.pass_time(20)
            assert not has(world.api, "Failed") and len(world.api.all(PODS)) == 1
            await world.until(lambda: has(world.api, "Failed"), each=work(world, lambda *_: "Running"))
            found = o.find_condition(status_of(world.api)["conditions"], "Failed")
            assert found is not None and found["reason"] == "DeadlineExceeded"

    run(scenario())


def test_indexed_job_with_a_limit_per_index() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(JOBS, {**indexed(3, backoffLimitPerIndex=1, backoffLimit=99), "status": {}})

        def result(pod: Object, _: int) -> str:
            return "Failed" if indexes.index_of(pod) == 1 else "Succeeded"

        async with world.running(JobController):
            await world.until(lambda: has(world.api, "Failed"), each=work(world, result))
            status = status_of(world.api)
            assert (status["completedIndexes"], status["failedIndexes"]) == ("0,2", "1")
            assert (status["succeeded"], status["failed"]) == (2, 2)

    run(scenario())


def test_suspending_and_resuming() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(JOBS, new(suspend=True, completions=2, parallelism=2))

        def suspend(value: bool) -> None:
            found = world.api.get(JOBS, "sum", "default")
            assert found is not None
            found["spec"]["suspend"] = value
            world.api.put(JOBS, found)

        async with world.running(JobController):
            await world.until(lambda: has(world.api, "Suspended"))
            assert not world.api.all(PODS) and "startTime" not in status_of(world.api)
            suspend(False)
            await world.until(lambda: len(world.api.all(PODS)) == 2)
            suspend(True)
            await world.until(lambda: not world.api.all(PODS), each=work(world, lambda *_: "Running"))
            await world.until(lambda: has(world.api, "Suspended"))
            assert not status_of(world.api).get("failed")
            suspend(False)
            await world.until(lambda: has(world.api, "Complete"), each=work(world))
            assert world.events.reasons.count("Suspended") == 2
            assert world.events.reasons.count("Resumed") == 2

    run(scenario())


def test_an_adopted_pod_is_counted_like_any_other() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(PODS, make.pod("stray", labels={"app": "web"}, phase="Running"))
        world.api.put(JOBS, new(manualSelector=True))
        async with world.running(JobController):
            await world.until(lambda: any(o.finalizers(found) for found in world.api.all(PODS)))
            assert [o.name(found) for found in world.api.all(PODS)] == ["stray"]
            await world.until(lambda: has(world.api, "Complete"), each=work(world))
            assert status_of(world.api)["succeeded"] == 1
            assert not any(o.finalizers(found) for found in world.api.all(PODS))

    run(scenario())


def test_pods_of_a_deleted_job_lose_their_finalizer() -> None:
    async def scenario() -> None:
        world = World()
        world.api.put(JOBS, new(completions=2, parallelism=2))
        async with world.running(JobController):
            await world.until(lambda: len(world.api.all(PODS)) == 2)
            world.api.drop(JOBS, "sum", "default")
            await world.until(lambda: not any(o.finalizers(found) for found in world.api.all(PODS)))
            orphan = world.api.all(PODS)[0]
            orphan["metadata"] |= {"ownerReferences": [], "finalizers": [FINALIZER, "else/where"]}
            world.api.put(PODS, orphan)
            await world.until(lambda: o.finalizers(world.api.all(PODS)[0]) == ["else/where"])

    run(scenario())
