"""The web UI's two HTTP servers.

`Static` serves the files, reads manifests, and computes diagnoses and resource totals for what the browser
posts. It has no credentials, and runs in the cluster behind the API server's service proxy.

`Relay` runs on the user's machine. It does the same, and forwards all other requests to the API server with
the user's credentials, so the web UI has exactly the user's permissions.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
from collections.abc import Callable, Mapping
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import h11

from componentbase.http.peer import Peer
from componentbase.http.stream import RawStream
from componentbase.listening import server_address
from componentbase.portguard import Guard
from componentbase.tasks import Background, deadline, until_one_returns
from deploy.advice import hardway, kubectl
from hardway.webui import explain, files, headers, manifests, totals
from hardway.webui.headers import PAGE
from kubeclient.transport import Target

CONSOLE_PORT = 8443  # the console's default port
QUESTIONS = {explain.PATH: explain.respond, manifests.PATH: manifests.respond, totals.PATH: totals.respond}
SETTINGS = "settings"  # the path at which the page reads its default namespace and how commands begin
JSON_HEADERS = {**files.HEADERS, "Content-Type": "application/json"}
WAIT_TIMEOUT = 60.0
"""The timeout in seconds for a request's headers. Browsers open connections before they need them."""
CONNECT_SECONDS = 15.0
LONGEST = 3600.0
"""The timeout in seconds for the API server to start responding. The API server has its own limits."""


class Reply(NamedTuple):
    """A response that the server makes itself."""

    status: int
    body: bytes = b""
    headers: Mapping[str, str] = files.HEADERS

    async def send(self, client: Peer, request: h11.Request) -> None:
        fields = {**self.headers, "Content-Length": str(len(self.body)), "Connection": "close"}
        reason = HTTPStatus(self.status).phrase
        head = h11.Response(status_code=self.status, reason=reason, headers=list(fields.items()))
        await client.send(head, h11.Data(b"" if request.method == b"HEAD" else self.body), h11.EndOfMessage())


class Static:
    """Serves the web UI's static files without authentication, since they contain no secrets."""

    def __init__(self, libraries: Path) -> None:
        self._site = files.Site(files.PAGE, libraries)
        self._settings: dict[str, object] = {"hardway": hardway(), "kubectl": kubectl()}

    async def serve(self, client: Peer) -> None:
        """Read one request from a connection and respond to it."""
        request = await _read_request(client)
        reply = await self.respond(client, request, headers.path_of(request).lstrip("/"))
        await reply.send(client, request)

    async def respond(self, client: Peer, request: h11.Request, path: str, *more: tuple[str, str]) -> Reply:
        """Return the response for a web UI path: the result of a query, the settings or a file."""
        if request.method == b"POST" and path in QUESTIONS:
            return await _respond_to_question(client, request, QUESTIONS[path])
        if path == SETTINGS:
            return Reply(200, json.dumps(self._settings).encode(), JSON_HEADERS)
        if found := await asyncio.to_thread(self._site.find, path):
            return Reply(200, found.body, {**found.headers, **dict(more)})
        return Reply(404, b"no such page\n")


class Relay(Static):
    """Serves the web UI, and forwards all other requests to the API server with `target`'s credentials."""

    def __init__(
        self,
        target: Target,
        guard: Guard,
        libraries: Path,
        console_port: int = CONSOLE_PORT,
        namespace: str = "",
    ) -> None:
        super().__init__(libraries)
        self._settings |= {"namespace": namespace, "hasConsole": True}
        self._target, self._guard = target, guard
        self._elsewhere = {"/": PAGE, f"{PAGE}console": f"http://127.0.0.1:{console_port}/"}

    async def serve(self, client: Peer) -> None:
        transport = client.stream.transport
        assert transport is not None
        stranger = self._guard.of_connection(*map(transport.get_extra_info, ("peername", "sockname")))
        request = await _read_request(client)
        path = headers.path_of(request)
        if refusal := stranger or headers.refusal(request):
            await Reply(403, f"{refusal}\n".encode()).send(client, request)
        elif path in self._elsewhere:
            await Reply(303, headers={"Location": self._elsewhere[path]}).send(client, request)
        elif path.startswith(PAGE):
            cookie = f"{headers.MARK}; Path=/; HttpOnly; SameSite=Strict"
            reply = await self.respond(client, request, path.removeprefix(PAGE), ("Set-Cookie", cookie))
            await reply.send(client, request)
        elif headers.opens_terminal(request):
            await self._open_terminal(client, request)
        elif upstream := await self._forward(client, request):
            with contextlib.closing(upstream.stream):
                await _join(client, upstream, upgrades=headers.upgrades(request))

    async def _forward(self, client: Peer, request: h11.Request) -> Peer | None:
        """Send a request's headers to the API server. If it is unreachable, tell the browser instead."""
        token = self._target.token() if self._target.token else ""
        try:
            upstream = Peer(h11.CLIENT, await self._connect())
        except OSError as error:
            cause = str(error) or "it has closed the connection"
            await _unreachable(f"{self._target.server} does not respond: {cause}").send(client, request)
            return None
        await upstream.send(headers.forwarded(request, self._target.server, token))
        return upstream

    async def _open_terminal(self, client: Peer, request: h11.Request) -> None:
        """A browser sends GET, which needs the permission `get`. Like kubectl, fall back to POST."""
        from hardway.webui import terminals  # the add-on has no relay, and no library for WebSockets

        for method in ("GET", "POST"):
            attempt = h11.Request(method=method, target=request.target, headers=request.headers)
            if not (upstream := await self._forward(client, attempt)):
                return
            with contextlib.closing(upstream.stream):
                await upstream.send(h11.EndOfMessage())
                response = await _read_response(upstream)
                if response.status_code == HTTPStatus.FORBIDDEN and method == "GET":
                    continue
                await client.send(headers.guarded(response))
                if response.status_code == HTTPStatus.SWITCHING_PROTOCOLS:
                    await terminals.join(client.leave_http(), upstream.leave_http())
                else:
                    await _copy_body(upstream, client)
                return

    async def _connect(self) -> RawStream:
        parts = urlsplit(self._target.server)
        context: ssl.SSLContext | None = self._target.context
        port = parts.port or (443 if context else 80)
        loop = asyncio.get_running_loop()
        async with deadline(CONNECT_SECONDS, f"connect to {parts.netloc}"):
            _, stream = await loop.create_connection(RawStream, parts.hostname or "", port, ssl=context)
        return stream


