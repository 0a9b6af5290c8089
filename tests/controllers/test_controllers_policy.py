"""PodDisruptionBudgets and ResourceQuotas: tables of numbers, then the loops."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery import quota as usage
from apimachinery.objects import Object
from controllers import disruption as pdb
from controllers.disruption import DisruptionController, Need
from controllers.quota import ResourceQuotaController
from controllers.quota.controller import compute_status
from kubeclient.resources import (
    CONFIGMAPS,
    DEPLOYMENTS,
    INGRESSES,
    PERSISTENTVOLUMECLAIMS,
    PODDISRUPTIONBUDGETS,
    PODS,
    REPLICASETS,
    RESOURCEQUOTAS,
    SERVICES,
)
from tests.controllers import make
from tests.controllers.conftest import run
from tests.controllers.world import World
from tests.support.fakeapi.api import FakeApi

NOW = o.parse_time(make.START) + 1000


@pytest.mark.parametrize(
    ("spec", "need"),
    [
        ({"minAvailable": 2}, Need(4, 2)),
        ({"minAvailable": "50%"}, Need(5, 3)),
        ({"maxUnavailable": 1}, Need(5, 4)),
        ({"maxUnavailable": "30%"}, Need(5, 3)),
        ({"maxUnavailable": 9}, Need(5, 0)),
        ({}, Need(0, 0)),
    ],
)
def test_what_a_budget_needs(spec: Object, need: Need) -> None:
    assert pdb.compute_need(spec, 4, 5) == need


@pytest.mark.parametrize(
    ("reason", "left"), [("PreemptionByScheduler", -880), ("TerminationByKubelet", None)]
)
def test_the_disruption_conditions_that_expire(reason: str, left: float | None) -> None:
    pod = make.pod("p")
    target = {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "lastTransitionTime": make.START,
    }
    pod["status"]["conditions"].append(target)
    assert pdb.stale_target_in(pod, NOW) == left


def budget(**spec: Any) -> Object:
    return {
        "metadata": make.meta("pdb", generation=1),
        "spec": {"selector": {"matchLabels": {"app": "web"}}, **spec},
        "status": {},
    }


def test_evicted_pods_are_not_counted_until_they_are_gone_or_stay_too_long() -> None:
    mine = [make.pod(f"p{n}") for n in range(4)]
    mine[3]["metadata"]["deletionTimestamp"] = make.START
    early, late = o.format_time(NOW - 121), o.format_time(NOW - 20)
    owner = o.with_status(budget(), {"disruptedPods": {"p0": early, "p1": late, "p3": late, "gone": late}})
    disrupted = pdb.compute_disrupted(owner, mine, NOW)
    assert (disrupted.pods, disrupted.failed, disrupted.wait) == ({"p1": late}, (mine[0],), 100)
    status = pdb.compute_status(owner, mine, Need(4, 1), disrupted, NOW)
    assert (status["currentHealthy"], status["disruptionsAllowed"]) == (2, 1)
    assert status["disruptedPods"] == {"p1": late}


def owned(api: FakeApi, size: int) -> None:
    deployment = api.put(DEPLOYMENTS, make.deployment(size=size))
    reference = o.owner_reference(deployment, "apps/v1", "Deployment")
    rs = api.put(REPLICASETS, make.replicaset("web-1", size, ownerReferences=[reference]))
    for number in range(size):
        api.put(PODS, make.pod(f"web-{number}", owner=rs, labels={"app": "web"}))


def status_of(api: FakeApi) -> Object:
    found = api.get(PODDISRUPTIONBUDGETS, "pdb", "default")
    assert found is not None
    return o.status(found)


def allowed_condition(api: FakeApi) -> tuple[str, str]:
    found = o.find_condition(status_of(api)["conditions"], "DisruptionAllowed")
    assert found is not None
    return found["status"], found["reason"]


def test_a_budget_follows_its_deployment() -> None:
    async def scenario() -> None:
        world = World()
        owned(world.api, 4)
        world.api.put(PODDISRUPTIONBUDGETS, budget(maxUnavailable="25%"))
        async with world.running(DisruptionController):
            await world.settle()
            status = status_of(world.api)
            assert (status["expectedPods"], status["desiredHealthy"], status["disruptionsAllowed"]) == (
                4,
                3,
                1,
            )
            assert allowed_condition(world.api) == ("True", "SufficientPods")
            pod = world.api.get(PODS, "web-0", "default")
            assert pod is not None
            pod["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
            world.api.put(PODS, pod)
            await world.settle()
            assert status_of(world.api)["disruptionsAllowed"] == 0
            assert allowed_condition(world.api) == ("False", "InsufficientPods")
            found = world.api.get(DEPLOYMENTS, "web", "default")
            assert found is not None
            world.api.put(DEPLOYMENTS, {**found, "spec": {**found["spec"], "replicas": 2}})
            await world.settle()
            assert (status_of(world.api)["expectedPods"], status_of(world.api)["desiredHealthy"]) == (2, 1)

    run(scenario())


def test_pods_of_a_kind_without_scale_allow_no_eviction() -> None:
    async def scenario() -> None:
        world = World()
        owner = {"metadata": make.meta("odd")}
        pod = make.pod("p", owner=owner, kind="Oddity", labels={"app": "web"})
        pod["metadata"]["ownerReferences"][0]["apiVersion"] = "example.com/v1"
        world.api.put(PODS, pod)
        world.api.put(PODDISRUPTIONBUDGETS, budget(maxUnavailable=1))
        async with world.running(DisruptionController):
            await world.settle()
            assert status_of(world.api)["disruptionsAllowed"] == 0
            assert allowed_condition(world.api) == ("False", "SyncFailed")
            assert "CalculateExpectedPodCountFailed" in world.events.reasons

    run(scenario())


def test_a_disruption_that_did_not_come_is_withdrawn() -> None:
    async def scenario() -> None:
        world = World()
        pod = make.pod("p")
        target = {"type": "DisruptionTarget", "status": "True", "lastTransitionTime": world.now()}
        pod["status"]["conditions"].append(target)
        world.api.put(PODS, pod)
        async with world.running(DisruptionController):
            await world.pass_time(125, step=5)
            assert o.condition_status(world.api.all(PODS)[0], "DisruptionTarget") == "False"
            assert o.condition_status(world.api.all(PODS)[0], "Ready") == "True"

    run(scenario())


# -- quotas --------------------------------------------------------------------------------------------------


def container(**resources: Any) -> Object:
    return {"name": "c", "resources": {"requests": resources, "limits": resources}}


def used(pod: Object) -> dict[str, str]:
    return {name: str(amount) for name, amount in usage.pod_usage(pod, NOW).items()}


def test_what_pods_use() -> None:
    pod = make.pod("p")
    pod["spec"] = {
        "initContainers": [
            container(cpu="2"),
            {**container(cpu="100m"), "restartPolicy": "Always"},
        ],
        "containers": [container(cpu="1", memory="1Gi"), container(cpu="500m", **{"example.com/gpu": "1"})],
        "overhead": {"cpu": "50m"},
    }
    out = used(pod)
    assert (out["cpu"], out["requests.cpu"], out["limits.cpu"]) == ("2050m", "2050m", "2050m")
    assert (out["memory"], out["requests.example.com/gpu"], out["pods"]) == ("1Gi", "1", "1")
    assert "example.com/gpu" not in out and "limits.example.com/gpu" not in out
    pod["status"]["phase"] = "Succeeded"
    assert used(pod) == {"count/pods": "1"}


def test_resources_of_a_pod_replace_those_of_its_containers() -> None:
    pod = make.pod("p")
    pod["spec"] = {
        "resources": {"requests": {"cpu": "1"}, "limits": {"cpu": "2"}},
        "containers": [container(cpu="3", memory="1Gi")],
    }
    out = used(pod)
    assert (out["cpu"], out["limits.cpu"], out["memory"]) == ("1", "2", "1Gi")
    pod["spec"]["containers"] = [{"name": "c"}]
    assert usage.in_scope({"spec": {"scopes": ["NotBestEffort"]}}, pod)


def test_scopes() -> None:
    best, bounded = make.pod("a"), make.pod("b")
    bounded["spec"] = {
        "containers": [container(cpu="1")],
        "activeDeadlineSeconds": 5,
        "priorityClassName": "high",
    }
    cases: dict[str, tuple[bool, bool]] = {
        "BestEffort": (True, False),
        "NotBestEffort": (False, True),
        "Terminating": (False, True),
        "NotTerminating": (True, False),
    }
    for scope, expected in cases.items():
        quota = {"spec": {"scopes": [scope]}}
        assert (usage.in_scope(quota, best), usage.in_scope(quota, bounded)) == expected, scope
    for operator, values, expected in (
        ("In", ["high"], (False, True)),
        ("NotIn", ["high"], (True, False)),
        ("Exists", [], (False, True)),
        ("DoesNotExist", [], (True, False)),
    ):
        rule = {"scopeName": "PriorityClass", "operator": operator, "values": values}
        quota = {"spec": {"scopeSelector": {"matchExpressions": [rule]}}}  # type: ignore[dict-item]
        assert (usage.in_scope(quota, best), usage.in_scope(quota, bounded)) == expected, operator


def test_what_services_and_claims_use() -> None:
    service = make.service(type="NodePort")
    assert str(usage.service_usage(service)["services.nodeports"]) == "1"
    service["spec"] |= {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False}
    out = usage.service_usage(service)
    assert (str(out["services.nodeports"]), str(out["services.loadbalancers"])) == ("0", "1")
    claim = {"spec": {"resources": {"requests": {"storage": "1Gi"}}, "storageClassName": "fast"}}
    claim["status"] = {"allocatedResources": {"storage": "2Gi"}}
    names = {name: str(amount) for name, amount in usage.claim_usage(claim).items()}
    assert names["requests.storage"] == names["fast.storageclass.storage.k8s.io/requests.storage"] == "2Gi"


def test_the_status_shows_what_is_limited() -> None:
    quota = {"spec": {"hard": {"pods": "10", "requests.cpu": "1000m"}}}
    assert compute_status(quota, {"pods": usage.ONE, "services": usage.ONE}) == {
        "hard": {"pods": "10", "requests.cpu": "1"},
        "used": {"pods": "1", "requests.cpu": "0"},
    }


def test_a_quota_follows_its_namespace() -> None:
    async def scenario() -> None:
        world = World()
        hard = {
            "pods": "5",
            "services": "3",
            "count/configmaps": "9",
            "count/ingresses.networking.k8s.io": "2",
        }
        world.api.put(RESOURCEQUOTAS, {"metadata": make.meta("q"), "spec": {"hard": hard}, "status": {}})
        world.api.put(PODS, make.pod("p"))
        world.api.put(SERVICES, make.service())
        world.api.put(INGRESSES, {"metadata": make.meta("i"), "spec": {}})
        world.api.put(CONFIGMAPS, {"metadata": make.meta("elsewhere", "other")})

        def amounts() -> list[str]:
            found = world.api.get(RESOURCEQUOTAS, "q", "default")
            assert found is not None
            return [o.status(found)["used"][name] for name in hard]

        async with world.running(ResourceQuotaController):
            await world.settle()
            assert amounts() == ["1", "1", "0", "1"]
            world.api.drop(PODS, "p", "default")
            await world.pass_time(1)
            assert amounts() == ["0", "1", "0", "1"]
            world.api.drop(INGRESSES, "i", "default")
            await world.pass_time(1)
            assert amounts() == ["0", "1", "0", "0"]

    run(scenario())


def test_a_claim_counts_for_every_class_of_attributes_that_it_names() -> None:
    async def scenario() -> None:
        world = World()
        for name in ("gold", "silver"):
            scope = {"scopeName": "VolumeAttributesClass", "operator": "In", "values": [name]}
            spec = {"hard": {"persistentvolumeclaims": "5"}, "scopeSelector": {"matchExpressions": [scope]}}
            world.api.put(RESOURCEQUOTAS, {"metadata": make.meta(name), "spec": spec, "status": {}})
        world.api.put(PERSISTENTVOLUMECLAIMS, {"metadata": make.meta("c"), "spec": {}})
        async with world.running(ResourceQuotaController):
            for wanted, current, used in [
                ("gold", "", "10"),
                ("silver", "gold", "11"),
                ("silver", "silver", "01"),
            ]:
                spec, status = (
                    {"volumeAttributesClassName": wanted},
                    {"currentVolumeAttributesClassName": current},
                )
                world.api.put(
                    PERSISTENTVOLUMECLAIMS, {"metadata": make.meta("c"), "spec": spec, "status": status}
                )
                await world.pass_time(2)
                found = (world.api.get(RESOURCEQUOTAS, name, "default") or {} for name in ("gold", "silver"))
                assert "".join(o.status(each)["used"]["persistentvolumeclaims"] for each in found) == used

    run(scenario())


def test_a_charge_stays_until_its_object_is_in_the_cache() -> None:
    async def scenario() -> None:
        world = World()
        quota = {"metadata": make.meta("q"), "spec": {"hard": {"pods": "5"}}, "status": {}}
        world.api.put(RESOURCEQUOTAS, quota)
        world.api.put(PODS, make.pod("old"))

        def used() -> str:
            found = world.api.get(RESOURCEQUOTAS, "q", "default")
            assert found is not None
            return str(o.status(found)["used"]["pods"])

        async with world.running(ResourceQuotaController):
            await world.pass_time(2)
            assert used() == "1"
            found = world.api.get(RESOURCEQUOTAS, "q", "default")
            assert found is not None
            charged = {**found, "status": {"hard": {"pods": "5"}, "used": {"pods": "2"}}}
            world.api.put(RESOURCEQUOTAS, charged)  # admission charges for a pod that is not stored yet
            world.api.drop(PODS, "old", "default")  # and a deletion asks for a new count at the same time
            await world.settle()
            assert used() == "2"
            world.api.put(PODS, make.pod("new"))
            await world.pass_time(2)
            assert used() == "1"

    run(scenario())


def test_an_eviction_counts_for_two_minutes() -> None:
    known = {"a": make.at(-120), "b": make.at(-119), "c": make.at(0)}
    found = pdb.compute_disrupted({"status": {"disruptedPods": known}}, list(map(make.pod, known)), make.T0)
    assert (make.names(found.failed), list(found.pods), found.wait) == ("a", ["b", "c"], 1)


@pytest.mark.parametrize("expected", [0, 1])
def test_a_budget_that_expects_no_pod_allows_nothing(expected: int) -> None:
    status = pdb.compute_status({}, [make.pod("p")], Need(expected, 0), pdb.Disrupted({}), make.T0)
    assert status["disruptionsAllowed"] == expected
