"""Writes to the `scale` subresource."""

from __future__ import annotations

from unittest.mock import AsyncMock

from apimachinery import errors
from controllers.scaletargets import ScaleTargets
from kubeclient.resources import DEPLOYMENTS
from kubeclient.rest import RestClient
from kubeclient.transport import Target
from tests.controllers import make
from tests.controllers.conftest import run
from tests.support.fakeapi.api import FakeApi


def test_a_target_that_has_changed_since_it_was_read_is_scaled() -> None:
    async def scenario() -> None:
        async with RestClient(Target("http://api"), transport=FakeApi()) as client:
            made = await client.create(DEPLOYMENTS, {"metadata": make.meta("web"), "spec": {"replicas": 1}})
            targets, namespace = ScaleTargets(client), made["metadata"]["namespace"]
            gvr, scale = await targets.get("apps/v1", "Deployment", namespace, "web")
            await client.update(gvr, {**made, "status": {"replicas": 1}}, subresource="status")
            await targets.set(gvr, scale, 3)
            assert (await client.get(gvr, "web", namespace))["spec"]["replicas"] == 3

    run(scenario())


def test_a_conflict_is_retried_with_the_latest_version() -> None:
    scales = [
        {"metadata": {"namespace": "a", "name": "web", "resourceVersion": version}} for version in ("1", "2")
    ]
    client = AsyncMock(RestClient)
    client.get.side_effect = scales
    client.update.side_effect = [errors.conflict("apps", "deployments", "web", "modified"), {}]
    run(ScaleTargets(client).set(DEPLOYMENTS, scales[0], 3))
    client.update.assert_awaited_with(DEPLOYMENTS, scales[1] | {"spec": {"replicas": 3}}, subresource="scale")
