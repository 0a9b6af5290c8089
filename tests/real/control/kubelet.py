"""A fake kubelet for all nodes. The image of a pod says what it reports."""

from __future__ import annotations

import asyncio
import re
import time

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.clock import RealClock
from kubeclient.resources import PODS
from kubeclient.rest import STRATEGIC, ConnectionFailed
from kubeclient.workqueue import WorkQueue
from tests.real.control.cache import Cache
from tests.real.control.paths import read

WORKERS = 8
_numbers: dict[str, int] = {}  # by UID, so that two reports at once agree on the address


def pod_status(pod: Object, state: str, ago: float = 0, restarts: int = 0) -> Object:
    """The status of a pod whose containers have been `ok`, `unready` or `exit-N` for `ago` seconds."""
    stamp, ready = o.format_time(time.time() - ago), state.startswith("ok")
    code = int(state.split("-")[1]) if state.startswith("exit-") else None
    exited = {"terminated": {"exitCode": code, "startedAt": stamp, "finishedAt": stamp}}
    container = {"imageID": "", "ready": ready, "restartCount": restarts}
    container["state"] = {"running": {"startedAt": stamp}} if code is None else exited
    number = _numbers.setdefault(o.uid(pod), len(_numbers))
    address = o.status(pod).get("podIP") or f"10.200.{number // 250 % 250}.{number % 250 + 1}"
    return {
        "phase": {None: "Running", 0: "Succeeded"}.get(code, "Failed"),
        "startTime": o.status(pod).get("startTime") or stamp,
        "podIP": address,
        "podIPs": [{"ip": address}],
        "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": stamp}],
        "containerStatuses": [
            {"name": each["name"], "image": each["image"], **container} for each in o.spec(pod)["containers"]
        ],
    }


async def report(cache: Cache, pod: Object, status: Object) -> Object:
    patch = {"metadata": {"uid": o.uid(pod)}, "status": status}
    return await cache.client.patch(
        PODS, o.name(pod), patch, o.namespace(pod), content_type=STRATEGIC, subresource="status"
    )


class Kubelet:
    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._pods, self._nodes = cache.informers["Pod"], cache.informers["Node"]
        self._queue: WorkQueue[str] = WorkQueue(RealClock())
        self._started: set[str] = set()

    async def run(self) -> None:
        self._pods.add_handler(self._enqueue, lambda _, new: self._enqueue(new))
        self._nodes.add_handler(self._node_changed, lambda _, new: self._node_changed(new))
        async with asyncio.TaskGroup() as group:
            for _ in range(WORKERS):
                group.create_task(self._work())

    def _enqueue(self, pod: Object) -> None:
        self._queue.add(o.key(pod))

    def _node_changed(self, node: Object) -> None:
        for pod in self._pods.store.list():
            if o.spec(pod).get("nodeName") == o.name(node):
                self._enqueue(pod)

    async def _work(self) -> None:
        while True:
            key = await self._queue.get()
            try:
                if pod := self._pods.store.get(key):
                    await self._sync(pod)
            except (errors.StatusError, ConnectionFailed) as error:
                if not errors.is_not_found(error):
                    self._queue.add_rate_limited(key)
            finally:
                self._queue.done(key)

    async def _sync(self, pod: Object) -> None:
        node = self._nodes.store.get(o.spec(pod).get("nodeName", ""))
        if node is None or not read(node, "ready"):
            return
        image, phase = o.spec(pod)["containers"][0]["image"], o.status(pod).get("phase")
        if not o.is_terminating(pod):
            new = phase == "Pending" and o.uid(pod) not in self._started
            if new and re.match(r"ok|unready|exit-\d", image):
                await report(self._cache, pod, pod_status(pod, image))
                self._started.add(o.uid(pod))
        elif "slow" in o.labels(pod):
            return
        elif phase in ("Pending", "Running") and o.finalizers(pod):  # no other pod stays to show it
            await report(self._cache, pod, pod_status(pod, "exit-143"))
        elif o.meta(pod).get("deletionGracePeriodSeconds"):
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": o.uid(pod)}}
            await self._cache.client.delete(PODS, o.name(pod), o.namespace(pod), options=options)
