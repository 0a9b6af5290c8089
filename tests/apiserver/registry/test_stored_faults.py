"""An object that an earlier release stored stays usable, although it would be refused today."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from apimachinery.patch import merge
from apimachinery.protobuf import MEDIA_TYPE
from apiserver.storage import codec
from apiserver.storage.interface import PREFIX
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, Harness, pod, run

pytestmark = pytest.mark.medium

MERGE = {"content-type": "application/merge-patch+json"}
HELD = {"name": "x", "finalizers": ["example.com/hold"]}
NODES = "/api/v1/nodes"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
AUTOSCALERS = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": pod("x")["spec"]}
DEPLOYMENT = {"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "x"}
AUTOSCALER = {"spec": {"maxReplicas": 2, "scaleTargetRef": TARGET}}
OWNER = {"apiVersion": "v1", "kind": "Pod", "name": "", "uid": "1"}


async def store_with_fault(api: Harness, path: str, key: str, valid: Object, fault: Object) -> None:
    created = await api.ok("POST", path, {"metadata": HELD, **valid})
    value = codec.to_storage(merge.apply(created, fault))
    await api.store.update(PREFIX + key, value, int(created["metadata"]["resourceVersion"]))
    await api.list_again()


@pytest.mark.parametrize(
    ("path", "key", "valid", "fault", "change"),
    [
        (NODES, "minions/x", {}, {"spec": {"podCIDR": "1/2", "podCIDRs": ["1/2"]}}, {"unschedulable": True}),
        (
            "/apis/policy/v1/namespaces/default/poddisruptionbudgets",
            "poddisruptionbudgets/default/x",
            {},
            {"status": {"disruptedPods": {"a": ""}}},
            {"minAvailable": 1},
        ),
        (NODES, "minions/x", {}, {"metadata": {"ownerReferences": [OWNER]}}, {"unschedulable": True}),
        (
            DEPLOYMENTS,
            "deployments/default/x",
            DEPLOYMENT,
            {"spec": {"minReadySeconds": -1}},
            {"paused": True},
        ),
        (DEPLOYMENTS, "deployments/default/x", DEPLOYMENT, {"spec": {"replicas": 3 << 30}}, {"paused": True}),
        (
            AUTOSCALERS,
            "horizontalpodautoscalers/default/x",
            AUTOSCALER,
            {"status": {"conditions": 5}},
            {"maxReplicas": 3},
        ),
    ],
)
def test_it_can_be_listed_changed_and_deleted(
    path: str, key: str, valid: Object, fault: Object, change: Object
) -> None:
    async def test(api: Harness) -> None:
        await store_with_fault(api, path, key, valid, fault)
        assert (await api.call("GET", path, headers={"accept": MEDIA_TYPE})).status_code == 200
        changed = await api.ok("PATCH", f"{path}/x", {"spec": change}, headers=MERGE)
        assert change.items() <= changed["spec"].items()
        await api.ok("PUT", f"{path}/x/status", changed)
        await api.ok("DELETE", f"{path}/x")
        await api.ok("PATCH", f"{path}/x", {"metadata": {"finalizers": None}}, headers=MERGE)
        await api.fails(404, "NotFound", "GET", f"{path}/x")

    run(test)


def test_a_stored_fault_is_a_warning_and_excuses_no_other() -> None:
    async def test(api: Harness) -> None:
        async def set_finalizers(*names: str) -> Any:
            patch = {"metadata": {"finalizers": names}}
            return await api.call("PATCH", f"{CONFIG_MAPS}/x", patch, headers=MERGE)

        fault = {"metadata": {"finalizers": ["example.com/hold", "bare"]}}
        await store_with_fault(api, CONFIG_MAPS, "configmaps/default/x", {}, fault)
        moved = await set_finalizers("bare")
        assert moved.status_code == 200
        assert "metadata.finalizers[0]" in moved.headers["warning"]
        assert (await set_finalizers("bare", "other")).status_code == 422
        assert (await set_finalizers("bare", "bare")).status_code == 422

    run(test)


def test_an_update_repeats_the_checks_of_a_creation() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", NODES, {"metadata": {"name": "x"}})
        patch = {"spec": {"podCIDR": "10.200.1/24"}}
        await api.fails(422, "Invalid", "PATCH", f"{NODES}/x", patch, headers=MERGE)

    run(test)


def test_a_missing_default_is_no_change_of_an_immutable_field() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
        await store_with_fault(api, PODS, "pods/default/x", pod("x"), {"spec": {"dnsPolicy": None}})
        await api.fails(
            422, "Invalid", "PATCH", f"{PODS}/x", {"spec": {"dnsPolicy": "Default"}}, headers=MERGE
        )
        await api.ok("PATCH", f"{PODS}/x", {"metadata": {"labels": {"a": "b"}}}, headers=MERGE)

    run(test)


def test_a_stored_deployment_has_the_template_that_its_new_replica_set_gets() -> None:
    """Otherwise its controller would not recognise the set, and create others without end."""
    removed = {"annotations": {"pod.beta.kubernetes.io/init-containers": "[]"}}

    async def test(api: Harness) -> None:
        fault = {"spec": {"template": {"metadata": removed}}}
        await store_with_fault(api, DEPLOYMENTS, "deployments/default/x", DEPLOYMENT, fault)
        spec = (await api.ok("GET", f"{DEPLOYMENTS}/x"))["spec"]
        replica_sets = DEPLOYMENTS.replace("deployments", "replicasets")
        created = await api.ok("POST", replica_sets, {"metadata": HELD, "spec": spec})
        assert created["spec"]["template"] == spec["template"]

    run(test)


def test_an_image_volume_needs_a_reference_except_in_a_stored_template() -> None:
    fault = {"spec": {"template": {"spec": {"volumes": [{"name": "v", "image": {"pullPolicy": "Never"}}]}}}}

    async def test(api: Harness) -> None:
        new = merge.apply({"metadata": {"name": "new"}, **DEPLOYMENT}, fault)
        refusal = await api.fails(422, "Invalid", "POST", DEPLOYMENTS, new)
        assert "volumes[0].image.reference: Required" in refusal["message"]
        await store_with_fault(api, DEPLOYMENTS, "deployments/default/x", DEPLOYMENT, fault)
        await api.ok("PATCH", f"{DEPLOYMENTS}/x", {"spec": {"replicas": 0}}, headers=MERGE)

    run(test)
