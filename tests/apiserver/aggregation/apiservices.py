"""APIService objects for tests."""

from __future__ import annotations

import asyncio
from typing import Any

from apimachinery.objects import Object

SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"


def api_service(version: str = "v1alpha1", group: str = "sample.example.com", **spec: Any) -> Object:
    given = {
        "group": group,
        "version": version,
        "groupPriorityMinimum": 2000,
        "versionPriority": 20,
        "service": {"namespace": "default", "name": "sample"},
        **spec,
    }
    return {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": f"{version}.{group}"},
        "spec": {name: value for name, value in given.items() if value is not None},
    }


async def eventually(probe: Any) -> Any:
    async with asyncio.timeout(60):
        while not (found := await probe()):  # noqa: ASYNC110 - what it looks at is behind a server
            await asyncio.sleep(0.01)
    return found
