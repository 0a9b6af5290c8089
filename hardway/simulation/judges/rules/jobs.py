"""Rules for Jobs."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.api import (
    Job,
    Pod,
)
from apimachinery.objects import AnyObject
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    compare_status,
    container_statuses,
    counted_pods,
    is_active,
    is_finished,
    recent_pods,
    scaling_owner,
    working,
)

TRACKING = "batch.kubernetes.io/job-tracking"
INDEX = "batch.kubernetes.io/job-completion-index"
FIRST_BACKOFF = 10.0  # seconds; it doubles with each failed pod
LONGEST_BACKOFF = 600.0
SHORT_TIMER = 60  # seconds; the end of a run waits for a deadline or TTL that expires within this time


def outcome(job: Job) -> str:
    return next((kind for kind in ("Complete", "Failed") if o.condition_status(job, kind) == "True"), "")


def _counts(job: Job) -> tuple[int, int]:
    return o.status(job).get("succeeded", 0), o.status(job).get("failed", 0)


def _recorded(job: Job) -> tuple[int, int]:
    """Return a Job's succeeded and failed counts, including the pods in uncountedTerminatedPods."""
    uncounted = o.status(job).get("uncountedTerminatedPods", {})
    succeeded, failed = _counts(job)
    return succeeded + len(uncounted.get("succeeded", [])), failed + len(uncounted.get("failed", []))


def pods_are_counted_once(change: Change, history: History) -> Objections:
    if not change.is_update:
        return
    yield JUDGED
    job: Job = change.new
    succeeded, failed = _counts(job)
    if any(new < old for new, old in zip(_counts(job), _counts(change.old), strict=True)):
        yield f"went back from {_counts(change.old)} to {_counts(job)} succeeded and failed pods"
    elif any(new < old for new, old in zip(_recorded(job), _recorded(change.old), strict=True)):
        yield "has dropped a listed pod without counting it"
    if outcome(change.old) not in ("", outcome(job)):
        yield f"is no longer {outcome(change.old)}"
    completions = job["spec"].get("completions", 1)
    if outcome(job) == "Complete" and succeeded < completions and "successPolicy" not in job["spec"]:
        yield f"is Complete after {succeeded} of {completions} completions"
    pods = history.job_pods.get(o.uid(job))
    if pods is not None and (succeeded > pods["succeeded"] or succeeded + failed > pods["total"]):
        truth = f"it had {pods['total']} pods, of which {pods['succeeded']} succeeded"
        yield f"counts {succeeded} succeeded and {failed} failed pods, but {truth}"
    condition = o.condition(job, "Failed")
    gave_up = condition is not None and condition.get("reason") == "BackoffLimitExceeded"
    never_restarts = job["spec"]["template"]["spec"].get("restartPolicy") == "Never"
    if gave_up and never_restarts and failed <= job["spec"]["backoffLimit"]:
        yield f"gave up after {failed} failures, with a backoffLimit of {job['spec']['backoffLimit']}"


def result_is_recorded_first(change: Change, history: History) -> Objections:
    """Check that a finished pod keeps its finalizer until its Job's status lists it.

    Otherwise a crash could lose the pod's result.
    """
    pod = change.old
    if pod is None or not is_finished(pod) or TRACKING not in o.finalizers(pod):
        return
    if change.new is not None and TRACKING in o.finalizers(change.new):
        return
    job: Job | None = history.controller_of(pod, "Job")
    if job is None or outcome(job) or INDEX in o.annotations_of(pod):
        return
    if not all(o.is_controlled_by(version, job) for version in history.recent_versions(pod)):
        return  # it was released as an orphan
    # The controller releases a suspended Job's pods without counting them, and it may not have seen this pod
    # finish.
    was_active = any(map(is_active, history.recent_versions(pod)))
    was_suspended = any(version["spec"].get("suspend") for version in history.recent_versions(job))
    yield Case("its Job was suspended") if was_active and was_suspended else excuses.unless_late(change)
    uncounted = o.status(job).get("uncountedTerminatedPods", {})
    is_recorded = o.uid(pod) in [*uncounted.get("succeeded", []), *uncounted.get("failed", [])]
    failed = [each for each in history.recent_versions(pod) if o.status(each).get("phase") == "Failed"]
    actions = {_failure_action(job, version) for version in failed}
    if not is_recorded and "Ignore" not in actions and not (_is_ending(job) and o.is_terminating(pod)):
        yield f"lost its finalizer before {describe(job)} had recorded its result"
    if o.uid(pod) in uncounted.get("failed", []) and actions == {"Ignore"} and not _is_ending(job):
        yield f"was counted as failed, although the failure policy of {describe(job)} ignores it"
    if actions == {"FailJob"} and not _is_ending(job):
        yield f"did not end {describe(job)}, as its failure policy demands"


