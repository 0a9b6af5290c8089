"""Affinity, topology spread and tolerations of pods, and how an update may change them."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.kinds.pod.placement import PREFERRED, REQUIRED
from apimachinery.objects import Object
from tests.apiserver.kinds.podparts import affine, container, node_term, pod, pod_term
from tests.apiserver.kinds.writes import refused, with_metadata, write

TERMS = f"spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms"


def expression(key: str, operator: str, *values: str) -> Object:
    return {"key": key, "operator": operator, "values": list(values)}


@pytest.mark.parametrize(
    ("name", "given", "expected"),
    [
        ("matchExpressions", expression("a", "Gt", "1", "2"), "values Required"),
        ("matchExpressions", expression("a", "In", "b", "c d"), "values[1] Invalid"),
        ("matchFields", expression("metadata.name", "NotIn", "n"), ""),
        ("matchFields", expression("metadata.name", "In", "m", "n"), "values Required"),
        ("matchFields", expression("metadata.name", "In", "N"), "values[0] Invalid"),
        ("matchFields", expression("metadata.name", "Exists"), "operator Invalid"),
    ],
)
def test_required_nodes(name: str, given: Object, expected: str) -> None:
    assert refused(node_term(**{name: [given]}), below=f"{TERMS}[0].{name}[0]") == expected


@pytest.mark.parametrize(("weight", "expected"), [(0, "Invalid"), (1, ""), (100, "")])
def test_a_preferred_term_needs_a_weight_but_no_valid_label_value(weight: int, expected: str) -> None:
    term = {"weight": weight, "preference": {"matchExpressions": [expression("a", "In", "c d")]}}
    given = affine(nodeAffinity={PREFERRED: [term]})
    assert refused(given, below=f"spec.affinity.nodeAffinity.{PREFERRED}[0].weight") == expected


@pytest.mark.parametrize(
    ("selector", "keys", "expected"),
    [
        (None, {"matchLabelKeys": ["a"]}, "matchLabelKeys Forbidden"),
        ({}, {"matchLabelKeys": ["b"], "mismatchLabelKeys": ["b"]}, "matchLabelKeys[0] Invalid"),
        ({"matchLabels": {"a": "2"}}, {"matchLabelKeys": ["b", "a"]}, "[1] Invalid"),
        ({"matchLabels": {"a": "2"}}, {"mismatchLabelKeys": ["a"]}, ""),
    ],
)
def test_label_keys(selector: Object | None, keys: Object, expected: str) -> None:
    given = with_metadata(pod_term(topologyKey="zone", labelSelector=selector, **keys), labels={"a": "1"})
    assert refused(given, below=f"spec.affinity.podAffinity.{REQUIRED}[0]") == expected


def test_label_keys_add_the_labels_of_the_pod_to_the_selector() -> None:
    given = pod_term(topologyKey="zone", labelSelector={}, matchLabelKeys=["a", "c"], mismatchLabelKeys=["b"])
    stored, invalid = write(with_metadata(given, labels={"a": "1", "b": "2"}))
    selector = stored["spec"]["affinity"]["podAffinity"][REQUIRED][0]["labelSelector"]
    assert selector == {"matchExpressions": [expression("a", "In", "1"), expression("b", "NotIn", "2")]}
    assert invalid == []


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        ({}, "[0].{topologyKey, whenUnsatisfiable} Duplicate"),
        ({"whenUnsatisfiable": "ScheduleAnyway"}, ""),
        ({"topologyKey": "rack", "minDomains": 1, "nodeTaintsPolicy": "Honor"}, ""),
        ({"topologyKey": "rack", "minDomains": 0}, "[1].minDomains Invalid"),
        ({"topologyKey": "rack", "nodeTaintsPolicy": ""}, "[1].nodeTaintsPolicy NotSupported"),
    ],
)
def test_two_spread_constraints(second: Object, expected: str) -> None:
    first = {"topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    given = pod(topologySpreadConstraints=[first, first | second])
    assert refused(given, below="spec.topologySpreadConstraints") == expected


def gated(*terms: Object, **spec: Any) -> Object:
    if terms:
        spec["affinity"] = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": list(terms)}}}
    return pod(schedulingGates=[{"name": "g"}], **spec)


def labelled(*keys: str) -> Object:
    return {"matchExpressions": [expression(key, "Exists") for key in keys]}


def tolerating(**seconds: int) -> Object:
    return pod(
        tolerations=[
            {"key": key, "effect": "NoExecute", "tolerationSeconds": seconds[key]} for key in seconds
        ]
    )


NAMED = {"matchFields": [expression("metadata.name", "In", "n")]}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (gated(), gated(labelled("a"), NAMED), ""),
        (gated(labelled("a")), gated(labelled("a", "b")), ""),
        (gated(labelled("a")), gated(labelled("b", "a")), "[0] Invalid"),
        (gated(NAMED), gated(labelled("a") | NAMED), ""),
        (gated(NAMED), gated(labelled("a")), "[0] Invalid"),
        (gated(NAMED), gated(NAMED, labelled("a")), "Invalid"),
        (gated({}), gated(NAMED), "[0] Invalid"),
        (gated({}), gated(labelled("a")), "[0] Invalid"),
        (gated(nodeSelector={"a": "1"}), gated(nodeSelector={"a": "2"}), "spec.nodeSelector Invalid"),
        (gated(), gated(affinity={"podAffinity": {REQUIRED: [{"topologyKey": "a"}]}}), "spec Forbidden"),
        (gated(), gated(hostname="h"), "spec Forbidden"),
        (pod(), node_term(**NAMED), "spec Forbidden"),
        (pod(nodeSelector={"a": "1"}), pod(), "spec Forbidden"),
        (tolerating(a=1, b=2), tolerating(b=0, a=9), ""),
        (tolerating(a=1, b=2), tolerating(a=1), "spec.tolerations Forbidden"),
        (pod(), pod(activeDeadlineSeconds=2**31 - 1), ""),
        (pod(activeDeadlineSeconds=1), pod(container(image="j"), activeDeadlineSeconds=1), ""),
        (pod(terminationGracePeriodSeconds=0), pod(terminationGracePeriodSeconds=1), "spec Forbidden"),
    ],
)
def test_updates(old: Object, new: Object, expected: str) -> None:
    assert refused(new, old, below=TERMS) == expected
