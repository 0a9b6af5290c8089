"""Admission plugins that are off unless enabled."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from tests.apiserver.harness import DEFAULT_ACCOUNT, PODS, Harness, pod, run

ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"
SERVICES = "/api/v1/namespaces/default/services"


def test_images_are_always_pulled() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", ACCOUNTS, DEFAULT_ACCOUNT)
        wanted = pod("p", volumes=[{"name": "v", "image": {"reference": "i", "pullPolicy": "Never"}}])
        wanted["spec"]["containers"][0]["imagePullPolicy"] = "IfNotPresent"
        spec = (await api.ok("POST", PODS, wanted))["spec"]
        assert spec["containers"][0]["imagePullPolicy"] == "Always"
        assert spec["volumes"][0]["image"]["pullPolicy"] == "Always"
        debug = {"name": "d", "image": "other", "imagePullPolicy": "Never"}
        headers = {"content-type": "application/strategic-merge-patch+json"}
        change = {"spec": {"ephemeralContainers": [debug]}}
        found = await api.ok("PATCH", f"{PODS}/p/ephemeralcontainers", change, headers=headers)
        assert found["spec"]["ephemeralContainers"][0]["imagePullPolicy"] == "Always"

    run(test, "--enable-admission-plugins=AlwaysPullImages")


def test_devices_are_tolerated_and_zones_are_not_closed() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", ACCOUNTS, DEFAULT_ACCOUNT)
        wanted = pod("p")
        wanted["spec"]["containers"][0]["resources"] = {"limits": {"a.test/gpu": "1", "cpu": "1"}}
        spec = (await api.ok("POST", PODS, wanted))["spec"]
        tolerated = [each["key"] for each in spec["tolerations"] if each["effect"] == "NoSchedule"]
        assert tolerated == ["a.test/gpu"]
        for key, code in (("kubernetes.io/hostname", 201), ("topology.kubernetes.io/zone", 403)):
            closed = pod(f"q{code}")
            term = {"topologyKey": key, "labelSelector": {"matchLabels": {"a": "b"}}}
            rule = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
            closed["spec"]["affinity"] = {"podAntiAffinity": rule}
            assert (await api.call("POST", PODS, closed)).status_code == code

    run(test, "--enable-admission-plugins=ExtendedResourceToleration,LimitPodHardAntiAffinityTopology")


@pytest.mark.parametrize("enabled", [True, False])
def test_external_addresses_are_refused_if_they_are_new(enabled: bool) -> None:
    def service(*addresses: str) -> Object:
        spec = {"ports": [{"port": 80}], "externalIPs": [*addresses]}
        return {"kind": "Service", "apiVersion": "v1", "metadata": {"name": "s"}, "spec": spec}

    async def test(api: Harness) -> None:
        response = await api.call("POST", SERVICES, service("192.0.2.1"))
        assert response.status_code == (403 if enabled else 201)
        if enabled:
            why = 'services "s" is forbidden: Use of external IPs is denied by admission control'
            assert response.json()["message"] == why
            await api.ok("POST", SERVICES, service())

    run(test, *(["--enable-admission-plugins=DenyServiceExternalIPs"] if enabled else []))
