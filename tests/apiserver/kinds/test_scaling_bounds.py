"""The numbers in the spec and the status of workloads, and in HorizontalPodAutoscalers."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import kind_of, made, warned
from tests.apiserver.kinds.podparts import container, pod
from tests.apiserver.kinds.writes import refused, write

SCALER = kind_of("autoscaling", "horizontalpodautoscalers", "v2")


def workload(resource: str, **spec: Any) -> Object:
    selector = {"matchExpressions": [{"key": "a", "operator": "Exists"}]}
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod()["spec"]}
    return made(kind_of("apps", resource), spec={"selector": selector, "template": template, **spec})


@pytest.mark.parametrize(
    ("resource", "numbers", "expected"),
    [
        ("deployments", {"maxUnavailable": 0, "maxSurge": "200%"}, ""),
        ("deployments", {"maxUnavailable": "100%", "maxSurge": 0}, ""),
        ("deployments", {"maxUnavailable": "0%", "maxSurge": "0%"}, "maxUnavailable Invalid"),
        ("deployments", {"maxSurge": "10"}, "maxSurge Invalid"),
        ("daemonsets", {"maxUnavailable": 0, "maxSurge": 101}, ""),
        ("daemonsets", {"maxUnavailable": 0, "maxSurge": "101%"}, "maxSurge Invalid"),
        ("statefulsets", {"maxUnavailable": 1}, ""),
        ("statefulsets", {"maxUnavailable": 0}, "maxUnavailable Invalid"),
    ],
)
def test_rolling_updates(resource: str, numbers: Object, expected: str) -> None:
    name = "strategy" if resource == "deployments" else "updateStrategy"
    given = workload(resource, **{name: {"rollingUpdate": numbers}})
    assert refused(given, below=f"spec.{name}.rollingUpdate") == expected


@pytest.mark.parametrize(
    ("resource", "name"),
    [
        ("daemonsets", "OnDelete"),
        ("statefulsets", "RollingUpdate"),
    ],
)
def test_strategies_that_get_no_numbers(resource: str, name: str) -> None:
    stored, invalid = write(workload(resource, updateStrategy={"type": name}))
    assert (stored["spec"]["updateStrategy"], invalid) == ({"type": name}, [])


@pytest.mark.parametrize(
    ("resource", "old", "new", "expected"),
    [
        ("daemonsets", {"collisionCount": 1}, {"collisionCount": 1}, ""),
        ("daemonsets", {"collisionCount": 1}, {"collisionCount": 0}, "collisionCount Invalid"),
        ("deployments", {"collisionCount": 0}, {}, "collisionCount Invalid"),
    ],
)
def test_collisions_are_never_forgotten(resource: str, old: Object, new: Object, expected: str) -> None:
    given = workload(resource)
    assert refused(given | {"status": new}, given | {"status": old}, below="status", status=True) == expected


def scaler(**spec: Any) -> Object:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
    return made(SCALER, spec={"scaleTargetRef": target, "maxReplicas": 1, **spec})


def policy(seconds: int) -> Object:
    return {"policies": [{"type": "Pods", "value": 1, "periodSeconds": seconds}]}


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ({"stabilizationWindowSeconds": -1}, "stabilizationWindowSeconds Invalid"),
        ({"stabilizationWindowSeconds": 0, "tolerance": "0"}, ""),
        ({"stabilizationWindowSeconds": 3600}, ""),
        (policy(1800), ""),
        (policy(1801), "policies[0].periodSeconds Invalid"),
    ],
)
def test_scaling_rules(rules: Object, expected: str) -> None:
    assert refused(scaler(behavior={"scaleDown": rules}), below="spec.behavior.scaleDown") == expected


BOTH = {"metric": {"name": "m"}, "target": {"type": "Value", "value": "1m", "averageValue": "1m"}}
CPU = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 1}}


@pytest.mark.parametrize(
    ("kind", "sources", "expected"),
    [
        (
            "Object",
            {"object": BOTH | {"describedObject": {"apiVersion": "v1", "kind": "Pod", "name": "p"}}},
            "",
        ),
        ("External", {"external": BOTH}, "external.target.value Forbidden"),
        (
            "External",
            {"external": BOTH | {"target": {"type": "Value", "value": "0"}}},
            "external.target.value Invalid",
        ),
        (
            "Pods",
            {"pods": {"target": CPU["target"]}},
            "pods.metric.name Required, pods.target.averageValue Required",
        ),
        ("Pods", {"pods": BOTH, "resource": CPU}, "resource Forbidden"),
        ("Pods", {"resource": CPU}, "pods Required"),
        ("ContainerResource", {"containerResource": CPU}, "containerResource.container Required"),
        (
            "ContainerResource",
            {"containerResource": CPU | {"name": "", "container": "c"}},
            "containerResource.name Required",
        ),
    ],
)
def test_metrics(kind: str, sources: Object, expected: str) -> None:
    assert refused(scaler(metrics=[{"type": kind, **sources}]), below="spec.metrics[0]") == expected


@pytest.mark.parametrize(
    ("host_port", "expected"),
    [
        (0, ""),
        (80, ""),
        (81, "hostPort Invalid"),
    ],
)
def test_a_template_on_the_host_network_may_leave_out_the_host_port(host_port: int, expected: str) -> None:
    given, port = workload("daemonsets"), {"containerPort": 80, "hostPort": host_port}
    given["spec"]["template"]["spec"] = pod(container(ports=[port]), hostNetwork=True)["spec"]
    assert refused(given, below="spec.template.spec.containers[0].ports[0]") == expected


@pytest.mark.parametrize(
    ("limit", "warnings"),
    [
        (-1, 1),
        (0, 0),
    ],
)
def test_a_negative_history_limit_gets_a_warning(limit: int, warnings: int) -> None:
    found = warned(kind_of("apps", "statefulsets"), workload("statefulsets", revisionHistoryLimit=limit))
    assert [text.partition(":")[0] for text in found] == ["spec.revisionHistoryLimit"] * warnings
