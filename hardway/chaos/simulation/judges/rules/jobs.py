"""Rules for Jobs and CronJobs."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.api import Job, Pod
from hardway.chaos.simulation.judges.history import Change, History, describe
from hardway.chaos.simulation.judges.rules.common import (
    Findings,
    compare_status,
    is_active,
    is_finished,
    working,
)

TRACKING = "batch.kubernetes.io/job-tracking"
INDEX = "batch.kubernetes.io/job-completion-index"
MINUTE = 60  # the user's CronJobs run every minute


def _outcome(job: Job) -> str:
    return next((kind for kind in ("Complete", "Failed") if o.condition_status(job, kind) == "True"), "")


def _counts(job: Job) -> tuple[int, int]:
    return o.status(job).get("succeeded", 0), o.status(job).get("failed", 0)


def pods_are_counted_once(change: Change, history: History) -> Iterator[str]:
    if not change.is_update:
        return
    job: Job = change.new
    succeeded, failed = _counts(job)
    if any(new < old for new, old in zip(_counts(job), _counts(change.old), strict=True)):
        yield f"went back from {_counts(change.old)} to {_counts(job)} succeeded and failed pods"
    if _outcome(change.old) not in ("", _outcome(job)):
        yield f"is no longer {_outcome(change.old)}"
    if _outcome(job) == "Complete" and succeeded < job["spec"]["completions"]:
        yield f"is Complete after {succeeded} of {job['spec']['completions']} completions"
    pods = history.job_pods.get(o.uid(job))
    if pods is not None and (succeeded > pods["succeeded"] or succeeded + failed > pods["total"]):
        truth = f"it had {pods['total']} pods, of which {pods['succeeded']} succeeded"
        yield f"counts {succeeded} succeeded and {failed} failed pods, but {truth}"
    condition = o.condition(job, "Failed")
    gave_up = condition is not None and condition.get("reason") == "BackoffLimitExceeded"
    never_restarts = job["spec"]["template"]["spec"].get("restartPolicy") == "Never"
    if gave_up and never_restarts and failed <= job["spec"]["backoffLimit"]:
        yield f"gave up after {failed} failures, with a backoffLimit of {job['spec']['backoffLimit']}"


def result_is_recorded_first(change: Change, history: History) -> Iterator[str]:
    """A finished pod keeps its finalizer until its Job lists it. Otherwise a crash would lose its result."""
    pod = change.old
    if pod is None or not is_finished(pod) or TRACKING not in o.finalizers(pod):
        return
    if change.new is not None and TRACKING in o.finalizers(change.new):
        return
    job: Job | None = history.controller_of(pod, "Job")
    if job is None or _outcome(job) or INDEX in o.annotations_of(pod):
        return
    if not all(o.is_controlled_by(version, job) for version in history.recent_versions(pod)):
        return  # it was released as an orphan
    uncounted = o.status(job).get("uncountedTerminatedPods", {})
    if o.uid(pod) not in [*uncounted.get("succeeded", []), *uncounted.get("failed", [])]:
        yield f"lost its finalizer before {describe(job)} had recorded its result"


def parallelism_is_kept(change: Change, history: History) -> Iterator[str]:
    job: Job | None = history.controller_of(change.object, "Job")
    if job is None or change.old is not None:
        return
    pods: list[Pod] = history.controlled_by(job)
    active = [pod for pod in pods if is_active(pod)]
    succeeded = [
        pod for pod in pods if o.status(pod).get("phase") == "Succeeded" and not o.is_terminating(pod)
    ]
    if len(active) >= job["spec"]["parallelism"]:
        yield f"was created, although {describe(job)} already has {len(active)} active pods"
    if index := o.annotations_of(change.new).get(INDEX):
        if any(o.annotations_of(pod)[INDEX] == index for pod in active + succeeded):
            yield f"was created as a second pod for the index {index}"
    elif len(active + succeeded) >= job["spec"]["completions"]:
        yield f"was created, although {describe(job)} needs no more completions"
    if all(_outcome(each) or each["spec"].get("suspend") for each in history.recent_versions(job)):
        yield f"was created, although {describe(job)} is finished or suspended"


def jobs_converge(history: History) -> Findings:
    for pod in history.all("Pod"):
        if TRACKING in o.finalizers(pod) and (is_finished(pod) or o.controller_of(pod) is None):
            yield pod, "keeps the finalizer of its Job"
    for job in working("Job", history):
        spec, pods = job["spec"], history.controlled_by(job)
        active = sum(map(is_active, pods))
        succeeded, failed = _counts(job)
        if _outcome(job):
            if "ttlSecondsAfterFinished" in spec:
                yield job, "is finished, and not deleted after its time to live"
            continue
        yield from compare_status(job, active=active)
        wanted = 0 if spec.get("suspend") else min(spec["parallelism"], spec["completions"] - succeeded)
        if active != wanted:
            yield (
                job,
                f"has {active} active pods instead of {wanted}, after {succeeded + failed} finished ones",
            )
        has_deadline = "activeDeadlineSeconds" in spec and not spec.get("suspend")
        if has_deadline or succeeded >= spec["completions"] or failed > spec["backoffLimit"]:
            yield job, f"does not finish, with {succeeded} succeeded and {failed} failed pods"


def concurrency_policy_is_kept(change: Change, history: History) -> Iterator[str]:
    cron_job = history.controller_of(change.object, "CronJob")
    if cron_job is None or change.old is not None:
        return
    # A Job that is missing from this list was forgotten in a crash, and does not count.
    for reference in o.status(cron_job).get("active", []):
        job = history.by_uid(reference["uid"])
        if job is not None and not _outcome(job) and not o.is_terminating(job):
            yield f"was created while {describe(job)} was active"
    if all(version["spec"].get("suspend") for version in history.recent_versions(cron_job)):
        yield "was created by a suspended CronJob"


def cron_jobs_converge(history: History) -> Findings:
    for cron_job in history.living("CronJob"):
        spec, status = cron_job["spec"], o.status(cron_job)
        outcomes = {o.uid(job): _outcome(job) for job in history.controlled_by(cron_job, "Job")}
        for reference in status.get("active", []):
            if outcomes.get(reference["uid"]) != "":
                yield cron_job, f"lists the Job {reference['name']} as active"
        for outcome, limit in (
            ("Complete", "successfulJobsHistoryLimit"),
            ("Failed", "failedJobsHistoryLimit"),
        ):
            if list(outcomes.values()).count(outcome) > spec[limit]:
                yield cron_job, f"keeps more Jobs than its {limit}"
        last = status.get("lastScheduleTime", cron_job["metadata"]["creationTimestamp"])
        may_wait = spec.get("suspend") or (spec["concurrencyPolicy"] == "Forbid" and status.get("active"))
        if not may_wait and history.now > o.parse_time(last) + MINUTE:
            yield cron_job, f"has started no Job since {last}"
