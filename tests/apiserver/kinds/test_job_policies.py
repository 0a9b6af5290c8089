"""Success policies and pod failure policies of Jobs: validation."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apimachinery.objects import Object
from apiserver.kinds.jobpolicies import count_indexes, overlap
from tests.apiserver.kinds.helpers import causes, kind_of, made, update_causes

JOBS = kind_of("batch", "jobs")
TEMPLATE: Object = {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}
EXIT: Object = {
    "action": "FailJob",
    "onExitCodes": {"operator": "In", "values": [1, 2], "containerName": "c"},
}
INDEXED: Object = {"completionMode": "Indexed", "completions": 5}


def job(**spec: Any) -> Object:
    return made(JOBS, spec={"template": copy.deepcopy(TEMPLATE), **copy.deepcopy(spec)})


def found(**spec: Any) -> list[str]:
    return causes(JOBS, job(**spec))


def test_good_policies_are_accepted() -> None:
    condition = {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}
    per_index = {**INDEXED, "backoffLimitPerIndex": 1, "maxFailedIndexes": 2}
    rules = [EXIT, condition, {**EXIT, "action": "FailIndex"}]
    success = {"rules": [{"succeededIndexes": "0,2-3", "succeededCount": 2}]}
    assert found(**per_index, podFailurePolicy={"rules": rules}, successPolicy=success) == []


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"action": "Odd"}, ".action: Unsupported value"),
        ({"action": "FailIndex"}, "requires the backoffLimitPerIndex to be set"),
        ({"onExitCodes": None}, "specifying one of OnExitCodes and OnPodConditions is required"),
        ({"onPodConditions": [{"type": "A", "status": "True"}]}, "specifying both OnExitCodes and"),
        ({"onExitCodes": {"operator": "In", "values": [0]}}, "must not be 0 for the In operator"),
        ({"onExitCodes": {"operator": "In", "values": [2, 1]}}, "must be ordered"),
        ({"onExitCodes": {"operator": "In", "values": [1, 1]}}, "values[1]: Duplicate value: 1"),
        ({"onExitCodes": {"operator": "In", "values": []}}, "at least one value is required"),
        (
            {"onExitCodes": {"operator": "In", "values": [1], "containerName": "x"}},
            "must be one of the container or initContainer names",
        ),
    ],
)
def test_what_is_wrong_with_a_failure_rule(change: Object, text: str) -> None:
    rule = {name: value for name, value in {**EXIT, **change}.items() if value is not None}
    assert any(text in cause for cause in found(podFailurePolicy={"rules": [rule]}))


def test_a_failure_policy_goes_with_never_and_failed() -> None:
    spec = job(podFailurePolicy={"rules": [EXIT]}, podReplacementPolicy="TerminatingOrFailed")
    spec["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure"
    text = "\n".join(causes(JOBS, spec))
    assert 'only "Never" is supported when podFailurePolicy is specified' in text
    assert 'spec.podReplacementPolicy: Unsupported value: "TerminatingOrFailed"' in text


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        ({"backoffLimitPerIndex": 1}, "requires indexed completion mode"),
        ({**INDEXED, "maxFailedIndexes": 1}, "when maxFailedIndexes is specified"),
        ({**INDEXED, "backoffLimitPerIndex": 1, "maxFailedIndexes": 6}, "less than or equal to completions"),
        ({"successPolicy": {"rules": [{"succeededCount": 1}]}}, "requires indexed completion mode"),
        ({**INDEXED, "successPolicy": {"rules": []}}, "at least one rules must be specified"),
        ({**INDEXED, "successPolicy": {"rules": [{}]}}, "at least one of succeededCount or"),
        (
            {**INDEXED, "successPolicy": {"rules": [{"succeededCount": 6}]}},
            "the number of specified completions",
        ),
        (
            {**INDEXED, "successPolicy": {"rules": [{"succeededCount": 3, "succeededIndexes": "0-1"}]}},
            "the number of indexes in the specified succeededIndexes field",
        ),
        ({**INDEXED, "successPolicy": {"rules": [{"succeededIndexes": "5"}]}}, "too large index"),
        ({**INDEXED, "successPolicy": {"rules": [{"succeededIndexes": "a"}]}}, "cannot convert string"),
        ({**INDEXED, "successPolicy": {"rules": [{"succeededCount": -1}]}}, "greater than or equal to 0"),
        ({**INDEXED, "successPolicy": {"rules": [{"succeededIndexes": "٣"}]}}, "cannot convert string"),
        ({**INDEXED, "successPolicy": {"rules": [{"succeededIndexes": "0-1-2"}]}}, "at most two parts"),
        ({**INDEXED, "successPolicy": {"rules": [{"succeededIndexes": "0," * 40_000}]}}, "Too long"),
        ({"managedBy": "x.io/a b"}, 'Invalid value: "a b": Invalid path (regex used'),
        ({"managedBy": "X.io/a"}, 'Invalid value: "X.io": a lowercase RFC 1123 subdomain'),
        ({"managedBy": "x.io/"}, "must be a domain-prefixed path"),
        ({"managedBy": "/a"}, "must be a domain-prefixed path"),
        ({"managedBy": "someone"}, "must be a domain-prefixed path"),
    ],
)
def test_what_is_wrong_with_limits_and_success(spec: Object, text: str) -> None:
    assert any(text in cause for cause in found(**spec))


def test_policies_do_not_change() -> None:
    old = job(**INDEXED, successPolicy={"rules": [{"succeededCount": 1}]})
    new = job(**INDEXED, successPolicy={"rules": [{"succeededCount": 2}]})
    assert any(
        cause.startswith("spec.successPolicy: Invalid value") for cause in update_causes(JOBS, new, old)
    )


@given(st.sets(st.integers(0, 99), min_size=1))
def test_indexes_are_counted(chosen: set[int]) -> None:
    """The number is the same for a list of single indexes and for one with ranges."""
    ordered, runs = sorted(chosen), list[list[int]]()
    for index in ordered:
        if runs and index == runs[-1][-1] + 1:
            runs[-1].append(index)
        else:
            runs.append([index])
    assert count_indexes(",".join(str(index) for index in ordered), 100) == len(chosen)
    spelled = ",".join(str(run[0]) if len(run) == 1 else f"{run[0]}-{run[-1]}" for run in runs)
    assert count_indexes(spelled, 100) == len(chosen)


def succeeding(times: int = 1, **rule: Any) -> Object:
    return {**INDEXED, "successPolicy": {"rules": [rule] * times}}


def failing(times: int = 1, **rule: Any) -> Object:
    return {"podFailurePolicy": {"rules": [{"action": "Count", **rule}] * times}}


BOUNDS = {
    "successful pods": (5, lambda n: succeeding(succeededCount=n)),
    "successful pods of listed indexes": (2, lambda n: succeeding(succeededCount=n, succeededIndexes="1,3")),
    "the last index": (4, lambda n: succeeding(succeededIndexes=f"0-{n}")),
    "the start of an interval": (2, lambda n: succeeding(succeededIndexes=f"{n}-3")),
    "the end before the next interval": (2, lambda n: succeeding(succeededIndexes=f"0-{n},3")),
    "success rules": (20, lambda n: succeeding(n, succeededCount=0)),
    "failure rules": (20, lambda n: failing(n, **EXIT)),
    "conditions": (20, lambda n: failing(onPodConditions=[{"type": "A"}] * n)),
    "exit codes": (255, lambda n: failing(onExitCodes={"operator": "NotIn", "values": list(range(n))})),
    "failed indexes": (5, lambda n: {**INDEXED, "backoffLimitPerIndex": 0, "maxFailedIndexes": n}),
    "the name of a controller": (63, lambda n: {"managedBy": "x.io/".ljust(n, "a")}),
}


@pytest.mark.parametrize(("most", "build"), BOUNDS.values(), ids=BOUNDS)
def test_upper_bounds(most: int, build: Callable[[int], Object]) -> None:
    assert found(**build(most)) == []
    assert len(found(**build(most + 1))) == 1


@pytest.mark.parametrize(
    ("one", "other", "first"),
    [("0-2", "3-4", None), ("0-2", "2-4", 2), ("0-4", "1,3", 1), ("x,3", "3", 3), ("", "0", None)],
)
def test_the_first_common_index(one: str, other: str, first: int | None) -> None:
    assert overlap(one, other, 5) == overlap(other, one, 5) == first


def test_indexes_that_alternate_are_compared_in_one_pass() -> None:
    even, odd = (",".join(map(str, range(first, 100_000, 2))) for first in (0, 1))
    assert overlap(even, odd, 100_000) is None
    assert overlap(f"{even},99999", odd, 100_000) == 99_999
