"""The rules for Jobs and CronJobs accuse a wrong controller, and never a right one."""

from __future__ import annotations

from functools import partial

import pytest

from hardway.simulation.judges.rules import cronjobs, jobs
from tests.hardway.simulation.examples import CRON, JOB
from tests.hardway.simulation.rules.judging import (
    ACCEPTED,
    EXCUSED,
    IGNORED,
    ago,
    behind,
    condition,
    exited,
    findings,
    finished,
    history_with,
    meta,
    reporting,
    spec,
    status,
    totals,
    verdict,
    without,
)
from tests.hardway.simulation.states import NOW, Write, make, pod, terminating

JOBS, CRONS, TTL = "job-controller", "cronjob-controller", "ttl-after-finished-controller"
P, Q = pod("p", JOB), pod("q", JOB)
COMPLETE = condition(status(JOB, succeeded=2), "Complete")
NEVER = spec(JOB, template={"spec": {"restartPolicy": "Never"}}, backoffLimit=1)
WIDE = spec(JOB, parallelism=5, completions=5)


def tracked(obj):
    return meta(obj, finalizers=[jobs.TRACKING])


def indexed(obj, index):
    return meta(obj, annotations={jobs.INDEX: str(index)})


def on_exit(action, operator="In", **fields):
    rule = {"action": action, "onExitCodes": {"operator": operator, "values": [7], **fields}}
    return spec(JOB, podFailurePolicy={"rules": [rule]})


def test_the_counts_of_a_job_never_go_back():
    judge = partial(verdict, jobs.pods_are_counted_once)
    assert judge((None, JOB)) == IGNORED
    assert "went back" in judge((status(JOB, succeeded=1, failed=1), status(JOB, succeeded=1)))
    assert judge((status(JOB, failed=1), status(JOB, failed=1))) == ACCEPTED
    assert "is no longer Complete" in judge((COMPLETE, status(JOB, succeeded=2)))


def test_a_success_policy_may_complete_a_job_early():
    early = status(COMPLETE, succeeded=1)
    assert "after 1 of 2" in verdict(jobs.pods_are_counted_once, (JOB, early))
    assert verdict(jobs.pods_are_counted_once, (JOB, spec(early, successPolicy={}))) == ACCEPTED


@pytest.mark.parametrize(("succeeded", "failed", "is_right"), [(1, 1, True), (2, 0, False), (1, 2, False)])
def test_a_job_counts_no_more_pods_than_it_had(succeeded, failed, is_right):
    facts = (None, JOB), (None, P), (P, finished(P)), (finished(P), finished(P)), (None, Q)
    found = verdict(
        jobs.pods_are_counted_once, (JOB, status(JOB, succeeded=succeeded, failed=failed)), *facts
    )
    assert found == ACCEPTED if is_right else "it had 2 pods, of which 1 succeeded" in found


def test_a_job_gives_up_only_beyond_its_backoff_limit():
    def judge(job, failed, reason="BackoffLimitExceeded"):
        given_up = condition(status(job, failed=failed), "Failed", reason=reason)
        return verdict(jobs.pods_are_counted_once, (job, given_up))

    assert "gave up after 1 failures" in judge(NEVER, 1)
    assert judge(NEVER, 2) == judge(NEVER, 1, "DeadlineExceeded") == ACCEPTED
    assert judge(spec(JOB, backoffLimit=1), 1) == ACCEPTED  # restarts of containers count too


def release(obj, *facts):
    return verdict(jobs.result_is_recorded_first, (tracked(obj), obj, JOBS), *facts)


def test_only_the_release_of_a_finished_pod_of_a_working_job_is_judged():
    done = finished(P)
    assert "lost its finalizer" in release(done, JOB)
    assert "lost its finalizer" in verdict(jobs.result_is_recorded_first, (tracked(done), None), JOB)
    assert release(P, JOB) == release(done) == release(done, COMPLETE) == IGNORED
    assert release(indexed(done, 0), JOB) == release(done, JOB, (pod("p"), tracked(done))) == IGNORED
    for write in ((None, done), (done, done), (tracked(done), tracked(done))):
        assert verdict(jobs.result_is_recorded_first, write, JOB) == IGNORED


def test_a_suspended_job_may_release_a_pod_that_it_saw_active():
    done, suspended = finished(P), spec(JOB, suspend=True)
    just_finished = (tracked(P), tracked(done))
    assert release(done, suspended, just_finished) == EXCUSED
    assert release(done, JOB, (suspended, JOB), just_finished) == EXCUSED
    assert "lost its finalizer" in release(done, suspended)
    assert "lost its finalizer" in release(done, JOB, just_finished)


