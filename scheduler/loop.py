"""The scheduling cycle: take the next pod, decide, assume it on its node, and start its binding cycle.

There is one decision at a time, but many bindings run at once (bounded). The next decision sees the previous
one, because a pod is assumed on its node before its binding is sent.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Mapping
from dataclasses import replace

from componentbase import metrics
from componentbase.tasks import Background
from kubeclient.eventseries import SeriesRecorder
from kubeclient.fence import Fence
from kubeclient.rest import RestClient
from scheduler.binding import Binder, Rejected, Waiting
from scheduler.cluster import Cluster
from scheduler.core import decide
from scheduler.explain import Archive
from scheduler.framework import NOTHING, ClusterEvent, Decision, Outcome, Profile, Refuser, Rng
from scheduler.podinfo import PodInfo
from scheduler.queue import Place, QueuedPod
from scheduler.report import Reporter
from scheduler.resultcache import ResultCache

log = logging.getLogger(__name__)

ATTEMPTS = metrics.counter(
    "scheduler_schedule_attempts_total", "Attempts to place a pod, by outcome.", ("result", "profile")
)
ATTEMPT_SECONDS = metrics.histogram(
    "scheduler_scheduling_attempt_duration_seconds", "Decision and binding of a pod.", ("result", "profile")
)
DECISION_SECONDS = metrics.histogram(
    "scheduler_scheduling_algorithm_duration_seconds", "The decision alone.", ()
)
PREEMPTIONS = metrics.counter("scheduler_preemption_attempts_total", "Attempts to preempt pods.", ())
PENDING = metrics.gauge("scheduler_pending_pods", "Pods waiting, by queue.", ("queue",))


class SchedulingLoop:
    """The loop that schedules pods. It runs only while this process is the leader."""

    def __init__(
        self,
        client: RestClient,
        cluster: Cluster,
        profiles: Mapping[str, Profile],
        recorder: SeriesRecorder,
        rng: Rng,
        archive: Archive | None = None,
    ) -> None:
        self._cluster = cluster
        self._profiles = profiles
        self._rng = rng
        self._cache = ResultCache()
        self._archive = archive or Archive()
        self._changed = asyncio.Event()
        self.waiting = Waiting()
        self._binder = Binder(client, cluster, self.waiting)
        self._report = Reporter(client, recorder)
        cluster.on_change = self._wake

    def _wake(self, event: ClusterEvent) -> None:
        self._changed.set()
        if event and event is not ClusterEvent.POD_PLACED:
            self._binder.notify()

    async def run(self, fence: Fence | None = None) -> None:
        async with Background("bindings") as bindings:
            while True:
                await self._binder.slots.wait()
                if fence:
                    await fence.wait_open()
                queued = self._cluster.queue.pop()
                if queued is None:
                    await self._wait()
                    continue
                self._binder.slots.take(queued.info.uid)
                bindings.spawn(queued.info.key, self._place(queued))
                await asyncio.sleep(0)

    async def _wait(self) -> None:
        """Wait until something changes or the next pod's back-off ends."""
        for place, depth in self._cluster.queue.depths().items():
            PENDING.labels(place).set(depth)
        deadline = self._cluster.queue.next_deadline()
        self._changed.clear()
        delay = 60.0 if deadline is None else max(deadline - time.monotonic(), 0.0)
        try:
            async with asyncio.timeout(min(delay, 60.0)):
                await self._changed.wait()
        except TimeoutError:
            return

    async def _place(self, queued: QueuedPod) -> None:
        started = time.perf_counter()
        profile = self._profiles[queued.info.scheduler_name]
        try:
            result = await self._attempt(queued, profile)
        except Exception:
            # After any error the pod must neither stay in flight nor on a node that it did not get.
            log.exception("attempt failed", extra={"pod": queued.info.key})
            self._cluster.forget(queued.info)
            self._cluster.queue.retry(queued)
            self._changed.set()
            result = "error"
        finally:
            self._binder.slots.release(queued.info.uid)
        ATTEMPTS.labels(result, profile.scheduler_name).inc()
        ATTEMPT_SECONDS.labels(result, profile.scheduler_name).observe(time.perf_counter() - started)

    def _decide(self, info: PodInfo, profile: Profile) -> Decision:
        started = time.perf_counter()
        columns, nominated = self._cluster.columns, self._cluster.nominated
        self._archive.remember(profile, info, columns, nominated, time.time(), self._cluster.queue.backlog)
        decision = decide(profile, info, columns, self._rng, cache=self._cache, nominated=nominated)
        DECISION_SECONDS.observe(time.perf_counter() - started)
        return decision

    async def _attempt(self, queued: QueuedPod, profile: Profile) -> str:
        """Decide and bind one pod. Decision and assumption are one step, without an await in between."""
        info = queued.info
        if self._cluster.queue.get(info.key) is not queued:
            return "error"  # it was deleted, or bound by another process, after it had left the queue
        decision = self._decide(info, profile)
        if decision.node is None:
            await self._refuse(queued, profile, decision)
            return "unschedulable"
        self._archive.placed(info, decision.node)
        self._cluster.assume(info, decision.node)
        self._cluster.nominate(info, "")
        node, nominated = decision.node, info.nominated_node

        async def nominate() -> None:
            nonlocal nominated
            if nominated != node:
                nominated = node
                await self._report.nominated(info, node)

        try:
            await self._binder.bind(profile, info, node, nominate)
        except Rejected as error:
            self._cluster.forget(info)
            await self._give_back(queued, error, nominated=bool(nominated))
            return "unschedulable" if error.plugin else "error"
        self._cluster.queue.settle(info.key, info.uid)
        self._report.scheduled(info, decision.node)
        return "scheduled"

    async def _give_back(self, queued: QueuedPod, error: Rejected, *, nominated: bool) -> None:
        """The binding cycle failed: park the pod if a plugin refused it, otherwise retry after back-off."""
        if error.vanished:
            self._cluster.queue.settle(queued.info.key, queued.info.uid)
            return
        log.warning("not bound", extra={"pod": queued.info.key, "error": str(error)})
        if error.plugin:
            self._cluster.queue.park(queued, ~NOTHING, lost_node=True)
        else:
            self._cluster.queue.retry(queued)
        self._changed.set()
        if self._cluster.queue.get(queued.info.key) is queued:  # else the watch has shown it bound or deleted
            reason = "Unschedulable" if error.plugin else "SchedulerError"
            await self._report.unschedulable(
                queued.info, str(error), nominated="" if nominated else None, reason=reason
            )

    async def _refuse(self, queued: QueuedPod, profile: Profile, decision: Decision) -> None:
        """No node fits: try a preemption, park the pod, and report the reasons."""
        info = replace(queued.info, nominated_node=self._cluster.nominated_node(queued.info))
        outcome = self._post_filter(info, profile, decision)
        message = f"{decision.message} {outcome.message}".rstrip()
        self._archive.refused(info, message)
        node = info.nominated_node if outcome.waits else outcome.node
        self._cluster.nominate(info, node)
        self._cluster.queue.park(queued, wakes_on(profile, decision))
        await self._report.unschedulable(
            info, message, nominated=node if node or info.nominated_node else None
        )
        if outcome.node:
            PREEMPTIONS.inc()
            evicted = await self._report.evict(profile, info, outcome)
            if not evicted and queued.place is Place.UNSCHEDULABLE:  # no event would wake the pod
                self._cluster.queue.retry(queued)
                self._changed.set()

    def _post_filter(self, info: PodInfo, profile: Profile, decision: Decision) -> Outcome:
        """Run the PostFilter plugins. Returns the first plan, or the messages of all plugins."""
        refusals: list[Outcome] = []
        if not decision.total:
            return Outcome("")
        for plugin in profile.post_filters:
            outcome = plugin.post_filter(
                profile, info, self._cluster.columns, decision.failures, self._cluster.nominated, self._rng
            )
            if outcome.node:
                return outcome
            refusals.append(outcome)
        message = ", ".join(each.message for each in refusals if each.message)
        return Outcome(message, waits=any(each.waits for each in refusals))


def wakes_on(profile: Profile, decision: Decision) -> ClusterEvent:
    """Events that could change this refusal: those of the refusing plugins, and always a new node."""
    events = ClusterEvent.NODE_ADDED
    refusers: tuple[Refuser, ...] = (*profile.pre_filters, *profile.filters)
    for plugin in refusers:
        if plugin.name in decision.rejected_by:
            events |= plugin.events
    return events
