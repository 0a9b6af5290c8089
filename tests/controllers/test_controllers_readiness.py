"""The readiness of pods on a node without heartbeats."""

from __future__ import annotations

import asyncio

from componentbase import virtualtime
from controllers import pods
from controllers.nodelifecycle.readiness import PodReadinessController
from kubeclient.resources import NODES, PODS
from tests.controllers import make
from tests.controllers.changingapi import ChangingApi, managing


def with_readiness(obj, status):
    return make.changed(obj, status={"conditions": [{"type": "Ready", "status": status}]})


def test_a_kubelet_that_still_reports_its_pod_is_contradicted_only_after_a_pause() -> None:
    async def scenario() -> None:
        api = ChangingApi()
        api.put(NODES, with_readiness(make.node("n1"), "Unknown"))
        api.put(PODS, with_readiness(make.pod("p"), "True"))
        async with managing(api, PodReadinessController):
            await asyncio.sleep(1)
            assert not pods.is_ready(api.all(PODS)[0])
            api.put(PODS, with_readiness(api.all(PODS)[0], "True"))
            await asyncio.sleep(5)
            assert pods.is_ready(api.all(PODS)[0])
            await asyncio.sleep(10)
            assert not pods.is_ready(api.all(PODS)[0])

    virtualtime.run(scenario())
