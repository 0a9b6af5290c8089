"""Applies changes of files while the server runs: CAs, and the configurations of access and encryption.

Invariant: an invalid file changes nothing. Its fault is logged once, and the old content stays in force.
Upstream: `dynamiccertificates` and the three "config controllers".
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from apiserver.auth.jwksmetrics import server_id_hash
from componentbase import metrics, tlsutil

logger = logging.getLogger("apiserver.reloading")

_LABELS = ("apiserver_id_hash", "status")


@dataclass(slots=True)
class _Followed:
    what: str
    files: list[str]
    apply: Callable[[], Awaitable[None]]
    content: list[bytes]


class Reloader:
    """Compares contents, not times. So it also sees a ConfigMap's volume change, which swaps a link."""

    def __init__(self) -> None:
        self._followed: list[_Followed] = []

    def follow(self, what: str, apply: Callable[[], Awaitable[None]], *files: str) -> None:
        """Call `apply` whenever one of the files changes. Empty names, of flags left out, are skipped."""
        given = [name for name in files if name]
        if given:
            self._followed.append(_Followed(what, given, apply, tlsutil.read_files(given)))

    async def run(self) -> None:
        while self._followed:
            await asyncio.sleep(tlsutil.RELOAD_SECONDS)
            await self.apply_changes()

    async def apply_changes(self) -> None:
        for followed in self._followed:
            content = await asyncio.to_thread(tlsutil.read_files, followed.files)
            if content == followed.content:
                continue
            followed.content = content
            try:
                await followed.apply()
            except Exception as error:  # whatever is in the file, it must not stop a running server
                logger.error("failed to reload %s", followed.what, extra={"err": error})
                _count_reload(followed.what, "failure")
                if isinstance(error, ConnectionError):  # the file names a server that may come up later
                    followed.content = []
            else:
                logger.info("reloaded %s", followed.what, extra={"files": ",".join(followed.files)})
                _count_reload(followed.what, "success")


def _count_reload(what: str, status: str) -> None:
    if not what.endswith(" config"):  # upstream has no metric for CAs
        return
    prefix = f"apiserver_{what.replace(' ', '_')}_controller_automatic"
    reloads = metrics.counter(f"{prefix}_reloads", "Attempts to apply a changed file.", _LABELS)
    reloads.labels(server_id_hash(), status).inc()
    last = metrics.gauge(f"{prefix}_reload_last_timestamp_seconds", "Time of the last attempt.", _LABELS)
    last.labels(server_id_hash(), status).set_to_current_time()
