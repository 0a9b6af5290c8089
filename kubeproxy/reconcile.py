"""The loop that programs a table.

It runs soon after a change, and again after a refusal. In each sync period it compares the kernel's rules
with its own, however many changes come. After a difference or a refusal, it writes all rules again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

from componentbase.backoff import Backoff
from componentbase.clock import Clock
from componentbase.failures import is_unforeseen
from componentbase.tasks import wait_at_most
from kubeclient.informer import InformerFactory
from kubeproxy import metrics

log = logging.getLogger(__name__)


class Reconciler:
    """Calls `sync` whenever the table may be out of date.

    `programmed` is the program in force; only the back end knows its type. None means that the present state
    is unknown, so everything is programmed again. `drifted` names what another program has changed, until it
    is repaired.
    """

    def __init__(
        self,
        what: str,
        sync: Callable[[], Awaitable[None]],
        differences: Callable[[Any], Awaitable[list[str]]],
        clock: Clock,
        *,
        min_sync_period: float,
        sync_period: float,
        on_failure: Callable[[], None] = lambda: None,
        pause_factor: float | None = None,
    ) -> None:
        """`what` names the rules in the log.

        `sync` programs the present state, and raises when the old one stays in force.
        `differences` names the places where the kernel differs from a program.
        With `pause_factor`, the pause after a quick sync is only so many times its duration.
        """
        self._what, self._sync, self._differences, self._clock = what, sync, differences, clock
        self._min_sync_period, self._sync_period = min_sync_period, sync_period
        self._on_failure = on_failure
        self._pause_factor = pause_factor
        self._dirty = asyncio.Event()
        self._next_comparison = 0.0
        self._drifts = metrics.drifts(what)
        self.programmed: Any = None
        self.drifted: list[str] = []
        metrics.drifted(what).set_function(lambda: len(self.drifted))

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
        await factory.until_synced(self._what)
        log.info("Caches are synced", extra={"controller": self._what})
        self.touch()
        self._next_comparison = self._clock.monotonic() + self._sync_period
        backoff = Backoff(1.0, 30.0)
        while True:
            try:
                await self._wait()
                self.taken_up()
                before, started = self.programmed, self._clock.monotonic()
                await self._sync()
                self.drifted = []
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
        if self._pause_factor is not None and self.programmed != before:
            return min(self._min_sync_period, self._pause_factor * seconds)
        if self.programmed != before:
            return self._min_sync_period
        return min(self._min_sync_period, 20 * seconds)

    async def _wait(self) -> None:
        """Wait until a sync is needed. A comparison that is due comes first."""
        while True:
            if self._clock.monotonic() >= self._next_comparison:
                await self._compare()
            if self._dirty.is_set():
                return
            await wait_at_most(self._next_comparison - self._clock.monotonic(), self._dirty)

    async def _compare(self) -> None:
        self._next_comparison = self._clock.monotonic() + self._sync_period
        if self.programmed is None:
            return  # the next sync writes all rules anyway
        self.drifted = await self._differences(self.programmed)
        if self.drifted:
            self._drifts.inc()
            fields = {"rules": self._what, "count": len(self.drifted), "first": self.drifted[0]}
            log.warning("another program has changed the rules: programming them anew", extra=fields)
            self._anew()

    def _anew(self) -> None:
        self.programmed = None
        self._dirty.set()
