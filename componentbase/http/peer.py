"""One end of an HTTP/1.1 connection that carries a single request: h11 on a `RawStream`."""

from __future__ import annotations

from typing import Any

import h11

from componentbase.http.stream import RawStream

MAX_HEADER_BYTES = 64 * 1024


class Peer:
    """`role` is our own. The methods raise OSError and h11.ProtocolError."""

    def __init__(self, role: type[h11.CLIENT] | type[h11.SERVER], stream: RawStream) -> None:
        self._http = h11.Connection(role, MAX_HEADER_BYTES)
        self.stream = stream

    async def send(self, *events: h11.Event) -> None:
        await self.stream.write(b"".join(self._http.send(event) or b"" for event in events))

    async def _next(self) -> Any:
        while (event := self._http.next_event()) is h11.NEED_DATA:
            data = await self.stream.read()
            if not data and self._http.their_state in (h11.IDLE, h11.SEND_RESPONSE):
                raise ConnectionResetError("connection closed before the headers were complete")
            self._http.receive_data(data)
        return event

    async def request(self) -> h11.Request:
        """Read the start line and the headers of the request."""
        request: h11.Request = await self._next()
        return request

    async def response(self) -> h11.Response | h11.InformationalResponse:
        """Read the status line and the headers of the final response, or of one that switches protocols."""
        while True:
            response: h11.Response | h11.InformationalResponse = await self._next()
            if isinstance(response, h11.Response) or response.status_code == 101:
                return response

    async def piece(self) -> bytes:
        """Read the next part of the body, or return b"" at its end."""
        event = await self._next()
        return bytes(event.data) if isinstance(event, h11.Data) else b""

    def leave_http(self) -> RawStream:
        """Return the stream, with the bytes that have arrived after the last message."""
        self.stream.unread(self._http.trailing_data[0])
        return self.stream
