"""Nodes that cost little more than their requests, so that thousands fit beside the control plane.

Each has the identity of a kubelet, and one watch of its pods on a connection of its own. It renews its lease
and reports its status at a kubelet's default rates. It reports each new pod as running, in one write.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable
from dataclasses import dataclass, field

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from bench.scheduling import binding
from kubeclient.resources import LEASES, NODES, PODS
from kubeclient.rest import STRATEGIC, ConnectionFailed, RestClient, StatusError

RENEWAL, REPORT = 10.0, 300.0  # seconds between renewals of the lease, and between reports of the status
LEASE_SPACE = "kube-node-lease"
CONDITIONS = ("PodReadyToStartContainers", "Initialized", "ContainersReady", "Ready")


@dataclass(slots=True)
class Timings:
    """The seconds that each kind of call took, failed ones included, and the number of each failure."""

    seconds: defaultdict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    failures: Counter[str] = field(default_factory=Counter)

    async def of[T](self, kind: str, call: Awaitable[T]) -> T | None:
        """The result of a call. None if it fails."""
        began, result = time.perf_counter(), None
        try:
            result = await call
        except (StatusError, ConnectionFailed) as error:
            self.fail(kind, error)
        self.seconds[kind].append(time.perf_counter() - began)
        return result

    def fail(self, kind: str, error: Exception) -> None:
        self.failures[f"{kind}: {error.code if isinstance(error, StatusError) else 'no response'}"] += 1

    def take(self) -> dict[str, list[float]]:
        """The seconds since the last `take`."""
        taken, self.seconds = self.seconds, defaultdict(list)
        return taken


def name_of(index: int) -> str:
    return o.name(binding.node(index))


def token_file(nodes: int, secret: str) -> str:
    """The content of the apiserver's `--token-auth-file`. A node's token is the secret and its name."""
    names = map(name_of, range(nodes))
    return "".join(f"{secret}{name},system:node:{name},{name},system:nodes\n" for name in names)


class LightNode:
    """One node. It adds the key of each pod that it has reported to `started`."""

    def __init__(self, index: int, client: RestClient, timings: Timings, started: set[str]) -> None:
        self._index, self._client, self._timings, self._started = index, client, timings, started
        self._name = name_of(index)

    async def register(self) -> None:
        await self._timings.of("create a node", self._client.create(NODES, binding.node(self._index)))

    async def renew_lease(self) -> None:
        """Run until cancelled."""
        lease = await self._timings.of("renew a lease", self._renewed(None))
        # Nodes register in a burst. Without this delay, they would renew in bursts.
        await asyncio.sleep(random.uniform(0, RENEWAL))
        while True:
            due = time.perf_counter() + RENEWAL
            lease = await self._timings.of("renew a lease", self._renewed(lease))
            await asyncio.sleep(due - time.perf_counter())

    async def _renewed(self, lease: Object | None) -> Object:
        if lease is None:
            try:
                lease = await self._client.get(LEASES, self._name, LEASE_SPACE)
            except StatusError as error:
                if not errors.is_not_found(error):
                    raise
                lease = {"metadata": {"name": self._name, "namespace": LEASE_SPACE}}
        now = o.format_micro_time(time.time())
        spec = {"holderIdentity": self._name, "leaseDurationSeconds": 40, "renewTime": now}
        return await self._client.update(LEASES, {**lease, "spec": spec})

    async def report_status(self) -> None:
        """Run until cancelled."""
        await asyncio.sleep(random.uniform(0, REPORT))
        while True:
            ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": o.format_time(time.time())}
            patch = {"status": {"conditions": [ready]}}
            call = self._client.patch(NODES, self._name, patch, content_type=STRATEGIC, subresource="status")
            await self._timings.of("patch a node's status", call)
            await asyncio.sleep(REPORT)

    async def run_pods(self) -> None:
        """Run until cancelled. Each watch begins with the node's pods."""
        while True:
            events = self._client.watch(
                PODS, resource_version="0", field_selector=f"spec.nodeName={self._name}"
            )
            try:
                async with contextlib.aclosing(events):
                    async for event in events:
                        if event.type == "ADDED" and event.object["status"]["phase"] == "Pending":
                            await self._start(event.object)
            except (StatusError, ConnectionFailed) as error:
                self._timings.fail("watch a node's pods", error)
                await asyncio.sleep(random.uniform(1, RENEWAL))

    async def _start(self, pod: Object) -> None:
        patch = {"status": _running(pod, f"10.{64 + self._index // 256}.{self._index % 256}.2")}
        call = self._client.patch(
            PODS, o.name(pod), patch, o.namespace(pod), content_type=STRATEGIC, subresource="status"
        )
        if await self._timings.of("patch a pod's status", call):
            self._started.add(o.key(pod))


def _running(pod: Object, address: str) -> Object:
    now = o.format_time(time.time())
    state = {"ready": True, "started": True, "restartCount": 0, "state": {"running": {"startedAt": now}}}
    return {
        "phase": "Running",
        "startTime": now,
        "podIP": address,
        "conditions": [{"type": each, "status": "True", "lastTransitionTime": now} for each in CONDITIONS],
        "containerStatuses": [
            {"name": each["name"], "image": each["image"], "imageID": each["image"], **state}
            for each in pod["spec"]["containers"]
        ],
    }
