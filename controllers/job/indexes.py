"""Sets of completion indexes and their text form, `1,3-5` (status.completedIndexes). Pure."""

from __future__ import annotations

from collections.abc import Iterable

from apimachinery import objects
from apimachinery.api import Pod

INDEX = "batch.kubernetes.io/job-completion-index"  # annotation and label
FAILURES = "batch.kubernetes.io/job-index-failure-count"
IGNORED_FAILURES = "batch.kubernetes.io/job-index-ignored-failure-count"


def parse(text: str | None, below: int) -> set[int]:
    """The indexes in `text` that are less than `below`: a job's completions may have been reduced."""
    indexes: set[int] = set()
    for part in (text or "").split(","):
        first, dash, last = part.partition("-")
        if first.isdigit() and (not dash or last.isdigit()):
            end = int(last or first) + 1
            indexes.update(range(int(first), min(end, below)))
    return indexes


def text_of(indexes: Iterable[int]) -> str:
    """The indexes as text, in ascending order. Two neighbours are written `1,2`, three and more `1-3`."""
    runs: list[list[int]] = []
    for index in sorted(indexes):
        if runs and index == runs[-1][-1] + 1:
            runs[-1].append(index)
        else:
            runs.append([index])
    parts: list[str] = []
    for run in runs:
        if len(run) > 2:
            parts.append(f"{run[0]}-{run[-1]}")
        else:
            parts += [str(index) for index in run]
    return ",".join(parts)


def index_of(pod: Pod) -> int:
    """The completion index of a pod; -1 when it has none."""
    text = objects.annotations_of(pod).get(INDEX, "")
    return int(text) if text.isdigit() else -1


def failures_of(pod: Pod) -> int:
    """The number of failures of this pod's index before the pod was created."""
    text = objects.annotations_of(pod).get(FAILURES, "0")
    return int(text) if text.isdigit() else 0


def ignored_failures_of(pod: Pod) -> int:
    text = objects.annotations_of(pod).get(IGNORED_FAILURES, "0")
    return int(text) if text.isdigit() else 0


def earlier_attempts_of(pod: Pod) -> int:
    """All failures of the index before this pod, also those that the failure policy ignored."""
    return failures_of(pod) + ignored_failures_of(pod)
