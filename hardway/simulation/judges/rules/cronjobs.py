"""Rules for CronJobs, and for the deletion of finished Jobs."""

from __future__ import annotations

import datetime
import math
import zoneinfo

from apimachinery import cron
from apimachinery import objects as o
from apimachinery.api import (
    CronJob,
    Job,
)
from hardway.chaos.checks.cases import JUDGED
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
)
from hardway.simulation.judges.rules.jobs import outcome

CONTROLLER = "cronjob-controller"
SCHEDULED = "batch.kubernetes.io/cronjob-scheduled-timestamp"


def concurrency_policy_is_kept(change: Change, history: History) -> Objections:
    cron_job = history.controller_of(change.object, "CronJob")
    if cron_job is None or change.old is not None or change.writer.name != CONTROLLER:
        return
    yield excuses.unless_siblings_are_unknown(change, history)
    versions = history.recent_versions(cron_job)
    for job in history.controlled_by(cron_job, "Job"):
        if not outcome(job) and not o.is_terminating(job) and all(_waits_for(each, job) for each in versions):
            yield f"was created while {describe(job)} was active"
    if all(version["spec"].get("suspend") for version in versions):
        yield "was created by a suspended CronJob"
    scheduled = o.parse_time(o.annotations_of(change.new).get(SCHEDULED))
    if scheduled and all(
        scheduled <= o.parse_time(o.status(each).get("lastScheduleTime")) for each in versions
    ):
        yield f"was created for a time that {describe(cron_job)} has already run"


def _waits_for(cron_job: CronJob, job: Job) -> bool:
    """Return True if a CronJob must wait for this Job before it starts another.

    A Job that is missing from the CronJob's status was lost in a crash and does not count.
    """
    active = [reference["uid"] for reference in o.status(cron_job).get("active", [])]
    return cron_job["spec"].get("concurrencyPolicy") != "Allow" and o.uid(job) in active


def unfinished_jobs_stay(change: Change, history: History) -> Objections:
    deleter = change.writer.name
    if not change.begins_deletion or deleter not in (CONTROLLER, "ttl-after-finished-controller"):
        return
    yield JUDGED
    job = change.old
    if deleter == CONTROLLER:
        cron_job = history.controller_of(job, "CronJob")
        policies = (
            [each["spec"]["concurrencyPolicy"] for each in history.recent_versions(cron_job)]
            if cron_job
            else []
        )
        if policies and "Replace" not in policies and not outcome(job):
            yield f"was deleted by {describe(cron_job)} before it had finished"
    elif not outcome(job) or "ttlSecondsAfterFinished" not in job["spec"]:
        yield "was deleted before its TTL expired"


def cron_jobs_converge(history: History) -> Findings:
    for cron_job in history.living("CronJob"):
        spec, status = cron_job["spec"], o.status(cron_job)
        outcomes = {o.uid(job): outcome(job) for job in history.controlled_by(cron_job, "Job")}
        for reference in status.get("active", []):
            if outcomes.get(reference["uid"]) != "":
                yield cron_job, f"lists the Job {reference['name']} as active"
        for result, limit in (
            ("Complete", "successfulJobsHistoryLimit"),
            ("Failed", "failedJobsHistoryLimit"),
        ):
            if list(outcomes.values()).count(result) > spec[limit]:
                yield cron_job, f"keeps more Jobs than its {limit}"
        last = status.get("lastScheduleTime", cron_job["metadata"]["creationTimestamp"])
        may_wait = spec.get("suspend") or (spec["concurrencyPolicy"] == "Forbid" and status.get("active"))
        if not may_wait and _is_due(cron_job, o.parse_time(last), history.now):
            yield cron_job, f"has not started a Job since {last}"


def _is_due(cron_job: CronJob, last: float, now: float) -> bool:
    spec = cron_job["spec"]
    zone = zoneinfo.ZoneInfo(spec["timeZone"]) if "timeZone" in spec else datetime.UTC
    earliest = max(last, now - spec.get("startingDeadlineSeconds", math.inf))
    due = cron.parse(spec["schedule"]).next_after(earliest, zone)
    return due is not None and due < now
