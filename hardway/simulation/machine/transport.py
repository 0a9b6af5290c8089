"""An asyncio transport on top of a simulated socket.

It is the part of a connection that lives inside the process.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable
from typing import Any, Final

from hardway.simulation.machine.tcp import Flag, Socket, os_error
from hardway.simulation.machine.timeline import Timeline

HIGH_WATER: Final = 64 * 1024


class Transport(asyncio.Transport):
    """A transport that calls its protocol only during turns of `loop`, so a paused process reads nothing."""

    _extra: dict[str, Any]

    def __init__(self, loop: asyncio.AbstractEventLoop, timeline: Timeline, sock: Socket) -> None:
        super().__init__({"socket": sock, "sockname": sock.getsockname(), "peername": sock.getpeername()})
        self._loop = loop
        self._timeline = timeline
        self._socket = sock
        self._context = contextvars.copy_context()
        self._protocol: Any = asyncio.Protocol()
        self._high_water = HIGH_WATER
        self._closing = False
        self._reading = True
        self._writing = True
        self._polling = False
        self._reported_eof = False
        self._owes_response = False
        self._delayed_calls = 0
        sock.notify = self._poll_soon
        self._poll_soon()

    def attach(self, protocol: asyncio.BaseProtocol, **extra: object) -> None:
        """Hand the connection to a protocol, and make `extra` available through `get_extra_info`."""
        self._extra.update(extra)
        self._protocol = protocol
        protocol.connection_made(self)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_protocol(self) -> Any:
        return self._protocol

    # -- reading

    def _poll_soon(self) -> None:
        if not self._polling:
            self._polling = True
            self._loop.call_soon(self._poll, context=self._context)

    def _poll(self) -> None:
        self._polling = False
        try:
            if not self._writing and not self._closing:
                self._resume_writing_if_drained()
            if self._reading and not self._closing:
                self._read()
        except Exception as error:
            self._close(error)
            raise  # the loop logs it

    def _read(self) -> None:
        sock = self._socket
        if data := sock.receive():
            self._owes_response = sock.is_server
            self._protocol.data_received(data)
            if sock.at_eof or sock.error:
                self._poll_soon()
        elif sock.error:
            self._close(os_error(sock.error))
        elif sock.at_eof and not self._reported_eof:
            self._reported_eof = True
            keep_open = self._protocol.eof_received()
            if not (keep_open and self.can_write_eof()):
                self.close()

    def is_reading(self) -> bool:
        return self._reading and not self._closing

    def pause_reading(self) -> None:
        self._reading = False

    def resume_reading(self) -> None:
        if not self._reading:
            self._reading = True
            self._poll_soon()

    # -- writing

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._closing or self._socket.closed or not data:
            return
        # The handshake reply is exempt from message loss, or no request would ever be sent.
        if len(data) > 1 and (self._owes_response or not self._socket.is_server):
            self._owes_response = False
            if self._socket.loses_message():
                return
        self._call_kernel(self._socket.send, bytes(data))
        if self._writing and self._socket.unsent_bytes > self._high_water:
            self._writing = False
            self._protocol.pause_writing()

    def _call_kernel(self, function: Callable[..., None], *arguments: object) -> None:
        """Call a socket function once the timeline has caught up with the process's clock.

        After a blocking call the process is ahead of the timeline, and it may be killed before the call
        happens.
        """
        when = self._loop.time()
        if when > self._timeline.now or self._delayed_calls:
            self._delayed_calls += 1
            self._timeline.call_at(when, self._call_delayed, function, arguments)
        else:
            function(*arguments)

    def _call_delayed(self, function: Callable[..., None], arguments: tuple[object, ...]) -> None:
        self._delayed_calls -= 1
        if not self._socket.closed:
            function(*arguments)

    def _resume_writing_if_drained(self) -> None:
        if self._socket.error:
            self._close(os_error(self._socket.error))
        elif self._socket.unsent_bytes <= self._high_water // 4:
            self._writing = True
            self._protocol.resume_writing()

    def get_write_buffer_size(self) -> int:
        return self._socket.unsent_bytes

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high_water = HIGH_WATER if high is None else high

    # -- closing

    def can_write_eof(self) -> bool:
        return "ssl_object" not in self._extra

    def write_eof(self) -> None:
        self._call_kernel(self._socket.send, Flag.FIN)

    def is_closing(self) -> bool:
        return self._closing

    def close(self) -> None:
        self._close(None)

    def abort(self) -> None:
        self._close(None)

    def _close(self, error: Exception | None) -> None:
        if not self._closing:
            self._closing = True
            self._call_kernel(self._socket.close)
            self._loop.call_soon(self._report_loss, error, context=self._context)

    def _report_loss(self, error: Exception | None) -> None:
        protocol, self._protocol = self._protocol, asyncio.Protocol()
        protocol.connection_lost(error)
