"""Sends a request to the kubelet's server."""

from __future__ import annotations

import asyncio
from typing import Any

from kubeclient.delegated import User
from kubelet.server import app
from tests.kubelet.world import World


async def ask(
    world: World, path: str, query: str = "", upgrade: Any = None, method: str = "GET"
) -> tuple[int, bytes]:
    """Send one request to the server of the world's kubelet, without authorization."""
    assert world.kubelet is not None
    server = app.Server(world.kubelet)
    sent: list[dict[str, Any]] = []
    scope = {
        "type": "http",
        "method": method,
        "path": path,
        "query_string": query.encode(),
        "headers": [],
        "extensions": {"tls": {"peer_cert_der": None}},
    }

    async def receive() -> dict[str, Any]:
        await asyncio.Event().wait()
        return {}

    async def send(message: dict[str, Any]) -> None:
        sent.append(message)

    async def anyone(*_: object) -> User:
        return User("test")

    server._guard.check = anyone  # type: ignore[method-assign, assignment]
    await server(scope, receive, send)
    return sent[0]["status"], b"".join(message.get("body", b"") for message in sent[1:])
