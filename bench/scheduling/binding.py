"""Pods bound per second through the API, and the time from a pod's creation to its binding.

Nodes are objects without kubelets. The throughput is that of a backlog, with synced informers. The
measurement holds the scheduler's lease while it creates the pods. Then it releases the lease. The time
runs from the first binding until each pod is bound and has its event.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import NamedTuple

import uvloop

from apimachinery.objects import Object
from bench.harness import plane
from bench.harness.load import Row, calls, heading, percentile, show
from bench.harness.watching import follow
from kubeclient.resources import EVENTS, LEASES, NODES, PODS, SERVICEACCOUNTS
from kubeclient.rest import RestClient

NODE_COUNTS = (100, 1_000, 5_000)
BURST = 2_000
STEADY_RATE, STEADY_SECONDS = 20, 30
TARGET = 300.0
ZONE, HOST = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
DEADLINE = 300.0


def node(index: int) -> Object:
    name, capacity = f"node-{index}", {"cpu": "64", "memory": "256Gi", "pods": "250"}
    return {
        "metadata": {"name": name, "labels": {HOST: name, ZONE: f"zone-{index % 3}"}},
        "status": {
            "capacity": capacity,
            "allocatable": capacity,
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def pod(name: str) -> Object:
    resources = {"requests": {"cpu": "100m", "memory": "128Mi"}}
    container = {"name": "c", "image": "registry/app:1", "resources": resources}
    metadata = {"name": name, "namespace": "default", "labels": {"app": "web"}}
    return {"metadata": metadata, "spec": {"containers": [container]}}


async def make_nodes(client: RestClient, count: int) -> None:
    async def make(index: int) -> None:
        made = await client.create(NODES, node(index))
        # Admission taints every new node, and no controller runs here that would remove the taint.
        await client.patch(NODES, made["metadata"]["name"], {"spec": {"taints": None}})

    await calls(count, 32, make)


async def hold_lease(client: RestClient) -> Object:
    spec = {
        "holderIdentity": "bench",
        "leaseDurationSeconds": 3600,
        "renewTime": "2026-01-01T00:00:00.000000Z",
        "leaseTransitions": 0,
    }
    return await client.create(
        LEASES, {"metadata": {"name": "kube-scheduler", "namespace": "kube-system"}, "spec": spec}
    )


async def give_back(client: RestClient, lease: Object) -> None:
    await client.update(LEASES, {**lease, "spec": {**lease["spec"], "holderIdentity": ""}})


async def bindings(client: RestClient, since: str, count: int) -> dict[str, float]:
    """Time at which each of the next `count` pods was seen bound."""
    seen: dict[str, float] = {}
    async with contextlib.aclosing(follow(client, PODS, "default", since)) as events:
        async for event in events:
            name = event.object["metadata"]["name"]
            if event.object.get("spec", {}).get("nodeName") and name not in seen:
                seen[name] = time.perf_counter()
                if len(seen) == count:
                    break
    return seen


class Scheduled(NamedTuple):
    """Moments in the scheduling of many pods."""

    first_bound: float
    all_bound: float
    all_reported: float  # each also has its event, so a scheduler gains nothing by putting those off


async def scheduled(client: RestClient, since: str, count: int) -> Scheduled:
    """Wait until the next `count` pods are bound and have their events."""
    reported: set[str] = set()
    watch = follow(client, EVENTS, "default", since, field_selector="reason=Scheduled")
    async with asyncio.TaskGroup() as group, contextlib.aclosing(watch):
        bound = group.create_task(bindings(client, since, count))
        while len(reported) < count:
            change = await anext(watch)
            if change.type == "ADDED":
                reported.add(change.object["involvedObject"]["name"])
    times = bound.result().values()
    return Scheduled(min(times), max(times), time.perf_counter())


async def burst(running: plane.Plane, nodes: int, pods: int, **flags: str) -> tuple[float, dict[str, float]]:
    """Pods bound per second, and microseconds of CPU per pod for each process."""
    async with RestClient.from_kubeconfig(running.admin) as client, asyncio.timeout(DEADLINE):
        await _account(client)
        await make_nodes(client, nodes)
        lease = await hold_lease(client)
        running.start_scheduler(**flags)
        await calls(pods, 32, lambda index: client.create(PODS, pod(f"burst-{index}")))
        listed = await client.list(PODS, "default", limit=1)
        await asyncio.sleep(2)
        before = running.cpu()
        await give_back(client, lease)
        times = await scheduled(client, listed["metadata"]["resourceVersion"], pods)
        spent = {name: (now - before[name]) / pods * 1e6 for name, now in running.cpu().items()}
    return (pods - 1) / (times.all_reported - times.first_bound), spent


async def steady(running: plane.Plane) -> list[float]:
    """Seconds from creation to binding, with new pods at a fixed rate."""
    count = STEADY_RATE * STEADY_SECONDS
    created: dict[str, float] = {}
    async with RestClient.from_kubeconfig(running.admin) as client, asyncio.timeout(DEADLINE):
        listed = await client.list(PODS, "default", limit=1)
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(bindings(client, listed["metadata"]["resourceVersion"], count))
            start = time.perf_counter()
            for index in range(count):
                await asyncio.sleep(max(start + index / STEADY_RATE - time.perf_counter(), 0))
                name = f"steady-{index}"
                created[name] = time.perf_counter()
                await client.create(PODS, pod(name))
        seen = watching.result()
    return [seen[name] - made for name, made in created.items()]


async def _account(client: RestClient) -> None:
    await client.create(SERVICEACCOUNTS, {"metadata": {"name": "default", "namespace": "default"}})


def main() -> None:
    """Print the table."""
    heading("scheduling through the API (3 etcd members, 1 apiserver, scheduler)")
    for nodes in NODE_COUNTS:
        with plane.running() as running:
            rate, spent = uvloop.run(burst(running, nodes, BURST))
            cpu = ", ".join(f"{name} {value:,.0f}" for name, value in sorted(spent.items()))
            show(Row(f"pods bound, {BURST:,} waiting, {nodes:,} nodes", rate, "/s", TARGET))
            print(f"    CPU in us a pod: {cpu}", flush=True)
            if nodes == 1_000:
                took = uvloop.run(steady(running))
                title = f"create to bound at {STEADY_RATE}/s, {nodes:,} nodes"
                show(
                    Row(f"{title}, p50", percentile(took, 0.5), "ms", 12.7, more=False),
                    Row(f"{title}, p99", percentile(took, 0.99), "ms", 32, more=False),
                )
