"""Simulates TLS with a real handshake but without encryption.

OpenSSL verifies both certificates and negotiates the protocol using the daemons' own SSL contexts. Its random
numbers cannot be seeded, so the handshake runs in memory, and the network carries only a handshake number and
a one-byte reply. Data is then sent as plain text, which is identical in every run and much cheaper.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import ssl
from collections.abc import Callable
from typing import Final, cast

from componentbase.tlsutil import ReloadingContext
from hardway.simulation.machine.transport import Transport

HANDSHAKE_TIMEOUT: Final = 60.0  # asyncio's default
_SERVER_HELLO: Final = b"\x16"
_ROUND_TRIPS: Final = 3  # enough for TLS 1.2 and 1.3
_MAX_SESSIONS: Final = 256

Session = tuple[ssl.SSLObject, ssl.SSLObject]  # the client's and the server's side


class Handshakes:
    """Performs the TLS handshakes of a simulated machine.

    Two contexts that have connected before resume their session.
    """

    def __init__(self) -> None:
        self._numbers = itertools.count()
        self.waiting: dict[bytes, _Client] = {}  # by their ClientHello
        self._sessions: dict[tuple[ssl.SSLContext, ssl.SSLContext, str | None], Session] = {}

    async def connect(
        self, transport: Transport, protocol: asyncio.BaseProtocol, context: ssl.SSLContext, name: str | None
    ) -> None:
        """Perform the client's handshake and then hand the connection to `protocol`.

        Raises OSError, or its subclass SSLError, if the handshake fails.
        """
        hello = b"\x16ClientHello %d" % next(self._numbers)
        client = self.waiting[hello] = _Client(transport, protocol, context, name)
        try:
            transport.attach(client)
            transport.write(hello)
            async with asyncio.timeout(HANDSHAKE_TIMEOUT):
                await client.finished
        except BaseException:
            transport.abort()
            raise
        finally:
            del self.waiting[hello]

    def session(self, client: ssl.SSLContext, server: ssl.SSLContext, name: str | None) -> Session:
        key = _in_use(client), _in_use(server), name
        session = self._sessions.pop(key, None) or _shake_hands(client, server, name)
        self._sessions[key] = session
        if len(self._sessions) > _MAX_SESSIONS:
            del self._sessions[next(iter(self._sessions))]
        return session


def _in_use(context: ssl.SSLContext) -> ssl.SSLContext:
    return context._fresh() if isinstance(context, ReloadingContext) else context


def _shake_hands(client: ssl.SSLContext, server: ssl.SSLContext, name: str | None) -> Session:
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = (
        client.wrap_bio(to_client, to_server, server_hostname=name),
        server.wrap_bio(to_server, to_client, server_side=True),
    )
    for side in session * _ROUND_TRIPS:
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return session


class _Client(asyncio.Protocol):
    """The client side of a TLS handshake.

    It waits for the server's reply, and then switches to the application's protocol.
    """

    def __init__(
        self, transport: Transport, protocol: asyncio.BaseProtocol, context: ssl.SSLContext, name: str | None
    ) -> None:
        self._transport = transport
        self._protocol = protocol
        self.context = context
        self.server_name = name
        self.outcome: ssl.SSLObject | ssl.SSLError = ssl.SSLError(ssl.SSL_ERROR_SSL, "wrong version number")
        self.finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def data_received(self, data: bytes) -> None:
        if self.finished.done():
            return
        if isinstance(self.outcome, ssl.SSLError):
            self.finished.set_exception(self.outcome)
            return
        self._transport.attach(self._protocol, ssl_object=self.outcome)
        self.finished.set_result(None)
        if early_data := data.removeprefix(_SERVER_HELLO):
            self._transport.get_protocol().data_received(early_data)

    def connection_lost(self, error: Exception | None) -> None:
        if not self.finished.done():
            self.finished.set_exception(error or ConnectionResetError("closed during the TLS handshake"))


class ServerHandshake(asyncio.Protocol):
    """The server side of a TLS handshake.

    It waits for the ClientHello, and then switches to the application's protocol.
    """

    def __init__(
        self, handshakes: Handshakes, context: ssl.SSLContext, factory: Callable[[], asyncio.BaseProtocol]
    ) -> None:
        self._handshakes = handshakes
        self._context = context
        self._factory = factory

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(Transport, transport)
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT, self._transport.abort)

    def data_received(self, data: bytes) -> None:
        self._timer.cancel()
        client = self._handshakes.waiting.get(data)
        if client is None:  # the client has given up, or does not speak TLS
            self._transport.abort()
            return
        self._transport.write(_SERVER_HELLO)
        try:
            client.outcome, own = self._handshakes.session(client.context, self._context, client.server_name)
        except ssl.SSLError as error:
            client.outcome = error.with_traceback(None)
            self._transport.close()
        else:
            self._transport.attach(self._factory(), ssl_object=own)