def test_an_ending_job_may_release_its_terminating_pods_uncounted():
    done, ending = finished(P, "Failed"), condition(JOB, "FailureTarget")
    assert release(terminating(done), ending) == ACCEPTED
    assert "lost its finalizer" in release(done, ending)
    assert "lost its finalizer" in release(terminating(done), JOB)


def test_the_failure_policy_decides_how_a_failed_pod_counts():
    def judge(job, code=7):
        listing = status(job, uncountedTerminatedPods={"failed": ["p"]})
        return release(exited(finished(P, "Failed"), code), listing)

    assert "ignores it" in judge(on_exit("Ignore"))
    assert "did not end" in judge(on_exit("FailJob"))
    assert "did not end" in judge(on_exit("FailJob", containerName="main"))
    assert "did not end" in judge(on_exit("FailJob", "NotIn"), 8)
    assert judge(on_exit("FailJob"), 8) == judge(on_exit("FailJob", "NotIn"), 0) == ACCEPTED
    assert judge(on_exit("FailJob", containerName="helper")) == ACCEPTED
    for action in ("Ignore", "FailJob"):
        assert judge(condition(on_exit(action), "FailureTarget")) == ACCEPTED
    assert "lost its finalizer" in release(exited(finished(P), 7), on_exit("Ignore"))


@pytest.mark.parametrize(("value", "is_ignored"), [("True", True), ("False", False)])
def test_a_failure_policy_matches_any_of_its_conditions(value, is_ignored):
    conditions = [{"type": kind, "status": "True"} for kind in ("DisruptionTarget", "Other")]
    job = spec(JOB, podFailurePolicy={"rules": [{"action": "Ignore", "onPodConditions": conditions}]})
    failed = condition(finished(P, "Failed"), "DisruptionTarget", value)
    assert (release(failed, job) == ACCEPTED) == is_ignored


def creation(new, *facts):
    return verdict(jobs.parallelism_is_kept, (None, new, JOBS), *facts)


def test_a_job_creates_no_pod_beyond_its_parallelism():
    waiting = spec(JOB, podReplacementPolicy="Failed")
    assert creation(Q) == verdict(jobs.parallelism_is_kept, (Q, None, JOBS), JOB) == IGNORED
    assert creation(Q, JOB, P, (spec(JOB, parallelism=2), JOB)) == ACCEPTED
    assert creation(Q, JOB, terminating(P)) == ACCEPTED
    assert "already has 1 active" in creation(Q, waiting, terminating(P))
    assert creation(Q, waiting, terminating(finished(P))) == ACCEPTED
    assert creation(Q, spec(waiting, parallelism=2), P) == ACCEPTED


def test_a_job_creates_no_pod_for_work_that_is_done():
    single, suspended = spec(WIDE, completions=1), spec(JOB, suspend=True)
    assert "no more completions" in creation(Q, single, finished(P))
    assert creation(Q, single, finished(P, "Failed")) == ACCEPTED
    assert creation(Q, single, terminating(finished(P))) == ACCEPTED
    assert "finished or suspended" in creation(Q, suspended)
    assert "finished or suspended" in creation(Q, COMPLETE)
    assert creation(Q, suspended, (JOB, suspended)) == ACCEPTED


@pytest.mark.parametrize("index", range(7))
def test_an_index_gets_one_pod(index):
    job = status(WIDE, completedIndexes="0,2-4")
    found = creation(indexed(Q, index), job, indexed(P, 6), indexed(pod("r", JOB), 9))
    assert found == (ACCEPTED if index in (1, 5) else f"was created as a second pod for the index {index}")


def test_an_index_that_was_just_completed_may_get_another_pod():
    job = status(WIDE, completedIndexes="0")
    assert creation(indexed(Q, 0), job, (WIDE, job)) == ACCEPTED


