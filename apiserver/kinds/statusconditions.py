"""Validation of `metav1.Condition`, for the kinds that check their conditions."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import common

STATUSES = ("False", "True", "Unknown")
MAX_REASON, MAX_MESSAGE = 1024, 32768
_REASON = "[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?"
_REASON_TEXT = (
    "a condition reason must start with alphabetic character, optionally followed by a string of "
    "alphanumeric characters or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  "
    "or 'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for validation is "
    f"'{_REASON}')"
)


def validate(conditions: Sequence[Mapping[str, Any]], path: str) -> Iterator[Cause]:
    duplicates = field.duplicate_indexes(condition.get("type", "") for condition in conditions)
    for at, condition in enumerate(conditions):
        if at in duplicates:
            yield field.duplicate(f"{path}[{at}]", condition.get("type", ""))
        yield from _condition(condition, f"{path}[{at}]")


def _condition(condition: Mapping[str, Any], path: str) -> Iterator[Cause]:
    yield from common.required(f"{path}.type", condition.get("type"), common.qualified)
    yield from common.one_of(f"{path}.status", condition.get("status"), STATUSES)
    generation = condition.get("observedGeneration") or 0
    if generation < 0:
        yield field.invalid(f"{path}.observedGeneration", generation, "must be greater than or equal to zero")
    if not condition.get("lastTransitionTime"):
        yield field.required(f"{path}.lastTransitionTime")
    reason = condition.get("reason") or ""
    if not reason:
        yield field.required(f"{path}.reason")
    elif not re.fullmatch(_REASON, reason):
        yield field.invalid(f"{path}.reason", reason, _REASON_TEXT)
    for name, limit in (("reason", MAX_REASON), ("message", MAX_MESSAGE)):
        if len((condition.get(name) or "").encode()) > limit:
            yield field.too_long(f"{path}.{name}", limit)
