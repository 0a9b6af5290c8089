"""The manager beside an extension server whose responses are damaged: metrics, scales, lists and watches."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

import orjson
import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import virtualtime
from controllers.autoscaling.controller import HorizontalPodAutoscalerController
from controllers.disruption import DisruptionController
from controllers.garbage.controller import GarbageCollector
from kubeclient import resources as r
from kubeclient.http1.message import Request, Response
from tests.controllers import make
from tests.controllers.changingapi import ChangingApi, managing, shops
from tests.support.damage import Damaged, damage
from tests.support.seeds import seeds

SHOPS = shops("v1")
OWNER = {"apiVersion": SHOPS.api_version, "kind": "Shop", "name": "one", "uid": "1", "controller": True}
MALL = {**OWNER, "name": "mall", "uid": "2", "blockOwnerDeletion": True}
METADATA = {"name": "one", "namespace": "default", "uid": "1", "resourceVersion": "1"}
SHOP = {"metadata": {**METADATA, "ownerReferences": [MALL], "finalizers": ["a/b"], "labels": {"a": "b"}}}
SCALE = SHOPS.path("default", "one", "scale")
USAGE = {"metadata": {"name": "a"}, "timestamp": make.START, "window": "15s"}
VALUES = {"items": [{"describedObject": {"name": "a"}, "timestamp": make.START, "value": "10"}]}
TARGET = {"type": "AverageValue", "averageValue": "10"}
METRICS = [
    {"type": "Resource", "resource": {"name": "memory", "target": TARGET}},
    {"type": "Pods", "pods": {"metric": {"name": "m"}, "target": TARGET}},
    {"type": "External", "external": {"metric": {"name": "m"}, "target": TARGET}},
]
CALLS: dict[str, tuple[str, int, Object]] = {
    "scale": (
        SCALE,
        200,
        {"metadata": METADATA, "spec": {"replicas": 2}, "status": {"replicas": 2, "selector": "app=web"}},
    ),
    "error": (SCALE, 404, errors.not_found(SHOPS.group, "shops", "one").status),
    "resource": (
        "/apis/metrics.k8s.io/v1beta1/namespaces/default/pods",
        200,
        {"items": [{**USAGE, "containers": [{"name": "c", "usage": {"memory": "10"}}]}]},
    ),
    "custom": ("/apis/custom.metrics.k8s.io/v1beta2/namespaces/default/pods/*/m", 200, VALUES),
    "external": ("/apis/external.metrics.k8s.io/v1beta1/namespaces/default/m", 200, VALUES),
    "list": (SHOPS.path(), 200, {"metadata": {"resourceVersion": "1", "continue": ""}, "items": [SHOP]}),
    "watch": (f"watch {SHOPS.path()}", 200, {"type": "MODIFIED", "object": SHOP}),
    "owner": (SHOPS.path("default", "mall"), 200, {"metadata": {**METADATA, "name": "mall", "uid": "2"}}),
}
"""The path, status and valid body of each call."""


class Extended(ChangingApi):
    """It has a shop with two pods, a budget and an autoscaler."""

    def __init__(self) -> None:
        super().__init__()
        self.serve(SHOPS, with_crd=False)
        self.called: set[str] = set()
        self.damaged: dict[str, tuple[int, Damaged]] = {}
        for path, status, body in CALLS.values():
            if status == 200:
                self.respond(path, body)
        self.respond(SHOPS.path("default", "one"), SHOP)
        self.respond("/apis/custom.metrics.k8s.io", {"preferredVersion": {"version": "v1beta2"}})
        for name in "ab":
            self.put_pod(name, ready=True)
        budget = {"maxUnavailable": 1, "selector": {}}
        self.put(r.PODDISRUPTIONBUDGETS, {"metadata": make.meta("shop"), "spec": budget})
        scaler = {"maxReplicas": 4, "scaleTargetRef": OWNER, "metrics": METRICS}
        self.put(r.HORIZONTALPODAUTOSCALERS, {"metadata": make.meta("shop"), "spec": scaler})

    def put_pod(self, name: str, *, ready: bool) -> None:
        pod = make.pod(name, labels={"app": "web"}, ready=ready)
        self.put(r.PODS, make.changed(pod, metadata={"ownerReferences": [OWNER]}))

    def respond(self, path: str, body: object, status: int = 200) -> None:
        self.damaged[path] = (status, Damaged("", "", orjson.dumps(body)))

    def reason(self, gvr: r.GVR, condition: str) -> str:
        return str((o.condition(self.all(gvr)[0], condition) or {}).get("reason", ""))

    async def send(self, request: Request) -> Response:
        path = f"watch {request.path}" if request.stream else request.path
        if path not in self.damaged:
            return await super().send(request)
        self.called.add(path)
        status, response = self.damaged[path]
        await asyncio.sleep(30 if response.slow else 0.01)
        if request.stream:
            return Response(status, stream=one_event(response.body))
        return Response(status, content=response.body)


async def one_event(line: bytes) -> AsyncGenerator[bytes]:
    yield line + b"\n"
    await asyncio.Event().wait()


@pytest.mark.parametrize("seed", seeds(30, quick=1))
@pytest.mark.parametrize("call", CALLS)
def test_a_damaged_response_harms_nothing_else(
    call: str, seed: int, caplog: pytest.LogCaptureFixture
) -> None:
    path, status, valid = CALLS[call]
    damaged = damage(valid, f"{call} {seed}")

    async def scenario() -> None:
        api = Extended()
        api.damaged[path] = (status, damaged)
        async with managing(api, HorizontalPodAutoscalerController, DisruptionController, GarbageCollector):
            await asyncio.sleep(70)
            gone = {"apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "3"}
            api.put(r.CONFIGMAPS, {"metadata": make.meta("garbage", ownerReferences=[gone])})
            await asyncio.sleep(1)
        assert not [record.exc_info for record in caplog.records if record.exc_info], damaged.description
        assert path in api.called
        assert not api.all(r.CONFIGMAPS), damaged.description
        assert api.reason(r.PODDISRUPTIONBUDGETS, "DisruptionAllowed"), damaged.description
        assert api.reason(r.HORIZONTALPODAUTOSCALERS, "AbleToScale"), damaged.description

    virtualtime.run(scenario())


@pytest.mark.parametrize(
    ("status", "fault", "body"),
    [(503, "", b""), (200, "", b'{"spec": {"replicas": "2"}}'), (200, "slow", b"{}")],
)
def test_a_budget_allows_nothing_while_a_scale_cannot_be_read(status: int, fault: str, body: bytes) -> None:
    async def scenario() -> None:
        api = Extended()

        async def allowed_soon() -> object:
            await asyncio.sleep(25)
            return o.status(api.all(r.PODDISRUPTIONBUDGETS)[0])["disruptionsAllowed"]

        async with managing(api, DisruptionController):
            assert await allowed_soon() == 1
            valid, api.damaged[SCALE] = api.damaged[SCALE], (status, Damaged(fault, "", body))
            api.put_pod("c", ready=False)
            assert await allowed_soon() == 0
            assert api.reason(r.PODDISRUPTIONBUDGETS, "DisruptionAllowed") == "SyncFailed"
            api.damaged[SCALE] = valid
            await asyncio.sleep(60)
            assert await allowed_soon() == 1

    virtualtime.run(scenario())


@pytest.mark.parametrize(
    ("memory", "reason"), [("10", "ValidMetricFound"), ("30MB", "FailedGetResourceMetric")]
)
def test_an_autoscaler_says_if_a_metric_is_no_quantity(memory: str, reason: str) -> None:
    async def scenario() -> None:
        api = Extended()
        (scaler,) = api.all(r.HORIZONTALPODAUTOSCALERS)
        api.put(r.HORIZONTALPODAUTOSCALERS, make.changed(scaler, spec={"metrics": METRICS[:1]}))
        api.respond(
            CALLS["resource"][0], {"items": [{**USAGE, "containers": [{"usage": {"memory": memory}}]}]}
        )
        async with managing(api, HorizontalPodAutoscalerController):
            assert api.reason(r.HORIZONTALPODAUTOSCALERS, "ScalingActive") == reason

    virtualtime.run(scenario())
