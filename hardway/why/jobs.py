"""Explains why a Job does not complete, and why a CronJob does not run."""

from __future__ import annotations

import contextlib
import datetime as dt
import zoneinfo

from apimachinery import cron
from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import daemons, messages, refusals
from hardway.why.chain import Chain, Step, count, shorten
from hardway.why.clusterstate import ClusterState, said, seen_at
from hardway.why.workloads import selector_of, worst_pod
from kubeclient.resources import EVENTS, JOBS, PODS

SKIPS = ("UnparseableSchedule", "InvalidSchedule", "UnknownTimeZone", "MissSchedule", "JobAlreadyActive")
# fmt: off
SKIP_ADVICE = (
    ("JobAlreadyActive",
     "With `concurrencyPolicy: Forbid`, a running Job blocks the next ones. If it hangs, delete it, "
     "and give the Jobs `activeDeadlineSeconds`."),
    ("MissSchedule", "The Job could not start within `startingDeadlineSeconds`. Raise or remove it."),
    ("UnknownTimeZone", "Correct `timeZone`."),
    ("Schedule", "Correct `schedule`. Its fields are minute, hour, day of the month, month and weekday."),
)
# fmt: on


def job(cluster: ClusterState, obj: Object) -> Chain:
    if o.condition_status(obj, "Complete") == "True":
        return []
    if o.spec(obj).get("suspend"):
        return [_suspended(obj)]
    pods = cluster.children(obj, PODS, selector_of(obj))
    for kind in ("Failed", "FailureTarget"):
        if (end := o.condition(obj, kind)) and end["status"] == "True":
            return _failed(cluster, obj, end, [pod for pod in pods if not o.is_terminating(pod)])
    if o.spec(obj).get("parallelism") == 0:
        return [Step(obj, "Its `parallelism` is 0, so it starts no pods", by.JOB, may_be_meant=True)]
    active = [pod for pod in pods if not o.is_finished(pod)]
    if not active and (words := refusals.last_refusal(cluster, obj)):
        return refusals.refused(cluster, obj, words)
    cause = worst_pod(cluster, active or pods)
    failed = [pod for pod in pods if o.status(pod).get("phase") == "Failed"]
    if failed and (len(failed) > 1 or cause) and (not cause or cause[-1].passing):
        cause = worst_pod(cluster, failed)  # the next attempt will probably fail the same way
    if cause:
        return [Step(obj, "It has not completed", by.JOB), *cause]
    if not active:
        return daemons.awaited(cluster, obj, "It is waiting for its controller", by.JOB, pods)
    cluster.note(
        f"Job {o.name(obj)} has not completed after {cluster.now - o.created_at(obj):.0f} s. It has "
        f"{count(len(active), 'running pod')}, and completes when the main process of each has exited."
    )
    return []


def _failed(cluster: ClusterState, obj: Object, end: Object, pods: list[Object]) -> Chain:
    reason, advice = (
        end.get("reason"),
        "A failed Job does not run again. Fix the cause, and recreate the Job.",
    )
    words = end.get("message", "")
    if reason == "DeadlineExceeded":
        words += f" (`activeDeadlineSeconds: {o.spec(obj).get('activeDeadlineSeconds')}`)"
        advice = f"The deadline covers all attempts, and the time that its pods were pending. {advice}"
    elif not pods and o.dig(obj, "spec", "template", "spec", "restartPolicy") == "OnFailure":
        advice = f"Its pod and its log were deleted. `restartPolicy: Never` keeps failed pods. {advice}"
    step = Step(obj, f"It has failed: {reason}", by.JOB, words, advice)
    if not pods and (refusal := refusals.last_refusal(cluster, obj)):
        return [step, *refusals.refused(cluster, obj, refusal)]
    if not pods:
        _note_deleted_pod(cluster, obj)
    cause = worst_pod(cluster, pods)
    # The controller stops the pods at the deadline, so their exit is a consequence of the failure and not its
    # cause.
    return (
        [step] if reason == "DeadlineExceeded" and cause and cause[-1].by == by.RESTARTS else [step, *cause]
    )


def _note_deleted_pod(cluster: ClusterState, obj: Object) -> None:
    """Add notes with the warnings about a Job's last pod, whose events remain after the pod is deleted."""
    name = said(cluster.events(obj, "SuccessfulCreate")).rpartition(" ")[2]
    events = cluster.all(EVENTS, o.namespace(obj), fields=f"involvedObject.name={name}") if name else []
    warnings = {said([each]): None for each in sorted(events, key=seen_at) if each.get("type") == "Warning"}
    for message in list(warnings)[:2]:
        cluster.note(f"Its deleted pod {name} had the warning: {shorten(message)}")


