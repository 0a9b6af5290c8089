"""The plan of a removal sees the cluster as the scheduler will, once the worker is gone."""

from __future__ import annotations

import pytest

from apimachinery import extendedresources
from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.bringup.placement import Placement
from deploy.inventory import objects
from deploy.inventory.volumes import STORED_PODS, STORED_VOLUMES
from tests.deploy.backup.objects import volume
from tests.deploy.workers import HOSTNAME, claim_of, node, pod

Stored = dict[str, Object]
CPU, TAINT = "Insufficient cpu", "untolerated taint"
BIG, VOLUME = pod("big-0", on="target", cpu="2"), volume("pvc-a", "source")


def stored(prefix: str, *found: Object) -> Stored:
    return {prefix + o.key(each): each for each in found}


def placement(others: Stored) -> Placement:
    return Placement(stored(objects.NODES, node("source"), node("target")) | others, "source")


def tainted(key: str, ready: str) -> Stored:
    made = node("target") | {"spec": {"taints": [{"key": key, "effect": "NoSchedule"}]}}
    made["status"] = made["status"] | {"conditions": [{"type": "Ready", "status": ready}]}
    return stored(objects.NODES, made)


def with_claim(phase: str) -> Stored:
    return stored(objects.CLAIMS, claim_of(VOLUME) | {"status": {"phase": phase}}) | stored(
        STORED_VOLUMES, VOLUME
    )


def with_device(user: str) -> Stored:
    """The only device is on the target, and a claim has it for the pod with this uid."""
    device = {"request": "r", "driver": "d", "pool": "p", "device": "one"}
    status = {"allocation": {"devices": {"results": [device]}}, "reservedFor": [{"uid": user}]}
    spec = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu", "count": 1}}]}}
    claims = [
        {"metadata": {"name": name, "namespace": "default", "uid": name}, "spec": spec} for name in "ab"
    ]
    pool = {"name": "p", "generation": 1, "resourceSliceCount": 1}
    offer = {"driver": "d", "nodeName": "target", "pool": pool, "devices": [{"name": "one"}]}
    return {
        **stored(objects.RESOURCE_CLAIMS, claims[0] | {"status": status}, claims[1]),
        **stored(objects.RESOURCE_SLICES, {"metadata": {"name": "s"}, "spec": offer}),
        **stored(objects.DEVICE_CLASSES, {"metadata": {"name": "gpu"}, "spec": {}}),
        **stored(STORED_PODS, pod("leaving", on="source"), pod("staying", on="target")),
    }


ON_SOURCE = {"metadata": {"name": "db", "namespace": "default"}, "spec": {"template": pod("x", on="source")}}
NEAR = {"topologyKey": HOSTNAME, "labelSelector": {}, "namespaceSelector": {"matchLabels": {"team": "a"}}}
APART = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [NEAR]}}
TEAM = stored(objects.NAMESPACES, {"metadata": {"name": "default", "labels": {"team": "a"}}})
DEVICE = {"resourceClaims": [{"name": "c", "resourceClaimName": "b"}]}
RULE = {"deviceSelector": {}, "taint": {"key": "hot", "effect": "NoSchedule"}}
DEVICE_TAINT = stored(objects.DEVICE_TAINT_RULES, {"metadata": {"name": "r"}, "spec": RULE})
EXTENDED = pod("leaving")
EXTENDED["spec"]["containers"][0]["resources"] = {
    "requests": {f"{extendedresources.IMPLICIT_PREFIX}gpu": "1"}
}
OWNED = {
    "annotations": {extendedresources.GENERATED: "true"},
    "ownerReferences": [{"kind": "Pod", "uid": "leaving", "controller": True}],
}
GENERATED = stored(objects.RESOURCE_CLAIMS, {"metadata": {"name": "g", "namespace": "default", **OWNED}})
EPHEMERAL = pod("db-0")
EPHEMERAL["spec"]["volumes"] = [{"name": "v", "ephemeral": {"volumeClaimTemplate": {}}}]


@pytest.mark.parametrize(
    ("others", "moving", "reason"),
    [
        (stored(STORED_PODS, BIG), pod("db-0", cpu="1"), CPU),
        (stored(STORED_PODS, BIG | {"status": {"phase": "Succeeded"}}), pod("db-0", cpu="1"), ""),
        (
            stored(STORED_PODS, BIG | {"metadata": BIG["metadata"] | {"deletionTimestamp": "now"}}),
            pod("db-0", cpu="1"),
            "",
        ),
        (stored(STORED_PODS, pod("big-0", on="gone", cpu="2"), pod("new", on="")), pod("db-0", cpu="1"), ""),
        (stored(STORED_PODS, BIG), pod("db-0", cpu="1", priority=1), ""),
        (stored(STORED_PODS, BIG), pod("db-0", cpu="1", priority=1, preemptionPolicy="Never"), CPU),
        (stored(STORED_PODS, BIG), pod("db-0", cpu="3", priority=1), CPU),
        (tainted("node.kubernetes.io/not-ready", "True"), pod("db-0"), ""),
        (tainted("node.kubernetes.io/not-ready", "False"), pod("db-0"), TAINT),
        (tainted("mine", "True"), pod("db-0"), TAINT),
        (stored("/registry/statefulsets/", ON_SOURCE), pod("db-0"), "node name"),
        (stored(STORED_PODS, BIG) | TEAM, pod("db-0", affinity=APART), "anti-affinity"),
        (with_claim("Bound"), pod("db-0", "pvc-a"), "node affinity"),
        (with_claim("Lost"), pod("db-0", "pvc-a"), "node affinity"),
        ({}, pod("db-0", "pvc-a"), "not found"),
        ({}, EPHEMERAL, ""),
        (with_device("leaving"), pod("db-0", **DEVICE), ""),
        (with_device("staying"), pod("db-0", **DEVICE), "claims"),
        (with_device("leaving") | DEVICE_TAINT, pod("db-0", **DEVICE), "claims"),
        (with_device("leaving") | GENERATED, EXTENDED, ""),
        (with_device("staying") | GENERATED, EXTENDED, "claims"),
    ],
)
def test_whether_a_pod_fits(others: Stored, moving: Object, reason: str) -> None:
    found = placement(others).place([moving], [], "target")
    assert reason in found and bool(found) is bool(reason), found


@pytest.mark.parametrize("name", ["source", "other"])
def test_only_a_node_that_stays_takes_pods(name: str) -> None:
    assert placement({}).place([], [], name) == "it has no Node"


def test_a_placed_pod_takes_room_until_it_is_taken_back() -> None:
    plan, database = placement(with_claim("Bound")), pod("db-0", "pvc-a", cpu="2")
    assert plan.place([database, pod("web-0", cpu="1")], [VOLUME], "target") == CPU
    assert "node affinity" in plan.place([pod("reader", "pvc-a")], [], "target"), "the volume has not moved"
    assert plan.place([database], [VOLUME], "target") == ""
    assert plan.place([pod("web-0", cpu="1")], [], "target") == CPU
    plan.take_back([database], [VOLUME])
    assert plan.place([pod("web-0", cpu="1")], [], "target") == ""


def test_a_pod_that_may_be_preempted_keeps_its_room_for_others() -> None:
    plan = placement(stored(STORED_PODS, BIG))
    assert plan.place([pod("db-0", cpu="3", priority=1)], [], "target")
    assert plan.place([pod("web-0", cpu="1")], [], "target") == CPU
