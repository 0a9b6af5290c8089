"""Reserves a port for a server that starts later."""

from __future__ import annotations

import socket

from componentbase import portable


class Reservation:
    """A socket that is bound to a free port of loopback, and does not listen.

    While it is open, the kernel gives the port to nobody who asks for a free one. A server that names the
    port and sets SO_REUSEADDR, as servers do, can listen on it.
    """

    def __init__(self) -> None:
        self._socket = socket.socket()
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._socket.bind(("127.0.0.1", 0))
        self.port: int = self._socket.getsockname()[1]
        portable.hold_port(self._socket)

    def close(self) -> None:
        self._socket.close()
