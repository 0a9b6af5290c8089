"""Gives each pod a task of its own, the *worker*, and tells it when to sync the pod.

A worker sleeps until something may have changed: the pod in the API, a container in the runtime, the result
of a probe, or the time. Then it runs one *sync* (`podsync.py`), and sleeps again. A slow pull thus delays
only its own pod.

Invariants:
- A pod has at most one sync at a time, so a sync needs no locks.
- A wake-up carries no data. Each sync reads the present state, so ten wake-ups may become one sync.
- Termination interrupts the sync that is under way.
- A worker lives until its pod has left both the API and the node. What has no worker is garbage.

Upstream: pod_workers.go.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.objects import AnyObject
from componentbase import tracing
from componentbase.clock import Clock
from componentbase.log import V2, kobj
from componentbase.tasks import Background, wait_at_most
from kubelet.base import metrics
from kubelet.base.supervisor import supervise
from kubelet.pods.lifecycle import EVICTED, TERMINAL_PHASES, Admission, Deletion, Failure, WorkerState
from kubelet.pods.resize import ResizeProgress
from kubelet.pods.static import CONFIG_SOURCE, is_static
from kubelet.sync.executor import describe_error
from kubelet.sync.podsync import PodSyncer
from kubelet.sync.statuses import StatusManager
from kubelet.sync.work import Recorder, Work, log_fields

log = logging.getLogger(__name__)

ORPHAN_GRACE = 1.0  # seconds for a pod that left the API unseen; its successor may run elsewhere by now
SPAN_NAMES = {
    WorkerState.SYNCING: "syncPod",
    WorkerState.TERMINATING: "syncTerminatingPod",
    WorkerState.TERMINATED: "syncTerminatedPod",
}


class PodWorkers:
    """The workers of all pods on this node. No public method waits: each only leaves word for a worker."""

    def __init__(
        self,
        syncer: PodSyncer,
        statuses: StatusManager,
        recorder: Recorder,
        clock: Clock,
        tasks: Background,
        add_pod: Callable[[Pod], None],
    ) -> None:
        """`add_pod` takes a pod as if it had just arrived on the node."""
        self._add_pod = add_pod
        self._syncer = syncer
        self._statuses = statuses
        self._recorder = recorder
        self._clock = clock
        self._tasks = tasks
        self._work: dict[
            str, Work
        ] = {}  # by uid, because a new pod may have the name of one that still stops

    # -- news for the workers --------------------------------------------------------------------------------

    def update_pod(self, pod: Pod) -> None:
        """Take a new pod, or a new version of a known one (upstream: `UpdatePod`)."""
        self._statuses.notify_subscribers()
        work = self._work.get(pod["metadata"]["uid"])
        if work is None:
            _log_news("SyncLoop ADD", pod)
            work = self._start_worker(Work(wanted=pod, pod=pod))
            # After a restart of the kubelet, a pod that is new to us may be running already.
            self._syncer.recover_state(work)
        elif _deletion_was_undone(work, pod):
            self._replace_worker(work, pod)
            return
        elif o.generation(pod) != o.generation(work.wanted) and not o.is_terminating(pod):
            _log_news("SyncLoop UPDATE", pod)

        earlier_grace = work.grace
        work.wanted = pod
        if o.is_terminating(pod):
            # A second deletion can shorten the grace period for which the sync is waiting.
            if work.deletion is Deletion.NOT_REQUESTED or work.grace < earlier_grace:
                _log_news("SyncLoop DELETE", pod)
                work.interrupt_sync()
            work.become_deleted(Deletion.REQUESTED)
        work.wake.set()

    def _replace_worker(self, work: Work, pod: Pod) -> None:
        """A termination has no way back. So the worker ends it, and a new one starts the restored pod."""
        log.info("Pod is back after its deletion, and will start again", extra=log_fields(pod))
        work.restored = pod
        # From now on the old worker neither writes a status nor deletes the object.
        work.become_deleted(Deletion.DONE)
        self._statuses.forget_pod(work.uid)
        if work.state is WorkerState.TERMINATED:
            work.interrupt_sync()
        work.wake.set()

    def remove_pod(self, pod: Pod) -> None:
        """Have everything removed that is left of a pod whose API object or file is gone."""
        _log_news("SyncLoop REMOVE", pod)
        self._statuses.notify_subscribers()
        work = self._work.get(pod["metadata"]["uid"])
        if work is None:
            # An orphan: it was deleted while no kubelet ran, and housekeeping has found its containers.
            work = self._start_worker(Work(wanted=pod, pod=pod, max_grace=ORPHAN_GRACE))
        if work.deletion is Deletion.NOT_REQUESTED:
            # Otherwise the sync is stopping the pod already, and its grace period must not begin again.
            work.interrupt_sync()
        work.restored = None
        work.become_deleted(Deletion.DONE)
        work.wake.set()

    def evict_pod(
        self, pod: AnyObject, message: str, grace: float, reason: str = EVICTED, *, over_limit: bool = False
    ) -> None:
        """Fail a pod that the node cannot keep. It has at most `grace` seconds to stop.

        `over_limit` says that the pod has exceeded a limit of its own, so the node is not to blame.
        """
        work = self._work.get(pod["metadata"]["uid"])
        if work is None or work.failure is not None or work.deletion is not Deletion.NOT_REQUESTED:
            return
        log.info("Evicting pod", extra=log_fields(work.pod, reason=reason, cause=message))
        self._recorder.event(work.pod, "Warning", reason, message)
        work.become_failed(Failure(reason, message, is_disruption=not over_limit), max_grace=grace)
        work.interrupt_sync()

    def reclaim_finished_pods(self) -> bool:
        """Have the containers and logs of finished pods removed. True if that begins for any."""
        finished = [work for work in self._work.values() if work.state is WorkerState.TERMINATED]
        remaining = [work for work in finished if not work.is_reclaimed]
        for work in remaining:
            work.is_reclaimed = True
            work.wake.set()
        return bool(remaining)

    def wake_pod(self, uid: str) -> None:
        """Have a pod synced, because one of its containers or probes has changed."""
        work = self._work.get(uid)
        if work is None:
            return
        work.wake.set()
        if work.state is WorkerState.TERMINATING:
            # The sync may be waiting for the whole grace period. Meanwhile Services must learn that
            # a container is no longer ready.
            self.report_status(uid)

    def report_status(self, uid: str) -> None:
        """Queue the status of a known pod now, without waiting for its sync."""
        work = self._work[uid]
        try:
            self._syncer.report_status(work)
        except Exception as error:  # the caller may have other pods to serve
            log.error("Failed to update status for pod", extra=log_fields(work.pod, err=error))

    def retry_failed_starts(self, uid: str) -> None:
        """End the delays after failed starts. A ConfigMap or Secret that the pod may need has changed."""
        work = self._work.get(uid)
        if work is not None:
            work.holds.release_all()
            work.wake.set()

    # -- one worker ------------------------------------------------------------------------------------------

    def _start_worker(self, work: Work) -> Work:
        """The first sync begins only when the caller returns to the event loop."""
        self._work[work.uid] = work
        name = f"pod/{o.name(work.pod)}"
        self._tasks.spawn(name, supervise(name, lambda: self._run_worker(work), self._clock))
        return work

    async def _run_worker(self, work: Work) -> None:
        """Sync and sleep in turns, until nothing is left of the pod (upstream: `podWorkerLoop`)."""
        async with asyncio.TaskGroup() as group:
            while True:
                # Cleared before the sync, so that news during the sync leads to another one.
                work.wake.clear()
                # The sync is a task of its own, so that it can be cancelled without the worker.
                sync = group.create_task(self._sync_and_report_errors(work), name=f"sync/{work.uid}")
                work.running_sync = sync
                await asyncio.wait([sync])
                work.running_sync = None
                self._statuses.notify_subscribers()  # the sync has taken the pod's newest version
                if sync.cancelled():
                    continue
                delay = sync.result()
                if delay is None:
                    break
                await wait_at_most(delay, work.wake)
        del self._work[work.uid]
        if work.restored is not None:
            self._add_pod(work.restored)

    async def _sync_and_report_errors(self, work: Work) -> float | None:
        """Run one sync. Returns the most seconds until the next one, or None if this was the last."""
        try:
            with (
                metrics.STEP_SECONDS.labels(_operation_type(work)).time(),
                tracing.resume(SPAN_NAMES[work.state], tracing.of(work.wanted), pod=kobj(work.pod)) as span,
            ):
                span.runs(self._syncer.sync_by_state)
                return await self._syncer.sync_by_state(work)
        except Exception as error:
            # No pod may be stuck in silence. The log has the cause even while the API is down.
            cause = describe_error(error)
            log.error("Error syncing pod, skipping", extra=log_fields(work.pod, err=cause))
            if work.deletion is Deletion.NOT_REQUESTED:
                self._recorder.event(work.pod, "Warning", "FailedSync", f"error syncing pod: {cause}")
            else:
                self._recorder.event(work.pod, "Warning", "FailedKillPod", f"error killing pod: {cause}")
            return work.retry.next()

    # -- questions of other parts ----------------------------------------------------------------------------

    def known_uids(self) -> set[str]:
        """The pods that have a worker, in any state."""
        return set(self._work)

    def known_pods(self) -> list[Pod]:
        return [work.pod for work in self._work.values()]

    def states(self) -> list[tuple[Pod, WorkerState, Deletion]]:
        return [(work.pod, work.state, work.deletion) for work in self._work.values()]

    def resizes(self) -> list[tuple[Pod, ResizeProgress]]:
        return [(work.pod, work.resize) for work in self._work.values() if work.should_run()]

    def find_pod(self, uid: str) -> Pod | None:
        work = self._work.get(uid)
        return work.pod if work else None

    def uids_with_name(self, key: str) -> list[str]:
        """The pods called `namespace/name`. A user means the one in the API, so that comes first."""
        matching = [work for work in self._work.values() if o.key(work.pod) == key]
        matching.sort(key=lambda work: work.deletion is Deletion.DONE)
        return [work.uid for work in matching]

    def active_pods(self) -> list[Pod]:
        """The pods whose requests count against the node's resources (upstream: `GetActivePods`)."""
        admitted = [work for work in self._work.values() if work.admission is Admission.ADMITTED]
        # A preempted pod has given its share to its successor, although it may still be stopping.
        return [work.pod for work in admitted if work.failure is None and not self.has_ended(work.uid)]

    def has_ended(self, uid: str) -> bool:
        """True if a known pod's resources and devices can go to another one."""
        work = self._work[uid]
        if work.state is WorkerState.TERMINATED:
            return True
        # The scheduler no longer counts a pod that is gone or has a terminal phase. If the kubelet
        # still did, it would reject the pod that the scheduler sends in its place.
        return work.deletion is Deletion.DONE or self._statuses.latest_phase(work.pod) in TERMINAL_PHASES


def _deletion_was_undone(work: Work, pod: Pod) -> bool:
    """True if the pod is less deleted than it was. Only a restore of etcd does that."""
    if work.deletion is Deletion.REQUESTED:
        return not o.is_terminating(pod)
    return work.deletion is Deletion.DONE


def _operation_type(work: Work) -> str:
    """The label of the next sync in the metrics."""
    if work.deletion is not Deletion.NOT_REQUESTED:
        return "kill"
    if work.admission is Admission.ADMITTED:
        return "sync"
    return "create"


def _log_news(phrase: str, pod: Pod) -> None:
    source = pod["metadata"]["annotations"][CONFIG_SOURCE] if is_static(pod) else "api"
    log.log(V2, phrase, extra={"source": source, "pod": kobj(pod)})
