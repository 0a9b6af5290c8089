"""Each API server keeps a Lease, and deletes those of servers that are gone."""

from __future__ import annotations

import asyncio
import time

from apiserver.bootstrap import identity
from componentbase import virtualtime
from tests.apiserver.harness import harness
from tests.apiserver.storage.memory import MemoryStore

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"


def test_the_own_lease_is_renewed_and_only_expired_ones_of_servers_go() -> None:
    async def scenario() -> None:
        async with harness(store=MemoryStore(), http="") as api:
            (own,) = (await api.ok("GET", LEASES))["items"]
            assert own["spec"]["holderIdentity"].startswith(own["metadata"]["name"] + "_")
            gone = identity.lease_of("gone", "1", time.time() - 4000)
            resting = identity.lease_of("x" * 64, "1", time.time() - 3000)
            foreign = {**gone, "metadata": {"name": "foreign"}}
            for lease in (gone, resting, foreign):
                await api.ok("POST", LEASES, lease)
            await asyncio.sleep(65)
            left = {lease["metadata"]["name"]: lease for lease in (await api.ok("GET", LEASES))["items"]}
            assert set(left) == {lease["metadata"]["name"] for lease in (own, resting, foreign)}
            assert left[own["metadata"]["name"]]["spec"]["renewTime"] > own["spec"]["renewTime"]

    virtualtime.run(scenario())


def test_a_renewal_keeps_what_others_have_added_to_the_lease() -> None:
    async def scenario() -> None:
        async with harness(store=MemoryStore(), http="") as api:
            (own,) = (await api.ok("GET", LEASES))["items"]
            path = f"{LEASES}/{own['metadata']['name']}"
            own["metadata"]["annotations"] = {"team": "platform"}
            await api.ok("PUT", path, own)
            await asyncio.sleep(1.5 * identity.RENEW_SECONDS)
            renewed = await api.ok("GET", path)
            assert renewed["spec"]["renewTime"] > own["spec"]["renewTime"]
            assert renewed["metadata"].get("annotations") == {"team": "platform"}

    virtualtime.run(scenario())
