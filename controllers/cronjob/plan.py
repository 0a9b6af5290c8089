"""Decisions for a CronJob: the run that is due, the finished Jobs to delete, and the status. Pure."""

from __future__ import annotations

import datetime as dt
import math
import zoneinfo
from collections.abc import Sequence
from dataclasses import dataclass

from apimachinery import cron
from apimachinery import objects as o
from apimachinery.api import CronJob, CronJobStatus, Job, ObjectMeta, ObjectReference
from kubeclient.resources import CRONJOBS, JOBS

SCHEDULED_AT = "batch.kubernetes.io/cronjob-scheduled-timestamp"
MANY_MISSED = 100


def result(job: Job) -> str:
    """Complete, Failed, or "" while the job is not finished."""
    return next((kind for kind in ("Complete", "Failed") if o.condition_status(job, kind) == "True"), "")


def zone_of(cj: CronJob) -> dt.tzinfo:
    """The time zone, UTC by default. Raises zoneinfo.ZoneInfoNotFoundError or ValueError."""
    name = o.spec(cj).get("timeZone")
    return zoneinfo.ZoneInfo(name) if name else dt.UTC


# -- status of the jobs --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Review:
    """The status updated from the existing jobs, with the events to record and the jobs to delete."""

    status: CronJobStatus
    events: tuple[tuple[str, str, str], ...] = ()  # (type, reason, message)
    surplus: tuple[Job, ...] = ()  # finished jobs beyond the history limits, oldest first


def compute_review(cj: CronJob, mine: Sequence[Job], missing: Sequence[str] = ()) -> Review:
    """Update the status from the existing jobs.

    `mine` are the jobs that this CronJob controls. `missing` are UIDs of active jobs that no longer exist in
    the API. A job that a user made (`kubectl create job --from`) is not active: concurrencyPolicy ignores it.

    lastScheduleTime is at least the time of the latest existing job. So if the manager crashed after creating
    a job, that run is not repeated once the job has been deleted.
    """
    status = o.status(cj).copy()
    lost = [ref for ref in status.get("active") or () if ref.get("uid") in missing]
    events = [("Normal", "MissingJob", f"Active job went missing: {ref.get('name')}") for ref in lost]
    active = [ref for ref in status.get("active") or () if ref.get("uid") not in missing]
    for job in sorted(mine, key=o.name):
        listed, finished = any(ref.get("uid") == o.uid(job) for ref in active), result(job)
        if listed and finished:
            active = [ref for ref in active if ref.get("uid") != o.uid(job)]
            text = f"Saw completed job: {o.name(job)}, condition: {finished}"
            events.append(("Normal", "SawCompletedJob", text))
        elif not listed and not finished and _scheduled_time(job):
            active = [*active, reference(job)]
        elif not listed and not finished:
            text = f"Saw a job that the controller did not create or forgot: {o.name(job)}"
            events.append(("Warning", "UnexpectedJob", text))
        if finished == "Complete":
            done = o.status(job).get("completionTime")
            if done and o.parse_time(done) > o.parse_time(status.get("lastSuccessfulTime")):
                status["lastSuccessfulTime"] = done
        at = _scheduled_time(job)
        if at > o.parse_time(status.get("lastScheduleTime")):
            status["lastScheduleTime"] = o.format_time(at)
    status.pop("active", None)
    if active:
        status["active"] = active
    return Review(status, tuple(events), _surplus(cj, mine))


def _scheduled_time(job: Job) -> float:
    text = o.annotations_of(job).get(SCHEDULED_AT)
    try:
        return dt.datetime.fromisoformat(text).timestamp() if text else 0.0
    except ValueError:
        return 0.0


