"""APIService objects for tests."""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from tests.support.polling import poll_async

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
    return await poll_async(probe)
