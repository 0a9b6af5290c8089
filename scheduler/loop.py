"""The scheduler's main loop: take the next pod from the queue, choose a node, and act on the result.

    a node fits      assume the pod there, and bind it (`binding`)
    no node fits     tell the pod's owner why, preempt other pods if that helps (`evictions`), and park it
    binding fails    forget the assumption, and put the pod back into the queue

A decision takes far less time than a write to the API. So the scheduler does not wait for the write. It
*assumes* the pod: it counts it on the node at once, and goes on while the binding runs.

A pod is *nominated* for a node while it waits to get there: for the pods that it has evicted, or for a slow
binding. `status.nominatedNodeName` shows that, and less important pods leave room for it.

Invariants:

* Nothing waits between a decision and its assumption. So each decision sees all earlier ones, and two pods
  never get the same free capacity.
* A pod stays in flight during its preemption, so it cannot begin a second one.
* Every attempt takes its pod out of flight, also after an unexpected error.

Upstream: schedule_one.go.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Mapping
from dataclasses import replace

from apimachinery.api import ResourceClaim
from componentbase import tracing
from componentbase.log import V2, V3
from componentbase.tasks import Background, wait_at_most
from kubeclient.eventseries import SeriesRecorder
from kubeclient.fence import Fence
from kubeclient.rest import RestClient
from scheduler import metrics
from scheduler.binding import BindingCycle, BindingFailed, FailureCause, PluginHandle
from scheduler.cluster import Cluster
from scheduler.core import decide
from scheduler.evictions import Evictor
from scheduler.explain import Archive
from scheduler.framework import (
    ANY_EVENT,
    NOTHING,
    ClusterEvent,
    Decision,
    Outcome,
    PluginError,
    Profile,
    Refuser,
    Rng,
    describe_error,
)
from scheduler.metrics import AttemptResult, Status, Stopwatch
from scheduler.podinfo import PodInfo
from scheduler.preemption import DefaultPreemption
from scheduler.queue import Place, QueuedPod
from scheduler.report import Reporter
from scheduler.resultcache import ResultCache

log = logging.getLogger(__name__)

_LONGEST_SLEEP = 60.0  # seconds; only a safeguard, since every change of the queue wakes the loop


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
        self._queue = cluster.queue
        self._profiles = profiles  # by `spec.schedulerName`
        self._rng = rng
        self._cache = ResultCache()  # plugins' results for each node, which pods of one template share
        self._archive = archive or Archive()  # the latest decisions with their reasons, for `hardway why`
        self._reporter = Reporter(client, recorder)
        self._handle = PluginHandle(client, cluster)
        self._evictor = Evictor(self._handle, self._reporter)
        # The pods that a Permit plugin holds back. Code outside the loop allows or rejects them here.
        self.waiting = self._handle.waiting_pods
        self._queue_changed = asyncio.Event()
        cluster.on_change = self._on_cluster_change

    async def run(self, fence: Fence | None = None) -> None:
        """Start scheduling attempts until cancelled. Pause while `fence` is closed (leadership
        is in doubt).
        """
        async with Background("bindings") as attempts:
            while True:
                # Each attempt ends in a write. Slots limit how many of those the apiserver gets at once.
                await self._handle.slots.wait_until_free()
                if fence:
                    await fence.wait_open()
                queued = self._queue.pop()
                if queued is None:
                    await self._wait_for_work()
                    continue
                # By uid, so that a slot which a waiting pod gives back early is not freed a second time.
                self._handle.slots.take(queued.info.uid)
                attempts.spawn(queued.info.key, self._run_attempt(queued))
                # Let the new task make its decision. The watches get their turn too, even in a long burst.
                await asyncio.sleep(0)

    async def _wait_for_work(self) -> None:
        """Sleep until the scheduling queue changes or the next waiting pod is due for a retry."""
        seconds = _LONGEST_SLEEP
        deadline = self._queue.next_deadline()
        if deadline is not None:
            seconds = min(seconds, deadline - self._queue.now())
        self._queue_changed.clear()
        await wait_at_most(seconds, self._queue_changed)

    def _on_cluster_change(self, event: ClusterEvent) -> None:
        """Wake the loop, the running preemptions, and the plugins that wait in a binding cycle."""
        self._evictor.announce_change()
        self._queue_changed.set()
        # NOTHING means that only the queue has changed, by a new or updated pending pod. That and a placed
        # pod are by far the most frequent changes, and no plugin waits for them.
        if event not in (NOTHING, ClusterEvent.POD_PLACED):
            self._handle.announce_change()

    # -- one attempt -----------------------------------------------------------------------------------------

    async def _run_attempt(self, queued: QueuedPod) -> None:
        """Run one scheduling attempt and record its metrics.

        Any exception counts as a failure of this pod alone, so that a bug in a plugin does not stop other
        pods.
        """
        pod = queued.info
        began = time.perf_counter()
        try:
            if not self._queue.is_current(queued):
                return  # it was deleted, or bound by another process, before this task began
            with tracing.resume("scheduleOne", tracing.of(pod.source), pod=pod.key):
                result = await self._schedule_one(queued)
        except Exception as error:
            # Like a binding that went wrong: the pod shows the error, and is tried again after its back-off.
            failure = BindingFailed(FailureCause.ERROR, describe_error(error))
            bug = error.__cause__ if isinstance(error, PluginError) else error
            self._archive.refused(pod, str(failure))
            result = await self._handle_binding_failure(queued, failure, pod.nominated_node, bug)
        finally:
            self._handle.slots.release(pod.uid)
        metrics.record_attempt(result, pod.scheduler_name, time.perf_counter() - began)

    async def _schedule_one(self, queued: QueuedPod) -> AttemptResult:
        """Choose a node for one pod, and bind it there."""
        pod = queued.info
        profile = self._profiles[pod.scheduler_name]
        log.log(V3, "Attempting to schedule pod", extra={"pod": pod.key})
        decision = self._choose_node(profile, pod)
        if decision.node is None:
            await self._handle_no_fit(profile, queued, decision)
            return AttemptResult.UNSCHEDULABLE

        self._archive.placed(pod, decision.node)
        self._cluster.assume_pod(pod, decision.node)
        cycle = BindingCycle(profile, pod, decision.node, self._handle, self._reporter)
        try:
            with tracing.span("bindingCycle", node=decision.node) as span:
                span.runs(BindingCycle.run)
                await cycle.run()
        except BindingFailed as failure:
            return await self._handle_binding_failure(queued, failure, cycle.nominated_node)

        self._queue.finish(queued)
        self._reporter.scheduled(pod, decision.node)
        _log_binding(pod, decision)
        metrics.record_bound_pod(queued.attempts, self._queue.now() - queued.first_attempt_at)
        return AttemptResult.SCHEDULED

    def _choose_node(self, profile: Profile, pod: PodInfo) -> Decision:
        """Filter and score the nodes for a pod, record metrics, and return the decision."""
        began = time.perf_counter()
        nodes = self._cluster.columns
        nominated = self._cluster.nominated
        # The archive skips its costly explanation if so many pods follow that they would push it out again.
        backlog = self._queue.count_in(Place.ACTIVE)
        with tracing.span("schedulingCycle", nodes=nodes.node_count):
            self._archive.remember(profile, pod, nodes, nominated, time.time(), backlog)
            stopwatch = Stopwatch(profile.scheduler_name)
            decision = decide(
                profile, pod, nodes, self._rng, cache=self._cache, nominated=nominated, lap=stopwatch.lap
            )
        metrics.record_decision(decision, stopwatch, time.perf_counter() - began)
        return decision

    async def _handle_binding_failure(
        self, queued: QueuedPod, failure: BindingFailed, nominated_node: str, bug: BaseException | None = None
    ) -> AttemptResult:
        """Release the pod's reservation on its node, requeue the pod, and report the failure
        in its status.
        """
        pod = queued.info
        self._cluster.forget_pod(pod)
        if failure.cause is FailureCause.POD_GONE:
            self._queue.finish(queued)
            return AttemptResult.ERROR

        if failure.cause is FailureCause.REJECTED:
            _log_no_fit(pod, str(failure))
            # Reserve and Permit plugins name no events, so any change may help. An idle queue must not cut
            # the back-off short, or the pod would take and lose its node again and again.
            self._queue.park(queued, ANY_EVENT, needs_full_backoff=True)
            reason = "Unschedulable"
            result = AttemptResult.UNSCHEDULABLE
        else:
            fields = {"pod": pod.key, "err": str(failure)}
            log.error("Error scheduling pod; retrying", extra=fields, exc_info=bug)
            self._queue.retry_after_backoff(queued)
            reason = "SchedulerError"
            result = AttemptResult.ERROR
        self._queue_changed.set()

        # A request that timed out may have succeeded. Then the watch has taken the pod from the queue.
        if self._queue.is_current(queued):
            # The pod has given up its node, so nobody should keep room for it there.
            nomination = _nomination_to_write(nominated_node, "")
            await self._reporter.unschedulable(pod, str(failure), nominated=nomination, reason=reason)
        return result

    # -- no node fits ----------------------------------------------------------------------------------------

    async def _handle_no_fit(self, profile: Profile, queued: QueuedPod, decision: Decision) -> None:
        """Park the pod and report the reasons. If evictions would make room for it, carry them out.

        The pod is not bound now, because its victims need time to terminate. It is nominated for their
        node, and their deletion wakes it.
        """
        # The watch may not have shown the nomination of the last attempt yet.
        pod = replace(queued.info, nominated_node=self._cluster.nominated_node(queued.info))
        if decision.total == 0:
            plan = Outcome("")
            message = decision.message
            _log_no_nodes(pod)
        else:
            plan = self._run_post_filter_plugins(profile, pod, decision)
            message = f"{decision.message} {plan.message}".rstrip()
            _log_no_fit(pod, message)
        self._archive.refused(pod, message)

        # `waits`: the plugin sought no victims, mostly as those of the last attempt still terminate. Then
        # the nomination stays. If it has sought and found none, the nomination ends.
        nominated_node = pod.nominated_node if plan.waits else plan.node
        self._cluster.set_nominated_node(pod, nominated_node)
        wakes_on = events_that_may_help(profile, decision)
        if plan.node:
            await self._preempt(queued, plan, message, wakes_on)
            return
        self._queue.park(queued, wakes_on)
        nomination = _nomination_to_write(pod.nominated_node, nominated_node)
        is_reported = await self._reporter.unschedulable(pod, message, nominated=nomination)
        if not is_reported:
            # An autoscaler adds a node only for a pod that has the condition.
            self._retry_parked_pod(queued)
        if plan.changed_claim is not None:
            await self._release_claim(queued, plan.changed_claim)
        if plan.leftover_claim is not None:
            await self._reporter.delete_leftover_claim(pod, plan.leftover_claim)
            self._retry_parked_pod(queued)

    def _run_post_filter_plugins(self, profile: Profile, pod: PodInfo, decision: Decision) -> Outcome:
        """Run the PostFilter plugins and return the first plan that makes room for the pod.

        If no plugin has a plan, the outcome contains the messages of all plugins.
        """
        stopwatch = Stopwatch(profile.scheduler_name)
        nodes = self._cluster.columns
        messages = []
        keeps_nomination = False
        changed_claim = leftover_claim = None
        for plugin in profile.post_filters:
            if isinstance(plugin, DefaultPreemption):
                metrics.PREEMPTIONS.inc()
            outcome = plugin.post_filter(
                profile, pod, nodes, decision.failures, self._cluster.nominated, self._rng
            )
            if outcome.node:
                stopwatch.finish("PostFilter")
                return outcome
            if outcome.message:
                messages.append(outcome.message)
            if outcome.waits:
                keeps_nomination = True  # an earlier preemption may still succeed
            changed_claim = outcome.changed_claim or changed_claim
            leftover_claim = outcome.leftover_claim or leftover_claim
        stopwatch.finish("PostFilter", Status.UNSCHEDULABLE)
        return Outcome(
            ", ".join(messages),
            waits=keeps_nomination,
            changed_claim=changed_claim,
            leftover_claim=leftover_claim,
        )

    async def _preempt(self, queued: QueuedPod, plan: Outcome, message: str, wakes_on: ClusterEvent) -> None:
        """Evict the preemption victims, and then park the pod.

        The queue remembers events that arrive meanwhile.
        """
        # The nomination is written before any eviction, so that the next leader would keep the room free too.
        is_reported = await self._reporter.unschedulable(queued.info, message, nominated=plan.node)
        all_evicted = await self._evictor.evict_victims(queued.info, plan)
        if is_reported and all_evicted:
            self._queue.park(queued, wakes_on)
        else:
            self._queue.retry_after_backoff(queued)
        self._queue_changed.set()

    async def _release_claim(self, queued: QueuedPod, claim: ResourceClaim) -> None:
        """Write the status of a released ResourceClaim.

        The update requeues its pods, which may get other devices.
        """
        is_written = await self._reporter.write_claim_status(claim)
        if not is_written:
            self._retry_parked_pod(queued)

    def _retry_parked_pod(self, queued: QueuedPod) -> None:
        """Retry an unschedulable pod after its back-off, instead of waiting for a cluster event.

        This is used when the event that the pod waits for may never come, as after a failed API write.
        """
        if queued.place is Place.UNSCHEDULABLE:
            self._queue.retry_after_backoff(queued)
            self._queue_changed.set()


def events_that_may_help(profile: Profile, decision: Decision) -> ClusterEvent:
    """Return the cluster events that may make a rejected pod schedulable.

    These are a new node, and the events that the rejecting plugins have registered.
    """
    events = ClusterEvent.NODE_ADDED
    refusers: tuple[Refuser, ...] = (*profile.pre_filters, *profile.filters)
    for plugin in refusers:
        if plugin.name in decision.rejected_by:
            events |= getattr(plugin, "events", ANY_EVENT)
    return events


def _nomination_to_write(old_node: str, new_node: str) -> str | None:
    """Return the nominatedNodeName to write: a node, "" to clear it, or None if the pod never had one."""
    if not old_node and not new_node:
        return None
    return new_node


def _log_binding(pod: PodInfo, decision: Decision) -> None:
    fields = {
        "pod": pod.key,
        "node": decision.node,
        "evaluatedNodes": decision.total,
        "feasibleNodes": decision.feasible,
    }
    log.log(V2, "Successfully bound pod to node", extra=fields)


def _log_no_fit(pod: PodInfo, message: str) -> None:
    log.log(V2, "Unable to schedule pod; no fit; waiting", extra={"pod": pod.key, "err": message})


def _log_no_nodes(pod: PodInfo) -> None:
    log.log(
        V2, "Unable to schedule pod; no nodes are registered to the cluster; waiting", extra={"pod": pod.key}
    )
