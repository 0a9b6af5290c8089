"""Validation of a Job's status, for every controller: conditions and numbers must be
consistent and cannot go back.

A rule runs only if one of its members has changed, so old statuses are accepted.
Upstream: `ValidateJobStatusUpdate`, with the options of `getStatusValidationOptions`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from apimachinery import field, objects
from apimachinery.api import Job, JobStatus, UncountedTerminatedPods
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import spec_of, status_of
from apiserver.kinds.jobpolicies import count_indexes, overlap

_COUNTS = ("active", "succeeded", "failed", "ready", "terminating")


def has(job: Job, condition: str) -> bool:
    """True if the Job has this condition with the status "True"."""
    conditions = status_of(job).get("conditions") or ()
    return any(item.get("type") == condition and item.get("status") == "True" for item in conditions)


def is_finished(job: Job) -> bool:
    return has(job, "Complete") or has(job, "Failed")


class _Pair(NamedTuple):
    """Two conditions. They exclude each other, or the first requires the second."""

    one: str
    other: str
    detail: str
    excludes: bool = True


_PAIRS = (
    _Pair("Complete", "Failed", "cannot set Complete=True and Failed=true conditions"),
    _Pair("Complete", "FailureTarget", "cannot set Complete=True and FailureTarget=true conditions"),
    _Pair("SuccessCriteriaMet", "Failed", "cannot set SuccessCriteriaMet=True and Failed=true conditions"),
    _Pair(
        *("SuccessCriteriaMet", "FailureTarget"),
        "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions",
    ),
    _Pair(
        *("Failed", "FailureTarget"),
        "cannot set Failed=True condition without the FailureTarget=true condition",
        excludes=False,
    ),
    _Pair(
        *("Complete", "SuccessCriteriaMet"),
        "cannot set Complete=True condition without the SuccessCriteriaMet=true condition",
        excludes=False,
    ),
)


def validate_status(new: Job, old: Job) -> Iterator[Cause]:
    status, stored = status_of(new), status_of(old)
    for name in _COUNTS:
        yield from common.non_negative(f"status.{name}", _count(status, name))
    yield from _uncounted(status.get("uncountedTerminatedPods") or {})
    yield from _conditions(new, old)
    yield from _times(new, old)
    yield from _numbers(new, old)
    yield from _indexes(new, old)
    indexed = spec_of(new).get("completionMode") == "Indexed"
    resizes = indexed and spec_of(new).get("completions") == spec_of(new).get("parallelism")
    for name in ("failed", "succeeded"):
        if _count(status, name) < _count(stored, name) and not (name == "succeeded" and resizes):
            yield field.invalid(f"status.{name}", _count(status, name), f"cannot decrease the {name} counter")


def _count(status: JobStatus, name: str) -> int:
    return common.dig(status, name) or 0


def _uncounted(pods: UncountedTerminatedPods) -> Iterator[Cause]:
    seen: set[str] = set()
    for kind in ("succeeded", "failed"):
        for at, uid in enumerate(common.dig(pods, kind) or ()):
            path = f"status.uncountedTerminatedPods.{kind}[{at}]"
            if not uid:
                yield field.invalid(path, uid, "must not be empty")
            elif uid in seen:
                yield field.duplicate(path, uid)
            seen.add(uid)


def _conditions(new: Job, old: Job) -> Iterator[Cause]:
    path = "status.conditions"
    for pair in _PAIRS:
        changed = any(has(new, name) != has(old, name) for name in (pair.one, pair.other))
        if changed and has(new, pair.one) and has(new, pair.other) is pair.excludes:
            yield _about(path, pair.detail)
    for name in ("Failed", "Complete", "FailureTarget"):
        if has(old, name) and not has(new, name):
            yield _about(path, f"cannot disable the terminal {name}=True condition")
    if has(old, "SuccessCriteriaMet") and not has(new, "SuccessCriteriaMet"):
        yield _about(path, "cannot disable the SuccessCriteriaMet=True condition")
    if has(old, "Complete") and has(new, "SuccessCriteriaMet") and not has(old, "SuccessCriteriaMet"):
        yield _about(path, "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions")


def _about(path: str, detail: str) -> Cause:
    """A cause that does not show the value, because it is too long."""
    return Cause("FieldValueInvalid", f"Invalid value: {detail}", path)


def _times(new: Job, old: Job) -> Iterator[Cause]:
    status, stored = status_of(new), status_of(old)
    start, end = status.get("startTime"), status.get("completionTime")
    changed = _changes(status, stored)
    here = "status.completionTime"
    if has(new, "Complete") != has(old, "Complete") or changed("completionTime"):
        if end is not None and not has(new, "Complete"):
            detail = "cannot set completionTime when there is no Complete=True condition"
            yield field.invalid(here, end, detail)
        if end is None and has(new, "Complete"):
            yield field.required(here, "completionTime is required for Complete jobs")
    if changed("startTime", "completionTime") and start and end and end < start:
        yield field.invalid(here, end, "must be equal to or after `startTime`")
    if end and stored.get("completionTime") and changed("completionTime"):
        yield field.immutable(here, end)
    suspended = spec_of(new).get("suspend")
    needs_none = suspended and spec_of(new).get("completions") == 0
    finishes = is_finished(new) and (not is_finished(old) or changed("startTime"))
    if finishes and start is None and not needs_none:
        yield field.required("status.startTime", "startTime is required for finished job")
    # The deadline of a Job counts from the time at which it resumes.
    resumes = has(old, "Suspended") and objects.condition_status(new, "Suspended") == "False"
    if stored.get("startTime") and changed("startTime") and not suspended and not resumes:
        detail = "field is immutable for unsuspended job once set"
        yield field.invalid("status.startTime", start, detail)


def _changes(new: JobStatus, old: JobStatus) -> Callable[..., bool]:
    return lambda *names: any(new.get(name) != old.get(name) for name in names)


def _numbers(new: Job, old: Job) -> Iterator[Cause]:
    """A finished Job has no active or terminating pods, and ready pods are also active."""
    status = status_of(new)
    changed = _changes(status, status_of(old))
    finishes = is_finished(new) != is_finished(old)
    if is_finished(new):
        for name in ("active", "terminating"):
            if (finishes or changed(name)) and _count(status, name) > 0:
                yield field.invalid(f"status.{name}", status[name], f"{name}>0 is invalid for finished job")
        waiting = status.get("uncountedTerminatedPods") or {}
        if (finishes or changed("uncountedTerminatedPods")) and any(waiting.values()):
            path = "status.uncountedTerminatedPods"
            yield field.invalid(path, waiting, "must be empty for finished job")
    ready = status.get("ready")
    if changed("ready", "active") and ready is not None and ready > status.get("active", 0):
        yield field.invalid("status.ready", ready, "cannot set more ready pods than active")


def _indexes(new: Job, old: Job) -> Iterator[Cause]:
    status, spec = status_of(new), spec_of(new)
    changed = _changes(status, status_of(old))
    done, failed = status.get("completedIndexes", ""), status.get("failedIndexes")
    if changed("completedIndexes") and done and spec.get("completionMode") != "Indexed":
        detail = "cannot set non-empty completedIndexes when non-indexed completion mode"
        yield field.invalid("status.completedIndexes", done, detail)
    if changed("failedIndexes") and failed is not None and spec.get("backoffLimitPerIndex") is None:
        detail = "cannot set non-null failedIndexes when backoffLimitPerIndex is null"
        yield field.invalid("status.failedIndexes", failed, detail)
    completions = spec.get("completions")
    if completions is None:
        return
    for name, text in (("completedIndexes", done), ("failedIndexes", failed)):
        if changed(name) and text:
            try:
                count_indexes(text, completions)
            except ValueError as error:
                yield field.invalid(f"status.{name}", text, f"error parsing {name}: {error}")
    index = overlap(done, failed or "", completions)
    if changed("completedIndexes", "failedIndexes") and index is not None:
        detail = f"failedIndexes and completedIndexes overlap at index: {index}"
        yield field.invalid("status.failedIndexes", failed, detail)
