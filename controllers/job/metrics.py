"""The stable metrics of Jobs (`pkg/controller/job/metrics`)."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

from apimachinery import objects
from apimachinery.api import Job, JobStatus
from componentbase import metrics
from componentbase.clock import Clock
from controllers.job import indexes, jobspec
from controllers.job.outcome import Outcome
from controllers.job.plan import Plan

_SYNC_LABELS = ("completion_mode", "result", "action")
_syncs = metrics.counter("job_controller_job_syncs_total", "Syncs of Jobs.", _SYNC_LABELS)
_sync_seconds = metrics.histogram(
    "job_controller_job_sync_duration_seconds",
    "Seconds that a sync of a Job took.",
    _SYNC_LABELS,
    buckets=[0.004 * 2**doublings for doublings in range(15)],
)
_finished_jobs = metrics.counter(
    "job_controller_jobs_finished_total", "Jobs that have finished.", ("completion_mode", "result", "reason")
)
_finished_pods = metrics.counter(
    "job_controller_job_pods_finished_total",
    "Finished pods that the status of their Job has counted.",
    ("completion_mode", "result"),
)


@dataclass(slots=True)
class SyncRecord:
    """What one sync did. "reconciling" means that it did not get as far as to manage the pods."""

    action: str = "reconciling"

    def note_plan(self, job: Job, outcome: Outcome | None, plan: Plan) -> None:
        if outcome is not None or objects.is_terminating(job):
            return
        if plan.discard:
            self.action = "pods_deleted"
        elif plan.create or plan.wait is not None:  # Kubernetes also counts a creation that must back off
            self.action = "pods_created"
        else:
            self.action = "tracking"


@contextlib.contextmanager
def measure_sync(job: Job, clock: Clock) -> Iterator[SyncRecord]:
    record = SyncRecord()
    began = clock.monotonic()
    result = "error"
    try:
        yield record
        result = "success"
    finally:
        labels = (_completion_mode(job), result, record.action)
        _syncs.labels(*labels).inc()
        _sync_seconds.labels(*labels).observe(clock.monotonic() - began)


def count_finished_job(job: Job, result: str, reason: str) -> None:
    _finished_jobs.labels(_completion_mode(job), result, reason).inc()


def count_finished_pods(job: Job, stored_status: JobStatus) -> None:
    """Count what a write has added to the Job's status. So a failed write counts no pod twice."""
    before = objects.status(job)
    succeeded = _count_succeeded(job, stored_status) - _count_succeeded(job, before)
    failed = stored_status.get("failed", 0) - before.get("failed", 0)
    _finished_pods.labels(_completion_mode(job), "succeeded").inc(succeeded)
    _finished_pods.labels(_completion_mode(job), "failed").inc(failed)


def _count_succeeded(job: Job, status: JobStatus) -> int:
    if not jobspec.is_indexed(job):
        return int(status.get("succeeded", 0))
    # If the Job is scaled down, `succeeded` shrinks. A counter cannot, so only today's indexes are compared.
    return len(indexes.parse(status.get("completedIndexes"), jobspec.index_count(job)))


def _completion_mode(job: Job) -> str:
    return "Indexed" if jobspec.is_indexed(job) else "NonIndexed"
