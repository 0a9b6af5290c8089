"""Watch connections to an API server."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import httpx

from componentbase.http import server
from tests.apiserver.harness import Harness

TABLE = {"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}


@contextlib.asynccontextmanager
async def connected(api: Harness) -> AsyncIterator[httpx.AsyncClient]:
    """A client of the same server over a socket."""
    port: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(server.serve(api.server.app, on_listening=port.set_result))
        try:
            async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{await port}", timeout=120) as client:
                yield client
        finally:
            task.cancel()
