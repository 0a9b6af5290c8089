"""An initial member without data reports that to its peers while it looks for its cluster.

If all initial members report that, the cluster is new, and none of them needs to look any longer.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import cast

from componentbase.orderedset import OrderedSet
from etcdlite.consensus.config import ConsensusConfig
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.frames import frame
from etcdlite.consensus.transport import address
from etcdlite.pb import raft_pb2 as pb

NO_DATA = "the member has no data yet"


class _Refusing(asyncio.Protocol):
    """Gives the same response to every Hello."""

    def __init__(self, connections: OrderedSet[asyncio.Transport]) -> None:
        self._connections = connections

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._connections.add(self._transport)

    def data_received(self, data: bytes) -> None:
        self._transport.write(frame(pb.Welcome(refused=NO_DATA).SerializeToString()))
        self._transport.close()

    def connection_lost(self, error: Exception | None) -> None:
        self._connections.discard(self._transport)


@contextlib.asynccontextmanager
async def announced(config: ConsensusConfig) -> AsyncIterator[None]:
    """Listen on the member's peer URLs. If one cannot be used, the transport reports it later."""
    loop, connections = asyncio.get_running_loop(), OrderedSet[asyncio.Transport]()
    with contextlib.ExitStack() as servers:
        for url in config.listen_peer_urls or config.initial_cluster[config.name]:
            with contextlib.suppress(OSError, ConfigurationError):
                host, port, secure = address(url, listen=True)
                tls = config.peer_server_tls if secure else None
                server = await loop.create_server(
                    lambda: _Refusing(connections),
                    host,
                    port,
                    ssl=tls,
                    reuse_address=True,
                    start_serving=False,
                )
                servers.callback(server.close)
                await server.start_serving()
        try:
            yield
        finally:
            for each in list(connections):
                each.abort()
