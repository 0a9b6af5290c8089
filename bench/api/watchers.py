"""Watchers that only count events. A full client would take more CPU for an event than the server does."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator

from bench.harness import equalwork
from bench.harness.plane import Plane
from kubeclient.transport import from_kubeconfig

_DEADLINE = 30.0


class Audience:
    """Watches of one path, each on a connection of its own."""

    def __init__(self) -> None:
        self.seen = 0
        self.last_arrival = 0.0
        self._wanted = 0
        self._enough = asyncio.Event()

    def count(self, events: int) -> None:
        """Count events that have arrived."""
        self.seen += events
        self.last_arrival = time.perf_counter()
        if self.seen >= self._wanted:
            self._enough.set()

    async def has_seen(self, events: int) -> None:
        """Wait until this many events have arrived in all. Raises TimeoutError."""
        if self.seen < events:
            self._wanted = events
            self._enough.clear()
            async with asyncio.timeout(_DEADLINE):
                await self._enough.wait()


class _Watcher(asyncio.Protocol):
    def __init__(self, audience: Audience) -> None:
        self._audience = audience
        self.begun = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        self.begun.set()
        # An event ends with LF, a line of HTTP with CR LF. A longer mark could be split between two chunks.
        self._audience.count(data.count(b"\n") - data.count(b"\r"))


@contextlib.asynccontextmanager
async def watching(plane: Plane, path: str, since: str, watchers: int) -> AsyncIterator[Audience]:
    """Watch the objects that are created at `path` after the version `since`."""
    audience = Audience()
    target = from_kubeconfig(await equalwork.ordinary_kubeconfig(plane))
    assert target.token is not None
    headers = f"host: localhost\r\nauthorization: Bearer {target.token()}\r\n"
    request = f"GET {path}?watch=1&resourceVersion={since} HTTP/1.1\r\n{headers}\r\n"
    with contextlib.ExitStack() as stack:
        async with asyncio.timeout(_DEADLINE):
            for _ in range(watchers):
                transport, watcher = await asyncio.get_running_loop().create_connection(
                    lambda: _Watcher(audience), "127.0.0.1", plane.port, ssl=target.context
                )
                stack.callback(transport.abort)
                transport.write(request.encode())
                await watcher.begun.wait()
        yield audience
