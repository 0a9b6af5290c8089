"""Requests that prepare a scenario. They are repeated while the cluster still recovers from the last one."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from apimachinery import errors
from componentbase import tasks
from componentbase.backoff import Backoff
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed, RestClient

TIMEOUT = 90.0
T = TypeVar("T")


async def insist(request: Callable[[], Awaitable[T]]) -> T:
    """Repeat a request until it gets a response. Raises client errors (4xx, except 429) and TimeoutError."""
    backoff = Backoff(0.1, 2.0)
    async with tasks.deadline(TIMEOUT, "a request to the API"):
        while True:
            try:
                return await request()
            except ConnectionFailed:
                pass
            except errors.StatusError as error:
                if error.code < 500 and error.code != 429:
                    raise
            await asyncio.sleep(backoff.next())


async def create(
    client: RestClient, gvr: GVR, obj: dict[str, Any], namespace: str | None = None
) -> dict[str, Any]:
    """Create an object. If the response to an earlier attempt was lost, the object exists and is read."""

    async def once() -> dict[str, Any]:
        try:
            return await client.create(gvr, obj, namespace)
        except errors.StatusError as error:
            if not errors.is_already_exists(error):
                raise
            return await client.get(gvr, obj["metadata"]["name"], namespace)

    return await insist(once)
