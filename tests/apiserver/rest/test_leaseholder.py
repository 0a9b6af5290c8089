"""A write that names a lease needs its holder."""

from __future__ import annotations

import pytest

from tests.apiserver.harness import Harness, config_map, run

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
MAPS = "/api/v1/namespaces/default/configmaps"


def held_by(holder: str) -> dict[str, object]:
    spec = {"holderIdentity": holder, "leaseDurationSeconds": 15}
    return {"metadata": {"name": "manager", "namespace": "kube-system"}, "spec": spec}


def test_only_the_holder_writes() -> None:
    async def test(api: Harness) -> None:
        async def write(name: str, holder: str) -> int:
            headers = {"hardway-lease": f"kube-system/manager/{holder}"}
            return (await api.call("POST", MAPS, config_map(name), headers=headers)).status_code

        assert await write("without-a-lease", "a") == 404
        lease = await api.ok("POST", LEASES, held_by("a"))
        assert [await write("by-a", "a"), await write("by-b", "b")] == [201, 409]
        lease["spec"]["holderIdentity"] = "b%20"
        await api.ok("PUT", f"{LEASES}/manager", lease)
        await api.ok("GET", f"{LEASES}/manager")  # now the cache has it
        assert [await write("late", "a"), await write("by-b", "b%2520")] == [409, 201]

    run(test)


@pytest.mark.parametrize("claim", ["", "kube-system", "kube-system/manager", "kube-system/manager/"])
def test_a_claim_without_a_holder_is_refused(claim: str) -> None:
    async def test(api: Harness) -> None:
        response = await api.call("POST", MAPS, config_map("a"), headers={"hardway-lease": claim})
        assert response.status_code == 400

    run(test)
