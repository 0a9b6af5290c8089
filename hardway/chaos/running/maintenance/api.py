"""API helpers that several parts of a run share: `hardway why` queries, reads and uncancellable writes."""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import Callable, Coroutine
from http import HTTPStatus
from typing import Any

from apimachinery.objects import Object
from hardway.chaos.load.setup import insist
from hardway.why import rules
from hardway.why.chain import Chain
from hardway.why.clusterstate import ClusterState, Reply
from hardway.why.terminal import MAX_ROUNDS
from kubeclient.manager.loops import ignore_not_found
from kubeclient.resources import GVR
from kubeclient.rest import RestClient


async def ask[T](client: RestClient, question: Callable[[ClusterState], T]) -> T:
    """Evaluate a `hardway.why` query, fetching the objects that it needs until none is missing.

    Raises TimeoutError if the API server does not respond.
    """
    replies: dict[str, Reply] = {}
    for _ in range(MAX_ROUNDS):
        cluster = ClusterState(replies, time.time(), rules.rule)
        result = question(cluster)
        if not cluster.needs:
            break
        for path in cluster.needs:
            response = await insist(functools.partial(client.raw, "GET", path))
            replies[path] = Reply(
                response.status, response.json() if response.status == HTTPStatus.OK else ""
            )
    return result


async def why(client: RestClient, obj: Object) -> Chain:
    return await ask(client, lambda cluster: cluster.why(obj))


async def find(client: RestClient, resource: GVR, name: str, namespace: str) -> Object | None:
    return await ignore_not_found(insist(lambda: client.get(resource.untyped, name, namespace)))


async def list_all(client: RestClient, resource: GVR, namespace: str) -> list[Object]:
    """List the objects of a resource in a namespace, with `apiVersion` and `kind` set on each."""
    listed = await insist(lambda: client.list(resource, namespace))
    return [{**item, "apiVersion": resource.api_version, "kind": resource.kind} for item in listed["items"]]


async def uninterrupted[T](work: Coroutine[Any, Any, T]) -> T:
    """Run `work` to completion even if the caller is cancelled.

    Otherwise a write could reach the API server after the attempt to undo it.
    """
    task = asyncio.create_task(work)  # noqa: TID251 - both branches await it
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.gather(task, return_exceptions=True)
        raise
