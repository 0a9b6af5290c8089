"""The port for peers. It opens before the member reads its data, so that a start fails early if it is taken.

Until the transport takes over, every peer is refused with the reason.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Callable, Sequence

from componentbase.listening import server_address
from componentbase.orderedset import OrderedSet
from etcdlite.consensus.connections import FramedConnection
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.frames import frame
from etcdlite.consensus.transport import HANDSHAKE_SECONDS, address
from etcdlite.pb import raft_pb2 as pb

NOT_RUNNING = "the member is not running yet"


class PeerPort:
    """Decides who serves a new connection."""

    def __init__(self) -> None:
        self.refusal = NOT_RUNNING
        self.accept: Callable[[], asyncio.Protocol] = lambda: _Refusing(self)
        self.refused: OrderedSet[_Refusing] = OrderedSet()


class _Refusing(FramedConnection):
    """Gives the same response to every Hello."""

    def __init__(self, port: PeerPort) -> None:
        super().__init__()
        self._port = port

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_SECONDS, self.close)
        self._port.refused.add(self)

    def on_frame(self, payload: bytes) -> None:
        self.write(frame(pb.Welcome(refused=self._port.refusal).SerializeToString()))
        if self.transport is not None:
            self.transport.close()

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self._timer.cancel()
        self._port.refused.discard(self)


@contextlib.asynccontextmanager
async def opened(urls: Sequence[str], tls: ssl.SSLContext | None) -> AsyncIterator[PeerPort]:
    """Listen during the block. Raises ConfigurationError."""
    peer_port = PeerPort()
    with contextlib.ExitStack() as servers:
        for url in urls:
            host, port, secure = address(url, listen=True)
            if secure and tls is None:
                raise ConfigurationError(
                    f"{url} needs a peer certificate (--peer-cert-file, --peer-key-file), or --peer-auto-tls"
                )
            try:
                server = await asyncio.get_running_loop().create_server(
                    lambda: peer_port.accept(),
                    **server_address(host, port),
                    ssl=tls if secure else None,
                    reuse_address=True,
                    start_serving=False,  # so that a cancellation cannot leave it open
                )
                servers.callback(server.close)
                await server.start_serving()
            except OSError as error:
                raise ConfigurationError(f"cannot listen on {url}: {error}") from error
        try:
            yield peer_port
        finally:
            for connection in list(peer_port.refused):
                connection.close()
