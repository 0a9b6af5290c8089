"""What a Job asks for: the fields of its spec that several decisions read. Pure."""

from __future__ import annotations

from apimachinery import objects
from apimachinery.api import Job


def is_suspended(job: Job) -> bool:
    return bool(objects.spec(job).get("suspend"))


def is_indexed(job: Job) -> bool:
    """True if each pod gets an index, and each index must succeed once. Otherwise any success counts."""
    return objects.spec(job).get("completionMode") == "Indexed"


def index_count(job: Job) -> int:
    """The indexes of an Indexed Job go from 0 to just below this. The user may change it while it runs."""
    return objects.spec(job).get("completions") or 0


def has_index(job: Job, index: int) -> bool:
    return 0 <= index < index_count(job)


def backoff_limit(job: Job) -> int:
    return objects.spec(job).get("backoffLimit", 6)


def has_backoff_limit_per_index(job: Job) -> bool:
    """True if each index has its own retries, and can fail while the others go on (KEP-3850)."""
    return is_indexed(job) and objects.spec(job).get("backoffLimitPerIndex") is not None


def replaces_only_failed(job: Job) -> bool:
    """True if a terminating pod is replaced only after it has exited (`onlyReplaceFailedPods`, KEP-3939)."""
    spec = objects.spec(job)
    # A failure policy needs the exit code, so it has to wait too.
    return spec.get("podReplacementPolicy") == "Failed" or spec.get("podFailurePolicy") is not None
