"""Connections to webhooks of all kinds: admission, conversion, authentication and authorization.

They stay open, because a TLS handshake costs more than all the rest of a call.
"""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
from urllib.parse import quote, urlsplit

from apimachinery.objects import Object
from apiserver.registry import webhookresponses
from apiserver.registry.webhookresponses import Overloaded, Unusable
from apiserver.request import dialerrors
from kubeclient.http1.message import ConnectionFailed, Request, Transport
from kubeclient.requestmetrics import send_and_record
from kubeclient.transport import Target, open_transport

UNUSED = 90.0  # seconds without a call after which a server's connections are closed; no call takes so long
KEPT = 64  # idle connections to one server
_HEADERS = {
    "content-type": "application/json",
    "accept": "application/json",
    "user-agent": "kube-apiserver-admission",
    **webhookresponses.UNCOMPRESSED,
}


def cleaned(path: str) -> str:
    """The path of a webhook as client-go sends it: without empty segments, dots and a slash at the end."""
    return posixpath.normpath("/" + path.lstrip("/"))


class WebhookConnections:
    """The connections of one apiserver. `run` owns them."""

    def __init__(self) -> None:
        self._pools: dict[Target, Transport] = {}
        self._used: set[Target] = set()
        self._opened = asyncio.Event()

    async def post(
        self, target: Target, body: bytes, *, seconds: float, limit: int, host: str = ""
    ) -> Object:
        """Post a review to the URL of `target`, and return the response, which has at most `limit` bytes.

        `host` is the server's name, if the URL has only its address. Raises Unusable, and TimeoutError after
        `seconds`.
        """
        try:
            host = host or urlsplit(target.server).netloc
            async with asyncio.timeout(seconds):
                request = _request(target, host, body, seconds)
                response = await send_and_record(self._pool(target), request, host)
                assert response.stream is not None
                async with contextlib.aclosing(response.stream):
                    if not 200 <= response.status <= 206:
                        failure = Overloaded if response.status in (429, 500, 504) else Unusable
                        raise failure(f"the server responded with {response.status}", response.status)
                    return await webhookresponses.document(response.headers, response.stream, limit)
        except (ConnectionFailed, ValueError) as error:
            raise Unusable(dialerrors.describe(target.server, error)) from error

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
            await self._close(set(self._pools))

    async def _close(self, targets: set[Target]) -> None:
        await asyncio.gather(*(self._pools.pop(target).aclose() for target in targets))


def _request(target: Target, host: str, body: bytes, seconds: float) -> Request:
    """The request for a review. It may be repeated if the server closes a kept connection under it."""
    url = urlsplit(target.server)
    path = quote(cleaned(url.path), safe="/%:@!$&'()*+,;=") + (f"?{url.query}" if url.query else "")
    headers = {"host": host, **_HEADERS}
    if target.token is not None:
        headers["authorization"] = f"Bearer {target.token()}"
    fields = [(name.encode(), value.encode()) for name, value in headers.items()]
    return Request("POST", path.encode(), fields, body, seconds + 1, stream=True, repeatable=True)
