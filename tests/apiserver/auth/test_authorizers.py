"""Several authorizers in a row, and the references that let a node read an object."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from apimachinery.objects import Object
from apiserver.auth import references
from apiserver.auth.authorize import Attributes, Decision, Failure, Union, refusal
from apiserver.request.user import MASTERS, User

Result = tuple[Decision, str]

ALLOWS, DENIES = (Decision.ALLOW, "yes"), (Decision.DENY, "no")
SILENT, UNSURE = (Decision.NO_OPINION, ""), (Decision.NO_OPINION, "unsure")
FAILS = Decision.NO_OPINION, Failure("down")
REQUEST = Attributes(User("alice"), "get", path="/metrics")


def union(results: list[Result]) -> Union:
    return Union(
        {
            name: Mock(authorize=Mock(return_value=result))
            for name, result in zip("abc", results, strict=False)
        }
    )


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ([ALLOWS, DENIES], ALLOWS),
        ([UNSURE, DENIES, ALLOWS], DENIES),
        ([FAILS, ALLOWS], ALLOWS),
        ([FAILS, DENIES], DENIES),
        ([UNSURE, SILENT, UNSURE], (Decision.NO_OPINION, "a: unsure\nc: unsure")),
    ],
)
def test_the_first_opinion_decides(results: list[Result], expected: Result) -> None:
    assert union(results).authorize(REQUEST) == expected


def test_no_authorizer_can_deny_system_masters() -> None:
    assert union([DENIES]).allows(Attributes(User("alice", (MASTERS,)), "get", path="/"))
    assert not union([DENIES]).allows(Attributes(User(MASTERS), "get", path="/"))


@pytest.mark.parametrize(
    ("results", "code", "ending"),
    [
        ([SILENT], 403, 'forbidden: User "alice" cannot get path "/metrics"'),
        ([UNSURE], 403, 'path "/metrics": a: unsure'),
        ([UNSURE, FAILS, UNSURE], 500, ": down"),
    ],
)
def test_the_response_if_no_authorizer_has_an_opinion(results: list[Result], code: int, ending: str) -> None:
    error = refusal(REQUEST, union(results).authorize(REQUEST)[1])
    assert error.code == code and error.status["message"].endswith(ending)


def test_a_refusal_names_the_subresource_and_the_cluster_scope() -> None:
    error = refusal(Attributes(User("alice"), "get", resource="nodes", name="n", subresource="proxy"))
    assert error.status["message"] == (
        'nodes "n" is forbidden: User "alice" cannot get resource "nodes/proxy" in API group "" '
        "at the cluster scope"
    )


def names_in(spec: Object, wanted: str) -> list[str]:
    pod = {"metadata": {"namespace": "ns", "name": "pod"}, "spec": spec}
    return sorted(name for resource, _, name in references.of_pod(pod) if resource == wanted)


@pytest.mark.parametrize("field", ["containers", "initContainers", "ephemeralContainers"])
@pytest.mark.parametrize(("source", "resource"), [("secret", "secrets"), ("configMap", "configmaps")])
def test_a_pod_names_the_sources_of_all_its_containers(field: str, source: str, resource: str) -> None:
    containers = [
        {"envFrom": [{f"{source}Ref": {"name": "a"}}]},
        {"env": [{"value": "plain"}, {"valueFrom": {f"{source}KeyRef": {"name": "b"}}}]},
    ]
    volumes = [{"projected": {"sources": [{"downwardAPI": {}}, {source: {"name": "c"}}]}}]
    assert names_in({field: containers, "volumes": volumes}, resource) == ["a", "b", "c"]


def test_the_claim_of_an_ephemeral_volume_is_named_after_the_pod() -> None:
    volumes = [{"name": "scratch", "ephemeral": {}}, {"name": "empty", "emptyDir": {}}]
    assert names_in({"volumes": volumes}, "persistentvolumeclaims") == ["pod-scratch"]