def _is_ending(job: Job) -> bool:
    """Return True once a Job's outcome is decided, even if it is still waiting for its last pods to stop."""
    conditions = ("FailureTarget", "SuccessCriteriaMet", "Failed", "Complete")
    return any(o.condition_status(job, kind) == "True" for kind in conditions)


def _failure_action(job: Job, pod: Pod) -> str:
    """Return the action of the first podFailurePolicy rule that matches the pod, or "" if none matches."""
    for rule in o.dig(job, "spec", "podFailurePolicy", "rules") or []:
        conditions = rule.get("onPodConditions") or []
        if any(o.condition_status(pod, each["type"]) == each["status"] for each in conditions):
            return str(rule["action"])
        if rule.get("onExitCodes") and _has_exit_code(pod, rule["onExitCodes"]):
            return str(rule["action"])
    return ""


def _has_exit_code(pod: Pod, wanted: AnyObject) -> bool:
    for name, status in container_statuses(pod).items():
        code = o.dig(status, "state", "terminated", "exitCode")
        is_meant = code and wanted.get("containerName") in (None, name)
        if is_meant and (code in wanted["values"]) == (wanted["operator"] == "In"):
            return True
    return False


def _indexes(job: Job, field: str) -> set[int]:
    """Parse a Job status field such as `1,3-5` into a set of completion indexes."""
    found: set[int] = set()
    for part in filter(None, (o.dig(job, "status", field) or "").split(",")):
        first, _, last = part.partition("-")
        found.update(range(int(first), int(last or first) + 1))
    return found


def _waits_for_terminating_pods(job: Job) -> bool:
    return job["spec"].get("podReplacementPolicy") == "Failed"


def parallelism_is_kept(change: Change, history: History) -> Objections:
    job: Job | None = scaling_owner(change, history, "Job")
    if job is None or change.old is not None:
        return
    yield excuses.unless_siblings_are_unknown(change, history)
    versions = history.recent_versions(job)
    pods: list[Pod] = history.controlled_by(job)
    active = counted_pods(job, history)
    stopping = [pod for pod in pods if o.is_terminating(pod) and not is_finished(pod)]
    running = len(active) + (len(stopping) if _waits_for_terminating_pods(job) else 0)
    succeeded = [
        pod for pod in pods if o.status(pod).get("phase") == "Succeeded" and not o.is_terminating(pod)
    ]
    if all(running >= version["spec"]["parallelism"] for version in versions):
        yield f"was created, although {describe(job)} already has {running} active pods"
    if index := o.annotations_of(change.new).get(INDEX):
        is_done = all(int(index) in _indexes(version, "completedIndexes") for version in versions)
        if is_done or any(o.annotations_of(pod)[INDEX] == index for pod in active + succeeded):
            yield f"was created as a second pod for the index {index}"
    elif len(active + succeeded) >= job["spec"].get("completions", math.inf):
        yield f"was created, although {describe(job)} needs no more completions"
    if all(outcome(version) or version["spec"].get("suspend") for version in versions):
        yield f"was created, although {describe(job)} is finished or suspended"


def working_pods_stay(change: Change, history: History) -> Objections:
    """Check that the Job controller deletes a pod only if the Job is ending, suspended or has too many."""
    job: Job | None = scaling_owner(change, history, "Job")
    if job is None or change.old is None:
        return
    yield JUDGED
    pods = recent_pods(job, history)
    indexes = {o.uid(pod): o.annotations_of(pod).get(INDEX, o.uid(pod)) for pod in pods if is_active(pod)}
    if len(set(indexes.values())) < len(indexes) or any(map(_may_end_its_job, pods)) or any(_recorded(job)):
        return
    for version in history.recent_versions(job):
        spec = version["spec"]
        wanted = min(spec["parallelism"], spec.get("completions", math.inf))
        if (
            len(indexes) > wanted
            or spec.get("suspend")
            or "activeDeadlineSeconds" in spec
            or _is_ending(version)
        ):
            return
    yield f"was deleted, although {describe(job)} needs it"


def _may_end_its_job(pod: Pod) -> bool:
    """Return True if a pod has finished, is terminating or has restarted, which can all end its Job."""
    return not is_active(pod) or any(status["restartCount"] for status in container_statuses(pod).values())


