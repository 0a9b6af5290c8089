"""The HTTP client for webhooks of all kinds, and for the issuers of tokens.

Connections stay open, because a TLS handshake costs more than all the rest of a call.

Like Go's client, this one follows redirects. Like client-go, it repeats a POST if a busy server asks for that
with `Retry-After`. Both happen within the one deadline of the call.
"""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from functools import lru_cache
from urllib.parse import quote, urljoin, urlsplit

from apiserver.registry import webhookresponses
from apiserver.registry.webhookresponses import MAX_RESPONSE, Retriable, TimedOut, Unusable
from apiserver.request import dialerrors
from kubeclient.http1.message import ConnectionFailed, Request, Response, Transport
from kubeclient.requestmetrics import send_and_record
from kubeclient.transport import Target, open_transport

UNUSED = 90.0  # seconds without a call after which a server's connections are closed; no call takes so long
KEPT = 64  # idle connections to one server
CACHED_URLS = 128  # each call of a webhook has the same URL, so it is parsed once
MAX_REDIRECTS = 10
MAX_RETRIES = 10  # for Retry-After
_REDIRECTS_WITH_BODY = (307, 308)
_REDIRECTS = (301, 302, 303, *_REDIRECTS_WITH_BODY)
_HEADERS = [
    (b"accept", b"application/json, */*"),
    (b"user-agent", b"kube-apiserver-admission"),
    *((name.encode(), value.encode()) for name, value in webhookresponses.UNCOMPRESSED.items()),
]


@lru_cache(CACHED_URLS)
def webhook_url(url: str, seconds: float) -> str:
    """The URL as client-go sends it: with the timeout, without empty segments, dots and a last slash."""
    parts = urlsplit(url)
    path = posixpath.normpath("/" + parts.path.lstrip("/"))
    return parts._replace(path=path, query=parts.query or f"timeout={seconds:g}s").geturl()


@dataclass(frozen=True, slots=True)
class _Call:
    target: Target
    seconds: float
    limit: int  # of the response, in bytes
    endpoint: str = ""  # where to connect, if the URL names a Service


class WebhookConnections:
    """The connections of one client. `run` owns them; without it, call `aclose`."""

    def __init__(self) -> None:
        self._pools: dict[Target, Transport] = {}
        self._used: set[Target] = set()
        self._opened = asyncio.Event()

    async def post(
        self, target: Target, body: bytes, *, seconds: float, limit: int = MAX_RESPONSE, endpoint: str = ""
    ) -> bytes:
        """Post JSON to the URL of `target`, and return the body of the response. Raises Unusable."""
        try:
            url = webhook_url(target.server, seconds)
        except ValueError as error:  # nothing has checked the URL in a kubeconfig
            raise Unusable(f'Post "{target.server}": {error}') from error
        call = _Call(target, seconds, limit, endpoint)
        async with _reporting_failures(call, f'Post "{url}"'):
            response = await self._follow_redirects(call, url, body)
            for _ in range(MAX_RETRIES):
                delay = webhookresponses.retry_after(response)
                if delay is None:
                    break
                await asyncio.sleep(delay)
                response = await self._follow_redirects(call, url, body)
        if not 200 <= response.status <= 206:
            raise webhookresponses.error_of(response)
        return response.content

    async def get(self, target: Target, *, seconds: float) -> Response:
        """The document at the exact URL of `target`. Raises Unusable."""
        call = _Call(target, seconds, MAX_RESPONSE)
        async with _reporting_failures(call, f'Get "{target.server}"'):
            response = await self._follow_redirects(call, target.server, None)
            if response.status != 200:
                raise webhookresponses.error_of(response)
        return response

    async def _follow_redirects(self, call: _Call, url: str, body: bytes | None) -> Response:
        for _ in range(MAX_REDIRECTS):
            response = await self._send(call, url, body)
            location = response.headers.get("location")
            if response.status not in _REDIRECTS or not location:
                return response
            url = urljoin(url, location)
            if response.status not in _REDIRECTS_WITH_BODY:
                body = None  # the next request is a GET
        raise Unusable(f"stopped after {MAX_REDIRECTS} redirects")

    async def _send(self, call: _Call, url: str, body: bytes | None) -> Response:
        origin = _origin_of(url)
        if origin == _origin_of(call.target.server):
            server = replace(call.target, server=f"https://{call.endpoint}" if call.endpoint else origin)
            return await _exchange(self._pool(server), server, call, url, body)
        # A redirect has led to another server. That one gets no token, and its connection is not kept.
        server = replace(call.target, server=origin, token=None)
        async with contextlib.aclosing(open_transport(server)) as transport:
            return await _exchange(transport, server, call, url, body)

    def _pool(self, target: Target) -> Transport:
        self._used.add(target)
        if target not in self._pools:
            self._pools[target] = open_transport(target, KEPT)
            self._opened.set()
        return self._pools[target]

    async def run(self) -> None:
        """Close the connections to servers that are no longer called, and all of them when cancelled."""
        try:
            while True:
                if not self._pools:
                    self._opened.clear()
                    await self._opened.wait()
                self._used.clear()
                await asyncio.sleep(UNUSED)
                await self._close(self._pools.keys() - self._used)
        finally:
            await self.aclose()

    async def aclose(self) -> None:
        await self._close(set(self._pools))

    async def _close(self, targets: set[Target]) -> None:
        await asyncio.gather(*(self._pools.pop(target).aclose() for target in targets))