def cron_job(cluster: ClusterState, obj: Object) -> Chain:
    if o.spec(obj).get("suspend"):
        return [_suspended(obj)]
    if _never_matches(cluster, obj):
        title = f"Its schedule `{o.spec(obj)['schedule']}` never matches, because no such date exists"
        advice = messages.advice_for(SKIP_ADVICE, "Schedule")
        return [Step(obj, title, by.CRON_JOB, advice=advice, may_be_meant=True)]
    if manager := daemons.leader(cluster, by.MANAGER):
        return [Step(obj, "No controller is starting its Jobs", by.CRON_JOB), *manager]
    if words := refusals.last_refusal(cluster, obj):
        return refusals.refused(cluster, obj, words, "Jobs")
    jobs = cluster.children(obj, JOBS)
    if piled_up := _piled_up(cluster, obj, jobs):
        return piled_up
    # If the newest Job is still running, also examine the previous Job, which shows how a run ends.
    if cause := cluster.worst(jobs[: 1 if jobs and _has_ended(jobs[0]) else 2]):
        return [Step(obj, "Its last Job has not succeeded", by.CRON_JOB), *cause]
    skips = cluster.events(obj, *SKIPS)
    if skips and seen_at(skips[0]) >= max([o.created_at(obj), *(o.created_at(each) + 1 for each in jobs)]):
        advice = messages.advice_for(SKIP_ADVICE, skips[0]["reason"])
        return [Step(obj, "It has skipped a run", by.CRON_JOB, said(skips), advice)]
    _note_schedule(cluster, obj)
    return []


def _never_matches(cluster: ClusterState, obj: Object) -> bool:
    with contextlib.suppress(cron.BadSchedule):  # the controller reports that in an event
        return cron.parse(o.spec(obj).get("schedule", "")).next_after(cluster.now, dt.UTC) is None
    return False


def _next_run(cluster: ClusterState, obj: Object) -> str:
    """Return a sentence with the time of a CronJob's next run, or "" if it cannot be computed."""
    spec = o.spec(obj)
    with contextlib.suppress(ValueError, zoneinfo.ZoneInfoNotFoundError):
        schedule = cron.parse(spec.get("schedule", ""))
        zone = zoneinfo.ZoneInfo(spec["timeZone"]) if spec.get("timeZone") else dt.UTC
        last = o.parse_time(o.status(obj).get("lastScheduleTime")) or o.created_at(obj)
        if due := schedule.next_after(last if isinstance(schedule, cron.Every) else cluster.now, zone):
            return f" Its next run is at {o.format_time(due)}."
    return ""


def _note_schedule(cluster: ClusterState, obj: Object) -> None:
    spec, status = o.spec(obj), o.status(obj)
    zone = spec.get("timeZone") or "UTC (it has no `timeZone`)"
    ran = f"last ran at {status['lastScheduleTime']}" if "lastScheduleTime" in status else "has not run yet"
    if "lastScheduleTime" in status and "lastSuccessfulTime" not in status:
        ran += ", but has never succeeded"
    schedule = f"the schedule `{spec.get('schedule')}` in {zone}"
    cluster.note(f"CronJob {o.name(obj)} has {schedule}, and {ran}.{_next_run(cluster, obj)}")


def _has_ended(obj: Object) -> bool:
    return any(o.condition_status(obj, end) == "True" for end in ("Complete", "Failed"))


def _piled_up(cluster: ClusterState, obj: Object, jobs: list[Object]) -> Chain:
    """Return the cause if a CronJob has more than two active Jobs.

    Two runs may overlap by chance, but more than two means that Jobs start faster than they finish.
    """
    active = [each for each in jobs if not _has_ended(each)]
    policy = o.spec(obj).get("concurrencyPolicy", "Allow")
    if len(active) <= 2 or policy != "Allow":
        return []
    oldest = active[-1]
    words = (
        f"The oldest, {o.name(oldest)}, started {cluster.now - o.created_at(oldest):.0f} s ago. "
        "With `concurrencyPolicy: Allow`, each run starts whether or not the previous one has finished."
    )
    advice = "Set `concurrencyPolicy` to Forbid or Replace, or give the Jobs `activeDeadlineSeconds`."
    step = Step(obj, f"{len(active)} of its Jobs have piled up", by.CRON_JOB, words, advice)
    # Diagnose the oldest Job, because the newest may only be waiting for resources that the others use.
    cause = cluster.why(oldest)
    return [step] if not cause or cause[-1].passing else [step, *cause]


def _suspended(obj: Object) -> Step:
    return Step(
        obj,
        "It is suspended",
        by.KINDS[obj["kind"]],
        advice="Set `spec.suspend` to false.",
        may_be_meant=True,
    )