@pytest.mark.parametrize(
    "facts",
    [
        pytest.param([spec(WIDE, suspend=True)], id="suspended"),
        pytest.param([spec(WIDE, activeDeadlineSeconds=5)], id="deadline"),
        pytest.param([condition(WIDE, "FailureTarget")], id="ending"),
        pytest.param([status(WIDE, failed=1)], id="has a result"),
        pytest.param([WIDE, finished(Q)], id="finished pod"),
        pytest.param([WIDE, reporting(Q, restartCount=1)], id="restarted pod"),
        pytest.param([WIDE, indexed(Q, 0)], id="twin"),
        pytest.param([spec(WIDE, completions=1), Q], id="too many"),
    ],
)
def test_a_job_deletes_a_pod_only_for_a_reason(facts):
    deletion = (indexed(P, 0), None, JOBS)
    assert verdict(jobs.working_pods_stay, deletion, *facts) == ACCEPTED
    assert "needs it" in verdict(jobs.working_pods_stay, deletion, WIDE, Q)
    assert verdict(jobs.working_pods_stay, (None, P, JOBS), WIDE) == IGNORED


def test_the_deadline_counts_from_the_start_or_the_last_resume():
    job = spec(JOB, activeDeadlineSeconds=10)
    overdue = condition(job, "FailureTarget", reason="DeadlineExceeded")
    judge = partial(verdict, jobs.deadline_is_honoured, (job, overdue))
    assert "into its deadline" in judge(Write(None, job, ago=8.5))
    assert "into its deadline" in judge(Write(condition(job, "Suspended"), job, ago=5))
    assert judge(Write(None, job, ago=9)) == judge(Write(job, job, ago=5)) == ACCEPTED
    assert judge(behind(Write(None, job, ago=5), 9)) == ACCEPTED
    assert judge(wrong_clocks_until=NOW - 12) == EXCUSED
    assert judge(wrong_clocks_until=NOW - 13) == ACCEPTED
    assert verdict(jobs.deadline_is_honoured, (overdue, overdue)) == IGNORED


converged = partial(findings, jobs.jobs_converge)


def test_a_finished_or_orphaned_pod_loses_its_finalizer():
    assert "still has its Job's finalizer" in converged(tracked(finished(P)))
    assert "still has its Job's finalizer" in converged(tracked(pod("p")))
    assert converged(tracked(P)) == converged(finished(P)) == ""
    assert converged(tracked(finished(P)), spec(COMPLETE, backoffLimitPerIndex=1)) == ""


@pytest.mark.parametrize(
    ("ttl", "age", "is_due"), [(None, 900, False), (60, -5, True), (100, 40, True), (100, 39, False)]
)
def test_a_finished_job_is_awaited_only_if_its_time_to_live_ends_soon(ttl, age, is_due):
    job = condition(spec(JOB, ttlSecondsAfterFinished=ttl), "Complete", lastTransitionTime=ago(age))
    assert bool(converged(job)) == is_due


def test_a_job_runs_as_many_pods_as_it_needs():
    assert converged(status(JOB, active=1), P) == converged(spec(JOB, managedBy="example.com/other")) == ""
    assert "status.active 0 instead of 1" in converged(JOB, P)
    assert "instead of 2, after 2" in converged(
        status(spec(WIDE, backoffLimit=1), succeeded=1, failed=1, failedIndexes="0-1")
    )
    queue = without(JOB, "spec", "completions")
    assert converged(status(spec(queue, parallelism=3), active=2, succeeded=1), P, Q) == ""
    assert converged(spec(queue, parallelism=0)) == ""


def test_a_job_may_wait_for_its_terminating_pods():
    waiting = spec(JOB, podReplacementPolicy="Failed")
    assert converged(waiting, terminating(P), finished(Q)) == ""
    assert converged(condition(JOB, "FailureTarget"), terminating(P)) == ""
    assert "0 active pods" in converged(JOB, terminating(P))
    assert "0 active pods" in converged(waiting, terminating(finished(P)))
    assert "2 active pods" in converged(waiting, P, Q)


def test_a_job_finishes_when_its_outcome_is_decided():
    overdue = spec(status(JOB, active=1, startTime=ago(5)), activeDeadlineSeconds=1)
    assert "has not finished" in converged(overdue, P)
    assert converged(spec(status(overdue, active=0), suspend=True)) == ""
    assert "has not finished" in converged(status(JOB, succeeded=2))
    assert "has not finished" in converged(status(JOB, active=1, failed=1), P)
    assert converged(status(JOB, active=1, succeeded=1), P) == ""


@pytest.mark.parametrize(
    ("job", "seconds"),
    [
        (status(JOB, failed=1), 10),
        (status(JOB, failed=3), 40),
        (status(JOB, failed=30), 600),
        (spec(JOB, activeDeadlineSeconds=30), 30),
        (spec(JOB, ttlSecondsAfterFinished=3000), 60),
    ],
)
def test_the_judges_wait_for_a_jobs_backoff_and_short_timers(job, seconds):
    assert jobs.longest_wait(job, history_with(job)) == seconds


