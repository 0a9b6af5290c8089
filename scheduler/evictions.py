"""Carries out a preemption that `preemption.py` has planned. Each victim is treated by its present state:

    gone, or terminating                  nothing is left to do
    waiting at Permit or in PreBind       its binding is cancelled, and it returns to the queue
    bound, or its binding has been sent   it gets the condition DisruptionTarget, and is deleted

Invariant: a preemption lasts until the scheduler's own view shows its result. An earlier attempt for the
preemptor would find the victims unharmed, and might choose others on another node.

Upstream: framework/preemption/executor.go.
"""

from __future__ import annotations

import asyncio
import logging

from componentbase.log import V2
from scheduler import metrics
from scheduler.binding import PluginHandle
from scheduler.framework import Outcome
from scheduler.podinfo import PodInfo
from scheduler.report import Reporter

log = logging.getLogger(__name__)

LONGEST_ECHO = 120.0  # seconds for the watch to show a deletion; a restore of etcd may have undone it


class Evictor:
    """Evicts the victims of all preemptions. Each runs in the attempt of its preemptor."""

    def __init__(self, handle: PluginHandle, reporter: Reporter) -> None:
        self._handle = handle
        self._reporter = reporter
        self._view_changed = asyncio.Event()

    def announce_change(self) -> None:
        """Make the running preemptions look at their victims again."""
        self._view_changed.set()

    async def evict_victims(self, preemptor: PodInfo, plan: Outcome) -> bool:
        """True if all victims have left the node, or are terminating."""
        fields = {"node": plan.node, "pod": preemptor.key}
        log.log(V2, "the target node for the preemption is determined", extra=fields)
        metrics.VICTIMS.observe(len(plan.victims))
        evicted = [victim for victim in plan.victims if await self._evict(victim, preemptor, plan.node)]
        for other in plan.lowered:
            await self._reporter.nominated(other, "")

        self._handle.slots.release(preemptor.uid)  # the wait puts no load on the apiserver
        try:
            async with asyncio.timeout(LONGEST_ECHO):
                while any(self._stays(victim, plan.node) for victim in evicted):
                    self._view_changed.clear()
                    await self._view_changed.wait()
        except TimeoutError:
            return False
        return len(evicted) == len(plan.victims)

    async def _evict(self, victim: PodInfo, preemptor: PodInfo, node: str) -> bool:
        if not self._stays(victim, node):
            return True
        if self._handle.cancel_binding(victim.uid, "preempted by DefaultPreemption"):
            self._reporter.preempted(victim, preemptor, node, in_memory=True)
            return True
        return await self._reporter.evict(victim, preemptor, node)

    def _stays(self, victim: PodInfo, node: str) -> bool:
        """True if the view has the victim on that node, and not terminating."""
        placed = self._handle.columns.pods.get(victim.key)
        if placed is None or placed.info.uid != victim.uid:
            return False
        return placed.info.node_name == node and not placed.info.terminating
