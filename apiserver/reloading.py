"""Applies changes of files while the server runs: CAs, admission manifests, and other configuration.

Invariant: an invalid file changes nothing. Its fault is logged once, and the old content stays in force.
Upstream: `dynamiccertificates` and the three "config controllers".
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import math
from collections.abc import Awaitable, Callable
from functools import partial

from apiserver.admission.manifests import Manifests
from apiserver.auth.jwksmetrics import server_id_hash
from componentbase import metrics, tasks, tlsutil
from componentbase.backoff import Backoff
from componentbase.log import Lasting

logger = logging.getLogger("apiserver.reloading")

FIRST_RETRY_SECONDS = 1.0
MAX_RETRY_SECONDS = 20.0


class _Metrics:
    """The series of one configuration. Without a name there are none, as upstream has none for CAs."""

    def __init__(self, name: str, **labels: str) -> None:
        self._prefix = name and f"apiserver_{name}_controller"
        self._labels = {"apiserver_id_hash": server_id_hash(), **labels}

    def publish_hash(self, content: list[bytes]) -> None:
        """By this, an administrator sees that all API servers have the same files in force."""
        if not self._prefix:
            return
        name, labels = f"{self._prefix}_last_config_info", (*self._labels, "hash")
        in_force = metrics.gauge(name, "1, with the hash of the files in force.", labels)
        in_force.remove_by_labels(self._labels)
        digest = f"sha256:{hashlib.sha256(b''.join(content)).hexdigest()}" if content else ""
        in_force.labels(*self._labels.values(), digest).set(1)

    def count_reload(self, status: str) -> None:
        if not self._prefix:
            return
        prefix, labels = f"{self._prefix}_automatic", self._labels | {"status": status}
        reloads = metrics.counter(f"{prefix}_reloads", "Attempts to apply a changed file.", [*labels])
        reloads.labels(**labels).inc()
        last = metrics.gauge(
            f"{prefix}_reload_last_timestamp_seconds", "Time of the last attempt.", [*labels]
        )
        last.labels(**labels).set_to_current_time()


class Followed:
    """Files that apply together."""

    def __init__(
        self,
        what: str,
        where: str,
        read: Callable[[], list[bytes]],
        apply: Callable[[], Awaitable[None]],
        series: _Metrics,
    ) -> None:
        self._what = what
        self._where = where
        self._read = read
        self._apply = apply
        self._metrics = series
        self._content = read()
        self._backoff = Backoff(FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS)
        self._retry_at = math.inf
        self._problem, self._problems = "", Lasting(logger)
        series.publish_hash(self._content)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(tlsutil.RELOAD_SECONDS)
            await self.apply_change()

    async def apply_change(self) -> None:
        now = asyncio.get_running_loop().time
        content = await asyncio.to_thread(self._read)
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
            self._metrics.count_reload("failure")
            if isinstance(error, ConnectionError):  # the file names a server that may come up later
                # The wait for the next look is a part of the delay.
                self._retry_at = now() + self._backoff.next() - tlsutil.RELOAD_SECONDS
        else:
            logger.info("reloaded %s", self._what, extra={"files": self._where})
            self._metrics.count_reload("success")
            self._metrics.publish_hash(content)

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
            series = _Metrics(what.replace(" ", "_") if what.endswith(" config") else "")
            read = partial(tlsutil.read_files, given)
            self.followed.append(Followed(what, ",".join(given), read, apply, series))

    def follow_manifests(self, manifests: Manifests) -> None:
        series = _Metrics("manifest_admission_config", plugin=manifests.plugin)
        series.count_reload("success")  # upstream counts the first load too
        what, where = f"the manifests of {manifests.plugin}", str(manifests.folder)
        self.followed.append(Followed(what, where, manifests.read_content, manifests.reload, series))

    async def run(self) -> None:
        """Each has a task of its own. An issuer that hangs must not keep a removed CA in force."""
        await tasks.all_of(followed.run() for followed in self.followed)
