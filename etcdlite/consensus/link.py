"""The connection that carries a member's messages to one peer. It is opened again whenever it closes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from typing import Protocol

from componentbase.backoff import Backoff
from componentbase.log import Lasting
from componentbase.orderedset import OrderedSet
from etcdlite import measures
from etcdlite.consensus.connections import Outbound
from etcdlite.raft.types import NodeId

_MAX_BACKOFF = 1.0

log = logging.getLogger(__name__)


class Owner(Protocol):
    """The part of the transport that a link needs."""

    async def dial(self, url: str, to: NodeId, *, snapshot: bool) -> Outbound: ...

    def linked(self, node: NodeId) -> None: ...


class Link:
    """It tries the peer's URLs in turn."""

    def __init__(self, owner: Owner, node: NodeId, urls: Sequence[str]) -> None:
        self._owner = owner
        self.node = node
        self.urls = urls
        self.url = urls[0]  # of the connection, or of the attempt to get one
        self.connection: Outbound | None = None
        self.snapshots: OrderedSet[Outbound] = OrderedSet()  # they end together with `connection`
        self.task: asyncio.Task[None] | None = None
        self._traffic = measures.PEERS[node]
        self._is_up = asyncio.Event()  # the peer has connected to this member since the last attempt
        self._problems = Lasting(log)

    def hurry(self) -> None:
        """Connect now and not after the back-off, since the peer is up."""
        self._is_up.set()

    async def _pause(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._is_up.wait()

    def send(self, frames: Sequence[bytes]) -> bool:
        """Send, or queue behind a slow connection. Returns False if there is none."""
        connection = self.connection
        if connection is None:
            self._traffic.unsent_messages += len(frames)
            return False
        data = b"".join(frames)
        self._traffic.sent_bytes += len(data)
        if connection.writable:
            connection.write(data)
        else:
            if len(connection.on_writable) == connection.on_writable.maxlen:
                self._traffic.unsent_messages += 1  # a full queue drops its oldest
            connection.on_writable.append(data)
        return True

    async def run(self) -> None:
        """Keep a connection until cancelled."""
        backoff = Backoff(0.05, _MAX_BACKOFF)
        while True:
            self._is_up.clear()
            try:
                connection = await self._owner.dial(self.url, self.node, snapshot=False)
            except Exception as reason:  # one member's bad URL must not close the links to the others
                cause = str(reason) or ("no response" if isinstance(reason, TimeoutError) else repr(reason))
                self._problems.warning(f"cannot reach member {self.node:x} at {self.url}: {cause}")
                following = self.urls.index(self.url) + 1
                self.url = self.urls[following % len(self.urls)]
            else:
                backoff.reset()
                await self._use(connection)
            await self._pause(backoff.next())

    async def _use(self, connection: Outbound) -> None:
        """Send over this connection until it closes."""
        self._problems = Lasting(log)  # the next failure is news
        self.connection = connection
        log.info("connected to member %x at %s", self.node, self.url)
        try:
            connection.on_round_trip = self._traffic.round_trips.add
            connection.probe()
            self._owner.linked(self.node)
            await asyncio.shield(connection.closed)
        finally:
            self.connection = None
            for each in (connection, *self.snapshots):
                each.close()

    def check_alive(self) -> None:
        """Close the connection if the peer is silent. TCP alone would go on trying for many minutes."""
        connection = self.connection
        if connection is None or not connection.echoes:
            return
        if connection.stays_silent():
            log.warning("member %x at %s does not respond, closing the connection", self.node, self.url)
            connection.close()
        else:
            connection.probe()
