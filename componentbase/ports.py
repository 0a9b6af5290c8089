"""Reserves a port for a server that starts later."""

from __future__ import annotations

import socket

from componentbase import portable


class Reservation:
    """Reserves a free loopback port by binding a socket to it without listening.

    While the socket is open, the kernel does not assign the port as an ephemeral port. A server that binds to
    it explicitly with SO_REUSEADDR can still listen on it.
    """

    def __init__(self) -> None:
        self._socket = socket.socket()
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._socket.bind(("127.0.0.1", 0))
        self.port: int = self._socket.getsockname()[1]
        portable.hold_port(self._socket)

    def close(self) -> None:
        self._socket.close()
