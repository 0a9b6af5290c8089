"""Runs scenarios in which etcd is restored under an API server."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from apimachinery.objects import Object
from componentbase import virtualtime
from tests.apiserver.harness import CONFIG_MAPS, Harness, harness
from tests.apiserver.storage.memory import MemoryStore

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def run(test: Callable[[Harness, MemoryStore], Awaitable[None]]) -> None:
    async def main() -> None:
        store = MemoryStore()
        async with harness(store=store, http="") as api:
            await asyncio.sleep(1)  # for the writes of the server's own controllers
            await test(api, store)

    virtualtime.run(main())


async def names(api: Harness, path: str = CONFIG_MAPS) -> list[str]:
    return [item["metadata"]["name"] for item in (await api.ok("GET", path))["items"]]


def definition(kind: str) -> Object:
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": {"type": "object"}},
    }
    plural = f"{kind.lower()}s"
    spec = {"group": "example.com", "scope": "Cluster", "names": {"kind": kind, "plural": plural}}
    return {"metadata": {"name": f"{plural}.example.com"}, "spec": {**spec, "versions": [version]}}
