"""The resources of a pod against those of its containers; huge pages and resource claims."""

from __future__ import annotations

import copy

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import accepted, wrong
from tests.apiserver.kinds.podparts import POD, container, pod

PAGES = "hugepages-2Mi"
CLAIM = {"name": "a", "resourceClaimName": "x"}


def cpu(request: str, limit: str) -> Object:
    return {"requests": {"cpu": request}, "limits": {"cpu": limit}}


def pages(amount: str, name: str = PAGES) -> Object:
    return {part: {"cpu": "0", name: amount} for part in ("requests", "limits")}


@pytest.mark.parametrize(
    ("of_pod", "of_each", "expected"),
    [
        (cpu("2", "3"), cpu("1", "3"), []),
        (cpu("1999m", "3"), cpu("1", "3"), ["requests[cpu] Invalid"]),
        (cpu("2", "2"), cpu("1", "3"), [f"containers[{at}][cpu].limits Invalid" for at in (0, 1)]),
        (pages("4Mi"), pages("2Mi"), []),
        ({"requests": {"cpu": "1"}}, pages("2Mi"), []),
        ({"requests": {"cpu": "1", PAGES: "4Mi"}}, pages("2Mi"), []),
        ({"requests": {"cpu": "1", PAGES: "4Mi"}}, {}, ["limits Required"]),
        (pages("2Mi"), pages("2Mi"), [f"limits[{PAGES}] Invalid", f"requests[{PAGES}] Invalid"]),
        (cpu("1", "1"), {"limits": {"ephemeral-storage": "1"}}, []),
        ({"requests": {"ephemeral-storage": "1"}}, {}, ["requests[ephemeral-storage] NotSupported"]),
        ({"requests": {"odd": "1"}}, {}, ["requests[odd] Invalid"]),
        ({"claims": [{"name": "a"}]}, {}, ["claims Forbidden", "claims[0] NotFound"]),
    ],
)
def test_two_containers_fit_into_their_pod(of_pod: Object, of_each: Object, expected: list[str]) -> None:
    given = pod(*(container(name=name, resources=of_each) for name in "ab"), resources=of_pod)
    assert wrong(POD, given) == [f"spec.resources.{text}" for text in expected]


@pytest.mark.parametrize("size", ["4Mi", "0", "500m", "odd"])
def test_huge_pages_are_whole(size: str) -> None:
    found = wrong(POD, pod(container(resources=pages("6Mi", f"hugepages-{size}"))))
    assert f"spec.containers[0].resources.limits[hugepages-{size}] Invalid" in found


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        (["x", "y"], []),
        (["x", "x"], ["[1] Duplicate"]),
        (["", "x"], ["[1] Duplicate"]),
        (["x", ""], ["[1] Duplicate"]),
        (["X"], ["[0].request Invalid"]),
    ],
)
def test_a_container_uses_each_request_of_a_claim_once(requests: list[str], expected: list[str]) -> None:
    used = [{"name": "a", "request": request} for request in requests]
    found = wrong(POD, pod(container(resources={"claims": used}), resourceClaims=[CLAIM]))
    assert found == [f"spec.containers[0].resources.claims{text}" for text in expected]


@pytest.mark.parametrize(
    ("claims", "expected"),
    [
        ([CLAIM, CLAIM], "[1].name Duplicate"),
        ([CLAIM | {"name": ""}], "[0].name Required"),
        ([CLAIM | {"name": "a.b"}], "[0].name Invalid"),
        ([CLAIM | {"resourceClaimName": "X"}], "[0].resourceClaimName Invalid"),
        ([CLAIM | {"resourceClaimTemplateName": "x"}], "[0] Invalid"),
        ([{"name": "a"}], "[0] Invalid"),
    ],
)
def test_a_claim_has_a_name_and_one_source(claims: list[Object], expected: str) -> None:
    assert wrong(POD, pod(resourceClaims=claims)) == [f"spec.resourceClaims{expected}"]


def only(part: str, amount: str) -> Object:
    return {part: {"cpu": amount}}


@pytest.mark.parametrize(
    ("of_pod", "of_containers", "expected"),
    [
        (only("limits", "4"), [{}], cpu("4", "4")),
        (only("limits", "4"), [only("requests", "1"), {}], cpu("1", "4")),
        (only("requests", "2"), [cpu("1", "2"), cpu("1", "3")], cpu("2", "5")),
        (only("requests", "9"), [cpu("1", "2"), cpu("1", "3")], cpu("9", "9")),
        (only("requests", "2"), [cpu("1", "2"), {}], only("requests", "2")),
        (only("requests", "2"), [{"requests": {"memory": "1"}}], {"requests": {"cpu": "2", "memory": "1"}}),
        ({}, [cpu("1", "2")], {}),
    ],
)
def test_defaults_of_the_pod(of_pod: Object, of_containers: list[Object], expected: Object) -> None:
    containers = (container(name=f"c{at}", resources=each) for at, each in enumerate(of_containers))
    given = pod(*containers, resources=of_pod)
    assert wrong(POD, given) == []
    assert accepted(POD, given)["spec"]["resources"] == expected


@pytest.mark.parametrize("subresource", ["", "resize"])
def test_an_update_without_the_resources_of_the_pod_keeps_them(subresource: str) -> None:
    old = accepted(POD, pod(container(), resources=cpu("1", "2")))
    new = copy.deepcopy(old)
    del new["spec"]["resources"]
    POD.strategy.rules_for(subresource).prepare(new, old)
    assert new["spec"] == old["spec"]
