"""Proxies image pulls to the upstream registries, and connections from the machine to the API server."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket

import httpx
from starlette.requests import Request
from starlette.responses import StreamingResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from componentbase import proxies, tlsutil
from deploy.bare import layout
from deploy.gateway import online, relay
from deploy.gateway.localregistry import CONNECTION_HEADERS, PULL_TIMEOUT
from deploy.gateway.plan import OWN_REPOSITORIES
from deploy.gateway.pulls import Refusal
from deploy.gateway.resolver import Resolver
from deploy.topology import API_PORT

CONNECT_TIMEOUT = 1.0  # a node that is powered off does not refuse the connection


class RealRegistries:
    """A proxy to the upstream registries whose names the `registry` host serves.

    If `names` is None, there is no egress. Clients follow redirects and fetch tokens themselves, because
    those servers have other names.
    """

    def __init__(self, names: Resolver | None) -> None:
        self._names = names
        self._trusted = tlsutil.client_context(None)

    async def reaches(self, name: str) -> bool:
        if self._names is None:
            return False
        return await online.reaches_any([f"https://{name}"], os.environ, self._names.addresses)

    async def may_have(self, request: Request) -> bool:
        """Return True if a pull that cannot be served locally should go to the upstream registry."""
        name = request.url.hostname or ""
        # Someone else may own this name upstream.
        is_ours = request.scope["path"].startswith(f"/v2/{OWN_REPOSITORIES}/")
        return name in layout.REGISTRY_NAMES and not is_ours and await self.reaches(name)

    async def pull(self, request: Request) -> ASGIApp:
        """Forward a pull to the upstream registry and stream its response, whatever the status.

        Raises Refusal.
        """
        url = httpx.URL(f"https://{request.url.hostname}", raw_path=request.scope["raw_path"])
        url = url.copy_with(query=request.scope["query_string"] or None)
        asked = {name: value for name, value in request.headers.items() if name not in CONNECTION_HEADERS}
        asked.setdefault("accept-encoding", "identity")
        async with contextlib.AsyncExitStack() as stack:
            transport = proxies.ByEnvironment(self._trusted, proxies.with_all_proxy(os.environ))
            client = httpx.AsyncClient(transport=transport, timeout=PULL_TIMEOUT, trust_env=False)
            await stack.enter_async_context(client)
            try:
                far = await stack.enter_async_context(client.stream(request.method, url, headers=asked))
            except httpx.HTTPError as error:
                raise Refusal(503, f"{url.host}: {str(error) or type(error).__name__}") from error
            still_open = stack.pop_all()

        async def forward(scope: Scope, receive: Receive, send: Send) -> None:
            fields = {name: value for name, value in far.headers.items() if name not in CONNECTION_HEADERS}
            async with still_open:
                await StreamingResponse(far.aiter_raw(), far.status_code, fields)(scope, receive, send)

        return forward


async def _relay_to_api(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    for node in layout.NODES:
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                far = await asyncio.open_connection(node.address, API_PORT)
        except OSError:
            continue
        await relay.join((reader, writer), far)
        return


def serving_api(descriptor: str) -> contextlib.AbstractAsyncContextManager[None]:
    """Relay connections from the inherited socket `descriptor`, if any, to the first reachable API server."""
    if not descriptor:
        return contextlib.nullcontext()
    return relay.serving(socket.socket(fileno=int(descriptor)), _relay_to_api)
