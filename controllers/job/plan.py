"""The pods that one sync of a Job creates or deletes. Pure.

Like a ReplicaSet, a Job compares its active pods with a wanted number. But that number falls as the work gets
done. With completions 5 and parallelism 3 it is 3 at first, and 1 after four successes.

Invariants:

- A plan creates or deletes, but never both.
- A pod that is deleted as surplus, or for a suspension, does not count as failed.
- An index gets no pod if it has an active one, has succeeded, or has failed for good.

Upstream: `manageJob` in `pkg/controller/job/job_controller.go`.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from dataclasses import dataclass

from apimachinery import objects
from apimachinery.api import (
    Job,
    Pod,
)
from controllers import pods
from controllers.job import backoff, indexes, jobspec, tracking
from controllers.job.outcome import Outcome
from controllers.job.tracking import Counts

BURST = 500
"""The most pods that one sync creates or deletes. Their events cause the next sync, which goes on."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The pods to create or to delete."""

    create: int = 0
    indexes: tuple[int, ...] = ()  # of the new pods, if the Job is Indexed
    discard: tuple[Pod, ...] = ()  # to delete without counting them
    fail: tuple[Pod, ...] = ()  # to delete, and to count as failed
    wait: float | None = None  # seconds until a back-off ends


def compute_plan(
    job: Job, counts: Counts, owned: Sequence[Pod], outcome: Outcome | None, delay: float, now: float
) -> Plan:
    """Compare the active pods with the wanted number. `delay` is the rest of the Job's back-off."""
    if outcome is not None:
        active = counts.active[:BURST]
        return Plan(fail=active) if outcome.kind == "Failed" else Plan(discard=active)
    if objects.is_terminating(job):
        # The garbage collector is deleting or orphaning its pods.
        return Plan()
    if jobspec.is_suspended(job):
        return Plan(discard=counts.active[:BURST])

    wanted = _count_wanted_pods(job, counts)
    surplus = _choose_surplus(job, counts.active, wanted)
    if surplus:
        return Plan(discard=tuple(surplus[:BURST]))

    missing = wanted - len(counts.active)
    if jobspec.replaces_only_failed(job):
        missing -= counts.terminating
    missing = min(missing, BURST)
    if missing <= 0:
        return Plan()
    if jobspec.has_backoff_limit_per_index(job):
        pending = _first_pending_indexes(job, counts, owned, missing)
        return _plan_with_backoff_per_index(job, owned, pending, now)
    if delay > 0:
        return Plan(wait=delay)
    if jobspec.is_indexed(job):
        pending = _first_pending_indexes(job, counts, owned, missing)
        return Plan(create=len(pending), indexes=pending)
    return Plan(create=missing)


def _count_wanted_pods(job: Job, counts: Counts) -> int:
    parallelism = objects.spec(job).get("parallelism", 1)
    completions = objects.spec(job).get("completions")
    if completions is None:
        # The first success says that the work queue is empty. Running pods may finish, but none starts.
        return len(counts.active) if counts.all_succeeded else parallelism
    remaining = max(completions - counts.all_succeeded, 0)
    return min(remaining, parallelism)


def _choose_surplus(job: Job, active: Sequence[Pod], wanted: int) -> list[Pod]:
    """Pods with a duplicate or invalid index, then those that lose the least (`activePodsForRemoval`)."""
    if len(active) <= wanted and not jobspec.is_indexed(job):
        return []
    useful = sorted(active, key=pods.least_advanced_first)
    useless: list[Pod] = []
    if jobspec.is_indexed(job):
        # A later pod replaces an earlier one here, so each index keeps its most advanced.
        best_by_index = {indexes.index_of(pod): objects.uid(pod) for pod in useful}
        kept = {uid for index, uid in best_by_index.items() if jobspec.has_index(job, index)}
        useless = [pod for pod in useful if objects.uid(pod) not in kept]
        useful = [pod for pod in useful if objects.uid(pod) in kept]
    excess = max(len(useful) - wanted, 0)
    return useless + useful[:excess]


def _first_pending_indexes(job: Job, counts: Counts, owned: Sequence[Pod], at_most: int) -> tuple[int, ...]:
    """The lowest indexes that need a pod (`firstPendingIndexes`)."""
    taken = counts.completed | counts.failed_indexes
    taken |= {indexes.index_of(pod) for pod in counts.active}
    if jobspec.replaces_only_failed(job):
        taken |= {indexes.index_of(pod) for pod in owned if pods.is_shutting_down(pod)}
    pending = (index for index in range(jobspec.index_count(job)) if index not in taken)
    return tuple(itertools.islice(pending, at_most))


def _plan_with_backoff_per_index(job: Job, owned: Sequence[Pod], pending: Sequence[int], now: float) -> Plan:
    """Create the indexes whose own back-off is over. No later index takes the turn of one that waits."""
    last_failed = tracking.last_failed_by_index(job, owned)
    due = []
    delays = []
    for index in pending:
        delay = backoff.index_seconds_left(last_failed[index], now) if index in last_failed else 0.0
        if delay > 0:
            delays.append(delay)
        else:
            due.append(index)
    return Plan(create=len(due), indexes=tuple(due), wait=min(delays, default=None))
