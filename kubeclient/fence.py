"""Prevents writes after the lease has run out.

A paused leader (SIGSTOP, a frozen machine) wakes up in the middle of its work, while another leader is
already active. It would continue to write until its next renewal fails. So every write of a controller first
checks here that the lease was renewed within its duration. The clock used for this also runs while the
process is stopped. The check is repeated right before the request is written to the socket, because the
process may be paused while it opens a connection.

A pause between this last check and the socket is still possible. So each write also names the lease and its
holder in a header, and the apiserver refuses it if the holder has changed. Kubernetes' own apiserver ignores
the header.

Workers take no new work while the fence is closed. So a leader can wait for a slow machine, and go on.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from componentbase.clock import Clock
from componentbase.tasks import until_one_returns
from kubeclient.http1.message import ConnectionFailed, Request, Response, Transport

READS = frozenset({"GET", "HEAD"})
HEADER = b"Hardway-Lease"


@dataclass(slots=True)
class Fence:
    """Open for `duration` seconds after each renewal of the lease.

    Other candidates wait at least that long, counted from the moment they saw the renewal.
    """

    lease: str  # namespace/name
    holder: str
    duration: float
    clock: Clock
    opened_at: float = field(default=-math.inf, init=False)  # it has not been closed since
    _renewed: float = field(default=-math.inf, init=False)
    _renewal: asyncio.Event = field(default_factory=asyncio.Event, init=False)

    def renewed(self, sent_at: float) -> None:
        """Record a successful renewal; `sent_at` is the time when its request was sent."""
        if not self.is_open:
            self.opened_at = self.clock.monotonic()
        self._renewed = max(self._renewed, sent_at)
        self._renewal.set()

    async def wait_open(self) -> None:
        """Wait until the lease is renewed. The elector cancels the caller if the lease is lost."""
        while not self.is_open:
            self._renewal.clear()
            await self._renewal.wait()

    async def while_open(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run endless work until cancelled. It is cancelled when the fence closes, and then starts again."""

        async def wait_closed() -> None:
            while self.is_open:
                await self.clock.sleep(self._renewed + self.duration - self.clock.monotonic())

        while True:
            await self.wait_open()
            await until_one_returns(work(), wait_closed())

    @property
    def is_open(self) -> bool:
        return self.clock.monotonic() < self._renewed + self.duration


class FencedTransport:
    """The transport of a leader's clients. Reads always pass, writes only while the fence is open."""

    def __init__(self, inner: Transport, fence: Fence) -> None:
        self._inner, self._fence = inner, fence
        self._header = (HEADER, quote(f"{fence.lease}/{fence.holder}").encode())

    async def send(self, request: Request) -> Response:
        if request.method not in READS:
            self._check()
            request.before_write = self._check
            request.headers = [*request.headers, self._header]
        return await self._inner.send(request)

    def _check(self) -> None:
        if not self._fence.is_open:
            raise ConnectionFailed("the lease has not been renewed in time: another manager may be leading")

    async def aclose(self) -> None:
        await self._inner.aclose()