@contextlib.asynccontextmanager
async def _reporting_failures(call: _Call, request: str) -> AsyncIterator[None]:
    """Enforce the deadline. Each failure leaves as an Unusable that names the request."""
    try:
        async with asyncio.timeout(call.seconds):
            yield
    except TimeoutError as error:
        raise TimedOut(f"{request}: context deadline exceeded") from error
    except Unusable as error:
        raise type(error)(f"{request}: {error}", error.code) from error
    except (ValueError, OSError) as error:  # an invalid URL, or a token's file that is gone
        raise Unusable(f"{request}: {error}") from error


@lru_cache(CACHED_URLS)
def _origin_of(url: str) -> str:
    """The scheme, host and port of a URL. Raises ValueError."""
    parts = urlsplit(url)
    origin = f"{parts.scheme}://{parts.netloc.lower()}"
    if parts.port is None:
        origin += ":443" if parts.scheme == "https" else ":80"
    return origin


async def _exchange(
    transport: Transport, server: Target, call: _Call, url: str, body: bytes | None
) -> Response:
    """Send one request, and read its whole response."""
    request = _request(server, url, body, call.seconds)
    try:
        response = await send_and_record(transport, request, urlsplit(call.target.server).netloc)
        assert response.stream is not None
        async with contextlib.aclosing(response.stream):
            content = await webhookresponses.read(response.headers, response.stream, call.limit)
    except ConnectionFailed as error:
        reason = dialerrors.describe(server.server, error)
        error_type = Retriable if "connection reset" in reason.lower() else Unusable
        raise error_type(reason) from error
    return Response(response.status, response.headers, content)


def _request(server: Target, url: str, body: bytes | None, seconds: float) -> Request:
    """The request may be repeated if the server closes a kept connection under it."""
    host, path = _host_and_path(url)
    headers = [(b"host", host), *_HEADERS]
    if body is not None:
        headers.append((b"content-type", b"application/json"))
    if server.token is not None:
        headers.append((b"authorization", f"Bearer {server.token()}".encode()))
    method = "GET" if body is None else "POST"
    return Request(method, path, headers, body, seconds + 1, stream=True, repeatable=True)


@lru_cache(CACHED_URLS)
def _host_and_path(url: str) -> tuple[bytes, bytes]:
    """The two parts of a URL as a request has them. The path includes the query."""
    parts = urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return parts.netloc.encode(), quote(path, safe="/%:@!$&'()*+,;=?").encode()
