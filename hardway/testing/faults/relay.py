"""Relays one client connection's requests to the API server and the responses back, injecting faults."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import ssl
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from urllib.parse import urlsplit

import h11
import orjson

from componentbase.streams.websocket import WebSocket
from hardway.testing.faults import bodies
from hardway.testing.faults.peer import BROKEN, Peer, Upgraded, first
from hardway.testing.faults.rules import WRITES, Request
from hardway.testing.faults.session import Session, Watch
from kubeclient.tls import tls_context
from pki.kubeconfig import Kubeconfig

Work = Callable[[], Coroutine[None, None, None]]
DIAL_SECONDS = 30.0
# These headers are not forwarded, because the proxy sends the body in one piece and must be able to read the
# response.
NOT_PASSED = {
    b"host",
    b"content-length",
    b"transfer-encoding",
    b"expect",
    b"accept-encoding",
    b"sec-websocket-extensions",
}


@dataclass(frozen=True, slots=True)
class Upstream:
    """The API server that the proxy forwards to, and the credentials that it uses there."""

    server: str
    tls: ssl.SSLContext
    token: str | None = None

    @classmethod
    def both(cls, config: Kubeconfig) -> tuple[Upstream, Upstream]:
        """Return two upstreams for a kubeconfig's server: one without its credentials, and one with them.

        Raises ValueError for an unsupported kubeconfig, or OSError.
        """
        parts = urlsplit(config.server)
        if parts.scheme != "https" or not parts.hostname or parts.port == 0:
            raise ValueError(f"the server of the kubeconfig is {config.server!r}; it must be an https URL")
        if config.proxy:
            raise ValueError("the fault proxy does not support proxy-url in a kubeconfig")
        bare = dataclasses.replace(config, cert_pem=None, key_pem=None)
        return cls(config.server, tls_context(bare)), cls(config.server, tls_context(config), config.token)

    async def dial(self) -> Peer:
        parts = urlsplit(self.server)
        async with asyncio.timeout(DIAL_SECONDS):
            streams = await asyncio.open_connection(parts.hostname, parts.port or 443, ssl=self.tls)
        return Peer(h11.CLIENT, *streams)

    def head(self, requested: h11.Request, body: bytes) -> h11.Request:
        parts = urlsplit(self.server)
        headers = [(b"host", parts.netloc.encode())]
        headers += [(name, value) for name, value in requested.headers if name not in NOT_PASSED]
        if body or requested.method in (b"POST", b"PUT", b"PATCH"):
            headers.append((b"content-length", b"%d" % len(body)))
        if self.token and all(name != b"authorization" for name, _ in headers):
            headers.append((b"authorization", f"Bearer {self.token}".encode()))
        return h11.Request(
            method=requested.method, target=parts.path.encode() + requested.target, headers=headers
        )


class Relay:
    """Relays one client connection through its own connection to the API server."""

    def __init__(self, session: Session, client: Peer, upstream: Upstream) -> None:
        self._session, self._client, self._upstream = session, client, upstream
        self._api: Peer | None = None
        self._accepted_types = b""  # the Accept header of the current request

    async def run(self) -> None:
        """Relay requests until either side or an injected fault closes the connection."""
        session, epoch = self._session, self._session.epoch
        session.connections += 1
        try:
            with contextlib.suppress(*BROKEN):
                if session.admits():
                    await first(self._serve(), session.until(lambda: session.epoch != epoch))
        finally:
            session.connections -= 1
            self._client.close()
            self._hang_up()

    def _hang_up(self) -> None:
        if self._api is not None:
            self._api.close()
            self._api = None

    async def _serve(self) -> None:
        """Handle the client's requests in turn.

        The connection closes if a response is lost or left incomplete.
        """
        while requested := await self._client.request():
            body = await self._client.body()
            request, version = bodies.request_of(requested.method.decode(), requested.target, body)
            self._session.writing += request.verb in WRITES
            try:
                response = await self._forward(request, self._upstream.head(requested, body), body)
            finally:
                self._session.writing -= request.verb in WRITES
                self._session.record(request)
            if response is None:
                continue
            if self._session.after(request):
                self._accepted_types = dict(requested.headers).get(b"accept", b"")
                await self._pass(request, version, *response)
            else:
                await self._session.until(lambda: not self._session.crashed)

    async def _forward(
        self, request: Request, head: h11.Request, body: bytes
    ) -> tuple[Peer, h11.Response | h11.InformationalResponse, bytes | None] | None:
        """Forward a request, and return the upstream connection, the response, and its body unless streamed.

        Returns None if a fault has answered the request instead.
        """
        if status := await self._session.before(request):
            error = bodies.refusal(status, request)
            request.status, request.message = status, error.message
            await self._client.respond(status, orjson.dumps(error.status), error.headers.items())
            return None
        if (api := self._api) is None or not api.reuse():
            self._hang_up()
            api = self._api = await self._upstream.dial()
        await api.send(head, h11.Data(body), h11.EndOfMessage())
        response = await api.next()
        while response.status_code < 200 and response.status_code != 101:
            response = await api.next()
        request.status = response.status_code
        is_write = request.verb in WRITES and request.subresource != "proxy"
        if request.status == 101 or (request.status < 400 and not is_write):
            return api, response, None
        content = await api.body()
        if request.status >= 400:
            request.message = bodies.field(bodies.decode(content), "message")
        elif request.verb == "create" and not request.name:
            request.name = bodies.field(bodies.decode(content), "metadata", "name")
            request.generated = bool(request.name)
        return api, response, content

    async def _pass(
        self,
        request: Request,
        version: str,
        api: Peer,
        response: h11.Response | h11.InformationalResponse,
        content: bytes | None,
    ) -> None:
        client = self._client
        if content is not None:
            await client.send(response, h11.Data(content), h11.EndOfMessage())
            return
        await client.send(response)
        if request.status == 101 and request.verb == "watch":
            await self._watch_over_websocket(Watch(request), version, api)
        elif request.status == 101:
            await first(client.pour(api), api.pour(client))
        elif request.verb == "watch":
            await self._watch(Watch(request), version, api, dict(response.headers).get(b"content-type", b""))
        elif await first(self._copy(api), client.left()) == 0:
            await client.send(h11.EndOfMessage())

    async def _copy(self, api: Peer) -> None:
        while piece := await api.piece():
            await self._client.send(h11.Data(piece))

    async def _watch(self, watch: Watch, version: str, api: Peer, content_type: bytes) -> None:
        session, frames = self._session, bodies.Frames(content_type)

        async def copy() -> None:
            while piece := await api.piece():
                if events := frames.whole(piece):
                    await session.release(watch)
                    await self._client.send(h11.Data(events))

        if await self._follow(watch, version, self._client.left, copy):
            last = frames.expired() if watch.ending == "expire" else b""
            await self._client.send(h11.Data(last), h11.EndOfMessage())

    async def _watch_over_websocket(self, watch: Watch, version: str, api: Peer) -> None:
        """Relay a watch over WebSocket, injecting faults.

        The proxy terminates both WebSockets, so the client's pings are answered while events are delayed.
        """
        to_client = WebSocket(Upgraded(self._client), client=False)
        to_api = WebSocket(Upgraded(api), client=True)

        async def client_left() -> None:
            while await to_client.receive() is not None:
                pass

        async def copy() -> None:
            while (event := await to_api.receive()) is not None:
                await self._session.release(watch)
                await to_client.send(bodies.as_message(event))

        if await self._follow(watch, version, client_left, copy):
            if watch.ending == "expire":
                await to_client.send(bodies.Frames(self._accepted_types).expired_message())
            await to_client.finish()

    async def _follow(self, watch: Watch, version: str, client_left: Work, copy: Work) -> bool:
        """Copy watch events until the API server or a fault ends the watch.

        Return False if the client left first.
        """
        session = self._session
        session.opened(watch, version)
        try:
            ended = functools.partial(session.until, lambda: watch.ending)
            if not watch.ending and await first(client_left(), copy(), ended()) == 0:
                return False
        finally:
            session.watches.discard(watch)
        if watch.ending:
            self._hang_up()
        return True
