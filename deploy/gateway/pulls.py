"""The read-only HTTP front end through which hosts pull from the gateway's registries."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from ipaddress import IPv4Address, IPv4Network

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

# The error codes of the OCI distribution-spec.
CODES = {403: "DENIED", 404: "NAME_UNKNOWN", 405: "UNSUPPORTED", 503: "UNAVAILABLE"}


class Refusal(Exception):
    """A registry request is rejected with this HTTP status and message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status

    @property
    def body(self) -> bytes:
        return json.dumps({"errors": [{"code": CODES[self.status], "message": str(self)}]}).encode()


def application(clients: IPv4Network, handler: Callable[[Request], Awaitable[ASGIApp]]) -> ASGIApp:
    """Return an ASGI app that passes GET and HEAD requests from `clients` to `handler` and rejects others."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope)
        try:
            if request.client is None or IPv4Address(request.client.host) not in clients:
                raise Refusal(403, "only the cluster's hosts may pull from this registry")
            if request.method not in ("GET", "HEAD"):
                raise Refusal(405, "images cannot be pushed from inside the cluster")
            response = await handler(request)
        except Refusal as refusal:
            response = Response(refusal.body, refusal.status, media_type="application/json")
        await response(scope, receive, send)

    return serve
