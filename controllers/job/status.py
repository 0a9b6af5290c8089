"""A Job's status: its counters, its times and its conditions. Pure.

Most controllers could compute their status again from the pods. A Job cannot, since counted pods may be gone.
So each status builds on the stored one.

Invariant: a Job becomes Complete or Failed only when no pod is active, terminating or uncounted. No sync
follows that condition, so the counters must be final.

Upstream: `syncJob` and `enactJobFinished` in `pkg/controller/job/job_controller.go`.
"""

from __future__ import annotations

from apimachinery import objects
from apimachinery.api import (
    Job,
    JobCondition,
    JobStatus,
    UncountedTerminatedPods,
)
from controllers import pods
from controllers.job import indexes, jobspec
from controllers.job.outcome import Outcome
from controllers.job.plan import Plan
from controllers.job.tracking import Counts


def compute_status(
    job: Job, counts: Counts, outcome: Outcome | None, executed: Plan, now: float
) -> JobStatus:
    """The complete new status. `executed` is the part of the plan that this sync has carried out."""
    timestamp = objects.format_time(now)
    stored = objects.status(job)
    status = _count_unfinished_pods(counts, executed)
    status.update(_count_finished_pods(job, counts))
    if start_time := stored.get("startTime"):
        status["startTime"] = start_time
    elif not jobspec.is_suspended(job):
        status["startTime"] = timestamp
    if completion_time := stored.get("completionTime"):
        status["completionTime"] = completion_time
    if conditions := stored.get("conditions"):
        status["conditions"] = list(conditions)

    if outcome is not None:
        _note_outcome(status, outcome, counts, timestamp)
    elif not objects.is_terminating(job):
        _note_suspend_or_resume(status, job, timestamp)
    return status


def _count_unfinished_pods(counts: Counts, executed: Plan) -> JobStatus:
    deleted = {objects.uid(pod) for pod in executed.discard + executed.fail}
    staying = [pod for pod in counts.active if objects.uid(pod) not in deleted]
    status: JobStatus = {
        "terminating": counts.terminating + len(deleted),
        "ready": sum(pods.is_ready(pod) for pod in staying),
    }
    if active := len(staying) + executed.create:
        status["active"] = active
    return status


def _count_finished_pods(job: Job, counts: Counts) -> JobStatus:
    """Empty fields are left out as the API server does, so that an unchanged status equals the stored one."""
    uncounted: UncountedTerminatedPods = {}
    if counts.uncounted_succeeded:
        uncounted["succeeded"] = list(counts.uncounted_succeeded)
    if counts.uncounted_failed:
        uncounted["failed"] = list(counts.uncounted_failed)
    status: JobStatus = {"uncountedTerminatedPods": uncounted}
    if counts.succeeded:
        status["succeeded"] = counts.succeeded
    if counts.failed:
        status["failed"] = counts.failed
    if counts.completed:
        status["completedIndexes"] = indexes.text_of(counts.completed)
    if jobspec.has_backoff_limit_per_index(job):
        status["failedIndexes"] = indexes.text_of(counts.failed_indexes)
    return status


def _note_outcome(status: JobStatus, outcome: Outcome, counts: Counts, timestamp: str) -> None:
    interim = _make_condition(outcome.interim, "True", outcome.reason, outcome.message, timestamp)
    status["conditions"] = objects.set_condition_once(status.get("conditions", []), interim)
    if status.get("active") or status["terminating"] or counts.tracked:
        return
    final = _make_condition(outcome.kind, "True", outcome.reason, outcome.message, timestamp)
    status["conditions"] = objects.set_condition_once(status["conditions"], final)
    if outcome.kind == "Complete":
        status.setdefault("completionTime", timestamp)


def _note_suspend_or_resume(status: JobStatus, job: Job, timestamp: str) -> None:
    """`activeDeadlineSeconds` counts from the start time. So a resumed Job gets all that time again."""
    was_suspended = objects.condition_status(job, "Suspended") == "True"
    if was_suspended == jobspec.is_suspended(job):
        return
    if was_suspended:
        condition = _make_condition("Suspended", "False", "JobResumed", "Job resumed", timestamp)
        status["startTime"] = timestamp
    else:
        condition = _make_condition("Suspended", "True", "JobSuspended", "Job suspended", timestamp)
        status.pop("startTime", None)
    status["conditions"] = objects.set_condition(status.get("conditions", []), condition)


def _make_condition(kind: str, status: str, reason: str, message: str, timestamp: str) -> JobCondition:
    return {
        "type": kind,
        "status": status,
        "lastProbeTime": timestamp,
        "lastTransitionTime": timestamp,
        "reason": reason,
        "message": message,
    }
