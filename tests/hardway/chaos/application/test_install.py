"""What an installation removes, on a simulated cluster that has another user."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from apimachinery import objects as o
from hardway.chaos.application import manifests
from hardway.chaos.application.install import Installation
from hardway.chaos.checks.observed import Observed
from hardway.chaos.simulation.cluster import SimulatedCluster, simulate
from kubeclient.resources import GVR, NAMESPACES, PERSISTENTVOLUMECLAIMS, PODS, SERVICES
from kubeclient.rest import RestClient
from tests.hardway.chaos.application.samples import SOUND, Sample, text_of

pytestmark = pytest.mark.slow


async def names(client: RestClient, resource: GVR) -> list[str]:
    return [o.name(obj) for obj in (await client.list(resource))["items"]]


def test_an_object_that_another_has_replaced_stays(tmp_path: Path) -> None:
    (tmp_path / "app.yaml").write_text(text_of({"default": SOUND["stateful-set"], "shop": Sample()}))
    application = manifests.read([str(tmp_path)], "default")

    async def scenario(cluster: SimulatedCluster) -> None:
        async with cluster.client() as client:
            namespaces = await names(client, NAMESPACES)
            installation = Installation(client, application, Observed())
            await installation.create()
            await asyncio.sleep(5)
            assert await names(client, PERSISTENTVOLUMECLAIMS) == ["data-web-0"]
            ours = await client.get(SERVICES, "web", "default")
            await client.delete(SERVICES, "web", "default")
            metadata = {"name": "web", "annotations": o.annotations_of(ours)}
            await client.create(SERVICES, {"metadata": metadata, "spec": {"ports": [{"port": 1}]}}, "default")

            assert await installation.remove() == []
            assert await names(client, SERVICES) == ["kubernetes", "web"]
            assert await names(client, NAMESPACES) == namespaces
            assert await names(client, PERSISTENTVOLUMECLAIMS) == await names(client, PODS) == []

    simulate(1, scenario, controllers=1, workers=1)
