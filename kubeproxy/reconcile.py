"""The loop that programs a table.

It runs soon after a change, again after a refusal, and from scratch if another program removed the table.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.failures import is_unforeseen
from kubeclient.informer import InformerFactory

log = logging.getLogger(__name__)


class Reconciler:
    """Calls `sync` whenever the table may be out of date.

    `programmed` is the program in force; only the back end knows its type. None means that the present state
    is unknown, so everything is programmed again.
    """

    def __init__(
        self,
        what: str,
        sync: Callable[[], Awaitable[None]],
        present: Callable[[], Awaitable[bool]],
        clock: Clock,
        *,
        min_sync_period: float,
        sync_period: float,
        on_failure: Callable[[], None] = lambda: None,
    ) -> None:
        """`what` names the rules in the log.

        `sync` programs the present state, and raises when the old one stays in force.
        `present` returns True if the table still exists.
        """
        self._what, self._sync, self._present, self._clock = what, sync, present, clock
        self._min_sync_period, self._sync_period = min_sync_period, sync_period
        self._on_failure = on_failure
        self._dirty = asyncio.Event()
        self.programmed: Any = None

    def touch(self) -> None:
        """Record that an input of the rules has changed."""
        self._dirty.set()

    def taken_up(self) -> None:
        """A sync begins: later changes are for the next one."""
        self._dirty.clear()

    async def run(self, factory: InformerFactory) -> None:
        """Run until cancelled.

        Nothing is programmed before all objects have been listed: rules from incomplete data would remove
        services that still exist.
        """
        while not factory.synced:
            try:
                await factory.wait_synced(30)
            except TimeoutError as error:
                log.warning("still waiting: %s", error)
        log.info("Caches are synced", extra={"controller": self._what})
        self.touch()
        backoff = Backoff(1.0, 30.0)
        while True:
            try:
                await self._wait()
                self.taken_up()
                before, started = self.programmed, self._clock.monotonic()
                await self._sync()
                backoff.reset()
                await self._clock.sleep(self._delay(before, self._clock.monotonic() - started))
            except Exception as error:
                self._on_failure()
                self._anew()
                delay = backoff.next()
                fields = {"err": error, "retryingTime": f"{delay:.1f}s"}
                bug = error if is_unforeseen(error) else None
                log.error("%s sync failed", self._what, extra=fields, exc_info=bug)
                await self._clock.sleep(delay)

    def _delay(self, before: object, seconds: float) -> float:
        """The delay after a sync that took `seconds`.

        One that changed no rule, as for a new endpoint that is not ready yet, must not delay the next change.
        Its delay only bounds the CPU time of such syncs.
        """
        if self.programmed != before:
            return self._min_sync_period
        return min(self._min_sync_period, 20 * seconds)

    async def _wait(self) -> None:
        """Wait for a change. At every sync period, check that our table still exists."""
        while not self._dirty.is_set():
            try:
                async with asyncio.timeout(self._sync_period):
                    await self._dirty.wait()
            except TimeoutError:
                if not await self._present():
                    log.warning(
                        "the table of %s was removed by somebody else: programming it anew", self._what
                    )
                    self._anew()

    def _anew(self) -> None:
        self.programmed = None
        self._dirty.set()
