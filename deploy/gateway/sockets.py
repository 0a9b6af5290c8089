"""Creates sockets in the router's network namespace on behalf of a process in the machine's namespace.

Network namespaces are per thread, so a dedicated thread stays in the router's namespace and creates the
sockets.
"""

from __future__ import annotations

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address

from deploy.hosts import network
from deploy.system import namespaces

TIMEOUT = 5.0
FIRST_MARK = 1 << 24  # marks double as routing table numbers, and the kernel's own tables are below 256
MARK_PRIORITY = 900  # takes precedence over the egress rules


class ClusterNetwork:
    """Creates sockets in the router's network namespace."""

    def __init__(self, netns: str) -> None:
        self._netns = netns
        self._marks: set[int] = set()  # at most one for each host
        self._thread = ThreadPoolExecutor(
            1, thread_name_prefix="cluster", initializer=namespaces.enter_network, initargs=(netns,)
        )

    def close(self) -> None:
        self._thread.shutdown(wait=False)

    async def make(
        self, kind: socket.SocketKind = socket.SOCK_STREAM, family: socket.AddressFamily = socket.AF_INET
    ) -> socket.socket:
        """Create a non-blocking socket in the cluster's network. Raises OSError."""
        loop = asyncio.get_running_loop()
        made = await loop.run_in_executor(self._thread, socket.socket, family, kind)
        made.setblocking(False)
        return made

    async def listening(self, address: str, port: int) -> socket.socket:
        """Create a TCP socket in the cluster's network and bind it to an address. Raises OSError."""
        return namespaces.bound(await self.make(), address, port, reuse=True)

    async def receiving(self, address: str, port: int) -> socket.socket:
        """Create a UDP socket in the cluster's network and bind it to an address. Raises OSError."""
        return namespaces.bound(await self.make(socket.SOCK_DGRAM), address, port, reuse=True)

    async def dial(
        self,
        address: str,
        port: int,
        timeout: float = TIMEOUT,
        via: str = "",
        kind: socket.SocketKind = socket.SOCK_STREAM,
    ) -> socket.socket:
        """Connect to an address in the cluster, with `via` as the next hop.

        Raises OSError or TimeoutError.
        """
        made = await self.make(kind, socket.AF_INET6 if ":" in address else socket.AF_INET)
        try:
            if via:
                made.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, await self._mark_for(via))
            async with asyncio.timeout(timeout):
                await asyncio.get_running_loop().sock_connect(made, (address, port))
        except BaseException:
            made.close()
            raise
        return made

    async def _mark_for(self, host: str) -> int:
        """Return a socket mark that routes packets via this host, adding the routing rule on first use."""
        mark = FIRST_MARK + int(IPv4Address(host)) % FIRST_MARK
        if mark not in self._marks:
            lines = [
                f"route replace default via {host} table {mark}",
                f"rule add pref {MARK_PRIORITY} fwmark {mark} lookup {mark}",  # may exist from an earlier run
            ]
            await asyncio.to_thread(network.run, self._netns, lines, force=True)
            self._marks.add(mark)
        return mark
