"""Tables for topology aware hints, and for the EndpointSlices that mirror Endpoints."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import objects as o
from controllers import endpointslicemirroring as mirroring
from controllers import topologyhints
from tests.controllers import make
from tests.controllers.make import changed, deleted

HALVES = {"a": 0.5, "b": 0.5}


def node(zone: str, cpu: str, ready: str = "True", role: str = "worker") -> Any:
    labels = {topologyhints.ZONE_LABEL: zone, f"node-role.kubernetes.io/{role}": ""}
    return changed(make.node("n1", labels=labels, ready=ready), status={"allocatable": {"cpu": cpu}})


@pytest.mark.parametrize(
    ("others", "shares"),
    [
        ([node("a", "1")], {}),
        ([node("b", "500m"), node("b", "2500m")], {"a": 0.25, "b": 0.75}),
        ([node("b", "1"), node("c", "1", ready="Unknown")], HALVES),
        ([node("b", "1"), node("", "1", role="control-plane")], HALVES),
        ([node("b", "1"), node("", "1")], {}),
        ([node("b", "1"), node("b", "0")], {}),
    ],
)
def test_every_ready_worker_needs_a_zone_and_cpus(others: list[Any], shares: dict[str, float]) -> None:
    assert topologyhints.cpu_shares([node("a", "1"), *others]) == shares


def hinted_zones(zones: str, shares: dict[str, float], before: Any) -> str:
    """Each letter is the zone of one endpoint, in upper case if it is not ready. "-" stands for none."""
    endpoints: Any = {
        str(index): {"zone": zone.lower().strip("-"), "conditions": {"ready": not zone.isupper()}}
        for index, zone in enumerate(zones)
    }
    topologyhints.assign(endpoints, shares, before)
    hints = [each.get("hints") for each in endpoints.values()]
    return "".join(each["forZones"][0]["name"] if each else "-" for each in hints)


@pytest.mark.parametrize(
    ("zones", "shares", "expected"),
    [
        ("ab", {}, "--"),
        ("aab", HALVES, "---"),  # one endpoint would get half of the traffic
        ("Aab", HALVES, "-ab"),
        ("aab-", HALVES, "----"),
        ("aaaa", HALVES, "aabb"),
        ("aaaaaa", {"a": 0.9, "b": 0.1}, "aaaaab"),
        ("aabb", {"a": 0.25, "b": 0.75}, "abbb"),
        ("aaaaabb", HALVES, "aaaabbb"),
        # Zone a has one too many. It gives it to a zone that lacks at least half an endpoint.
        ("aaaaabbbbccccdddd", {"a": 4 / 17, "b": 4.5 / 17, "c": 0.25, "d": 0.25}, "aaaabbbbbccccdddd"),
        ("aaaaabbbbccccdddd", {"a": 4 / 17, **dict.fromkeys("bcd", 13 / 51)}, "aaaaabbbbccccdddd"),
    ],
)
def test_zones_get_endpoints_in_proportion(zones: str, shares: dict[str, float], expected: str) -> None:
    assert sorted(hinted_zones(zones, shares, {})) == sorted(expected)


def test_an_endpoint_that_serves_another_zone_keeps_its_hint() -> None:
    assert hinted_zones("aaab", HALVES, {"1": {"forZones": [{"name": "b"}]}}) == "abab"


DETAILS = {"hostname": "first", "nodeName": "n1", "targetRef": {"kind": "Pod", "name": "first"}}
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
ENDPOINTS: Any = {
    "metadata": make.meta("web", annotations={"team": "a", LAST_APPLIED: "{}"}),
    "subsets": [{"addresses": [{"ip": "10.0.0.1", **DETAILS}, {"ip": "10.0.0.2"}], "ports": [{"port": 80}]}],
}


def mirror(**patch: Any) -> Any:
    (created,) = mirroring.compute_plan(ENDPOINTS, [], limit=2).create
    return changed(created, **patch)


def test_terminating_endpoints_keep_their_mirror_but_get_no_new_one() -> None:
    terminating = changed(ENDPOINTS, metadata={"deletionTimestamp": make.START})
    assert not mirroring.compute_plan(terminating, [], limit=2).create
    assert not mirroring.compute_plan(terminating, [mirror()], limit=2).delete


def test_a_mirror_has_the_details_of_addresses_and_the_annotations_of_users() -> None:
    assert o.annotations_of(mirror()) == {"team": "a"}
    assert mirror()["endpoints"] == [
        {"addresses": ["10.0.0.1"], "conditions": {"ready": True}, **DETAILS},
        {"addresses": ["10.0.0.2"], "conditions": {"ready": True}},
    ]


@pytest.mark.parametrize(
    ("existing", "created", "updated", "removed"),
    [
        ([mirror()], 0, 0, 0),
        ([mirror(), mirror()], 0, 0, 1),
        ([mirror(metadata={"labels": {"stale": "yes"}})], 0, 1, 0),
        ([mirror(addressType="IPv6")], 1, 0, 1),
        ([mirror(metadata={"ownerReferences": [{"uid": "of-earlier-endpoints"}]})], 1, 0, 1),
        ([deleted(mirror())], 1, 0, 0),
    ],
)
def test_which_existing_mirror_is_kept(existing: list[Any], created: int, updated: int, removed: int) -> None:
    plan = mirroring.compute_plan(ENDPOINTS, existing, limit=2)
    assert (len(plan.create), len(plan.update), len(plan.delete)) == (created, updated, removed)
