"""One sync of a pod: compares what should be with what is, and acts on the difference.

Each state of the worker (`pods/lifecycle.py`) has its method:

    SYNCING       sync_pod               mount the volumes; then plan, execute and report until all is done
    TERMINATING   sync_terminating_pod   stop the containers and the sandbox, and report the final status
    TERMINATED    sync_terminated_pod    unmount the volumes; after a deletion, remove everything

A *view* is what the runtime has of the pod: its sandboxes and containers, running or not.

Invariants:
- A sync can fail or be cancelled at any `await`. The next one starts from the top, so every step can be
  repeated without harm.
- The API object is removed only after the containers have exited, the volumes are unmounted and the final
  status is written. A StatefulSet relies on that when it creates the next pod of the same name.

Upstream: `SyncPod`, `SyncTerminatingPod` and `SyncTerminatedPod` in kubelet.go.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from apimachinery import interruptions
from apimachinery import objects as o
from apimachinery.api import Pod
from componentbase.clock import Clock
from kubelet.cri.interface import RuntimeFailure
from kubelet.dra.manager import ClaimManager
from kubelet.pods.conditions import DISRUPTION_TARGET, conditions_by_type
from kubelet.pods.lifecycle import (
    DISRUPTION_REASONS,
    EVICTED,
    NODE_SHUTDOWN,
    TERMINAL_PHASES,
    Admission,
    Deletion,
    Failure,
    WorkerState,
)
from kubelet.pods.observed import EXITED, PodView
from kubelet.pods.plan import PodActions
from kubelet.pods.static import is_static
from kubelet.pods.status import primary_pod_ip
from kubelet.runtime.cache import RuntimeCache
from kubelet.sync.actions import ActionRunner
from kubelet.sync.admitting import Admitter
from kubelet.sync.executor import Executor
from kubelet.sync.mounting import Mounting
from kubelet.sync.probeworkers import Probes
from kubelet.sync.reporting import StatusReporter
from kubelet.sync.resizing import Resizer
from kubelet.sync.statuses import StatusManager
from kubelet.sync.stopping import Stopper
from kubelet.sync.work import Recorder, Work, log_fields
from kubelet.volumes.manager import VolumeManager

log = logging.getLogger(__name__)

MAX_PLANS = 12  # in one sync, so that a pod that never settles still has its deadline and volumes checked
MIN_DELAY = 0.05  # seconds until a timer causes the next sync
REPEAT_DELETION = 5.0  # seconds between two requests to remove the same API object


class PodCleanup(Protocol):
    """The last steps of a deleted pod, which lie outside the runtime."""

    async def delete_api_object(self, pod: Pod) -> None:
        """Delete the object with a grace period of 0. The user's deletion has only marked it."""

    async def forget_pod(self, pod: Pod) -> None:
        """Remove the pod's cgroup, its watches of ConfigMaps and Secrets, and the back-offs of its pulls."""