def _surplus(cj: CronJob, mine: Sequence[Job]) -> tuple[Job, ...]:
    out: list[Job] = []
    spec = o.spec(cj)
    limits = {
        "Complete": spec.get("successfulJobsHistoryLimit"),
        "Failed": spec.get("failedJobsHistoryLimit"),
    }
    for kind, keep in limits.items():
        finished = [job for job in mine if result(job) == kind and not o.is_terminating(job)]
        finished.sort(key=lambda job: (o.parse_time(o.status(job).get("startTime")) or math.inf, o.name(job)))
        if keep is not None:
            out += finished[: max(len(finished) - int(keep), 0)]
    return tuple(out)


# -- scheduled times -----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Due:
    """The latest scheduled time without a run; `many` when more than a hundred were missed."""

    at: float | None
    many: bool = False


def compute_due(cj: CronJob, status: CronJobStatus, plan: cron.Schedule, zone: dt.tzinfo, now: float) -> Due:
    """The run that is due.

    Searches back to the last run or the creation, but at most startingDeadlineSeconds.
    """
    earliest = o.parse_time(status.get("lastScheduleTime")) or o.created_at(cj)
    deadline = o.spec(cj).get("startingDeadlineSeconds")
    if deadline is not None:
        earliest = max(earliest, now - float(deadline))
    first = plan.next_after(earliest, zone)
    if first is None or first > now:
        return Due(None)
    second = plan.next_after(first, zone)
    if second is None or second > now:
        return Due(first)
    latest = _latest(plan, zone, first, second, now)
    return Due(latest, many=(now - first) / max(second - first, 1.0) > MANY_MISSED)


def _latest(plan: cron.Schedule, zone: dt.tzinfo, first: float, second: float, now: float) -> float:
    """The last scheduled time that is not after `now`.

    It starts a few periods back from now, instead of stepping through perhaps a year of scheduled times.
    """
    if isinstance(plan, cron.Every):
        return first + (now - first) // plan.seconds * plan.seconds
    gap, back = second - first, 2
    at: float = first
    while now - back * gap > first:  # double the step back until it reaches a scheduled time
        candidate = plan.next_after(now - back * gap, zone)
        if candidate is not None and candidate <= now:
            at = candidate
            break
        back *= 2
    while (following := plan.next_after(at, zone)) is not None and following <= now:
        at = following
    return at


def seconds_to_next(plan: cron.Schedule, cj: CronJob, zone: dt.tzinfo, now: float) -> float | None:
    """Seconds until the next scheduled time. `@every` counts from the last run, or from the creation."""
    since = now
    if isinstance(plan, cron.Every):
        start = o.parse_time(o.status(cj).get("lastScheduleTime")) or o.created_at(cj)
        since = start + max(now - start, 0) // plan.seconds * plan.seconds
    following = plan.next_after(since, zone)
    return None if following is None else max(following - now, 0.0) + 0.1


# -- the job -------------------------------------------------------------------------------------------------


def job_name(cj: CronJob, at: float) -> str:
    """The name contains the scheduled minute, so that one run never creates two jobs."""
    return f"{o.name(cj)}-{int(at) // 60}"


def build_job(cj: CronJob, at: float, zone: dt.tzinfo) -> Job:
    template = o.spec(cj)["jobTemplate"]
    stamp = dt.datetime.fromtimestamp(int(at), zone).isoformat().replace("+00:00", "Z")
    metadata: ObjectMeta = {
        "name": job_name(cj, at),
        "namespace": o.namespace(cj),
        "annotations": {**o.annotations_of(template), SCHEDULED_AT: stamp},
        "ownerReferences": [o.owner_reference(cj, CRONJOBS.api_version, CRONJOBS.kind)],
    }
    if o.labels(template):
        metadata["labels"] = dict(o.labels(template))
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template["spec"]}


def reference(job: Job) -> ObjectReference:
    """An entry of status.active."""
    return {
        "apiVersion": JOBS.api_version,
        "kind": JOBS.kind,
        "name": o.name(job),
        "namespace": o.namespace(job),
        "resourceVersion": str(o.meta(job).get("resourceVersion", "")),
        "uid": o.uid(job),
    }
