"""Serves the local registry to the machine and to the cluster's hosts.

client        address                         access
the machine   localhost:PORT, IPv4 and IPv6   the cluster's owner and root can push and pull
the hosts     a port on the router            pull only; `certs.d` maps the same registry name to it
pods          the same port                   none. With `pushFromPods`, pods and hosts can push and pull
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import logging
import re
import socket
from collections.abc import Callable
from pathlib import Path

import httpx
from starlette.requests import Request
from starlette.responses import StreamingResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from apimachinery import atomicfile
from componentbase import portguard
from componentbase.backoff import Backoff
from deploy.gateway import plan, relay
from deploy.gateway.collector import Collector
from deploy.gateway.distribution import Distribution, Streams
from deploy.gateway.prepare import NotPrepared
from deploy.gateway.pulls import Refusal

log = logging.getLogger(__name__)

NO_IPV6 = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
END = b"\r\n\r\n"
HEAD_TIMEOUT = 10.0
PULL_TIMEOUT = 60.0  # seconds for each step of a pull or a push
BODY_HEADERS = ("content-type", "content-length", "content-range")
PASSED_ON = ("host", "accept", "range", "if-range", "if-none-match", *BODY_HEADERS)
CONNECTION_HEADERS = ("connection", "date", "keep-alive", "transfer-encoding")


def listen(port: int) -> list[socket.socket]:
    """Listen on both loopback addresses, because clients may try either one first. Raises OSError."""
    with contextlib.ExitStack() as opened:
        made = [opened.enter_context(socket.create_server(("127.0.0.1", port)))]
        try:
            made.append(socket.create_server(("::1", port), family=socket.AF_INET6))
        except OSError as error:
            if error.errno not in NO_IPV6:
                raise
        opened.pop_all()
    return made


def end_to_end(headers: httpx.Headers) -> dict[str, str]:
    """Return the fields of a response that a proxy passes on."""
    return {name: value for name, value in headers.items() if name not in CONNECTION_HEADERS}


def _refused(request: bytes, refusal: Refusal) -> bytes:
    """Build the HTTP response that refuses a request. Pure.

    Clients first check the API version, and then whether a blob exists, but they only show the cause of an
    error in a later request. These two checks therefore get an ordinary response.
    """
    status, reason, body = refusal.status, re.sub(r"[^ -~]+", " ", str(refusal))[:500], refusal.body
    if request.startswith(b"GET /v2/ "):
        status, reason, body = 200, "OK", b""
    elif request.startswith(b"HEAD "):  # only the status line can carry the cause
        status, body = 404 if b"/blobs/" in request else status, b""
    fields = (
        "Content-Type: application/json\r\nDocker-Distribution-Api-Version: registry/2.0\r\nConnection: close"
    )
    return f"HTTP/1.1 {status} {reason}\r\n{fields}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def _as_single_request(head: bytes) -> bytes:
    """Check a request head with the port guard, and set `Connection: close` in it. Raises Refusal. Pure.

    Closing the connection ensures that no later request bypasses the guard.
    """
    start, *lines = head.removesuffix(END).decode("latin-1").split("\r\n")
    fields = [(name.lower(), value.strip()) for name, _, value in (line.partition(":") for line in lines)]
    if why := portguard.of_request(
        lambda wanted: ", ".join(value for name, value in fields if name == wanted)
    ):
        raise Refusal(403, why)
    kept = [line for line, (name, _) in zip(lines, fields, strict=True) if name != "connection"]
    return "\r\n".join([start, *kept, "Connection: close"]).encode("latin-1") + END


class LocalRegistry:
    """The registry at `localhost:<port>`. It writes its state to the file `report` for `hardway status`."""

    def __init__(
        self, port: int, process: Distribution, guard: portguard.Guard, report: Path, collector: Collector
    ) -> None:
        self._port, self._process, self._report = port, process, report
        self._guard, self._collector = guard, collector
        self._problem: str | None = None
        self.name = f"localhost:{port}"

    async def run(self, on_open: Callable[[bool], None]) -> None:
        """Serve clients on the machine until cancelled. Calls `on_open` with whether the port is bound."""
        try:
            async with contextlib.AsyncExitStack() as servers:
                for sock in await self._sockets(on_open):
                    await servers.enter_async_context(relay.serving(sock, self._from_the_machine))
                self._report_problem("")
                on_open(True)
                await asyncio.Event().wait()
        finally:
            self._report.unlink(missing_ok=True)
            await self._process.end()

    async def _sockets(self, on_open: Callable[[bool], None]) -> list[socket.socket]:
        pause = Backoff(1.0, 30.0)
        while True:
            try:
                return listen(self._port)
            except OSError as error:
                why = (
                    "is used by another program" if error.errno == errno.EADDRINUSE else f"({error.strerror})"
                )
                self._report_problem(
                    f"port {self._port} {why}: set a different `localRegistry` in the topology"
                )
                on_open(False)
            await asyncio.sleep(pause.next())

    async def _from_the_machine(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        stranger = self._guard.of_connection(
            *(writer.get_extra_info(end) for end in ("peername", "sockname"))
        )
        async with asyncio.timeout(HEAD_TIMEOUT):
            head = await reader.readexactly(1)
            # A client may try TLS first. A plain-text response makes it retry without TLS.
            head += await (reader.readuntil(END) if head.isalpha() else reader.read(relay.CHUNK))
        try:
            if stranger or not head[:1].isalpha():
                raise Refusal(403, stranger or "this registry does not support TLS")
            request = _as_single_request(head)
            if request.startswith(f"POST {plan.COLLECT} ".encode()):
                writer.write(await self._collect())
                return
            far = await self._connect()
        except Refusal as refusal:
            writer.write(_refused(head, refusal))
        else:
            pushes = self._collector.pushes
            async with contextlib.nullcontext() if head.startswith(b"GET ") else pushes.request():
                far[1].write(request)
                await relay.join((reader, writer), far)

    async def _collect(self) -> bytes:
        """Free the space of deleted images now, and return the HTTP response. Raises Refusal."""
        try:
            if not await self._collector.collect_soon():
                raise Refusal(503, "a push or a backup is running; the space is freed when it has ended")
        except (OSError, ValueError) as error:
            raise Refusal(503, str(error)) from error
        return b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n"

    async def forward(self, request: Request) -> ASGIApp:
        """Return an app that proxies a request of the cluster, with its PASSED_ON fields. Raises Refusal."""
        (await self._connect())[1].close()
        url = httpx.URL("http://registry", raw_path=request.scope["raw_path"])
        url = url.copy_with(query=request.scope["query_string"] or None)
        asked = [(name, value) for name, value in request.headers.raw if name.decode() in PASSED_ON]
        body = None if request.method in ("GET", "HEAD") else request.stream()
        # A client that finds a layer with HEAD does not upload it, so that request is part of its push.
        is_push = body is not None or (request.method == "HEAD" and "/blobs/" in url.path)

        async def proxy(scope: Scope, receive: Receive, send: Send) -> None:
            transport = httpx.AsyncHTTPTransport(uds=str(self._process.socket), verify=False)
            async with (
                self._collector.pushes.request() if is_push else contextlib.nullcontext(),
                httpx.AsyncClient(transport=transport, timeout=PULL_TIMEOUT, trust_env=False) as client,
                client.stream(request.method, url, headers=asked, content=body) as far,
            ):
                fields = end_to_end(far.headers)
                await StreamingResponse(far.aiter_raw(), far.status_code, fields)(scope, receive, send)

        return proxy

    async def _connect(self) -> Streams:
        try:
            streams = await self._process.connect()
        except NotPrepared as error:
            self._report_problem(f"it cannot start: {error}")
            raise Refusal(503, f"the local registry cannot start: {error}") from error
        if self._problem and self._problem.startswith("it cannot start"):
            self._report_problem("")
        return streams

    def _report_problem(self, problem: str) -> None:
        if problem == self._problem:
            return
        self._problem = problem
        log.log(logging.WARNING if problem else logging.INFO, "registry %s: %s", self.name, problem or "open")
        report = json.dumps({"name": self.name, "problem": problem})
        with contextlib.suppress(OSError):  # a full disk must not stop the gateway
            atomicfile.write(self._report, report.encode(), durable=False)
