"""LimitRanges and ResourceQuotas, from the view of a namespace's users."""

from __future__ import annotations

import asyncio

import pytest

from apimachinery import podresources, quota
from apimachinery.objects import Object
from apiserver.storage.interface import Stored
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, Harness, config_map, harness, pod, run
from tests.apiserver.storage.memory import MemoryStore

pytestmark = pytest.mark.medium

BASE = "/api/v1/namespaces/default"


def sized(name: str, requests: Object | None = None, bounds: Object | None = None) -> Object:
    out = pod(name)
    resources = {key: value for key, value in (("requests", requests), ("limits", bounds)) if value}
    out["spec"]["containers"][0]["resources"] = resources
    return out


async def prepare(api: Harness, kind: str, spec: Object) -> None:
    await api.call("POST", f"{BASE}/serviceaccounts", DEFAULT_ACCOUNT)
    resource = {"LimitRange": "limitranges", "ResourceQuota": "resourcequotas"}[kind]
    body = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "q"}, "spec": spec}
    await api.ok("POST", f"{BASE}/{resource}", body)


def test_a_limit_range_fills_in_and_reports_it() -> None:
    async def body(api: Harness) -> None:
        item = {
            "type": "Container",
            "default": {"cpu": "500m"},
            "defaultRequest": {"cpu": "100m", "memory": "1Mi"},
        }
        await prepare(api, "LimitRange", {"limits": [item]})
        made = await api.ok("POST", PODS, pod("a"))
        resources = made["spec"]["containers"][0]["resources"]
        assert resources == {"limits": {"cpu": "500m"}, "requests": {"cpu": "100m", "memory": "1Mi"}}
        note = made["metadata"]["annotations"]["kubernetes.io/limit-ranger"]
        wanted = "cpu, memory request for container c; cpu limit for container c"
        assert note == f"LimitRanger plugin set: {wanted}"
        own = await api.ok("POST", PODS, sized("b", None, {"cpu": "200m"}))
        assert own["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "200m"

    run(body)


@pytest.mark.parametrize(
    ("item", "requests", "bounds", "why"),
    [
        (
            {"type": "Container", "max": {"cpu": "1"}},
            None,
            {"cpu": "2"},
            "maximum cpu usage per Container is 1, but limit is 2",
        ),
        (
            {"type": "Container", "min": {"memory": "10Mi"}},
            {"memory": "5Mi"},
            {"memory": "20Mi"},
            "minimum memory usage per Container is 10Mi, but request is 5Mi",
        ),
        (
            {"type": "Pod", "max": {"cpu": "1"}},
            None,
            None,
            "maximum cpu usage per Pod is 1.  No limit is specified",
        ),
        (
            {"type": "Container", "maxLimitRequestRatio": {"cpu": "2"}},
            {"cpu": "100m"},
            {"cpu": "300m"},
            "cpu max limit to request ratio per Container is 2, but provided ratio is 3.000000",
        ),
    ],
)
def test_a_limit_range_refuses(item: Object, requests: Object, bounds: Object, why: str) -> None:
    async def body(api: Harness) -> None:
        await prepare(api, "LimitRange", {"limits": [item]})
        status = await api.fails(403, "Forbidden", "POST", PODS, sized("a", requests, bounds))
        assert status["message"] == f'pods "a" is forbidden: {why}'  # one reason for each resource

    run(body)


def test_a_limit_range_leaves_out_the_overhead() -> None:
    async def body(api: Harness) -> None:
        await prepare(api, "LimitRange", {"limits": [{"type": "Pod", "max": {"cpu": "1"}}]})
        runtime = {"metadata": {"name": "vm"}, "handler": "vm", "overhead": {"podFixed": {"cpu": "1"}}}
        await api.ok("POST", "/apis/node.k8s.io/v1/runtimeclasses", runtime)
        wanted = sized("a", None, {"cpu": "1"})
        wanted["spec"]["runtimeClassName"] = "vm"
        assert (await api.ok("POST", PODS, wanted))["spec"]["overhead"] == {"cpu": "1"}

    run(body)


def test_the_largest_init_container_counts() -> None:
    spec = {
        "initContainers": [
            {"restartPolicy": "Always", "resources": {"requests": {"cpu": "1"}}},
            {"resources": {"requests": {"cpu": "5"}}},
        ],
        "containers": [{"resources": {"requests": {"cpu": "2"}}}],
    }
    assert str(podresources.pod_requests(spec)["cpu"]) == "6"


def test_a_quota_counts_and_refuses() -> None:
    async def body(api: Harness) -> None:
        await prepare(api, "ResourceQuota", {"hard": {"configmaps": "2", "count/secrets": "1"}})
        for name in ("a", "b"):
            await api.ok("POST", f"{CONFIG_MAPS}?dryRun=All", config_map("dry"))
            await api.ok("POST", CONFIG_MAPS, config_map(name))
        status = await api.fails(403, "Forbidden", "POST", CONFIG_MAPS, config_map("c"))
        assert status["message"].endswith(
            "exceeded quota: q, requested: configmaps=1, used: configmaps=2, limited: configmaps=2"
        )
        found = await api.ok("GET", f"{BASE}/resourcequotas/q")
        assert found["status"]["used"] == {"configmaps": "2", "count/secrets": "0"}
        await api.fails(403, "Forbidden", "POST", f"{CONFIG_MAPS}?dryRun=All", config_map("dry"))
        await api.ok("DELETE", f"{CONFIG_MAPS}/a")
        await api.ok("POST", CONFIG_MAPS, config_map("c"))

    run(body)


def test_an_update_that_takes_more_is_charged() -> None:
    async def body(api: Harness) -> None:
        await prepare(api, "ResourceQuota", {"hard": {"services.nodeports": "2", "services": "5"}})
        path = "/api/v1/namespaces/default/services"
        ports = [{"name": f"p{at}", "port": 80 + at} for at in range(3)]
        made = await api.ok("POST", path, {"metadata": {"name": "s"}, "spec": {"ports": ports[:1]}})
        made["spec"].update(type="NodePort", ports=ports)
        status = await api.fails(403, "Forbidden", "PUT", f"{path}/s", made)
        assert (
            "exceeded quota: q, requested: services.nodeports=3, used: services.nodeports=0"
            in status["message"]
        )
        made["spec"]["ports"] = ports[:2]
        made = await api.ok("PUT", f"{path}/s", made)
        made["metadata"]["labels"] = {"more": "labels"}
        await api.ok("PUT", f"{path}/s", made)  # takes nothing more
        used = (await api.ok("GET", "/api/v1/namespaces/default/resourcequotas/q"))["status"]["used"]
        assert used == {"services.nodeports": "2", "services": "2"}  # with the kubernetes Service

    run(body)


def test_a_quota_on_compute_requires_requests() -> None:
    async def body(api: Harness) -> None:
        await prepare(api, "ResourceQuota", {"hard": {"requests.cpu": "1", "pods": "5"}})
        status = await api.fails(403, "Forbidden", "POST", PODS, pod("a"))
        assert "failed quota: q: must specify requests.cpu for: c" in status["message"]
        await api.ok("POST", PODS, sized("a", {"cpu": "600m"}))
        status = await api.fails(403, "Forbidden", "POST", PODS, sized("b", {"cpu": "600m"}))
        assert (
            "requested: requests.cpu=600m, used: requests.cpu=600m, limited: requests.cpu=1"
            in status["message"]
        )

    run(body)


def test_scopes_choose_the_pods() -> None:
    async def body(api: Harness) -> None:
        await prepare(api, "ResourceQuota", {"hard": {"pods": "0"}, "scopes": ["BestEffort"]})
        await api.fails(403, "Forbidden", "POST", PODS, pod("a"))
        await api.ok("POST", PODS, sized("b", {"cpu": "1m"}))

    run(body)


def test_two_servers_together_do_not_exceed_a_quota() -> None:
    async def body() -> None:
        async with harness() as first, harness(store=first.store) as second:
            await prepare(first, "ResourceQuota", {"hard": {"configmaps": "7"}})
            await second.ok("GET", f"{BASE}/resourcequotas")
            requested = [
                api.call("POST", CONFIG_MAPS, config_map(f"c{index}-{at}"))
                for index in range(8)
                for at, api in enumerate((first, second))
            ]
            codes = [response.status_code for response in await asyncio.gather(*requested)]
            assert codes.count(201) == 7 and codes.count(403) == 9

    asyncio.run(body())


MERGE = {"content-type": "application/merge-patch+json"}


def resized(cpu: str) -> Object:
    return {
        "spec": {
            "containers": [{"name": "c", "resources": {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}}]
        }
    }


async def resize(api: Harness, cpu: str) -> Object:
    """The pod `a` with this much CPU, or the refusal."""
    headers = {"content-type": "application/strategic-merge-patch+json"}
    return dict((await api.call("PATCH", f"{PODS}/a/resize", resized(cpu), headers=headers)).json())


def test_a_resize_must_keep_the_limit_range() -> None:
    async def body(api: Harness) -> None:
        await prepare(
            api, "LimitRange", {"limits": [{"type": "Container", "min": {"cpu": "1"}, "max": {"cpu": "3"}}]}
        )
        await api.ok("POST", PODS, sized("a", {"cpu": "2"}, {"cpu": "2"}))
        assert "maximum cpu usage per Container is 3, but limit is 4" in (await resize(api, "4"))["message"]
        assert (
            "minimum cpu usage per Container is 1, but request is 500m"
            in (await resize(api, "500m"))["message"]
        )
        assert (await resize(api, "3"))["kind"] == "Pod"

    run(body)


def test_the_node_must_declare_that_it_resizes_init_containers() -> None:
    async def body(api: Harness) -> None:
        feature, bound = "InPlacePodVerticalScalingInitContainers", pod("a", node="n")
        init = {**sized("a", {"cpu": "1"})["spec"]["containers"][0], "name": "init"}
        node = {"metadata": {"name": "n", "labels": {"kubernetes.io/os": "linux"}}}
        await api.call("POST", f"{BASE}/serviceaccounts", DEFAULT_ACCOUNT)
        await api.ok("POST", "/api/v1/nodes", {**node, "status": {"allocatable": {"cpu": "4"}}})
        await api.ok("POST", PODS, {**bound, "spec": {**bound["spec"], "initContainers": [init]}})
        more = {"spec": {"initContainers": [{**init, "resources": {"requests": {"cpu": "2"}}}]}}
        refused = (await api.call("PATCH", f"{PODS}/a/resize", more, headers=MERGE)).json()
        assert refused["message"].endswith(f'features {feature} which are not available on node "n"')
        await api.ok(
            "PATCH", "/api/v1/nodes/n/status", {"status": {"declaredFeatures": [feature]}}, headers=MERGE
        )
        await api.ok("GET", "/api/v1/nodes")
        await api.ok("PATCH", f"{PODS}/a/resize", more, headers=MERGE)

    run(body)


def test_a_resize_must_be_possible_on_the_node() -> None:
    async def body(api: Harness) -> None:
        await api.call("POST", f"{BASE}/serviceaccounts", DEFAULT_ACCOUNT)
        bound = sized("a", {"cpu": "1"}, {"cpu": "1"})
        await api.ok("POST", PODS, {**bound, "spec": {**bound["spec"], "nodeName": "n"}})
        assert (await resize(api, "1"))["kind"] == "Pod", "nothing changes"
        assert (await resize(api, "2"))["message"] == 'pods "a" is forbidden: node "n" not found'
        windows = {"name": "n", "labels": {"kubernetes.io/os": "windows"}}
        await api.ok("POST", "/api/v1/nodes", {"metadata": windows, "status": {"allocatable": {"cpu": "4"}}})
        assert (await resize(api, "2"))["details"]["causes"] == [{"reason": "UnsupportedPlatform"}]
        await api.ok(
            "PATCH", "/api/v1/nodes/n", {"metadata": {"labels": {"kubernetes.io/os": "linux"}}}, headers=MERGE
        )
        await api.ok("GET", "/api/v1/nodes")
        status = await resize(api, "1000")
        assert (status["code"], status["details"]["causes"]) == (403, [{"reason": "NodeCapacity"}])
        assert status["message"].endswith("allocatable resources: cpu, requested: 1000000, allocatable: 4000")
        assert (await resize(api, "4"))["kind"] == "Pod"

    run(body)


def test_a_pod_that_moves_into_a_scope_is_charged_there() -> None:
    async def body(api: Harness) -> None:
        await prepare(api, "ResourceQuota", {"hard": {"pods": "1"}, "scopes": ["Terminating"]})
        for name in "ab":
            await api.ok("POST", PODS, pod(name))
        for seconds in (60, 30):  # the second change takes nothing more
            await api.ok("PATCH", f"{PODS}/a", {"spec": {"activeDeadlineSeconds": seconds}}, headers=MERGE)
            assert (await api.ok("GET", f"{BASE}/resourcequotas/q"))["status"]["used"] == {"pods": "1"}
        await api.fails(
            403, "Forbidden", "PATCH", f"{PODS}/b", {"spec": {"activeDeadlineSeconds": 9}}, headers=MERGE
        )

    run(body)


def test_a_scope_of_volume_attributes_counts_claims() -> None:
    def claim(name: str, attributes: str) -> Object:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        return {"metadata": {"name": name}, "spec": {**spec, "volumeAttributesClassName": attributes}}

    async def body(api: Harness) -> None:
        gold = {"scopeName": "VolumeAttributesClass", "operator": "In", "values": ["gold"]}
        hard = {"persistentvolumeclaims": "1", "requests.storage": "5Gi"}
        await prepare(api, "ResourceQuota", {"hard": hard, "scopeSelector": {"matchExpressions": [gold]}})
        claims = f"{BASE}/persistentvolumeclaims"
        for name, attributes in (("a", "silver"), ("b", "gold"), ("c", "silver")):
            await api.ok("POST", claims, claim(name, attributes))
        used = (await api.ok("GET", f"{BASE}/resourcequotas/q"))["status"]["used"]
        assert used == {"persistentvolumeclaims": "1", "requests.storage": "1Gi"}
        await api.fails(403, "Forbidden", "POST", claims, claim("d", "gold"))

    run(body)


class DistantStore(MemoryStore):
    """Other requests go on during an update, as with etcd."""

    async def update(self, key: str, value: bytes, expected: int, *, ttl: int = 0) -> Stored:
        await asyncio.sleep(0)
        return await super().update(key, value, expected, ttl=ttl)


def test_many_creations_at_once_all_fit_into_a_large_quota() -> None:
    async def body() -> None:
        async with harness(store=DistantStore()) as api:
            await prepare(api, "ResourceQuota", {"hard": {"configmaps": "100"}})
            await api.ok("POST", CONFIG_MAPS, config_map("first"))
            await asyncio.gather(*(api.ok("POST", CONFIG_MAPS, config_map(f"m{at}")) for at in range(50)))
            assert (await api.ok("GET", f"{BASE}/resourcequotas/q"))["status"]["used"] == {"configmaps": "51"}

    asyncio.run(body())


def running_with(cpu: str, *conditions: Object) -> Object:
    resources = {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}
    return {"containerStatuses": [{"name": "c", "resources": resources}], "conditions": [*conditions]}


@pytest.mark.parametrize(
    ("status", "charged"),
    [
        ({}, "2"),
        (running_with("1"), "2"),
        (running_with("3"), "3"),
        (running_with("1", {"type": "PodResizePending", "reason": "Deferred"}), "2"),
        (running_with("1", {"type": "PodResizePending", "reason": "Infeasible"}), "1"),
    ],
)
def test_a_pod_is_charged_with_what_it_holds_during_a_resize(status: Object, charged: str) -> None:
    usage = quota.pod_usage({**sized("a", {"cpu": "2"}, {"cpu": "2"}), "status": status}, 0)
    assert (str(usage["requests.cpu"]), str(usage["limits.cpu"])) == (charged, charged)
