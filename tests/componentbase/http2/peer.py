"""A client made of the library h2, which checks every frame that it gets. It reads only on demand."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection

from componentbase import tlsutil
from tests.componentbase.conftest import Certificates
from tests.componentbase.httpapp import serving, wait_closed


@dataclass
class Received:
    """What has arrived on one stream."""

    headers: dict[str, str] = field(default_factory=dict)
    body: bytearray = field(default_factory=bytearray)
    continued: bool = False
    ended: bool = False
    reset: int | None = None


class Peer:
    """One connection. Streams in `stalled` get no window back."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        loose = {"validate_outbound_headers": False, "normalize_outbound_headers": False}
        self.h2 = H2Connection(H2Configuration(header_encoding="latin-1", **loose))
        self.h2.initiate_connection()
        self.h2.increment_flow_control_window(1 << 30)
        self.received: defaultdict[int, Received] = defaultdict(Received)
        self.stalled: set[int] = set()
        self.goaway: int | None = None
        self.closed = False

    def request(self, path: str, method: str = "GET", *more: tuple[str, str], end: bool = True) -> int:
        """Open a stream."""
        id = self.h2.get_next_available_stream_id()
        pseudo = [(":method", method), (":scheme", "https"), (":authority", "api"), (":path", path)]
        self.h2.send_headers(id, [*pseudo, *more], end_stream=end)
        return id

    async def upload(self, id: int, body: bytes) -> None:
        """Send a body as the windows allow it, until its end or a reset."""
        received = self.received[id]
        for start in range(0, len(body), 16_384):
            await self.until(
                lambda: received.reset is not None or self.h2.local_flow_control_window(id) >= 16_384
            )
            if received.reset is not None:
                return
            self.h2.send_data(id, body[start : start + 16_384])
        self.h2.end_stream(id)

    async def response(self, id: int) -> Received:
        received = self.received[id]
        await self.until(lambda: received.ended or received.reset is not None)
        return received

    async def until(self, done: Callable[[], object]) -> None:
        self.writer.write(self.h2.data_to_send())
        while not done():
            assert not self.closed, "the server closed the connection"
            data = await self.reader.read(1 << 20)
            self.closed = not data
            for event in self.h2.receive_data(data):
                self._note(event)
            self.writer.write(self.h2.data_to_send())

    def _note(self, event: Any) -> None:
        match event:
            case events.ResponseReceived():
                self.received[event.stream_id].headers = dict(event.headers)
            case events.InformationalResponseReceived():
                self.received[event.stream_id].continued = True
            case events.DataReceived():
                self.received[event.stream_id].body += event.data
                if event.stream_id not in self.stalled:
                    self.h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            case events.StreamEnded():
                self.received[event.stream_id].ended = True
            case events.StreamReset():
                self.received[event.stream_id].reset = event.error_code
            case events.ConnectionTerminated():
                self.goaway = event.error_code


def listening(certificates: Certificates, app: Any, **options: Any) -> Any:
    """A context that serves `app` in both versions of HTTP, and gives the port."""
    own = certificates.server
    context = tlsutil.server_context(own.cert, own.key, certificates.ca, report_unverified=True, http2=True)
    return serving(app, context, **{"shutdown_grace": 0.01, **options})


@contextlib.asynccontextmanager
async def connected(certificates: Certificates, port: int, pair: str = "client") -> AsyncIterator[Peer]:
    own = getattr(certificates, pair)
    context = tlsutil.client_context(certificates.ca, own.cert, own.key)
    context.set_alpn_protocols(["http/1.1", "h2"])
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
    try:
        yield Peer(reader, writer)
    finally:
        writer.transport.abort()
        await wait_closed(writer)
