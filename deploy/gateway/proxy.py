"""Makes proxies on the machine's loopback available to hosts of the cluster. Pods cannot use them."""

from __future__ import annotations

import asyncio
import logging
from ipaddress import IPv4Address, IPv4Network

from deploy.gateway import relay
from deploy.gateway.sockets import ClusterNetwork

log = logging.getLogger(__name__)


async def serve(cluster: ClusterNetwork, listen: str, clients: IPv4Network, proxy: str) -> None:
    """Listen on the router, on the proxy's own port, and relay to the proxy until cancelled."""
    host, _, port = proxy.rpartition(":")

    async def hand_on(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = writer.get_extra_info("peername")[0]
        if IPv4Address(peer) not in clients:
            log.warning("connection refused: only hosts may use the proxy", extra={"client": peer})
            return
        try:
            far = await asyncio.open_connection(host, int(port))
        except OSError as error:
            log.warning("proxy %s: %s", proxy, error)
            return
        await relay.join((reader, writer), far)

    async with relay.serving(await cluster.listening(listen, int(port)), hand_on):
        await asyncio.Event().wait()
