"""What exploring learns from runs without faults, and how it judges a trial by them."""

from __future__ import annotations

import itertools
import uuid
from typing import Any

import pytest

from hardway.testing.exploring import state
from hardway.testing.exploring.baseline import Baseline, StepRecord
from hardway.testing.exploring.state import Snapshot, State


def snapshot(objects: list[Any], ignore: tuple[str, ...] = (), **known: Any) -> Snapshot:
    return Snapshot(state.items_of({each["metadata"]["name"]: each for each in objects}, ignore), **known)


def steps(*moments: Snapshot | list[Any]) -> list[StepRecord]:
    """A run with these objects after its steps."""
    snapshots = [each if isinstance(each, Snapshot) else snapshot(each) for each in ([], *moments)]
    return [StepRecord(before, after, after) for before, after in itertools.pairwise(snapshots)]


def verdict(*runs: list[StepRecord]) -> str:
    """The findings for the last step of the last run. The others are without faults."""
    *faultless, trial = runs
    return " | ".join(map(str, Baseline(faultless).judge(len(trial) - 1, trial[-1])))


def thing(name: str, metadata: Any = None, **rest: Any) -> dict[str, Any]:
    return {"kind": "Thing", "metadata": {"name": name, **(metadata or {})}, **rest}


def a_run(end: str, second: int) -> Snapshot:
    """The same work, with other names, ids, times and orders."""
    uid, name = str(uuid.uuid4()), f"web-{end}"
    conditions = [
        {"type": each, "at": f"2026-01-01T00:00:0{second}Z"} for each in "AB"[:: 1 - second % 2 * 2]
    ]
    owner = thing(
        "owner",
        {"uid": uid, "resourceVersion": str(second), "generation": second},
        status={"observedGeneration": second, "conditions": conditions, "by": {name: f"made {name}."}},
    )
    others = [
        thing(name, spec={"clusterIP": f"10.0.0.{second}"}),
        thing(f"for-{uid[:8]}"),
        thing(f"{name}-data"),
    ]
    now = 1.8e9 + second
    owner["spec"] = {"at": [now, int(now * 1000), f"at {now}"], "seenResourceVersion": str(second)}
    return snapshot([owner, *others], uids={uid}, generated={name}, time=now)


def test_times_ids_and_generated_names_do_not_count() -> None:
    assert verdict(steps(a_run("bcdfg", 1)), steps(a_run("x2z4q", 2))) == ""
    titles = sorted(State(a_run("bcdfg", 1)).groups)
    assert titles == ["Thing for-<id>", "Thing owner", "Thing web-*", "Thing web-*-data"]