async def _read_request(client: Peer) -> h11.Request:
    async with deadline(WAIT_TIMEOUT, "read the HTTP headers"):
        return await client.request()


async def _read_response(upstream: Peer) -> headers.AnyResponse:
    async with deadline(LONGEST, "read the response headers"):
        return await upstream.response()


async def _respond_to_question(
    client: Peer, request: h11.Request, respond: Callable[[bytes], bytes]
) -> Reply:
    length = headers.value_of(request, "content-length")
    if not length or headers.value_of(request, "transfer-encoding"):
        return Reply(411, b"the request needs a Content-Length")
    if int(length) > explain.MAX_BODY:
        return Reply(
            413, f"the page handles at most {explain.MAX_BODY >> 20} MiB; use the command line".encode()
        )
    body = bytearray()
    async with deadline(WAIT_TIMEOUT, "read the request body"):
        while piece := await client.piece():
            body += piece
    try:
        return Reply(200, await asyncio.to_thread(respond, bytes(body)), JSON_HEADERS)
    except ValueError as error:
        return Reply(400, f"invalid request: {error}".encode())


def _unreachable(message: str) -> Reply:
    """Build a 502 response with a Kubernetes Status body, so that the web UI shows it like any API error."""
    status = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": 502, "message": message}
    return Reply(502, json.dumps(status).encode(), JSON_HEADERS)


async def _join(client: Peer, upstream: Peer, *, upgrades: bool) -> None:
    """Relay the request body to the API server and the response to the browser, until either side closes."""

    async def up() -> None:
        await _copy_body(client, upstream)
        rest = client.leave_http()
        while data := await rest.read():  # this also ends a watch when the browser closes the connection
            if upgrades:
                await upstream.stream.write(data)

    async def down() -> None:
        response = await _read_response(upstream)
        await client.send(headers.guarded(response))
        if response.status_code != 101:
            await _copy_body(upstream, client)
            return
        rest = upstream.leave_http()
        while data := await rest.read():
            await client.stream.write(data)

    await until_one_returns(up(), down())


async def _copy_body(source: Peer, target: Peer) -> None:
    while piece := await source.piece():
        await target.send(h11.Data(piece))
    await target.send(h11.EndOfMessage())


async def run(
    host: str, port: int, serving: Callable[[int], Static], tls: ssl.SSLContext | None = None
) -> None:
    """Listen on `host` and `port` (0 for any free port), and serve connections until cancelled.

    `serving` is called with the bound port and returns the server to use. Raises OSError if binding fails.
    """
    async with Background("webui") as background:

        async def connection(client: RawStream) -> None:
            try:
                await chosen.serve(Peer(h11.SERVER, client))
            except* h11.ProtocolError, OSError:
                pass  # one side has closed the connection, is too slow, or does not speak HTTP
            finally:
                client.close()

        class Accepted(RawStream):
            """A connection accepted from a browser."""

            def connection_made(self, transport: asyncio.BaseTransport) -> None:
                super().connection_made(transport)
                background.spawn("connection", connection(self))

        loop = asyncio.get_running_loop()
        listening = await loop.create_server(Accepted, ssl=tls, **server_address(host, port))
        chosen = serving(int(listening.sockets[0].getsockname()[1]))
        async with listening:
            await listening.serve_forever()
