"""Applies changes of files while the server runs: CAs, and the configurations of access and encryption.

Invariant: an invalid file changes nothing. Its fault is logged once, and the old content stays in force.
Upstream: `dynamiccertificates` and the three "config controllers".
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import math
from collections.abc import Awaitable, Callable

from apiserver.auth.jwksmetrics import server_id_hash
from componentbase import metrics, tasks, tlsutil
from componentbase.backoff import Backoff
from componentbase.log import Lasting

logger = logging.getLogger("apiserver.reloading")

FIRST_RETRY_SECONDS = 1.0
MAX_RETRY_SECONDS = 20.0
_LABELS = ("apiserver_id_hash", "status")


class Followed:
    """Files that apply together."""

    def __init__(self, what: str, files: list[str], apply: Callable[[], Awaitable[None]]) -> None:
        self._what = what
        self._files = files
        self._apply = apply
        self._content = tlsutil.read_files(files)
        self._backoff = Backoff(FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS)
        self._retry_at = math.inf
        self._problem, self._problems = "", Lasting(logger)
        _publish_hash(what, self._content)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(tlsutil.RELOAD_SECONDS)
            await self.apply_change()

    async def apply_change(self) -> None:
        now = asyncio.get_running_loop().time
        content = await asyncio.to_thread(tlsutil.read_files, self._files)
        if content != self._content:
            self._content = content
            self._backoff.reset()
        elif now() < self._retry_at:
            self._log_problem()
            return
        self._retry_at, self._problem = math.inf, ""
        try:
            await self._apply()
        except Exception as error:  # whatever is in the file, it must not stop a running server
            self._problem = str(error) or type(error).__name__
            self._log_problem()
            _count_reload(self._what, "failure")
            if isinstance(error, ConnectionError):  # the file names a server that may come up later
                # The wait for the next look is a part of the delay.
                self._retry_at = now() + self._backoff.next() - tlsutil.RELOAD_SECONDS
        else:
            logger.info("reloaded %s", self._what, extra={"files": ",".join(self._files)})
            _count_reload(self._what, "success")
            _publish_hash(self._what, content)

    def _log_problem(self) -> None:
        if self._problem:
            self._problems.error(f"failed to reload {self._what}", err=self._problem)


class Reloader:
    """Compares contents, not times. So it also sees a ConfigMap's volume change, which swaps a link."""

    def __init__(self) -> None:
        self.followed: list[Followed] = []

    def follow(self, what: str, apply: Callable[[], Awaitable[None]], *files: str) -> None:
        """Call `apply` whenever one of the files changes. Empty names, of flags left out, are skipped."""
        given = [name for name in files if name]
        if given:
            self.followed.append(Followed(what, given, apply))

    async def run(self) -> None:
        """Each has a task of its own. An issuer that hangs must not keep a removed CA in force."""
        await tasks.all_of(followed.run() for followed in self.followed)


def _metric_prefix(what: str) -> str:
    """Empty for CAs, which have no metrics upstream."""
    return f"apiserver_{what.replace(' ', '_')}_controller" if what.endswith(" config") else ""


def _publish_hash(what: str, content: list[bytes]) -> None:
    """By this, an administrator sees that all API servers have the same file in force."""
    if not (prefix := _metric_prefix(what)):
        return
    labels = ("apiserver_id_hash", "hash")
    in_force = metrics.gauge(f"{prefix}_last_config_info", "1, with the hash of the file in force.", labels)
    digest = hashlib.sha256(b"".join(content)).hexdigest()
    in_force.clear()
    in_force.labels(server_id_hash(), f"sha256:{digest}").set(1)


def _count_reload(what: str, status: str) -> None:
    if not (prefix := _metric_prefix(what)):
        return
    prefix += "_automatic"
    reloads = metrics.counter(f"{prefix}_reloads", "Attempts to apply a changed file.", _LABELS)
    reloads.labels(server_id_hash(), status).inc()
    last = metrics.gauge(f"{prefix}_reload_last_timestamp_seconds", "Time of the last attempt.", _LABELS)
    last.labels(server_id_hash(), status).set_to_current_time()