TERMINATING = {"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["a.example/b"]}


@pytest.mark.parametrize(
    ("expected", "found", "said"),
    [
        ([], [thing("a", {"namespace": "n"})], "leak: Thing n/a exists, but should not"),
        ([thing("a-bcdfg")], [thing("a-bcdfg"), thing("a-hjklm")], "duplicate: 2 of Thing a-*, not 1"),
        ([thing("a")], [], "missing: 0 of Thing a, not 1"),
        ([], [thing("a", TERMINATING)], "stuck finalizer: Thing a is held by a.example/b"),
        (
            [thing("a", spec=[1])],
            [thing("a", spec=[1, "x"])],
            'difference: Thing a: spec.1 is "x", not absent',
        ),
        (
            [thing("a", {"generation": 2}, status={"observedGeneration": 2})],
            [thing("a", {"generation": 2}, status={"observedGeneration": 1})],
            'difference: Thing a: status.observedGeneration is "<old>", not "<current>"',
        ),
        (
            [thing("a", data={"b": {"c": 1}})],
            [thing("a", data={"b": {"c": 2}}), {**thing("b"), "kind": "Log"}],
            "",
        ),
    ],
)
def test_a_difference_is_named(expected: list[Any], found: list[Any], said: str) -> None:
    states = (
        snapshot(each, ("Log", "*.data.b"), generated=("a-bcdfg", "a-hjklm")) for each in (expected, found)
    )
    assert verdict(*map(steps, states)) == said


def named(*names: str) -> list[Any]:
    """Objects that repeat their name and its last word."""
    return [thing(name, spec={"host": f"{name}.svc", "id": name.split("-")[-1]}) for name in names]


@pytest.mark.parametrize(
    ("first", "second", "trial", "said"),
    [
        ("web-3fa9c1", "web-77aa01", "web-123456", ""),
        ("web3fa9c1", "web77aa01", "web123456", ""),
        ("web-48211", "web-90417", "web-80", ""),
        ("at-18-31-05", "at-18-31-25", "at-19-00-18", ""),
        ("brave-otter", "calm-heron", "tidy-llama", ""),
        ("web-3fa9c1", "web-77aa01", "web-123456 web-abcdef", "duplicate: 2 of Thing web-*, not 1"),
        ("a-3fa9c1 a-b-3fa9c2", "a-77aa01 a-b-77aa02", "a-123456", "missing: 0 of Thing a-b-*, not 1"),
        ("a-main a-3fa9c1", "a-main a-77aa01", "a-123456", "missing: 0 of Thing a-main, not 1"),
        ("web-3fa9c1", "web-77aa01", "web-123456 db-abcdef", "leak: Thing db-abcdef exists, but should not"),
        ("a-3fa9c1", "a-77aa01 a-77aa02", "a-123456 a-234567 a-345678", ""),
        ("a-3fa9c1", "a-77aa01 a-77aa02", "", "missing: 0 of Thing a-*, not 1"),
    ],
)
def test_random_names_are_matched_and_counted(first: str, second: str, trial: str, said: str) -> None:
    assert verdict(*(steps(named(*names.split())) for names in (first, second, trial))) == said


def test_objects_are_counted_for_each_owner() -> None:
    def run(**owners: str) -> list[StepRecord]:
        references = {name: [{"kind": "Order", "name": owner}] for name, owner in owners.items()}
        return steps([thing(f"w-{name}", {"ownerReferences": each}) for name, each in references.items()])

    assert verdict(run(x1="a", x2="b"), run(x3="b", x4="a"), run(x5="a", x6="a")) == (
        "duplicate: 2 of Thing w-* of Order a, not 1 | missing: 0 of Thing w-* of Order b, not 1"
    )


@pytest.mark.parametrize(
    ("first", "second", "variable", "right", "wrong", "said"),
    [
        ({"k": 1, "n": 1}, {"k": 2, "n": 1}, "data.k", {"k": 3, "n": 1}, {"k": 3, "n": 2}, "n is 2, not 1"),
        ({"k": 1}, {"k": 2}, "data.k", {"k": 3}, {}, 'k is absent, not "<variable>"'),
        ({"k": 1}, {}, "data.k", {}, {"n": 1}, "n is 1, not absent"),
        ([1, 2, 3], [2, 1, 3], "the order of data", [3, 2, 1], [3, 2, 4], "0 is 4, not 1"),
        (
            {"x": 1, "n": 1},
            {"y": 1, "n": 1},
            "the keys of data",
            {"z": 1, "n": 1},
            {"z": 1},
            "n is absent, not 1",
        ),
    ],
)
def test_what_varies_is_learned(
    first: Any, second: Any, variable: str, right: Any, wrong: Any, said: str
) -> None:
    *faultless, passing, failing = (steps([thing("a", data=each)]) for each in (first, second, right, wrong))
    assert Baseline(faultless).variables() == [f"Thing a: {variable}"]
    assert verdict(*faultless, passing) == ""
    assert verdict(*faultless, failing) == f"difference: Thing a: data.{said}"


def test_a_long_value_shows_the_part_that_differs() -> None:
    said = verdict(*(steps([thing("a", data="-" * 500 + word + "-" * 500)]) for word in ("old", "new")))
    assert said.replace("-", "") == "difference: Thing a: data is ...new..., not ...old..."


def secret(number: int, **changes: Any) -> dict[str, Any]:
    """Its uid and its random values are those of the run with this number."""
    times = {"synced": f"2026-01-01T00:00:0{number}Z", "seen": f"Thu Jan  1 00:00:0{number} 2026"}
    spec = {"restarted": times["synced"], "nodePort": number}
    metadata = {"uid": str(uuid.UUID(int=number))}
    return thing("a", metadata, data={"key": number}, spec=spec, status=times) | changes


@pytest.mark.parametrize(
    ("part", "said"),
    [
        ("metadata", "replaced: Thing a was deleted and created again, but should stay"),
        ("data", "overwritten: Thing a: data.key is 9, not 3"),
        (
            "spec",
            "overwritten: Thing a: spec.nodePort is 9, not 3; "
            'spec.restarted is "2026-01-01T00:00:09Z", not "2026-01-01T00:00:03Z"',
        ),
        ("status", ""),
    ],
)
def test_what_stays_without_faults_must_stay(part: str, said: str) -> None:
    def run(number: int, new: int) -> list[StepRecord]:
        return steps([secret(number)], [secret(number, **{part: secret(new)[part]})])

    def while_idle(records: list[StepRecord]) -> list[StepRecord]:
        return [StepRecord(records[0].before, records[0].after, records[1].after)]

    assert verdict(run(1, 1), run(2, 2), run(3, 9)) == said
    assert verdict(run(1, 7), run(2, 8), run(3, 9)) == "", "the step itself changes it"
    assert verdict(run(1, 1), run(2, 2), while_idle(run(3, 9))) == said, "a restart changes it"
    by_timer = while_idle(run(2, 8)) + run(8, 8)[1:]
    assert verdict(run(1, 1), by_timer, run(3, 9)) == ""


def test_a_step_may_delete_any_one_of_equal_objects() -> None:
    def run(before: str, after: str) -> list[StepRecord]:
        return steps(*([thing(f"w-{letter}") for letter in each] for each in (before, after)))

    faultless = run("ab", "a"), run("cd", "c")
    assert verdict(*faultless, run("ef", "f")) == ""
    assert verdict(*faultless, run("ef", "g")).startswith("replaced: Thing w-* ")


@pytest.mark.parametrize(
    ("now", "said"),
    [
        (None, "missing"),
        (secret(1, data=2), "difference"),
        (secret(1, metadata=secret(2)["metadata"]), "replaced"),
    ],
)
def test_an_installed_object_that_only_the_trial_touches(now: Any, said: str) -> None:
    initial = state.items_of({"a": secret(1)})
    untouched = Snapshot({}, initial)
    touched = Snapshot(state.items_of({"a": now}) if now else {"a": None}, initial)
    assert verdict(steps(untouched, untouched), steps(untouched, touched)).startswith(said)
