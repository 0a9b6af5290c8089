"""Passes requests on to a web server in the cluster, for nodes/proxy, pods/proxy and services/proxy.

Paths, queries, bodies and headers are passed on unchanged in both directions, with two exceptions:
credentials are removed, and links in pages lead back through the proxy (pages.py).
"""

from __future__ import annotations

import posixpath
import ssl
from collections.abc import AsyncGenerator, AsyncIterator
from typing import TYPE_CHECKING

from apimachinery import errors
from apiserver.request import dialerrors
from apiserver.request.message import AnyResponse, Request, Response, Stream
from apiserver.request.relay import HOP_HEADERS, chunks, tunnel
from apiserver.rest.linkrewriting import Front, rewritten
from componentbase.http.stream import DIAL_TIMEOUT

if TYPE_CHECKING:
    import httpx

CONNECT_SECONDS = 10.0
# Headers of the response that are not passed on. The body is sent in chunks; CORS headers
# are set by this server alone.
DROPPED = frozenset(
    {"connection", "keep-alive", "transfer-encoding", "content-length", "content-type", "upgrade"}
)
CORS = "access-control-"


async def hand_on(request: Request, base: str, context: ssl.SSLContext, seconds: float = 0.0) -> AnyResponse:
    """The response of the server at `base` (scheme and authority). Raises 503 if it cannot be reached.

    `seconds` replaces the usual time limit for the connection, unless it is 0.
    """
    import httpx

    path = request.scope["raw_path"].decode("latin-1").partition("?")[0]
    query = request.scope["query_string"].decode("latin-1")
    suffix = f"?{query}" if query else ""
    if "hardway.upgrade" in request.extensions:
        return await _upgrade(
            request, f"{base}/{request.info.tail}{suffix}", context, seconds or DIAL_TIMEOUT
        )
    if not request.info.tail and not path.endswith("/") and request.method in ("GET", "HEAD"):
        return Response(301, b"", headers={"location": f"{path}/{suffix}"})
    tail = f"/{request.info.tail}"
    prefix = path.removesuffix(tail)
    client = httpx.AsyncClient(
        verify=context,
        timeout=httpx.Timeout(seconds or CONNECT_SECONDS, read=None, write=None),
        trust_env=False,
    )
    try:
        built = client.build_request(
            request.method,
            f"{base}{tail}{suffix}",
            headers=_headers(request, prefix),
            content=_content(request),
        )
        response = await client.send(built, stream=True)
    except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
        await client.aclose()
        text = f"error trying to reach service: {dialerrors.describe(base, error)}"
        raise errors.service_unavailable(text, retry_after=0) from error
    return _stream(client, response, Front(prefix, _hosts(request, base)))


def _stream(client: httpx.AsyncClient, response: httpx.Response, front: Front) -> Stream:
    media = response.headers.get("content-type", "")
    passed = [
        (name, value)
        for name, value in response.headers.multi_items()
        if name not in DROPPED and not name.startswith(CORS)
    ]
    body: AsyncIterator[bytes] = closing(client, response)
    if "location" in response.headers:
        passed = [(name, front.link(value) if name == "location" else value) for name, value in passed]
    elif (
        media.partition(";")[0].strip().lower() == "text/html" and "content-encoding" not in response.headers
    ):
        body = rewritten(body, front)
    return Stream(body, media, response.status_code, passed)


async def _upgrade(request: Request, url: str, context: ssl.SSLContext, seconds: float) -> AnyResponse:
    headers = {name: value for name, value in request.headers.items() if name not in HOP_HEADERS}
    headers["connection"] = "Upgrade"
    try:
        return await tunnel(request, url, context, headers, seconds=seconds)
    except (OSError, ValueError) as error:
        text = f"error dialing backend: {error}"
        raise errors.status(500, "InternalError", f"Internal error occurred: {text}", details={}) from error


def _headers(request: Request, prefix: str) -> dict[str, str]:
    headers = {name: value for name, value in request.headers.items() if name not in HOP_HEADERS}
    headers["accept-encoding"] = "identity"  # links can only be rewritten in plain text
    headers["x-forwarded-uri"] = posixpath.join(prefix, request.info.tail)
    client = request.scope.get("client")
    if client:
        before = headers.get("x-forwarded-for")
        headers["x-forwarded-for"] = f"{before}, {client[0]}" if before else str(client[0])
    if "content-length" in request.headers:
        headers["content-length"] = request.headers["content-length"]
    return headers


def _content(request: Request) -> AsyncIterator[bytes] | None:
    has_body = "content-length" in request.headers or "transfer-encoding" in request.headers
    return request.chunks() if has_body else None


def _hosts(request: Request, base: str) -> frozenset[str]:
    return frozenset({base.partition("://")[2], request.headers.get("host", "")})


async def closing(client: httpx.AsyncClient, response: httpx.Response) -> AsyncGenerator[bytes]:
    """The body of a response. The client is closed at its end."""
    try:
        async for chunk in chunks(response):
            yield chunk
    finally:
        await client.aclose()


__all__ = ["closing", "hand_on"]
