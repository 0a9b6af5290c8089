"""Notices that a container has exited, by listing the runtime's containers again and again.

The kubelet is not the parent of its containers, so no signal tells it of an exit. Each second, one *relist*
asks the runtime for the states of all containers. `cache.py` compares them with the last list, and wakes the
workers of the pods that differ. Upstream calls it the pod lifecycle event generator, PLEG (pleg/generic.go).

This file decides when to relist. containerd announces its changes, so it is listed less often while it is
quiet. That saves CPU on an idle node.

Invariant: the state always comes from a list, never from an event. A lost event only delays the news, by at
most `QUIET_PERIOD`.
"""

from __future__ import annotations

import logging

from componentbase.backoff import Backoff
from componentbase.clock import Clock
from kubelet.base import metrics
from kubelet.cri.interface import EventSource, Runtime, RuntimeFailure, Unimplemented
from kubelet.runtime.cache import RuntimeCache

log = logging.getLogger(__name__)

QUIET_AFTER = 5.0  # seconds after an event
QUIET_PERIOD = 10.0  # seconds between two lists of a quiet runtime


class Relister:
    """Has the cache relist, unless nothing can have changed."""

    def __init__(self, runtime: Runtime | EventSource, cache: RuntimeCache, clock: Clock) -> None:
        self._runtime = runtime
        self._cache = cache
        self._clock = clock
        # None while there is no subscription. Silence then proves nothing.
        self._last_event_at: float | None = None

    async def relist_if_due(self) -> None:
        """The agent calls this each second. Raises `RuntimeFailure`."""
        if self._can_skip_relist():
            return
        if self._cache.relisted_at is not None:
            metrics.RELIST_INTERVAL.observe(self._clock.monotonic() - self._cache.relisted_at)
        with metrics.RELIST_SECONDS.time():
            await self._cache.relist()

    def _can_skip_relist(self) -> bool:
        relisted_at = self._cache.relisted_at
        if self._last_event_at is None or relisted_at is None or not self._cache.settled:
            return False
        # containerd can announce an exit before its list shows it. So one list after the event is not enough.
        if relisted_at < self._last_event_at + QUIET_AFTER:
            return False
        return self._clock.monotonic() < relisted_at + QUIET_PERIOD

    async def follow_events(self) -> None:
        """Stay subscribed to the runtime's events until cancelled. Returns at once if it has none."""
        if not isinstance(self._runtime, EventSource):
            return
        backoff = Backoff(1.0, 10.0)
        while True:
            try:
                # The subscription itself counts as an event, because anything may have happened before it.
                await self._runtime.announce(self._note_event)
            except Unimplemented:
                return
            except RuntimeFailure as error:
                log.debug("No events from the runtime", extra={"err": error})
            finally:
                self._last_event_at = None
            await self._clock.sleep(backoff.next())

    def _note_event(self) -> None:
        self._last_event_at = self._clock.monotonic()
