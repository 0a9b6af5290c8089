"""Relays UDP between clients on the machine and the cluster.

Each client keeps its own socket to a target until it has been idle for IDLE seconds or the target stops
serving. kube-proxy moves the flow from pod to pod.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from typing import cast

from componentbase import udp
from componentbase.tasks import Background
from deploy.gateway.services import Target

IDLE = 60.0  # seconds
MAX_CLIENTS = 1000  # beyond this, a new client replaces the one that has been idle longest
Client = tuple[str, int]


class _Back(asyncio.DatagramProtocol):
    """Relays UDP responses from the cluster back to the client on the machine."""

    def __init__(self, front: asyncio.DatagramTransport, client: Client) -> None:
        self._front = front
        self._client = client

    def datagram_received(self, data: bytes, addr: object) -> None:
        self._front.sendto(data, self._client)


class Relays(asyncio.DatagramProtocol):
    """Receives UDP datagrams on the machine and relays each client's traffic to a target in the cluster.

    `dial` returns a socket and its target for a client's address, or None to reject the client. `is_serving`
    returns whether a target is still valid.
    """

    def __init__(
        self,
        dial: Callable[[str], Awaitable[tuple[socket.socket, Target] | None]],
        is_serving: Callable[[Target], bool],
        background: Background,
    ) -> None:
        self._dial = dial
        self._is_serving = is_serving
        self._background = background
        self._front: asyncio.DatagramTransport | None = None
        # Each client's queue and task, with the longest idle client first.
        self._clients: dict[Client, tuple[asyncio.Queue[bytes], asyncio.Task[None]]] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._front = cast(asyncio.DatagramTransport, transport)  # uvloop's transport is not a subclass

    def datagram_received(self, data: bytes, addr: Client) -> None:
        if addr in self._clients:
            queue, task = self._clients.pop(addr)
        else:
            if len(self._clients) >= MAX_CLIENTS:
                # A DNS resolver uses a new port for each query, so most clients never send again.
                _, oldest = self._clients.pop(next(iter(self._clients)))
                oldest.cancel()
            queue = asyncio.Queue(64)
            task = self._background.spawn("datagrams", self._carry(addr, queue))
        self._clients[addr] = queue, task
        if not queue.full():
            queue.put_nowait(data)

    async def _carry(self, client: Client, queue: asyncio.Queue[bytes]) -> None:
        far: asyncio.DatagramTransport | None = None
        target = Target("", 0)
        try:
            while True:
                async with asyncio.timeout(IDLE):
                    data = await queue.get()
                if far is not None and not self._is_serving(target):
                    far.close()
                    far = None
                if far is None:
                    connected = await self._dial(client[0])
                    if connected is None or self._front is None:
                        return
                    sock, target = connected
                    far = await udp.open_transport(_Back(self._front, client), sock=sock)
                far.sendto(data)
        except TimeoutError:
            pass  # idle for IDLE seconds
        finally:
            if client in self._clients and self._clients[client][0] is queue:
                del self._clients[client]
            if far is not None:
                far.close()
