"""Counts each finished pod of a Job exactly once (KEP-2307). Pure.

A finished pod may be deleted at any time, so the Job keeps counters in its status. But no transaction can
both raise a counter and mark the pod as counted. A crash between the two would lose the pod, or count it
twice. So each pod is created with a finalizer, and is counted by three writes:

    write                                                   UID is listed   pod has finalizer
    1. the Job lists the UID in `uncountedTerminatedPods`   yes             yes
    2. the pod loses the finalizer                          yes             no
    3. the Job drops the UID, and raises the counter        no              no

Each state differs from the others, so a new manager sees which write is next. The successes of an Indexed
Job need no such list: to add an index to a set twice does no harm.

Upstream: `trackJobStatusAndRemoveFinalizers` in `pkg/controller/job/job_controller.go`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from apimachinery import objects
from apimachinery.api import Job, Pod
from controllers import pods
from controllers.job import indexes, jobspec, policy

FINALIZER = "batch.kubernetes.io/job-tracking"
MOST_UNCOUNTED = 500  # UIDs in the status at once


@dataclass(frozen=True, slots=True)
class Counts:
    """The job's pods, sorted and counted."""

    active: tuple[Pod, ...]
    terminating: int
    succeeded: int  # counters for the status, without the uncounted pods below
    failed: int
    uncounted_succeeded: tuple[str, ...]
    uncounted_failed: tuple[str, ...]
    release: tuple[Pod, ...]  # pods whose finalizer may be removed once these counts are stored
    completed: frozenset[int] = frozenset()
    failed_indexes: frozenset[int] = frozenset()
    fail_job: str = ""  # the message of a FailJob rule of the failure policy
    held: int = 0  # failures that count towards the limit, but are not in the status yet
    tracked: bool = False  # at least one pod still has the finalizer

    @property
    def all_succeeded(self) -> int:
        return self.succeeded + len(self.uncounted_succeeded)

    @property
    def all_failed(self) -> int:
        return self.failed + len(self.uncounted_failed) + self.held


@dataclass(slots=True)
class _Counter:
    """The succeeded or the failed pods in a status: their number, and the UIDs that it does not include."""

    counted: int
    uncounted: list[str]

    def count_released(self, tracked_uids: Collection[str]) -> None:
        """Prepare write 3, for the listed pods that have lost their finalizer or are gone."""
        still_tracked = [uid for uid in self.uncounted if uid in tracked_uids]
        self.counted += len(self.uncounted) - len(still_tracked)
        self.uncounted = still_tracked


def is_tracked(pod: Pod) -> bool:
    return FINALIZER in objects.finalizers(pod)


def is_failed(job: Job, pod: Pod) -> bool:
    """True if the pod failed or is being deleted: a deleted pod may vanish without reporting a result."""
    if pods.phase(pod) == "Failed":
        return True
    if not objects.is_terminating(pod) or pods.phase(pod) == "Succeeded":
        return False
    return not jobspec.replaces_only_failed(job)


def compute_counts(job: Job, owned: Sequence[Pod], finishing: str = "") -> Counts:
    """Sort and count the pods for the plan and the status.

    `finishing` is Failed or Complete once the job's outcome is known. Then it stops waiting for results, and
    in a failed job all unfinished pods count as failed.
    """
    tracked = [pod for pod in owned if is_tracked(pod)]
    tracked_uids = {objects.uid(pod) for pod in tracked}
    succeeded, failed = _read_counters(job)
    succeeded.count_released(tracked_uids)
    failed.count_released(tracked_uids)

    completed, failed_indexes = _compute_finished_indexes(job, tracked)
    held: dict[str, Pod] = {}
    if jobspec.has_backoff_limit_per_index(job) and not finishing and not objects.is_terminating(job):
        held = _find_awaiting_replacement(job, owned, completed | failed_indexes)
    candidates = [pod for pod in tracked if objects.uid(pod) not in held]
    release = _list_as_uncounted(job, candidates, succeeded, failed, finishing)

    return Counts(
        active=tuple(pod for pod in owned if pods.is_active(pod)),
        terminating=sum(pods.is_shutting_down(pod) for pod in owned),
        succeeded=len(completed) if jobspec.is_indexed(job) else succeeded.counted,
        failed=failed.counted,
        uncounted_succeeded=tuple(succeeded.uncounted),
        uncounted_failed=tuple(failed.uncounted),
        release=tuple(release),
        completed=frozenset(completed),
        failed_indexes=frozenset(failed_indexes),
        fail_job=_find_fail_job_message(job, owned),
        held=sum(_failure_counts(job, pod) for pod in held.values()),
        tracked=bool(tracked),
    )


def _read_counters(job: Job) -> tuple[_Counter, _Counter]:
    status = objects.status(job)
    uncounted = status.get("uncountedTerminatedPods") or {}
    succeeded = _Counter(status.get("succeeded") or 0, list(uncounted.get("succeeded") or ()))
    failed = _Counter(status.get("failed") or 0, list(uncounted.get("failed") or ()))
    return succeeded, failed


