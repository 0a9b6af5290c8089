"""Collects what the kubelet knows about a pod, computes its status, and queues that for the API.

This is the shell around `pods/status.py`. Nothing here waits, so each status describes one moment, and pods
keep running and restarting while the API is down.

Upstream: the calls of `generateAPIPodStatus` and `SetPodStatus` in kubelet.go.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass

from apimachinery.api import Pod, PodStatus
from apimachinery.resourceclaims import has_claims
from componentbase import features
from componentbase.clock import Clock
from componentbase.log import V2
from kubelet.base import metrics
from kubelet.cri.interface import Handler
from kubelet.devices.manager import DeviceManager
from kubelet.dra.manager import ClaimManager
from kubelet.pods.facts import Facts
from kubelet.pods.lifecycle import NODE_SHUTDOWN, TERMINAL_PHASES, Deletion, WorkerState
from kubelet.pods.lost import with_lost
from kubelet.pods.observed import EXITED, PodView
from kubelet.pods.restarts import mark_for_restart
from kubelet.pods.spec import container_type
from kubelet.pods.static import is_static
from kubelet.pods.status import compute_pod_status, delay_terminal_phase
from kubelet.sync.probeworkers import Probes
from kubelet.sync.resizing import Resizer
from kubelet.sync.statuses import StatusManager
from kubelet.sync.work import Work, log_fields

log = logging.getLogger(__name__)


@dataclass(kw_only=True)
class StatusReporter:
    """Reports the status of any pod of the node."""

    statuses: StatusManager
    probes: Probes
    resizer: Resizer
    devices: DeviceManager
    claims: ClaimManager
    clock: Clock
    host_ips: tuple[str, ...]
    runtime_name: str
    default_handler: Callable[[], Handler]
    """Gives the features that the runtime has for pods without a RuntimeClass."""

    def report_status(self, work: Work, view: PodView) -> PodStatus:
        """Queue the pod's status. The result has the true phase, which the API may learn only later."""
        # A new version of the pod may have come during the sync. The status should be about that one.
        self.resizer.take_newest_version(work)
        previous = self.statuses.latest_status(work.pod)
        if previous.get("phase") in TERMINAL_PHASES and view.empty:
            # The containers are gone, so a new status could only know less.
            return previous

        pod: Pod = {**work.pod, "status": previous}
        status = compute_pod_status(pod, self.complete_view(work, view), self._collect_facts(work, view))
        if features.enabled("ResourceHealthStatus"):
            self._add_device_health(work.pod, status)
        if work.deletion is not Deletion.DONE:
            self.statuses.set_status(work.pod, _status_for_api(work, status, previous, view))
        elif is_static(work.pod):
            # Its mirror stays while it stops. No phase is final, because the manifest may come back.
            self.statuses.set_status(work.pod, delay_terminal_phase(status, previous))
        self._record_startup(work, status)
        self._record_exits(work, view)
        return status

    def complete_view(self, work: Work, view: PodView) -> PodView:
        """Add to the runtime's view what only the kubelet knows. Plan and status must see the same.

        These are the containers that restart whatever their exit code, those that someone has removed, and
        the sandboxes that it has stopped.
        """
        view = work.mark_stopped_sandboxes(view)
        if work.should_run():
            view = mark_for_restart(work.pod["spec"], view, work.killed_by_probe.values())
        return with_lost(view, self.statuses.latest_status(work.pod))

    def _collect_facts(self, work: Work, view: PodView) -> Facts:
        return Facts(
            now=self.clock.now(),
            host_ips=self.host_ips,
            state=work.state,
            admission=work.admission,
            failure=work.failure,
            waiting=work.waiting,
            ready=self.probes.ready(),
            started=self.probes.started(),
            actuated=self.resizer.given(work.pod, view),
            resize=work.resize,
            runtime_name=self.runtime_name,
            recursive_read_only=self.default_handler().recursive_read_only,
        )

    def _add_device_health(self, pod: Pod, status: PodStatus) -> None:
        """As upstream, init containers get no such report."""
        containers = {container["name"]: container for container in pod["spec"]["containers"]}
        entries = status.get("containerStatuses") or []
        for position, entry in enumerate(entries):
            health = self.devices.health_of(pod["metadata"]["uid"], entry["name"])
            health += self.claims.health_of(pod, containers[entry["name"]])
            if health:
                entries[position] = {**entry, "allocatedResourcesStatus": health}

    def _record_startup(self, work: Work, status: PodStatus) -> None:
        """Measure the time from the admission until the pod is no longer Pending."""
        if work.starting_since is None or status["phase"] == "Pending":
            return
        seconds = self.clock.monotonic() - work.starting_since
        work.starting_since = None
        metrics.START_SECONDS.observe(seconds)
        if status["phase"] == "Running":
            log.info("Observed pod startup duration", extra=log_fields(work.pod, duration=f"{seconds:.3f}s"))

    def _record_exits(self, work: Work, view: PodView) -> None:
        """Count and log the containers that have exited since the last report."""
        exited = [container for container in view.containers if container.state == EXITED]
        for container in exited:
            if container.id in work.counted_exits:
                continue
            kind = container_type(work.pod["spec"], container.name)
            metrics.EXITS.labels(kind, container.exit_code, container.reason).inc()
            fields = log_fields(
                work.pod, containerName=container.name, exitCode=container.exit_code, reason=container.reason
            )
            log.log(V2, "Generic (PLEG): container finished", extra=fields)
        work.counted_exits = {container.id for container in exited}


def _status_for_api(work: Work, status: PodStatus, previous: PodStatus, view: PodView) -> PodStatus:
    if status.get("reason") == NODE_SHUTDOWN:
        # The machine may be off before the containers have exited, so this can be the last chance.
        return status
    if any(container.alive for container in view.containers) or _awaits_termination(work, status):
        return delay_terminal_phase(status, previous)
    return status


def _awaits_termination(work: Work, status: PodStatus) -> bool:
    """True if the terminal phase must wait for the worker's termination, although no container runs."""
    if work.state is WorkerState.TERMINATED:
        return False
    if has_claims(work.pod):
        # Only then have the drivers unprepared the claims.
        return True
    # Only then does a container that still waits in a failed pod get its last state, ContainerStatusUnknown.
    states = [container["state"] for container in status.get("containerStatuses", [])]
    return work.failure is not None and any("waiting" in state for state in states)
