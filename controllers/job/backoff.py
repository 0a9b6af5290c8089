"""The back-off before a Job replaces a failed pod. Pure.

Without it, a short outage of a database would use up a Job's `backoffLimit` within seconds. The delay counts
from a time in the pod, and not from the sync that saw the failure. So a later sync computes the same end.

Upstream: `pkg/controller/job/backoff_utils.go`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from apimachinery import objects
from apimachinery.api import Job, Pod
from controllers import pods
from controllers.job import indexes, tracking

FIRST_DELAY_SECONDS = 10.0
LONGEST_DELAY_SECONDS = 600.0
REMEMBERED = 7  # after so many failures, the back-off is the longest one

Failures = Mapping[str, float]
"""The pods that have failed since the last success: UID -> time. They count even after they are deleted."""


def finished_at(pod: Pod) -> float:
    """The exit of the last container, or else the time when the pod turned unready, or was deleted."""
    exits = []
    for container in objects.status(pod).get("containerStatuses") or ():
        state = container.get("state") or {}
        terminated = state.get("terminated") or {}
        exits.append(objects.parse_time(terminated.get("finishedAt")))
    if exits and all(exits):
        return max(exits)
    ready = objects.condition(pod, "Ready") or {}
    if ready.get("status") == "False" and ready.get("lastTransitionTime"):
        return objects.parse_time(ready["lastTransitionTime"])
    if objects.is_terminating(pod):
        grace = objects.meta(pod).get("deletionGracePeriodSeconds") or 0
        return objects.parse_time(objects.meta(pod)["deletionTimestamp"]) - grace
    return objects.created_at(pod)


def record_failures(before: Failures | None, job: Job, owned: Sequence[Pod]) -> Failures:
    """Add the pods that have just failed, also those that the failure policy ignores. A success starts over.

    Without an earlier record, counted pods are read too. So a new manager waits as its predecessor would.
    """
    if before is None:
        unseen = [pod for pod in owned if tracking.is_tracked(pod) or not objects.is_terminating(pod)]
    else:
        unseen = [pod for pod in owned if tracking.is_tracked(pod)]
    failures = {objects.uid(pod): finished_at(pod) for pod in unseen if tracking.is_failed(job, pod)}
    successes = [finished_at(pod) for pod in unseen if pods.phase(pod) == "Succeeded"]
    if successes:
        last_success = max(successes)
        failures = {uid: failed_at for uid, failed_at in failures.items() if failed_at > last_success}
    else:
        failures |= before or {}
    oldest_first = sorted(failures, key=lambda uid: failures[uid])
    return {uid: failures[uid] for uid in oldest_first[-REMEMBERED:]}


def delay_after(failures: int) -> float:
    """Seconds to wait after this many failures in a row: 10, 20, 40, ..., at most ten minutes."""
    if failures <= 0:
        return 0.0
    doublings = min(failures, REMEMBERED) - 1
    return min(FIRST_DELAY_SECONDS * 2.0**doublings, LONGEST_DELAY_SECONDS)


def seconds_left(failures: Failures, now: float) -> float:
    """Seconds until a replacement may be created."""
    if not failures:
        return 0.0
    last_failure = max(failures.values())
    return max(last_failure + delay_after(len(failures)) - now, 0.0)


def index_seconds_left(last_failed: Pod, now: float) -> float:
    """Seconds until a replacement for one index may be created. The pod's annotations count its failures."""
    failures = indexes.earlier_attempts_of(last_failed) + 1
    return max(finished_at(last_failed) + delay_after(failures) - now, 0.0)
