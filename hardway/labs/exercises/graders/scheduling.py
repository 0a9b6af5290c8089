"""Grades the exercise on the scheduler's filter and score functions."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator
from dataclasses import astuple
from fractions import Fraction

from apimachinery.tolerations import tolerates
from hardway.labs.exercises.cases import Case, as_received, case, combinations, expect, multisets, sequences
from scheduler.columns import Taint
from scheduler.constraints import Toleration
from scheduler.plugins import taint_toleration
from scheduler.podinfo import HostPort

GPU = {"key": "gpu", "value": "big", "effect": "NoSchedule"}
NO_VALUE = {"key": "gpu", "effect": "NoExecute"}
EVERY_ADDRESS = "0.0.0.0"


def check_toleration(rule: str, toleration: dict[str, str], taint: dict[str, str], covers: bool) -> None:
    """`tolerates` is called with this toleration and this taint."""
    expect(rule, "tolerates", bool(tolerates(as_received(toleration), as_received(taint))), covers)


def check_ports(wanted: HostPort, taken: HostPort) -> None:
    """A pod requests the host port `wanted`, and another pod on the node is already using `taken`."""
    same_port = (wanted.protocol, wanted.port) == (taken.protocol, taken.port)
    overlap = len({wanted.ip, taken.ip} - {EVERY_ADDRESS}) < 2
    found = HostPort(*as_received(astuple(wanted))).conflicts(taken)
    expect("host-ports", "conflicts", bool(found), same_port and overlap)


def check_node(tolerated_keys: list[str], taints: list[str]) -> None:
    """A node has taints, each as key:effect with the value x. A pod has one toleration for each key."""
    tolerations = tuple(Toleration(key, "Equal", "x", "") for key in tolerated_keys)
    of_node = tuple(Taint(key, "x", effect) for key, effect in (taint.split(":") for taint in taints))
    effects = [taint.effect for taint in of_node if taint.key not in tolerated_keys]
    soft = effects.count("PreferNoSchedule")
    expect(
        "filter", "may_run_on", bool(taint_toleration.may_run_on(tolerations, of_node)), soft == len(effects)
    )
    expect("count", "count_intolerable", taint_toleration.count_intolerable(tolerations, of_node), soft)


def check_whole_toleration(toleration: Toleration, covers: bool) -> None:
    """`is_tolerated` is called with this toleration and the taint gpu=big:NoSchedule."""
    expect("filter", "is_tolerated", bool(taint_toleration.is_tolerated((toleration,), Taint(**GPU))), covers)


def check_score(count: int, highest_count: int) -> None:
    """`score_of` is called with one node's taint count, and the highest count among all feasible nodes."""
    wanted = math.ceil(100 * (1 - Fraction(count, highest_count or 1)))
    expect("score", "score_of", taint_toleration.score_of(count, highest_count), wanted)


def check_infeasible_score(count: int, highest_count: int) -> None:
    """`score_of` is called with the taint count of an infeasible node. It may return any number."""
    float(taint_toleration.score_of(count, highest_count))


def _toleration(rule: str, covers: bool, taint: dict[str, str], **fields: str) -> Iterator[Case]:
    """Yield two cases for a toleration: with empty fields omitted (the API) and set to "" (the scheduler)."""
    for toleration in (fields, dict.fromkeys(Toleration._fields, "") | fields):
        yield case(check_toleration, rule=rule, toleration=toleration, taint=taint, covers=covers)


def plain_cases() -> Iterator[Case]:
    equal = GPU | {"operator": "Equal"}
    yield from _toleration("operator", True, GPU, **equal)
    yield from _toleration("operator", False, GPU, **equal | {"value": "small"})
    yield from _toleration("key-and-effect", False, GPU, **equal | {"key": "disk"})
    yield from _toleration("key-and-effect", False, GPU, **equal | {"effect": "NoExecute"})
    ports = [HostPort(EVERY_ADDRESS, "TCP", port) for port in (80, 443)]
    yield from combinations(check_ports, wanted=ports, taken=ports)
    taints = sequences(["a:NoSchedule", "a:PreferNoSchedule"], 1)
    yield from combinations(check_node, tolerated_keys=[[], ["a"]], taints=taints)
    yield from combinations(check_score, count=range(3), highest_count=[2])


def edge_cases() -> Iterator[Case]:
    yield from _toleration("key-and-effect", True, GPU, key="gpu", operator="Equal", value="big")
    yield from _toleration("key-and-effect", True, NO_VALUE, operator="Exists")
    yield from _toleration("key-and-effect", False, GPU, operator="Exists", effect="NoExecute")
    yield from _toleration("key-and-effect", False, GPU, key="disk", operator="Exists")
    yield from _toleration("operator", True, GPU, key="gpu", operator="Exists", effect="NoSchedule")
    yield from _toleration("operator", True, GPU, key="gpu", operator="Exists", value="small")
    yield from _toleration("key-and-effect", True, GPU, operator="Equal", value="big")
    yield from _toleration("operator", True, NO_VALUE | {"value": ""}, **NO_VALUE)
    yield from _toleration("operator", True, GPU, **GPU)
    yield from _toleration("operator", True, NO_VALUE, **NO_VALUE)
    yield from _toleration("operator", False, GPU, key="gpu", effect="NoSchedule")
    yield from _toleration("operator", False, GPU, operator="Gt", **GPU)
    addresses = (EVERY_ADDRESS, "10.0.0.1", "10.0.0.12", "10.0.0.0")
    ports = [HostPort(*fields) for fields in itertools.product(addresses, ("TCP", "UDP"), (53, 8080))]
    yield from combinations(check_ports, wanted=ports, taken=ports)
    yield case(check_whole_toleration, toleration=Toleration("", "Exists", "", ""), covers=True)
    yield case(check_whole_toleration, toleration=Toleration("gpu", "Equal", "small", ""), covers=False)
    yield case(check_whole_toleration, toleration=Toleration("gpu", "Exists", "", "NoExecute"), covers=False)
    taints = [f"{key}:{effect}" for key in "ab" for effect in ("NoSchedule", "NoExecute", "PreferNoSchedule")]
    distinct = [chosen for chosen in sequences(taints, 3) if len(set(chosen)) == len(chosen)]
    yield from combinations(check_node, tolerated_keys=multisets("ab", 2), taints=distinct)
    for count, highest_count in multisets(range(8), 2, shortest=2):
        yield case(check_score, count=count, highest_count=highest_count)
    yield case(check_score, count=29, highest_count=50)  # in floats, 29 / 50 * 100 is below 58
    yield case(check_score, count=97, highest_count=97)  # and 100 / 97 * 97 is below 100
    yield case(check_score, count=18, highest_count=25)  # and 7 / 25 * 100 is above 28
    yield from combinations(check_infeasible_score, count=[2], highest_count=[0, 1])
