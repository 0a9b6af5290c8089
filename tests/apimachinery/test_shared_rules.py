"""The rules that several daemons must agree on: total requests, QoS, node affinity and tolerations."""

from __future__ import annotations

import pytest

from apimachinery import nodeaffinity, podresources, qos, quantity, quota
from apimachinery.objects import Object
from apimachinery.podresources import format_amounts
from apimachinery.tolerations import tolerates

BOTH = {"cpu": "1", "memory": "1Gi"}


def sized(cpu: str, **more: object) -> Object:
    return {"name": "a", "resources": {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}, **more}


def sidecar(cpu: str) -> Object:
    return sized(cpu, restartPolicy="Always")


@pytest.mark.parametrize(
    ("spec", "requested", "limited"),
    [
        ({"containers": [sized("1"), sized("2")]}, "3", "3"),
        ({"initContainers": [sidecar("1"), sized("5")], "containers": [sized("2")]}, "6", "6"),
        ({"initContainers": [sized("5"), sidecar("1")], "containers": [sized("2")]}, "5", "5"),
        ({"initContainers": [sized("1"), sidecar("1")], "containers": [sized("2")]}, "3", "3"),
        ({"containers": [sized("1")], "resources": {"requests": {"cpu": "4"}}}, "4", "1"),
        ({"containers": [sized("1")], "overhead": {"cpu": "1"}}, "2", "2"),
        ({"containers": [sized("0")], "overhead": {"cpu": "1"}}, "1", "0"),
        ({"containers": [{}], "overhead": {"cpu": "1"}}, "1", None),
    ],
)
def test_the_totals_of_a_pod(spec: Object, requested: str, limited: str | None) -> None:
    assert format_amounts(podresources.pod_requests(spec)) == {"cpu": requested}
    assert format_amounts(podresources.pod_limits(spec)).get("cpu") == limited


def test_a_default_replaces_a_missing_request_but_not_a_zero() -> None:
    spec = {"containers": [{}, {}, sized("0")]}
    total = podresources.pod_requests(spec, defaults={"cpu": quantity.parse("100m")})
    assert format_amounts(total) == {"cpu": "200m"}


INFEASIBLE = [{"type": "PodResizePending", "reason": "Infeasible"}]


@pytest.mark.parametrize(
    ("spec", "status", "held"),
    [
        ({"containers": [sized("1")]}, {"containerStatuses": [sized("2")]}, "2"),
        ({"containers": [sized("3")]}, {"containerStatuses": [sized("2")]}, "3"),
        ({"containers": [sized("3")]}, {"containerStatuses": [sized("2")], "conditions": INFEASIBLE}, "2"),
        (
            {"containers": [sized("1")]},
            {"containerStatuses": [sized("2", allocatedResources={"cpu": "4"})]},
            "4",
        ),
        (
            {"containers": [sized("2")]},
            {"containerStatuses": [sized("2", allocatedResources={"cpu": "4"})]},
            "4",
        ),
        (
            {"containers": [sized("2")]},
            {"containerStatuses": [sized("2", allocatedResources={"cpu": "2"})]},
            "2",
        ),
        ({"initContainers": [sidecar("1")]}, {"initContainerStatuses": [sized("2")]}, "2"),
        ({"initContainers": [sized("1")]}, {"initContainerStatuses": [sized("2")]}, "2"),
        (
            {"containers": [sized("1"), sized("3") | {"name": "other"}]},
            {"containerStatuses": [sized("3"), sized("1") | {"name": "other"}]},
            "4",
        ),
        (sized("1"), sized("2", allocatedResources=BOTH), "2"),
    ],
)
def test_what_a_pod_holds_during_a_resize(spec: Object, status: Object, held: str) -> None:
    as_held = podresources.spec_as_held({"spec": spec, "status": status})
    assert format_amounts(podresources.pod_requests(as_held)) == {"cpu": held}


def test_empty_resources_of_the_pod_do_not_change_its_class() -> None:
    spec = {"containers": [{"resources": {"requests": BOTH, "limits": BOTH}}]}
    assert qos.qos_class({"spec": spec}) == "Guaranteed"
    pod = {"spec": {**spec, "resources": {}}}
    assert qos.qos_class(pod) == "Guaranteed"
    assert not quota.in_scope({"spec": {"scopes": ["BestEffort"]}}, pod)
    assert qos.compute_qos_class(pod, ignores_empty=False) == "BestEffort"


def test_the_stored_class_wins() -> None:
    pod = {"spec": {"containers": [{}]}, "status": {"qosClass": "Burstable"}}
    assert (qos.qos_class(pod), qos.compute_qos_class(pod)) == ("Burstable", "BestEffort")


def on_label(operator: str, *values: str) -> Object:
    return {"matchExpressions": [{"key": "k", "operator": operator, "values": list(values)}]}


def on_name(operator: str, *values: str) -> Object:
    return {"matchFields": [{"key": "metadata.name", "operator": operator, "values": list(values)}]}


@pytest.mark.parametrize(
    ("terms", "label", "name", "matches"),
    [
        ([on_label("Gt", "20")], "22", "n", True),
        ([on_label("Gt", "20")], "22_04", "n", False),  # Python's int() would read 2204
        ([on_label("Gt", "2_0")], "22", "n", False),
        ([on_label("Gt", "20")], str(2**63), "n", False),
        ([on_label("Gt", "-1")], "22", "n", False),  # no label can have this value
        ([on_label("NotIn", "not a value")], "a", "n", False),
        ([on_label("NotIn")], "a", "n", False),
        ([on_label("Like", "a"), on_label("Exists")], "a", "n", True),
        ([], "a", "n", False),
        ([{"matchExpressions": []}], "a", "n", False),
        ([on_name("In", "n")], "a", "n", True),
        ([on_name("NotIn", "n")], "a", "n", False),
        ([on_name("In", "n", "m")], "a", "n", False),
        ([on_name("In", "m")], "a", "", True),
        ([on_name("In", "n") | on_label("DoesNotExist")], "a", "n", False),
    ],
)
def test_node_selectors(terms: list[Object], label: str, name: str, matches: bool) -> None:
    assert nodeaffinity.selector_matches_node({"nodeSelectorTerms": terms}, {"k": label}, name) is matches


@pytest.mark.parametrize(
    ("operator", "covers"), [("", True), ("Equal", True), ("Exists", True), ("Gt", False)]
)
def test_the_operators_of_a_toleration(operator: str, covers: bool) -> None:
    assert tolerates({"key": "k", "operator": operator, "value": "1"}, {"key": "k", "value": "1"}) is covers