@dataclass(kw_only=True)
class PodSyncer:
    """Syncs any pod of the node. All that it knows about one pod is in that pod's `Work`."""

    cache: RuntimeCache
    admitter: Admitter
    mounting: Mounting
    volumes: VolumeManager
    claims: ClaimManager
    actions: ActionRunner
    executor: Executor
    stopper: Stopper
    resizer: Resizer
    probes: Probes
    reporter: StatusReporter
    statuses: StatusManager
    cleanup: PodCleanup
    recorder: Recorder
    clock: Clock
    host_ips: tuple[str, ...]
    resync_period: float
    """The seconds after which a pod is synced even if nothing has woken its worker."""

    def recover_state(self, work: Work) -> None:
        """Continue where an earlier kubelet left off, if the pod was here before a restart.

        Such a pod is not admitted again. It has its resources back before any new pod can ask for them.
        """
        status = o.status(work.pod)
        phase = status.get("phase", "Pending")
        view = self.cache.view(work.uid)
        if view.empty and phase == "Pending":
            return

        work.become_admitted()
        if phase == "Failed" and (reason := status.get("reason")):
            # Only a decision such as an eviction leaves a reason. It holds even if containers still run.
            is_disruption = reason in DISRUPTION_REASONS and DISRUPTION_TARGET in conditions_by_type(status)
            work.become_failed(Failure(reason, status.get("message", ""), is_disruption))
        if phase in TERMINAL_PHASES and not view.alive:
            work.note_stopped_sandboxes(view)  # that phase is reported only after the stop
            work.become_terminated()
        # Each exit goes into the log and the metrics once. These are from the time of the earlier kubelet.
        work.counted_exits = {container.id for container in view.containers if container.state == EXITED}
        # The spec may ask for a size that was never granted. The pod goes on with the one that it has.
        self.resizer.recover_size(work, view)

    async def sync_by_state(self, work: Work) -> float | None:
        """Take the pod through as many states as it can pass now.

        Returns the most seconds until the next sync, or None if nothing is left of the pod.
        """
        # A cancelled sync may have left a start under way. A kill would miss that container.
        await self.executor.wait_for_pending_start(work.uid)
        # All later steps read `work.pod`. This updates it from the API's version, except for a resize that
        # does not fit. A new pod is taken as it is, and admission then judges its size.
        self.resizer.take_newest_version(work)
        if work.deletion is Deletion.NOT_REQUESTED:
            await self._admit_and_observe(work)

        if work.should_run():
            delay = await self.sync_pod(work)
            if work.should_run():
                return delay

        # A finalizer can keep the object after the kubelet's request. Each change of it wakes the
        # worker, which must not answer each with another request.
        pause = work.repeat_deletion_at - self.clock.monotonic()
        if work.deletion is Deletion.REQUESTED and pause > 0:
            return pause

        if self._may_have_running_containers(work):
            await self.sync_terminating_pod(work)
        return await self.sync_terminated_pod(work)

    def report_status(self, work: Work) -> None:
        """Report the status as last seen. It does not call the runtime, so it is safe beside a sync."""
        self.reporter.report_status(work, self.cache.view(work.uid))

    async def _admit_and_observe(self, work: Work) -> None:
        """Decide on a new pod, and report the present status before any step that may take long."""
        # A pod whose state cannot be read looks like one without containers, and would be started twice.
        self.cache.raise_if_unreadable(work.uid)
        if work.admission is Admission.PENDING:
            await self.admitter.admit_or_reject(work)
        self._observe_pod(work, self.cache.view(work.uid))

    def _observe_pod(self, work: Work, view: PodView) -> None:
        """Bring probes and status in line with `view`. A terminal phase begins the pod's termination."""
        if work.state is not WorkerState.TERMINATED:
            self.probes.sync(work.pod, view, primary_pod_ip(work.pod["spec"], view, self.host_ips))
            if is_static(work.pod) and (mirror := self.statuses.find_api_object(work.pod)):
                self.probes.recover_results(work.uid, mirror)
        status = self.reporter.report_status(work, view)
        if status["phase"] in TERMINAL_PHASES:
            work.become_terminating()

    def _may_have_running_containers(self, work: Work) -> bool:
        # A deletion cannot be undone, so the runtime is asked once more even about a terminated pod.
        if work.state is WorkerState.TERMINATING or work.deletion is not Deletion.NOT_REQUESTED:
            return True
        # A start that timed out can still succeed in the runtime, after the pod has terminated.
        return self.cache.view(work.uid).alive

    # -- SYNCING ---------------------------------------------------------------------------------------------

    async def sync_pod(self, work: Work) -> float:
        """Make the pod run, or find that it must terminate. Returns the seconds until the next sync."""
        if self._seconds_to_active_deadline(work) <= 0:
            failure = Failure(
                "DeadlineExceeded", "Pod was active on the node longer than the specified deadline"
            )
            log.info("Pod has exceeded its active deadline", extra=log_fields(work.pod))
            self.recorder.event(work.pod, "Normal", failure.reason, failure.message)
            work.become_failed(failure)
            return 0.0

        view = self.cache.view(work.uid)
        if not view.empty:
            # Bring changed ConfigMaps, Secrets and tokens into the volumes, in the background. A pod that
            # has nothing in the runtime yet is new: its volumes are about to be written for the first time.
            self.mounting.request_refresh(work)
        volume_paths = await self.mounting.mount_volumes(work, view)
        if volume_paths is None:
            # Most volumes can be tried again, but one that can never be attached has failed the pod.
            self.report_status(work)
            return work.retry.next()
        return await self._execute_plans(work, view, volume_paths)

    async def _execute_plans(self, work: Work, view: PodView, volume_paths: Mapping[str, Path]) -> float:
        """Plan and execute until a plan is empty. Returns the seconds until there may be more to do."""
        for _ in range(MAX_PLANS):
            planned_at = self.clock.now()
            was_resizing = work.resize.in_progress
            # A resize comes first. It has a plan only if containers must restart for it.
            plan = await self.resizer.apply(work, view)
            if plan is None:
                plan = self.actions.plan_actions(work, view, planned_at)

            if plan.is_empty:
                if was_resizing or work.resize.in_progress:
                    # A resize in place changes no container's state, so nothing else would report it.
                    self.reporter.report_status(work, view)
                await self._remove_old_containers(work, view)
                work.retry.reset()
                return self._seconds_to_next_timer(work, plan, planned_at)

            await self.actions.execute_actions(work, view, plan, volume_paths)
            # The next relist would show the result too, but up to a second later.
            view = await self.cache.refresh(work.uid)
            self._observe_pod(work, view)
            if not work.should_run():
                break
        return MIN_DELAY

    async def _remove_old_containers(self, work: Work, view: PodView) -> None:
        try:
            await self.stopper.remove_old_containers(work.pod, view)
        except (RuntimeFailure, OSError) as error:
            # The pod itself is fine, so the sync does not count as failed.
            log.error("Failed to remove container", extra=log_fields(work.pod, err=error))

    def _seconds_to_next_timer(self, work: Work, plan: PodActions, planned_at: float) -> float:
        """The time until a back-off, a hold or the pod's deadline ends. No event announces those.

        A *back-off* (`plan.waiting`) delays a container that ran and exited. A *hold* delays the next attempt
        at an action that failed, such as a pull.
        """
        now = self.clock.now()
        end_times = [*plan.waiting.values(), *work.holds.end_times()]
        # Compared with `planned_at`, because a timer that has ended since then still needs its sync.
        timers = [end_time - now for end_time in end_times if end_time > planned_at]
        earliest = min(self.resync_period, self._seconds_to_active_deadline(work), *timers)
        return max(MIN_DELAY, earliest)

    def _seconds_to_active_deadline(self, work: Work) -> float:
        limit = work.pod["spec"].get("activeDeadlineSeconds")
        if limit is None:
            return math.inf
        start_time = self.statuses.latest_status(work.pod).get("startTime")
        if not start_time:
            return math.inf
        return o.parse_time(start_time) + limit - self.clock.now()

    # -- TERMINATING -----------------------------------------------------------------------------------------

    async def sync_terminating_pod(self, work: Work) -> None:
        """Stop all that still runs, and report the final status. Raises `RuntimeFailure`, `DeviceError`."""
        # Readiness probes go on, so that a Service can use the pod for as long as it serves (KEP-1669).
        self.probes.stop_liveness_and_startup(work.uid)
        view = await self.cache.refresh(work.uid)
        if work.mark_stopped_sandboxes(view).needs_stop:
            self.reporter.report_status(work, view)
            pod_ip = primary_pod_ip(work.pod["spec"], view, self.host_ips)
            is_shutdown = work.failure is not None and work.failure.reason == NODE_SHUTDOWN
            if is_shutdown or interruptions.is_drained(work.wanted):
                await self.cache.interrupt(view)
            await self.stopper.kill_pod(work.pod, view, work.grace, pod_ip)
            work.note_stopped_sandboxes(view)
            # Volumes are removed next, so the runtime's success is not taken on trust.
            view = await self.cache.refresh(work.uid)
            if view.alive:
                raise RuntimeFailure("the pod is still alive after it was killed")
        self.probes.stop(work.uid)
        # With the final status, the devices of the pod's ResourceClaims can go to another pod.
        await self.claims.unprepare_pod(work.pod)
        work.become_terminated()
        self.reporter.report_status(work, view)
        # Other pods may be waiting for the resources that are free now.
        self.resizer.wake_refused_pods()

    # -- TERMINATED ------------------------------------------------------------------------------------------

    async def sync_terminated_pod(self, work: Work) -> float | None:
        """Free what the pod no longer needs. Returns the seconds until the next sync, None after the last."""
        if work.deletion is Deletion.NOT_REQUESTED:
            await self._clean_up_finished_pod(work)
            return self.resync_period

        # Unmount the volumes, and delete the pod's whole directory.
        await self.volumes.remove(work.uid)
        if work.deletion is Deletion.REQUESTED:
            await self.statuses.wait_until_written(work.uid)
            await self.cleanup.delete_api_object(work.pod)
            # The watch reports when the object is gone. That leads to the last sync.
            work.repeat_deletion_at = self.clock.monotonic() + REPEAT_DELETION
            return REPEAT_DELETION

        # Deletion.DONE: the object is gone, so nobody can ask for the containers' logs any more.
        await self._remove_from_runtime(work)
        self.statuses.forget_pod(work.uid)
        self.resizer.forget(work.uid)
        await self.cleanup.forget_pod(work.pod)
        return None

    async def _clean_up_finished_pod(self, work: Work) -> None:
        """Free the volumes of a pod that stays in the API. Its containers stay too, for `kubectl logs`."""
        # Unlike `remove`, this keeps the rest of the pod's directory, with the termination messages.
        await self.volumes.tear_down(work.uid)
        was_evicted = work.failure is not None and work.failure.reason == EVICTED
        if (was_evicted or work.is_reclaimed) and not self.cache.view(work.uid).empty:
            # The node needs the space of containers and logs. Afterwards, only the API knows the exit codes.
            await self.statuses.wait_until_written(work.uid)
            await self._remove_from_runtime(work)

    async def _remove_from_runtime(self, work: Work) -> None:
        await self.stopper.remove_pod(work.pod, self.cache.view(work.uid))
        # Otherwise housekeeping would take the old view for an orphaned pod.
        await self.cache.refresh(work.uid)
