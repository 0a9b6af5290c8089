"""Validation of the rules that finish a Job: limits for each index, podFailurePolicy and successPolicy.

They are those of pkg/apis/batch/validation.
"""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common

MAX_RULES, MAX_EXIT_CODES, MAX_PATTERNS, MAX_FAILED = 20, 255, 20, 100_000
MAX_INDEXES_BYTES = 64 * 1024
ACTIONS = ("Count", "FailIndex", "FailJob", "Ignore")
NEEDS_INDEXES = "requires indexed completion mode"


def validate(spec: Mapping[str, Any], path: str) -> Iterator[Cause]:
    indexed = spec.get("completionMode") == "Indexed"
    yield from _per_index(spec, path, indexed=indexed)
    yield from _replacement(spec, path)
    if spec.get("podFailurePolicy") is not None:
        yield from _failure_policy(spec, path)
    policy = spec.get("successPolicy")
    if policy is not None:
        if not indexed:
            yield field.invalid(f"{path}.successPolicy", policy, NEEDS_INDEXES)
        else:
            yield from _success_policy(policy, spec.get("completions") or 0, f"{path}.successPolicy")
    if spec.get("managedBy") is not None:
        yield from _managed_by(spec["managedBy"], f"{path}.managedBy")


def _per_index(spec: Mapping[str, Any], path: str, *, indexed: bool) -> Iterator[Cause]:
    limit, most = spec.get("backoffLimitPerIndex"), spec.get("maxFailedIndexes")
    where = f"{path}.maxFailedIndexes"
    if most is not None and limit is None:
        yield field.required(f"{path}.backoffLimitPerIndex", "when maxFailedIndexes is specified")
    if spec.get("completionMode") in (None, "NonIndexed"):
        for name, value in (("backoffLimitPerIndex", limit), ("maxFailedIndexes", most)):
            if value is not None:
                yield field.invalid(f"{path}.{name}", value, NEEDS_INDEXES)
    if most is None or not indexed:
        return
    if spec.get("completions") is not None and most > spec["completions"]:
        yield field.invalid(where, most, "must be less than or equal to completions")
    if most > MAX_FAILED:
        yield field.invalid(where, most, f"must be less than or equal to {MAX_FAILED}")


def _replacement(spec: Mapping[str, Any], path: str) -> Iterator[Cause]:
    policy = spec.get("podReplacementPolicy")
    if policy is not None:
        failing = spec.get("podFailurePolicy") is not None
        allowed = ("Failed",) if failing else ("Failed", "TerminatingOrFailed")
        yield from checks.supported(f"{path}.podReplacementPolicy", policy, allowed)


def _managed_by(name: str, path: str) -> Iterator[Cause]:
    yield from common.domain_path(path, name)
    if len(name.encode()) > 63:
        yield field.too_long(path, 63)


# -- podFailurePolicy ---------------------------------------------------------------------------------------


def _failure_policy(spec: Mapping[str, Any], path: str) -> Iterator[Cause]:
    pod = (spec.get("template") or {}).get("spec") or {}
    rules = spec["podFailurePolicy"].get("rules") or []
    if len(rules) > MAX_RULES:
        yield field.too_many(f"{path}.podFailurePolicy.rules", len(rules), MAX_RULES)
    names = {item.get("name") for key in ("containers", "initContainers") for item in pod.get(key) or ()}
    for at, rule in enumerate(rules):
        yield from _failure_rule(rule, f"{path}.podFailurePolicy.rules[{at}]", spec, names)


def _failure_rule(
    rule: Mapping[str, Any], path: str, spec: Mapping[str, Any], names: set[Any]
) -> Iterator[Cause]:
    yield from common.one_of(f"{path}.action", rule.get("action"), ACTIONS)
    if rule.get("action") == "FailIndex" and spec.get("backoffLimitPerIndex") is None:
        yield field.invalid(f"{path}.action", "FailIndex", "requires the backoffLimitPerIndex to be set")
    codes, patterns = rule.get("onExitCodes"), rule.get("onPodConditions") or []
    if codes is not None and patterns:
        detail = "specifying both OnExitCodes and OnPodConditions is not supported"
        yield field.invalid(path, "", detail)
    if codes is None and not patterns:
        yield field.invalid(path, "", "specifying one of OnExitCodes and OnPodConditions is required")
    if codes is not None:
        yield from _exit_codes(codes, f"{path}.onExitCodes", names)
    if len(patterns) > MAX_PATTERNS:
        yield field.too_many(f"{path}.onPodConditions", len(patterns), MAX_PATTERNS)
    for at, pattern in enumerate(patterns):
        where = f"{path}.onPodConditions[{at}]"
        yield from common.qualified(f"{where}.type", pattern.get("type", ""))
        yield from common.one_of(f"{where}.status", pattern.get("status"), ("False", "True", "Unknown"))


