"""What a release creates and removes, on a simulated cluster."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import yaml

from apimachinery import objects as o
from hardway.application.inputs import manifests
from hardway.application.release.release import Release
from hardway.chaos.checks.observed import Observed
from hardway.chaos.owned import Owned
from hardway.simulation.cluster import ApiRequest, SimulatedCluster, simulate
from kubeclient.resources import GVR, NAMESPACES, PERSISTENTVOLUMECLAIMS, PODS, SERVICES
from kubeclient.rest import RestClient
from tests.hardway.application.flaws import job, manifest
from tests.hardway.application.samples import SOUND, Sample, text_of

pytestmark = pytest.mark.slow


async def names(client: RestClient, resource: GVR) -> list[str]:
    return [o.name(obj) for obj in (await client.list(resource))["items"]]


def test_an_object_that_another_has_replaced_stays(tmp_path: Path) -> None:
    (tmp_path / "app.yaml").write_text(text_of({"default": SOUND["stateful-set"], "shop": Sample()}))
    application = manifests.read([str(tmp_path)], "default")

    async def scenario(cluster: SimulatedCluster) -> None:
        async with cluster.client() as client:
            namespaces = await names(client, NAMESPACES)
            owned = Owned(client, "run")
            owned.save = saved = AsyncMock()
            await Release(owned, Observed()).install(application)
            await asyncio.sleep(5)
            assert await names(client, PERSISTENTVOLUMECLAIMS) == ["data-web-0"]
            ours = await client.get(SERVICES, "web", "default")
            await client.delete(SERVICES, "web", "default")
            metadata = {"name": "web", "annotations": o.annotations_of(ours)}
            await client.create(SERVICES, {"metadata": metadata, "spec": {"ports": [{"port": 1}]}}, "default")

            entries = json.dumps([call.args[0] for call in saved.await_args_list])
            assert "containers" not in entries
            assert await Owned.from_entries(client, "run", json.loads(entries)).remove_all() == []
            assert await names(client, SERVICES) == ["kubernetes", "web"]
            assert await names(client, NAMESPACES) == namespaces
            assert await names(client, PERSISTENTVOLUMECLAIMS) == await names(client, PODS) == []

    simulate(1, scenario, controllers=1, workers=1)


def test_hooks_follow_helms_order_and_deletion_policies(tmp_path: Path) -> None:
    objects = [
        manifest("v1", "ConfigMap", "settings"),
        job("b", {}, hook="pre-install", hook_weight="-1", hook_delete_policy="hook-succeeded"),
        job("a", {}, hook="pre-install,pre-upgrade"),
        job("c", {}, "exit 1", hook="pre-upgrade", hook_delete_policy="hook-failed"),
        job("d", {}, hook="post-install,post-upgrade,pre-rollback", hook_delete_policy="hook-failed"),
    ]
    (tmp_path / "app.yaml").write_text(yaml.safe_dump_all(objects).replace("sleep 5", "exit 0"))
    application = manifests.read([str(tmp_path)], "default")
    observed = Observed()
    writes: list[str] = []

    def note(request: ApiRequest) -> None:
        if request.info.verb in ("create", "delete") and request.name in map(o.name, objects):
            writes.append(("+" if request.info.verb == "create" else "-") + request.name)

    async def scenario(cluster: SimulatedCluster) -> None:
        cluster.observe(ApiRequest, note)
        async with cluster.client() as client:
            release = Release(Owned(client), observed)
            await release.install(application)
            assert not await release.replace("upgrade", application)
            assert " ".join(writes) == "+b +a -b +settings +d -a +a +c -c"
            assert not await release.replace("rollback", application)

    simulate(1, scenario, controllers=1, workers=1)
    assert [failed.hook.name for failed in observed.failed_hooks] == ["c"]
    assert [refusal.message for refusal in observed.refusals] == ['jobs.batch "d" already exists']
