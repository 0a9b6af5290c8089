"""Permissions for the parts of a claim's status, and warnings about fields of missing features."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from apimachinery.objects import Object
from apiserver.auth.tokens import EXTRA_NODE
from apiserver.request.user import User, service_account
from tests.apiserver.harness import ByHeader, Harness, run
from tests.apiserver.kinds.devicesteps import CLAIMS, SLICES

pytestmark = pytest.mark.medium

RBAC = "/apis/rbac.authorization.k8s.io/v1"
MERGE = {"content-type": "application/merge-patch+json"}
DEVICE = {"driver": "gpu.example", "pool": "n1", "device": "d"}
ON_N1 = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}
ALLOCATION = {
    "devices": {"results": [{"request": "r", **DEVICE}]},
    "nodeSelector": {"nodeSelectorTerms": [ON_N1]},
}
REPORT = {"devices": [DEVICE]}
RESERVE = {"reservedFor": [{"resource": "pods", "name": "p", "uid": "u"}]}


def claim(**request: object) -> Object:
    requests = [{"name": "r", "exactly": {"deviceClassName": "gpu", **request}}]
    return {"metadata": {"name": "c"}, "spec": {"devices": {"requests": requests}}}


def rule(subresource: str, verb: str, *names: str) -> Object:
    resources = [f"resourceclaims/{subresource}"]
    return {"apiGroups": ["resource.k8s.io"], "resources": resources, "verbs": [verb], "resourceNames": names}


@pytest.mark.parametrize(
    ("granted", "node", "change", "lacking"),
    [
        (rule("binding", "patch"), "n1", RESERVE, ""),
        (rule("binding", "update"), "n1", RESERVE, "binding"),
        (rule("driver", "*"), "n1", {"allocation": None}, "binding"),
        (rule("binding", "patch"), "n1", REPORT, "driver"),
        (rule("driver", "associated-node:patch", "gpu.example"), "n1", REPORT, ""),
        (rule("driver", "associated-node:patch", "gpu.example"), "n2", REPORT, "driver"),
        (rule("driver", "arbitrary-node:patch", "gpu.example"), "n2", REPORT, ""),
        (rule("driver", "arbitrary-node:patch", "nic.example"), "n1", REPORT, "driver"),
    ],
)
def test_each_part_of_the_status_has_its_permission(
    monkeypatch: pytest.MonkeyPatch, granted: Object, node: str, change: Object, lacking: str
) -> None:
    driver = service_account("default", "driver", extra={EXTRA_NODE: [node]})
    by_header = ByHeader.authenticate

    def authenticate(self: ByHeader, der: bytes | None, headers: Mapping[str, str], path: str = "") -> User:
        return driver if "x-test-user" in headers else by_header(self, der, headers, path)

    async def test(api: Harness) -> None:
        named = {"metadata": {"name": "driver"}}
        await api.ok("POST", f"{RBAC}/clusterroles", {**named, "rules": [rule("status", "patch"), granted]})
        role = {"kind": "ClusterRole", "name": "driver"}
        binding = {**named, "roleRef": role, "subjects": [{"kind": "User", "name": driver.name}]}
        await api.ok("POST", f"{RBAC}/clusterrolebindings", binding)
        await api.ok("POST", CLAIMS, claim())
        path = f"{CLAIMS}/c/status"
        await api.ok("PATCH", path, {"status": {"allocation": ALLOCATION}}, headers=MERGE)
        await api.ok("GET", path)  # the authorizer's cache has the binding after this read
        response = await api.call("PATCH", path, {"status": change}, headers=MERGE, user="driver")
        assert response.status_code == (422 if lacking else 200), response.text
        assert not lacking or f'resource="resourceclaims/{lacking}"' in response.json()["message"]

    monkeypatch.setattr(ByHeader, "authenticate", authenticate)
    run(test, "--authorization-mode=RBAC")


def test_a_field_of_a_missing_feature_gets_a_warning() -> None:
    def with_device(**fields: object) -> Object:
        pool = {"name": "n1", "resourceSliceCount": 1}
        spec = {"driver": "gpu.example", "nodeName": "n1", "pool": pool, "devices": [{"name": "d", **fields}]}
        return {"metadata": {"name": "s"}, "spec": spec}

    writes = [
        (CLAIMS, claim(tolerations=[{"operator": "Exists"}]), ""),
        (CLAIMS, claim(capacity={"requests": {"memory": "1"}}), "DRAConsumableCapacity"),
        (SLICES, with_device(bindsToNode=False), ""),
        (SLICES, with_device(bindsToNode=True), "DRADeviceBindingConditions"),
    ]

    async def test(api: Harness) -> None:
        for path, body, gate in writes:
            response = await api.call("POST", f"{path}?dryRun=All", body)
            assert response.status_code == 201, response.text
            warning = response.headers.get("warning", "")
            assert gate in warning if gate else not warning

    run(test)
