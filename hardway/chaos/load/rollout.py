"""Measures the time until all nodes are Ready and a new Deployment has rolled out."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Sequence

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.chaos.checks.deployments import Rollout
from hardway.chaos.load import service, setup
from hardway.chaos.load.api import FAILURES
from kubeclient.resources import DEPLOYMENTS, LEASES, NODES
from kubeclient.rest import RestClient

NAME = "new"
TOLERATION = 300
INTERVAL = 0.5


def all_report(nodes: Sequence[Object], leases: Sequence[Object], since: float) -> bool:
    """Return True if every node is Ready and has renewed its Lease since the given time.

    The Lease is checked because a frozen node stays Ready.
    """
    renewed = {o.name(lease) for lease in leases if o.parse_time(o.spec(lease).get("renewTime")) >= since}
    return all(o.condition_status(node, "Ready") == "True" and o.name(node) in renewed for node in nodes)


async def measure(client: RestClient, namespace: str, result: Rollout, timeout: float) -> None:
    """Create a Deployment, and record in `result` how long it and the nodes take to become ready.

    This gives up after `timeout` seconds.
    """
    began, since = time.monotonic(), time.time()
    result.began = began

    async def nodes_report() -> bool:
        nodes, leases = await client.list(NODES), await client.list(LEASES, "kube-node-lease")
        return all_report(nodes["items"], leases["items"], since)

    async def exists() -> bool:
        wanted = service.deployment(namespace, 1, TOLERATION, name=NAME)
        return bool(await setup.create(client, DEPLOYMENTS, wanted, namespace))

    async def is_available() -> bool:
        return bool(o.status(await client.get(DEPLOYMENTS, NAME, namespace)).get("availableReplicas"))

    async def nodes() -> None:
        await _until(nodes_report)
        result.nodes_ready = time.monotonic() - began

    async def deployment() -> None:
        await _until(exists)
        await _until(is_available)
        result.rolled_out = time.monotonic() - began

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout), asyncio.TaskGroup() as group:
            group.create_task(nodes(), name="nodes")
            group.create_task(deployment(), name="rollout")


async def _until(is_reached: Callable[[], Awaitable[bool]]) -> None:
    while True:
        with contextlib.suppress(*FAILURES):
            if await is_reached():
                return
        await asyncio.sleep(INTERVAL)