def deadline_is_honoured(change: Change, history: History) -> Objections:
    """Check that a Job does not fail within activeDeadlineSeconds of being started or resumed."""
    reasons = [o.dig(o.condition(job or {}, "FailureTarget"), "reason") for job in (change.old, change.new)]
    if reasons != [None, "DeadlineExceeded"]:
        return
    deadline = change.new["spec"].get("activeDeadlineSeconds", math.inf)
    yield excuses.unless_clocks_are_wrong(history, deadline)
    for earlier in history.recent_changes_of(change.new, deadline):
        is_start = earlier.old is None or o.condition_status(earlier.old, "Suspended") == "True"
        # startTime is determined before it is written, and is truncated to whole seconds.
        started = min(earlier.at, earlier.writer.current_at) - 1
        if is_start and history.now < started + deadline:
            yield f"has failed {history.now - earlier.at:.0f} s into its deadline of {deadline} s"
            return


def jobs_converge(history: History) -> Findings:
    for pod in history.all("Pod"):
        # With backoffLimitPerIndex, a failed pod keeps its finalizer until it has been replaced.
        is_held = "backoffLimitPerIndex" in o.spec(history.controller_of(pod, "Job") or {})
        if (
            TRACKING in o.finalizers(pod)
            and (is_finished(pod) or o.controller_of(pod) is None)
            and not is_held
        ):
            yield pod, "still has its Job's finalizer"
    for job in working("Job", history):
        if outcome(job):
            finished = o.dig(o.condition(job, outcome(job)), "lastTransitionTime")
            if _is_due(finished, job["spec"].get("ttlSecondsAfterFinished"), history):
                yield job, "is finished, but was not deleted after its TTL expired"
        elif job["spec"].get("managedBy", "kubernetes.io/job-controller") == "kubernetes.io/job-controller":
            yield from _check_job_progress(job, history)


def _is_due(start: str | None, seconds: int | None, history: History) -> bool:
    if seconds is None:
        return False
    return seconds <= SHORT_TIMER or o.parse_time(start) + seconds <= history.now + SHORT_TIMER


def _check_job_progress(job: Job, history: History) -> Findings:
    spec, pods = job["spec"], history.controlled_by(job)
    active = sum(map(is_active, pods))
    yield from compare_status(job, active=active)
    is_stopping = any(o.is_terminating(pod) and not is_finished(pod) for pod in pods)
    if is_stopping and (_is_ending(job) or _waits_for_terminating_pods(job)):
        return
    succeeded, failed = _counts(job)
    if "completions" in spec:
        left = spec["completions"] - succeeded - len(_indexes(job, "failedIndexes"))
    else:
        # The first success shows that the work queue is empty.
        left = active if succeeded else max(spec["parallelism"], 1)
    wanted = 0 if spec.get("suspend") else min(spec["parallelism"], left)
    if active != wanted:
        yield job, f"has {active} active pods instead of {wanted}, after {succeeded + failed} finished ones"
    is_overdue = _is_due(o.status(job).get("startTime"), spec.get("activeDeadlineSeconds"), history)
    if (is_overdue and not spec.get("suspend")) or left <= 0 or failed > spec["backoffLimit"]:
        yield job, f"has not finished, with {succeeded} succeeded and {failed} failed pods"


def longest_wait(job: AnyObject, history: History) -> float:
    """Return the extra seconds that a Job may wait for a timer or for the back-off before its next pod.

    Failures that the podFailurePolicy ignores also lengthen the back-off.
    """
    timers = [o.spec(job).get(field, 0) for field in ("activeDeadlineSeconds", "ttlSecondsAfterFinished")]
    pods = history.job_pods.get(o.uid(job), Counter())
    failures = max(pods["total"] - pods["undisturbed"], o.status(job).get("failed", 0))
    backoff = min(FIRST_BACKOFF * math.pow(2, min(failures, 10) - 1), LONGEST_BACKOFF)
    return float(max(backoff, min(max(timers), SHORT_TIMER)))


def successes_add_up(job: Job, history: History) -> Iterator[str]:
    """Check that a Job has counted all its succeeded pods, even after controller crashes.

    Indexed Jobs are exempt from the count, because after a lost response two pods may have run for one index.
    """
    if any(o.status(job).get("uncountedTerminatedPods", {}).values()) and outcome(job):
        yield "is finished, but still has uncounted pods"
    pods = history.job_pods.get(o.uid(job), Counter())
    succeeded, _ = _counts(job)
    if job["spec"].get("completionMode") == "Indexed" or outcome(job) == "Failed":
        return
    if succeeded < min(pods["undisturbed"], job["spec"].get("completions", 1)):
        yield f"counts {succeeded} succeeded pods, but had {pods['undisturbed']}"
