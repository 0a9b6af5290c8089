"""Adds listening and connecting over the simulated network to a process's event loop."""

from __future__ import annotations

import asyncio
import contextvars
import errno
import functools
import socket
from collections.abc import Callable
from ssl import SSLContext
from typing import Any, Final

from hardway.simulation.machine.loop import SteppedLoop
from hardway.simulation.machine.network import ANY, Address, Network
from hardway.simulation.machine.tcp import Socket, os_error
from hardway.simulation.machine.tls import Handshakes, ServerHandshake
from hardway.simulation.machine.transport import Transport

Factory = Callable[[], asyncio.BaseProtocol]

SYN_TIMEOUTS: Final = (1, 2, 4, 8, 16, 32, 64)  # seconds, as on Linux


class SocketLoop(SteppedLoop):
    """An event loop with simulated TCP sockets.

    Tuning options for real sockets, such as `backlog`, are ignored.
    """

    def join_network(self, network: Network, handshakes: Handshakes, host: str, unit: str) -> None:
        self._network = network
        self._handshakes = handshakes
        self._host = host
        self._unit = unit
        self.sockets: dict[int, Socket] = {}

    def new_socket(self) -> Socket:
        return Socket(self._network, self._host, self._unit, self.sockets)

    def new_transport(self, sock: Socket) -> Transport:
        return Transport(self, self._timeline, sock)

    async def getaddrinfo(self, host: Any, port: Any, **_: Any) -> Any:
        address = self._network.resolve(host), port
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", address)]

    async def sock_connect(self, sock: Any, address: Any) -> None:
        ip, port = self._network.resolve(address[0]), address[1]
        destination = self._network.route(self._host, ip)
        if destination is None:
            raise os_error(errno.ENETUNREACH)
        await self._exchange_syn(destination, port)
        listeners = self._network.listeners
        server = listeners.get((destination, (ip, port))) or listeners.get((destination, (ANY, port)))
        if server is None:
            raise os_error(errno.ECONNREFUSED)
        server.accept(sock, (ip, port))

    async def _exchange_syn(self, destination: str, port: int) -> None:
        there, back = (self._host, destination, port), (destination, self._host, port)
        for timeout in SYN_TIMEOUTS:
            await asyncio.sleep(self._network.latency(*there) + self._network.latency(*back))
            if self._network.passes(*there) and self._network.passes(*back):
                return
            await asyncio.sleep(timeout)
        raise os_error(errno.ETIMEDOUT)

    async def create_connection(  # type: ignore[override]
        self,
        protocol_factory: Factory,
        host: str | None = None,
        port: int | None = None,
        *,
        sock: Socket | None = None,
        ssl: SSLContext | None = None,
        server_hostname: str | None = None,
        **_: Any,
    ) -> tuple[Transport, asyncio.BaseProtocol]:
        if sock is None:
            sock = self.new_socket()
            try:
                await self.sock_connect(sock, (host, port))
            except BaseException:
                sock.close()
                raise
        transport, protocol = self.new_transport(sock), protocol_factory()
        if ssl is None:
            transport.attach(protocol)
        else:
            await self._handshakes.connect(transport, protocol, ssl, server_hostname or host)
        return transport, protocol

    async def create_server(  # type: ignore[override]
        self,
        protocol_factory: Factory,
        host: str | None = None,
        port: int = 0,
        *,
        sock: Socket | None = None,
        ssl: SSLContext | None = None,
        **_: Any,
    ) -> Server:
        if sock is None:
            sock = self.new_socket()
            sock.bind((host or ANY, port))
        if ssl is not None:
            protocol_factory = functools.partial(ServerHandshake, self._handshakes, ssl, protocol_factory)
        server = Server(self, sock, protocol_factory)
        self._network.listeners[self._host, sock.getsockname()] = server
        return server


class Server:
    """A listening socket, with the methods of `asyncio.Server` that the daemons use."""

    def __init__(self, loop: SocketLoop, sock: Socket, factory: Factory) -> None:
        self._loop = loop
        self._factory = factory
        self._context = contextvars.copy_context()
        self.sockets = (sock,)

    def accept(self, client: Socket, address: Address) -> None:
        """Accept a client's connection.

        As with a real kernel, this succeeds even while the server process is paused.
        """
        accepted = self._loop.new_socket()
        client.connect_to(accepted, address)
        self._loop.call_soon(self._serve, accepted, context=self._context.copy())

    def _serve(self, accepted: Socket) -> None:
        self._loop.new_transport(accepted).attach(self._factory())

    def close(self) -> None:
        self.sockets[0].close()

    async def start_serving(self) -> None:
        """Do nothing, because the server accepts connections as soon as it is created."""

    async def wait_closed(self) -> None:
        """Return immediately, because closing takes no time."""
