"""API requests that set up a scenario, with retries while the cluster recovers from the previous scenario."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from apimachinery import errors
from componentbase import tasks
from componentbase.backoff import Backoff
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed, RestClient

TIMEOUT = 90.0


async def insist[T](request: Callable[[], Awaitable[T]]) -> T:
    """Retry a request with back-off after connection errors, 429 and 5xx responses.

    Raises StatusError for other 4xx responses, and TimeoutError after TIMEOUT seconds.
    """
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
    """Create an object, retrying on transient errors.

    If the object already exists, for example after a lost response, return the stored object.
    """

    async def once() -> dict[str, Any]:
        try:
            return await client.create(gvr.untyped, obj, namespace)
        except errors.StatusError as error:
            if not errors.is_already_exists(error):
                raise
            return await client.get(gvr.untyped, obj["metadata"]["name"], namespace)

    return await insist(once)
