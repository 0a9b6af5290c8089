"""HTTP for a port whose clients seldom speak it. The first such client imports uvicorn, in a thread.

That import would take a fifth of the start of a store member.
"""

from __future__ import annotations

import asyncio
import importlib
import logging
import sys
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from componentbase.http.server import Connections

log = logging.getLogger(__name__)

_SERVER = "componentbase.http.server"


class OnDemand:
    """HTTP/1.1 for connections that another server accepts, like `server.Connections`."""

    def __init__(self, app: Any) -> None:
        self._app = app
        self._connections: Connections | None = None
        self._waiting: list[_Waiting] = []
        self._wanted = asyncio.Event()

    def protocol(self) -> asyncio.Protocol:
        """A protocol for one new connection. Call its `connection_made` at once."""
        if self._connections is not None:
            return self._connections.protocol()
        self._waiting.append(_Waiting())
        self._wanted.set()
        return self._waiting[-1]

    async def run(self) -> None:
        """Serve until cancelled. If the import fails for lack of files, the next client tries again."""
        while self._connections is None:
            await self._wanted.wait()
            try:
                if _SERVER not in sys.modules:
                    await asyncio.to_thread(importlib.import_module, _SERVER)
                self._connections = importlib.import_module(_SERVER).Connections(self._app)
            except (OSError, ImportError) as error:
                log.error("HTTP cannot be served: %s", error)
            self._release()
        await self._connections.run()

    async def end(self, grace: float) -> None:
        """Close idle connections, give requests `grace` seconds, then cancel them."""
        self._release()
        if self._connections is not None:
            await self._connections.end(grace)

    def _release(self) -> None:
        """Pass the waiting connections to the server, or close them if there is none."""
        waiting, self._waiting = self._waiting, []
        self._wanted.clear()
        for each in waiting:
            if each.transport is None:
                continue
            if self._connections is None:
                each.transport.abort()
            else:
                each.hand_over(self._connections.protocol())


class _Waiting(asyncio.Protocol):
    """A connection that waits for the server. It keeps the bytes that were read already."""

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.pause_reading()

    def data_received(self, data: bytes) -> None:
        self._received += data

    def connection_lost(self, error: Exception | None) -> None:
        self.transport = None

    def hand_over(self, protocol: asyncio.Protocol) -> None:
        transport = self.transport
        if transport is not None and not transport.is_closing():
            transport.set_protocol(protocol)
            protocol.connection_made(transport)
            transport.resume_reading()
            protocol.data_received(self._received)
