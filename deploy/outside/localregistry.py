"""The two ways to the local registry.

the machine   localhost:PORT, IPv4 and IPv6   the cluster's owner and root push and pull
the lab       a port of the router            hosts pull; `certs.d` gives it the same name
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import logging
import socket
from collections.abc import Callable, Collection
from pathlib import Path

from componentbase.backoff import Backoff
from deploy.outside import plainhttp, relay
from deploy.outside.distribution import Distribution, Streams
from deploy.outside.plainhttp import Refusal, Request
from deploy.outside.prepare import NotPrepared
from deploy.system.accounts import Accounts

log = logging.getLogger(__name__)

NO_IPV6 = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)


def listen(port: int) -> list[socket.socket]:
    """Sockets at all addresses of `localhost`, since clients may try any first. Raises OSError."""
    with contextlib.ExitStack() as opened:
        made = [opened.enter_context(socket.create_server(("127.0.0.1", port)))]
        try:
            made.append(socket.create_server(("::1", port), family=socket.AF_INET6))
        except OSError as error:
            if error.errno not in NO_IPV6:
                raise
        opened.pop_all()
    return made


def _refused(request: bytes, refusal: Refusal) -> bytes:
    """The answer to a request that is refused. Pure.

    Tools first ask for the version, and then whether a blob is there. They show only a later error's cause.
    """
    if request.startswith(b"GET /v2/ "):
        fields = {"Content-Length": "0", "Docker-Distribution-Api-Version": "registry/2.0"}
        return plainhttp.head(200, "OK", fields)
    if request.startswith(b"HEAD "):
        return (Refusal(404, str(refusal)) if b"/blobs/" in request else refusal).answer(body=False)
    return refusal.answer()


class LocalRegistry:
    """The registry at `localhost:<port>`, for the accounts `owners`. `report` is for `hardway status`."""

    def __init__(
        self, port: int, process: Distribution, accounts: Accounts, owners: Collection[int], report: Path
    ) -> None:
        self._port, self._process, self._report = port, process, report
        self._accounts, self._owners = accounts, owners
        self._problem: str | None = None
        self.name = f"localhost:{port}"

    async def run(self, on_open: Callable[[bool], None]) -> None:
        """Serve the machine until cancelled. `on_open` learns whether the port is ours."""
        try:
            async with contextlib.AsyncExitStack() as servers:
                for sock in await self._sockets(on_open):
                    await servers.enter_async_context(plainhttp.serving(sock, self._from_the_machine))
                self._tell("")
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
                self._tell(f"port {self._port} {why}: set another as `localRegistry` in the topology")
                on_open(False)
            await asyncio.sleep(pause.next())

    async def _from_the_machine(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            client, server = (writer.get_extra_info(end) for end in ("peername", "sockname"))
            if client is None or self._accounts.of(client[:2], server[:2]) not in self._owners:
                raise Refusal(403, "only the owner of the cluster and root may use its registry")
            far = await self._connect()
        except Refusal as refusal:
            # A client may begin with TLS. An answer that is no TLS makes it try again without.
            async with asyncio.timeout(plainhttp.HEAD_TIMEOUT):
                first = await reader.read(relay.CHUNK)
            writer.write(_refused(first, refusal))
        else:
            await relay.join((reader, writer), far)

    async def pull(self, request: Request, writer: asyncio.StreamWriter) -> None:
        """Answer one request of a host. Nothing else that it sends reaches the registry. Raises Refusal."""
        reader, far = await self._connect()
        with contextlib.closing(far):
            far.write(request.alone())
            await relay.pump(reader, writer)

    async def _connect(self) -> Streams:
        try:
            streams = await self._process.connect()
        except NotPrepared as error:
            self._tell(f"it cannot start: {error}")
            raise Refusal(503, f"the local registry cannot start: {error}") from error
        if self._problem and self._problem.startswith("it cannot start"):
            self._tell("")
        return streams

    def _tell(self, problem: str) -> None:
        if problem == self._problem:
            return
        self._problem = problem
        log.log(logging.WARNING if problem else logging.INFO, "registry %s: %s", self.name, problem or "open")
        fresh = self._report.with_suffix(".new")
        with contextlib.suppress(OSError):  # a full disk must not end the gateway
            fresh.write_text(json.dumps({"name": self.name, "problem": problem}))
            fresh.replace(self._report)