def _exit_codes(given: Mapping[str, Any], path: str, names: set[Any]) -> Iterator[Cause]:
    yield from common.one_of(f"{path}.operator", given.get("operator"), ("In", "NotIn"))
    name = given.get("containerName")
    if name is not None and name not in names:
        detail = "must be one of the container or initContainer names in the pod template"
        yield field.invalid(f"{path}.containerName", name, detail)
    values = given.get("values") or []
    if not values:
        yield field.invalid(f"{path}.values", values, "at least one value is required")
    elif len(values) > MAX_EXIT_CODES:
        yield field.too_many(f"{path}.values", len(values), MAX_EXIT_CODES)
    duplicates = field.duplicate_indexes(values)
    for at, value in enumerate(values):
        if value == 0 and given.get("operator") == "In":
            yield field.invalid(f"{path}.values[{at}]", value, "must not be 0 for the In operator")
        if at in duplicates:
            yield field.duplicate(f"{path}.values[{at}]", value)
    if values != sorted(values):
        yield field.invalid(f"{path}.values", values, "must be ordered")


# -- successPolicy ------------------------------------------------------------------------------------------


def _success_policy(policy: Mapping[str, Any], completions: int, path: str) -> Iterator[Cause]:
    rules = policy.get("rules") or []
    if not rules:
        detail = "at least one rules must be specified when the successPolicy is specified"
        yield field.required(f"{path}.rules", detail)
    if len(rules) > MAX_RULES:
        yield field.too_many(f"{path}.rules", len(rules), MAX_RULES)
    for at, rule in enumerate(rules):
        yield from _success_rule(rule, completions, f"{path}.rules[{at}]")


def _success_rule(rule: Mapping[str, Any], completions: int, path: str) -> Iterator[Cause]:
    count, indexes = rule.get("succeededCount"), rule.get("succeededIndexes")
    if count is None and indexes is None:
        detail = "at least one of succeededCount or succeededIndexes must be specified"
        yield field.required(path, detail)
    listed = None
    if indexes is not None:
        if len(indexes) > MAX_INDEXES_BYTES:
            yield field.too_long(f"{path}.succeededIndexes", MAX_INDEXES_BYTES)
        try:
            listed = count_indexes(indexes, completions)
        except ValueError as error:
            detail = f"error parsing succeededIndexes: {error}"
            yield field.invalid(f"{path}.succeededIndexes", indexes, detail)
    if count is None:
        return
    yield from common.non_negative(f"{path}.succeededCount", count)
    for most, what in (
        (completions, "the number of specified completions"),
        (listed, "the number of indexes in the specified succeededIndexes field"),
    ):
        if most is not None and count > most:
            detail = f"must be less than or equal to {most} ({what})"
            yield field.invalid(f"{path}.succeededCount", count, detail)


def count_indexes(text: str, completions: int) -> int:
    """The number of indexes in a text such as `1,3-5`.
    Raises ValueError if they are out of order or out of range.
    """
    total, last = 0, -1
    for part in text.split(",") if text else ():
        first, end = _interval(part, completions)
        if first <= last:
            raise ValueError(f"non-increasing order, previous: {last}, current: {first}")
        total, last = total + end - first + 1, end
    return total


def _interval(text: str, completions: int) -> tuple[int, int]:
    first_text, dash, end_text = text.partition("-")
    if "-" in end_text:
        rule = "an index interval can have at most two parts separated by '-'"
        raise ValueError(f"the fragment {field.quote(text)} violates the requirement that {rule}")
    first = _index(first_text, completions)
    end = _index(end_text, completions) if dash else first
    if dash and end <= first:
        raise ValueError(f"non-increasing order, previous: {first}, current: {end}")
    return first, end


def overlap(one: str, other: str, completions: int) -> int | None:
    """The first index that is in both texts, None if there is none. Invalid intervals are ignored."""
    left = _valid_intervals(one, completions)
    right = _valid_intervals(other, completions)
    while left and right:
        left_first, left_last = left[0]
        right_first, right_last = right[0]
        if left_last < right_first:
            left.popleft()
        elif right_last < left_first:
            right.popleft()
        else:
            return max(left_first, right_first)
    return None


def _valid_intervals(text: str, completions: int) -> deque[tuple[int, int]]:
    intervals = []
    for part in text.split(","):
        with contextlib.suppress(ValueError):
            intervals.append(_interval(part, completions))
    return deque(sorted(intervals))


def _index(text: str, completions: int) -> int:
    if not (text.isascii() and text.isdigit()):
        raise ValueError(f'cannot convert string to integer for index: "{text}"')
    if int(text) >= completions:
        raise ValueError(f'too large index: "{text}"')
    return int(text)
