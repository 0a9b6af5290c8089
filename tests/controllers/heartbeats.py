"""The heartbeats of nodes."""

from __future__ import annotations

from apimachinery.objects import Object
from kubeclient import resources as r
from tests.controllers.world import World
from tests.support.fakeapi.api import FakeApi


def fresh(api: FakeApi, gvr: r.GVR, name: str, namespace: str = "") -> Object:
    found = api.get(gvr, name, namespace)
    assert found is not None
    return found


def heartbeat(world: World, name: str) -> None:
    found = fresh(world.api, r.NODES, name)
    stamp = world.now()
    condition = {"type": "Ready", "status": "True", "lastHeartbeatTime": stamp, "lastTransitionTime": stamp}
    world.api.put(r.NODES, {**found, "status": {**found["status"], "conditions": [condition]}})
