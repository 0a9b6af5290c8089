"""Grades the rolling update exercise. Any step within the limits passes, if the rollout makes progress."""

from __future__ import annotations

import copy
import math
from collections.abc import Iterator
from fractions import Fraction

from apimachinery import objects
from apimachinery.api import Deployment, ReplicaSet, ReplicaSetStatus
from controllers.deployment import rollout
from hardway.labs.exercises.cases import Case, case, combinations, expect, require, sequences

Counts = tuple[int, int]  # the size of a ReplicaSet, and its available pods


def _make_deployment(replicas: int, surge: int | str, unavailable: int | str) -> Deployment:
    return {
        "metadata": {"name": "web"},
        "spec": {
            "replicas": replicas,
            "selector": {},
            "template": {},
            "strategy": {
                "type": "RollingUpdate",
                "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable},
            },
        },
    }


def _make_status(size: int, available: int) -> ReplicaSetStatus:
    """Return a ReplicaSet status whose `replicas` and `readyReplicas` are deliberately too high.

    A correct solution uses neither field.
    """
    pods = max(size, available) + 1
    status: ReplicaSetStatus = {"replicas": pods, "readyReplicas": pods}
    if available:
        status["availableReplicas"] = available
    return status


def _make_sets(counts: list[Counts]) -> list[ReplicaSet]:
    """Build a ReplicaSet for each (size, available) pair: first the new one, then increasingly older ones."""
    return [
        {
            "metadata": {
                "name": f"old-{age}" if age else "new",
                "creationTimestamp": objects.format_time(1000 - age),
            },
            "spec": {"replicas": size, "selector": {}},
            "status": _make_status(size, available),
        }
        for age, (size, available) in enumerate(counts)
    ]


def check_bounds(replicas: int, surge: int | str, unavailable: int | str) -> None:
    """`bounds` gets a Deployment with these values for replicas, maxSurge and maxUnavailable."""

    def pods(limit: int | str) -> Fraction:
        return Fraction(limit) if isinstance(limit, int) else Fraction(int(limit[:-1]) * replicas, 100)

    more, fewer = math.ceil(pods(surge)), math.floor(pods(unavailable))
    rule = "bounds"
    if more == fewer == 0:
        rule, fewer = "never-both-zero", 1
    found = rollout.bounds(_make_deployment(replicas, surge, unavailable))
    expect(rule, "bounds", found, rollout.Bounds(more, min(fewer, replicas)))


def check_recreate(replicas: int) -> None:
    """A Deployment has the strategy Recreate, and an old ReplicaSet of the same size."""
    deployment = _make_deployment(replicas, 0, 0)
    deployment["spec"]["strategy"] = {"type": "Recreate"}
    expect("recreate", "bounds", rollout.bounds(deployment), rollout.Bounds(0, 0))
    expect("recreate", "new_size", rollout.new_size(deployment, None, _make_sets([(replicas, 0)])), replicas)


def check_first_size(replicas: int, surge: int, old_sizes: list[int]) -> None:
    """`new_size` is called before the new ReplicaSet exists."""
    old_sets = _make_sets([(size, size) for size in [0, *old_sizes]])[1:]
    found = rollout.new_size(_make_deployment(replicas, surge, 1), None, old_sets)
    fitting = [size for size in range(replicas + 1) if size + sum(old_sizes) <= replicas + surge]
    expect("first-size", "new_size", found, max(fitting, default=0))


def _take_step(deployment: Deployment, counts: list[Counts]) -> list[int]:
    """Run one rollout step and return the resulting ReplicaSet sizes, with the new ReplicaSet first."""
    new, *old = _make_sets(counts)
    before = copy.deepcopy((deployment, new, old))
    scalings = rollout.compute_rolling(deployment, new, old)
    require("steps", (deployment, new, old) == before, "compute_rolling has changed its arguments")
    sizes = {objects.name(each): objects.replicas(each) for each in [new, *old]}
    for scale in scalings:
        is_valid = scale.before == sizes.get(scale.name) and 0 <= scale.size != scale.before
        require("steps", is_valid, f"{scale}, while the sizes are {sizes}")
        sizes[scale.name] = scale.size
    return list(sizes.values())


def check_step(replicas: int, surge: int, unavailable: int, new: Counts, old: list[Counts]) -> None:
    """`compute_rolling` is called with these ReplicaSets, each as (size, available pods).
    The `replicas` and `readyReplicas` fields of their statuses are higher than these numbers.
    """
    new_after, *old_after = _take_step(_make_deployment(replicas, surge, unavailable), [new, *old])
    new_before, new_available = new
    old_before = [size for size, _ in old]
    result = f"after your step, the new set has size {new_after}, and the old ones have {old_after}"
    require("direction", min(new_before, replicas) <= new_after <= replicas, result)
    require("direction", all(a <= b for a, b in zip(old_after, old_before, strict=True)), result)
    require("max-surge", new_after <= new_before or new_after + sum(old_before) <= replicas + surge, result)

    minimum = replicas - unavailable
    serving_before = sum(min(counts) for counts in old)
    serving_after = sum(min(size, available) for size, (_, available) in zip(old_after, old, strict=True))
    if serving_after < serving_before:
        require("max-unavailable", new_available + serving_after >= minimum, result)
        require("unavailable-first", sum(old_after) == serving_after, result)
    if old_after != old_before:
        require("keep-old", new_available + sum(old_after) >= minimum, result)

    may_grow = new_before < replicas and new_before + sum(old_before) < replicas + surge
    may_shrink = any(old_before) and new_available + sum(old_before) > minimum
    if may_grow or may_shrink:
        require("progress", (new_after, old_after) != (new_before, old_before), "your step changes nothing")


def _counts(largest: int) -> list[Counts]:
    return [(size, available) for size in range(largest + 1) for available in range(size + 1)]


def plain_cases() -> Iterator[Case]:
    yield from combinations(check_bounds, replicas=[4, 10], surge=[1, "25%"], unavailable=[0, "25%"])
    yield from combinations(check_first_size, replicas=[3], surge=[1, 2], old_sizes=[[], [3]])
    healthy = [[(size, size)] for size in range(4)]
    yield from combinations(
        check_step, replicas=[3], surge=[1], unavailable=[0, 1], new=_counts(3), old=healthy
    )


def edge_cases() -> Iterator[Case]:
    limits = [0, 2, "0%", "10%", "100%"]
    yield from combinations(check_bounds, replicas=[0, 1, 15], surge=limits, unavailable=limits)
    # In floats, 0.28 * 25 is above 7, and 0.58 * 50 is below 29. With 28 and 58 replicas, the factors swap.
    inexact = ["25%", "28%", "50%", "58%", "70%"]
    yield from combinations(check_bounds, replicas=[10, 25, 28, 50, 58], surge=inexact, unavailable=inexact)
    yield case(check_recreate, replicas=4)
    yield from combinations(
        check_first_size, replicas=range(3), surge=range(3), old_sizes=sequences([1, 2], 2)
    )
    old = sequences(_counts(2), 2)
    for replicas, surge, unavailable in ((0, 1, 0), (1, 1, 0), (2, 0, 1), (2, 2, 0), (3, 1, 1)):
        yield from combinations(
            check_step, replicas=[replicas], surge=[surge], unavailable=[unavailable], new=_counts(3), old=old
        )
    # The old ReplicaSet has just been scaled down, and its status still counts the terminating pod.
    yield case(check_step, replicas=2, surge=1, unavailable=0, new=(2, 1), old=[(1, 2)])
    yield case(check_step, replicas=6, surge=2, unavailable=1, new=(3, 1), old=[(5, 6)])