def test_no_success_is_lost():
    def judge(job, *pods):
        return totals(jobs.successes_add_up, job, (None, job), *((None, each) for each in pods))

    success, listed = tracked(finished(P)), {"succeeded": ["p"], "failed": []}
    assert "uncounted" in judge(status(COMPLETE, uncountedTerminatedPods=listed))
    assert judge(status(JOB, uncountedTerminatedPods=listed)) == judge(COMPLETE) == ""
    assert "but had 1" in judge(JOB, success)
    assert (
        judge(spec(JOB, completionMode="Indexed"), success) == judge(condition(JOB, "Failed"), success) == ""
    )
    assert judge(JOB, finished(P)) == judge(JOB, terminating(finished(P), jobs.TRACKING)) == ""


# -- CronJobs ------------------------------------------------------------------------------------------------

RUN, NEXT = make("Job", "web", CRON, spec={}), make("Job", "next", CRON)
IDLE = status(CRON, active=[], lastScheduleTime=ago(40))


def test_a_cron_job_waits_only_for_a_job_that_it_knows_to_be_active():
    judge = partial(verdict, cronjobs.concurrency_policy_is_kept, (None, NEXT, CRONS))
    assert "was active" in judge(CRON, RUN)
    assert judge(CRON, condition(RUN, "Complete")) == judge(CRON, terminating(RUN)) == ACCEPTED
    assert judge(IDLE, RUN) == judge(CRON, RUN, (IDLE, CRON)) == ACCEPTED
    assert judge() == IGNORED
    for write in ((None, NEXT), (NEXT, NEXT, CRONS)):
        assert verdict(cronjobs.concurrency_policy_is_kept, write, CRON, RUN) == IGNORED


def test_a_cron_job_starts_no_job_while_suspended_or_twice_for_one_time():
    def judge(seconds, *facts):
        job = meta(NEXT, annotations={cronjobs.SCHEDULED: ago(seconds)})
        return verdict(cronjobs.concurrency_policy_is_kept, (None, job, CRONS), *facts)

    suspended = spec(IDLE, suspend=True)
    assert "suspended" in judge(0, suspended)
    assert "has already run" in judge(40, IDLE)
    assert judge(39, IDLE) == judge(40, IDLE, (CRON, IDLE)) == ACCEPTED
    assert judge(0, suspended, (IDLE, suspended)) == ACCEPTED


def test_only_finished_jobs_are_cleaned_up():
    judge, done = partial(verdict, cronjobs.unfinished_jobs_stay), condition(RUN, "Complete")
    assert judge((done, None, CRONS), CRON) == judge((RUN, None, CRONS)) == ACCEPTED
    assert judge((RUN, None), CRON) == judge((RUN, RUN, CRONS), CRON) == IGNORED
    assert judge((spec(done, ttlSecondsAfterFinished=0), None, TTL)) == ACCEPTED
    assert "TTL expired" in judge((done, None, TTL))
    assert "TTL expired" in judge((spec(RUN, ttlSecondsAfterFinished=0), None, TTL))


def test_a_cron_job_keeps_its_status_and_history_up_to_date():
    find = partial(findings, cronjobs.cron_jobs_converge)
    done = [condition(each, "Failed") for each in (RUN, NEXT)]
    assert find(CRON, RUN) == find(IDLE, done[0]) == ""
    assert find(CRON) == find(CRON, done[0]) == "lists the Job web as active"
    assert find(IDLE, *done) == "keeps more Jobs than its failedJobsHistoryLimit"


def test_a_cron_job_starts_each_job_that_is_due():
    find, missed = partial(findings, cronjobs.cron_jobs_converge), status(IDLE, lastScheduleTime=ago(100))
    assert "has not started a Job" in find(missed)
    assert "has not started a Job" in find(spec(CRON, concurrencyPolicy="Replace"), RUN)
    assert find(spec(missed, suspend=True)) == find(spec(missed, startingDeadlineSeconds=30)) == ""
    assert find(missed, now=960.0) == find(spec(missed, schedule="0 0 30 2 *")) == ""
    assert "has not started a Job" in find(spec(missed, schedule="16 9 * * *", timeZone="Asia/Tokyo"))
