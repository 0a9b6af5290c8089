"""A server starts while admission refuses, or never answers, the writes of its post-start hooks."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from apimachinery import errors
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from componentbase import virtualtime
from tests.apiserver.harness import harness
from tests.apiserver.storage.memory import MemoryStore

ROLES = "/apis/rbac.authorization.k8s.io/v1/clusterroles"
BLOCKED = (f"{ROLES}/view", "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication")
OTHERS = (f"{ROLES}/edit", "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/probes")


@pytest.mark.parametrize("timeout", [0, 30])
def test_readiness_waits_for_no_webhook(timeout: int, monkeypatch: pytest.MonkeyPatch) -> None:
    create = Registry.create

    async def create_unless_blocked(registry: Registry, call: Call, *arguments: Any) -> Any:
        if any(path.endswith(f"/{call.name}") for path in BLOCKED):
            await asyncio.sleep(timeout)
            raise errors.internal_error("failed calling webhook")
        return await create(registry, call, *arguments)

    async def scenario() -> None:
        store = MemoryStore()
        async with harness(store=store, http="") as api:
            for path in BLOCKED + OTHERS:
                await api.ok("DELETE", path)
        monkeypatch.setattr(Registry, "create", create_unless_blocked)
        began = virtualtime.running_clock().monotonic()
        async with harness(store=store, http="") as api:
            assert virtualtime.running_clock().monotonic() - began < 10
            codes = [(await api.call("GET", path)).status_code for path in ("/readyz", *OTHERS, *BLOCKED)]
            assert codes == [200, 200, 200, 404, 404]
            monkeypatch.undo()
            await asyncio.sleep(40)
            for path in BLOCKED:
                await api.ok("GET", path)

    virtualtime.run(scenario())
