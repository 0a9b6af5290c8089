"""The discovery documents, and the versions of aggregated discovery that clients request."""

from __future__ import annotations

from typing import Any

import pytest

from apiserver.kinds import SCHEME
from apiserver.rest.discovery import Discovery, wants_aggregated

DISCOVERY = Discovery(SCHEME, [], "127.0.0.1:6443")
AGGREGATED = "application/json;g=apidiscovery.k8s.io;v={};as=APIGroupDiscoveryList"


@pytest.mark.parametrize(
    ("accepted", "aggregated"),
    [
        ((AGGREGATED.format("v2"), "application/json"), True),
        ((AGGREGATED.format("v2beta1"), "application/json"), False),
        ((AGGREGATED.format("v2beta1"), AGGREGATED.format("v2")), True),
        (("application/json", AGGREGATED.format("v2")), False),
    ],
)
def test_only_version_2_is_served(accepted: tuple[str, ...], aggregated: bool) -> None:
    assert wants_aggregated(",".join(accepted)) is aggregated


def document(path: str) -> Any:
    root, *names = path.split("/")
    return DISCOVERY.below(root, names)


def test_the_core_group_has_no_name_and_is_listed_apart() -> None:
    (core,) = DISCOVERY.aggregated(core=True)["items"]
    assert "name" not in core["metadata"]
    assert [(each["version"], each["freshness"]) for each in core["versions"]] == [("v1", "Current")]
    others = [group["metadata"]["name"] for group in DISCOVERY.aggregated(core=False)["items"]]
    assert others == [group["name"] for group in document("apis")["groups"]]
    assert document("api/v1")["groupVersion"] == "v1"
    assert "apiVersion" not in document("api/v1")
    assert document("apis/apps/v1")["apiVersion"] == "v1"


@pytest.mark.parametrize("path", ["api/v2", "apis/odd", "apis/apps/v2"])
def test_what_is_not_served_has_no_document(path: str) -> None:
    assert document(path) is None


def test_the_newest_version_is_preferred() -> None:
    assert document("apis/autoscaling")["preferredVersion"]["groupVersion"] == "autoscaling/v2"


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("pods", {"shortNames": ["po"], "categories": ["all"], "storageVersionHash": "xPOwRZ+Yhw8="}),
        ("secrets", {"shortNames": None, "categories": None}),
        ("pods/status", {"kind": "Pod", "version": None}),
        ("pods/proxy", {"kind": "PodProxyOptions", "version": None}),
        ("pods/eviction", {"kind": "Eviction", "group": "policy", "version": "v1"}),
    ],
)
def test_the_entry_of_a_resource(name: str, expected: dict[str, Any]) -> None:
    (entry,) = (each for each in document("api/v1")["resources"] if each["name"] == name)
    assert {key: entry.get(key) for key in expected} == expected