def _list_as_uncounted(
    job: Job, tracked: Sequence[Pod], succeeded: _Counter, failed: _Counter, finishing: str
) -> list[Pod]:
    """Prepare write 1: add the pods that have just finished to the lists. Returns the pods for write 2."""
    listed = {*succeeded.uncounted, *failed.uncounted}
    release = []
    for pod in tracked:
        if pods.phase(pod) == "Succeeded":
            counter = None if jobspec.is_indexed(job) else succeeded
        elif is_failed(job, pod) or finishing == "Failed":
            counter = failed if _failure_counts(job, pod) else None
        elif finishing or objects.is_terminating(job):
            counter = None  # nobody waits for its result any more
        else:
            continue

        if counter is not None and objects.uid(pod) not in listed:
            if len(succeeded.uncounted) + len(failed.uncounted) >= MOST_UNCOUNTED:
                continue  # it keeps its finalizer, and a later sync lists it
            counter.uncounted.append(objects.uid(pod))
        if finishing and pods.is_active(pod):
            continue  # the plan deletes it first
        release.append(pod)
    return release


def _failure_counts(job: Job, pod: Pod) -> bool:
    if jobspec.is_indexed(job) and not jobspec.has_index(job, indexes.index_of(pod)):
        return False
    return not policy.ignores_failure(job, pod)


def _find_fail_job_message(job: Job, owned: Sequence[Pod]) -> str:
    for pod in owned:
        if is_failed(job, pod):
            decision = policy.match_failure_policy(job, pod)
            if decision.action == "FailJob":
                return decision.message
    return ""


# -- Indexed Jobs --------------------------------------------------------------------------------------------


def _compute_finished_indexes(job: Job, tracked: Sequence[Pod]) -> tuple[set[int], set[int]]:
    """The completed and the failed indexes: those in the status, and those of pods that it lacks."""
    if not jobspec.is_indexed(job):
        return set(), set()
    status = objects.status(job)
    # A deleted pod may succeed after it was listed as failed. Its first result stays.
    uncounted = status.get("uncountedTerminatedPods") or {}
    listed_as_failed = set(uncounted.get("failed") or ())
    unlisted = [pod for pod in tracked if objects.uid(pod) not in listed_as_failed]
    valid = [pod for pod in unlisted if jobspec.has_index(job, indexes.index_of(pod))]

    completed = indexes.parse(status.get("completedIndexes"), jobspec.index_count(job))
    completed |= {indexes.index_of(pod) for pod in valid if pods.phase(pod) == "Succeeded"}
    if not jobspec.has_backoff_limit_per_index(job):
        return completed, set()
    failed = indexes.parse(status.get("failedIndexes"), jobspec.index_count(job))
    failed |= {indexes.index_of(pod) for pod in valid if _fails_index(job, pod)}
    return completed, failed - completed


def _fails_index(job: Job, pod: Pod) -> bool:
    """True if the pod has failed, and its index gets no more retries (`isIndexFailed`)."""
    if not is_failed(job, pod):
        return False
    action = policy.match_failure_policy(job, pod).action
    if action == "FailIndex":
        return True
    return action != "Ignore" and indexes.failures_of(pod) >= objects.spec(job)["backoffLimitPerIndex"]


def _find_awaiting_replacement(job: Job, owned: Sequence[Pod], finished: Collection[int]) -> dict[str, Pod]:
    """The failed pods that must keep their finalizer, by UID (`getPodsWithDelayedDeletionPerIndex`).

    The status has no room for the failures of each index. That number is an annotation, which each pod hands
    on to its replacement. It would be lost if the pod went first.
    """
    replacements = _latest_by_index([pod for pod in owned if not is_failed(job, pod)])
    awaiting = {}
    for index, pod in last_failed_by_index(job, owned).items():
        if index in finished or not jobspec.has_index(job, index):
            continue
        replacement = replacements.get(index)
        if replacement is None or _attempt_order(replacement) <= _attempt_order(pod):
            awaiting[objects.uid(pod)] = pod
    return awaiting


def last_failed_by_index(job: Job, owned: Sequence[Pod]) -> dict[int, Pod]:
    """The latest failed pod of each index, among those that still have their finalizer."""
    return _latest_by_index([pod for pod in owned if is_tracked(pod) and is_failed(job, pod)])


def _latest_by_index(candidates: Sequence[Pod]) -> dict[int, Pod]:
    latest: dict[int, Pod] = {}
    for pod in candidates:
        index = indexes.index_of(pod)
        if index not in latest or _attempt_order(pod) > _attempt_order(latest[index]):
            latest[index] = pod
    return latest


def _attempt_order(pod: Pod) -> tuple[int, float]:
    return indexes.earlier_attempts_of(pod), objects.created_at(pod)
