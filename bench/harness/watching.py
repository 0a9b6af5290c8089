"""A watch that a measurement can count on."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator

from kubeclient.resources import GVR
from kubeclient.rest import RestClient, WatchEvent


async def follow(
    client: RestClient, gvr: GVR, namespace: str, since: str, field_selector: str | None = None
) -> AsyncGenerator[WatchEvent]:
    """Every change after the version `since`, without bookmarks. It never ends: the caller sets a deadline.

    In a burst, kube-apiserver closes a watch that is a few events behind, without an error.
    """
    while True:
        watch = client.watch(gvr, namespace, resource_version=since, field_selector=field_selector)
        async with contextlib.aclosing(watch):
            async for event in watch:
                since = event.object["metadata"]["resourceVersion"]
                if event.type != "BOOKMARK":
                    yield event
