"""Servers that start together on an empty etcd."""

from __future__ import annotations

import asyncio

from apiserver.auth import policy
from apiserver.storage.interface import Stored
from tests.apiserver.harness import harness
from tests.apiserver.storage.memory import MemoryStore


class SlowStore(MemoryStore):
    """A backend in which a creation takes some turns of the loop. It records each attempt."""

    def __init__(self) -> None:
        super().__init__()
        self.attempts: list[str] = []

    async def create(self, key: str, value: bytes, *, ttl: int = 0) -> Stored:
        self.attempts.append(key)
        for _ in range(10):
            await asyncio.sleep(0)
        try:
            return await super().create(key, value, ttl=ttl)
        finally:
            for _ in range(10):  # meanwhile, the event reaches the caches
                await asyncio.sleep(0)


def test_three_servers_share_the_creation_of_the_roles() -> None:
    store, wanted = SlowStore(), {role["metadata"]["name"] for role in policy.cluster_roles()}

    async def serve() -> None:
        async with harness(store=store) as api:
            found = await api.ok("GET", "/apis/rbac.authorization.k8s.io/v1/clusterroles")
            assert {role["metadata"]["name"] for role in found["items"]} == wanted

    async def main() -> None:
        await asyncio.gather(serve(), serve(), serve())

    asyncio.run(main())
    assert len(wanted) <= sum("/clusterroles/" in key for key in store.attempts) < 2 * len(wanted)


def test_the_public_binding_inherits_the_restriction_of_discovery() -> None:
    bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    store = MemoryStore()

    async def scenario() -> None:
        async with harness(store=store) as api:
            discovery = await api.ok("GET", f"{bindings}/system:discovery")
            discovery["metadata"]["annotations"] = {"rbac.authorization.kubernetes.io/autoupdate": "false"}
            await api.ok("PUT", f"{bindings}/system:discovery", discovery)
            await api.ok("DELETE", f"{bindings}/system:public-info-viewer")
        async with harness(store=store) as api:
            public = await api.ok("GET", f"{bindings}/system:public-info-viewer")
            assert public["subjects"] == discovery["subjects"]

    asyncio.run(scenario())
