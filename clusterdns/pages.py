"""The server's pages over HTTP: `/health`, `/ready`, `/corefile` and `/metrics`."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

import orjson

from clusterdns.status import CorefileStatus
from componentbase import metrics
from componentbase.health import respond


class Page:
    """One path that returns OK or 503."""

    def __init__(self, path: str, good: Callable[[], bool]) -> None:
        self._path = path
        self._good = good

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] != self._path:
            await respond(send, 404, b"404 page not found\n")
        elif self._good():
            await respond(send, 200, b"OK")
        else:
            await respond(send, 503, b"kubernetes")


class ReadyPage(Page):
    """`/ready`. It waits for the first lists, because a probe that fails returns a period later.

    Its port also has `/corefile`.
    """

    SYNC_TIMEOUT = 4.5  # seconds; less than the timeout of the add-on's probe

    def __init__(
        self,
        wait_synced: Callable[[float], Awaitable[None]],
        good: Callable[[], bool],
        corefile: CorefileStatus | None = None,
    ) -> None:
        super().__init__("/ready", good)
        self._corefile = corefile
        self._wait_synced = wait_synced

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] == "/corefile" and self._corefile is not None:
            body = {"error": self._corefile.error, "inForce": self._corefile.in_force}
            await respond(send, 200, orjson.dumps(body), "application/json")
            return
        with contextlib.suppress(TimeoutError):
            await self._wait_synced(self.SYNC_TIMEOUT)
        await super().__call__(scope, receive, send)


class MetricsPage(Page):
    """`/metrics`."""

    def __init__(self) -> None:
        super().__init__("/metrics", lambda: True)

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] == "/metrics":
            await respond(send, 200, metrics.render(), metrics.CONTENT_TYPE)
        else:
            await super().__call__(scope, receive, send)
