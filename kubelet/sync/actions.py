"""Gets a plan from `pods/plan.py`, executes it, and remembers what has failed.

Two kinds of failure delay a container, and `kubectl get pods` tells them apart:

    it cannot be started    ErrImagePull, CreateContainerConfigError, ...   a hold of 1 to 15 s (`work.Holds`)
    it starts and exits     CrashLoopBackOff                                0 s, 10 s, 20 s, ... 5 min

Invariants:
- A plan is executed at most once.
- Kills end before starts begin, and a failed kill ends the sync. So no container runs beside its successor.
- A failed start does not keep the other containers of the plan from starting.
- No container starts in a sandbox before the rules of its NetworkPolicies are in force.

Upstream: `SyncPod` and `doBackOff` in kuberuntime/kuberuntime_manager.go.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from apimachinery.api import Pod
from componentbase.clock import Clock
from componentbase.flags import format_duration
from componentbase.log import V3
from kubelet.base import metrics
from kubelet.pods.facts import Waiting
from kubelet.pods.observed import PodView, hash_container
from kubelet.pods.plan import (
    CrashBackoff,
    KillContainer,
    KillReason,
    PodActions,
    StartContainer,
    compute_pod_actions,
    resets_backoff,
)
from kubelet.pods.spec import about_container, container_type, find_container, full_name
from kubelet.pods.status import primary_pod_ip
from kubelet.runtime.cache import RuntimeCache
from kubelet.sync.executor import Executor, StartFailure
from kubelet.sync.probeworkers import Probes
from kubelet.sync.reporting import StatusReporter
from kubelet.sync.resizing import Resizer
from kubelet.sync.stopping import Stopper, wait_for_all
from kubelet.sync.work import SANDBOX, Recorder, Work, log_fields

log = logging.getLogger(__name__)

FIRST_CRASH_BACKOFF = 10.0  # seconds
# These failures of a start leave an exited container behind, so they count as crashes too.
CRASHES_AT_START = ("RunContainerError", "PostStartHookError")
# `kubectl run -it` attaches as soon as a container is reported as running, and misses its earlier output. It
# prints the log only if the container has exited. Upstream notices a start at its next relist, when a short
# command has exited, so the status of a container with `stdin` waits for as many seconds.
STDIN_STATUS_DELAY = 1.0


@dataclass(kw_only=True)
class ActionRunner:
    """Plans and executes the actions of any pod that should run."""

    cache: RuntimeCache
    executor: Executor
    stopper: Stopper
    resizer: Resizer
    probes: Probes
    reporter: StatusReporter
    recorder: Recorder
    clock: Clock
    host_ips: tuple[str, ...]
    max_crash_backoff: float

    def plan_actions(self, work: Work, view: PodView, now: float) -> PodActions:
        """The pod's plan, without the actions that are on hold after a failure."""
        _drop_outdated_backoffs(work)
        # The complete view also has containers that someone removed, and marks those that a probe killed.
        plan = compute_pod_actions(
            work.pod,
            self.reporter.complete_view(work, view),
            now=now,
            backoffs=work.backoffs,
            probed=self.probes.probed(),
        )
        for name in plan.waiting:
            self._report_crash_loop(work, view, name)
        if plan.create_sandbox and work.holds.is_held(SANDBOX, now):
            # Nothing can start without the sandbox.
            return PodActions()
        due = []
        for start in plan.start:
            inputs = _start_inputs(work.pod, start.name)
            if not work.holds.is_held(start.name, now, inputs):
                due.append(start)
        return replace(plan, start=tuple(due))

    async def execute_actions(
        self, work: Work, view: PodView, plan: PodActions, volume_paths: Mapping[str, Path]
    ) -> None:
        """Kill, create the sandbox, and start. Raises `RuntimeFailure` or OSError, except for a start."""
        log.log(V3, "computePodActions got for pod", extra=log_fields(work.pod, podActions=plan))
        view = self.reporter.complete_view(work, view)
        # A sandbox that a failed attempt has left behind is no news.
        had_sandbox = bool(view.sandboxes) and not work.holds.last_attempt_failed(SANDBOX)
        if plan.create_sandbox and had_sandbox:
            message = "Pod sandbox changed, it will be killed and re-created."
            self.recorder.event(work.pod, "Normal", "SandboxChanged", message)

        pod_ip = primary_pod_ip(work.pod["spec"], view, self.host_ips)
        if plan.kill_pod:
            await self.stopper.kill_pod(work.pod, view, work.grace, pod_ip)
            work.note_stopped_sandboxes(view)
        await wait_for_all(self._kill_container(work, view, kill, pod_ip) for kill in plan.kill)

        if plan.create_sandbox:
            if not await self._try_create_sandbox(work, plan.attempt):
                return
            # The containers need the id and the address of the new sandbox.
            view = self.reporter.complete_view(work, await self.cache.refresh(work.uid))
            # A pull or a hook can delay the next status for long. NetworkPolicies need the address now,
            # and users the condition PodReadyToStartContainers.
            self.reporter.report_status(work, view)
        for start in plan.start:
            await self._try_start_container(work, view, start, volume_paths)
        if any(find_container(work.pod["spec"], start.name).get("stdin") for start in plan.start):
            await self.clock.sleep(STDIN_STATUS_DELAY)

    async def _kill_container(self, work: Work, view: PodView, kill: KillContainer, pod_ip: str) -> None:
        if kill.reason in (KillReason.LIVENESS_PROBE, KillReason.STARTUP_PROBE):
            # It may exit with 0 on SIGTERM. The policy OnFailure must restart it all the same.
            work.killed_by_probe[kill.name] = kill.id
        target = next(container for container in view.containers if container.id == kill.id)
        await self.stopper.kill_container(work.pod, target, _grace_for_kill(work, kill), kill.message, pod_ip)

    async def _try_create_sandbox(self, work: Work, attempt: int) -> bool:
        """True if the sandbox was created. Otherwise the next attempt is on hold."""
        # The pod's cgroup must have its limits before the first process enters it.
        await self.resizer.prepare(work.pod)
        metrics.SANDBOXES.inc()
        try:
            await self.executor.create_sandbox(work.pod, attempt)
        except StartFailure as failure:
            metrics.SANDBOX_ERRORS.inc()
            _log_failure(work.pod, "CreatePodSandbox", full_name(work.pod), failure.waiting)
            work.holds.record_failure(SANDBOX, self.clock.now())
            return False
        work.holds.record_success(SANDBOX)
        return True

    async def _try_start_container(
        self, work: Work, view: PodView, start: StartContainer, volume_paths: Mapping[str, Path]
    ) -> None:
        """Start a container. If that fails, keep the reason for its status, and hold the next attempt."""
        name = start.name
        inputs = _start_inputs(work.pod, name)
        kind = container_type(work.pod["spec"], name)
        metrics.STARTS.labels(kind).inc()
        try:
            await self._wait_for_network_policies(work, view)
            await self.executor.start_container(work.pod, name, start.attempt, view, volume_paths)
        except StartFailure as failure:
            metrics.START_ERRORS.labels(failure.waiting.reason, kind).inc()
            _log_failure(work.pod, "StartContainer", name, failure.waiting)
            work.waiting[name] = failure.waiting
            work.holds.record_failure(name, self.clock.now(), inputs, failure.retry_after)
            if failure.waiting.reason in CRASHES_AT_START:
                self._increase_crash_backoff(work, view, name, inputs)
            return
        work.waiting.pop(name, None)
        work.holds.record_success(name)
        self._increase_crash_backoff(work, view, name, inputs)

    async def _wait_for_network_policies(self, work: Work, view: PodView) -> None:
        """Ask once for each sandbox. So a container restarts even while the node's agent hangs."""
        sandbox = view.sandbox
        if work.pod["spec"].get("hostNetwork") or sandbox is None or not sandbox.ips:
            return
        if sandbox.id != work.sandbox_with_policies:
            await self.executor.wait_for_network_policies(work.pod, sandbox.ips[0])
            work.sandbox_with_policies = sandbox.id

    def _increase_crash_backoff(self, work: Work, view: PodView, name: str, inputs: str) -> None:
        """After a restart, set the delay of the next one. `view` is from before the restart."""
        last_exit = view.latest_exited(name)
        if last_exit is None:
            # This was the first start. One crash is no loop, so the first restart has no delay.
            return
        seconds = FIRST_CRASH_BACKOFF
        if name in work.backoffs and not resets_backoff(last_exit):
            seconds = 2 * work.backoffs[name].seconds
        work.backoffs[name] = CrashBackoff(min(seconds, self.max_crash_backoff), inputs)

    def _report_crash_loop(self, work: Work, view: PodView, name: str) -> None:
        """Show CrashLoopBackOff in status, events and log, once for each wait."""
        pod_name = full_name(work.pod)
        delay = format_duration(work.backoffs[name].seconds)
        message = f"back-off {delay} restarting failed container={name} pod={pod_name}"
        waiting = Waiting("CrashLoopBackOff", message)
        if work.waiting.get(name) == waiting:
            return
        work.waiting[name] = waiting
        _log_failure(work.pod, "StartContainer", name, waiting)
        event = f"Back-off restarting failed container {name} in pod {pod_name}"
        self.recorder.event(about_container(work.pod, name), "Warning", "BackOff", event)
        self.reporter.report_status(work, view)


def _start_inputs(pod: Pod, name: str) -> str:
    """What a user can change to repair a container of an existing pod: its image and its resources."""
    container = find_container(pod["spec"], name)
    return f"{hash_container(container)} {container.get('resources') or {}}"


def _drop_outdated_backoffs(work: Work) -> None:
    """Crashes with another image or less memory say nothing about the next start."""
    for name, backoff in list(work.backoffs.items()):
        if backoff.inputs != _start_inputs(work.pod, name):
            del work.backoffs[name]


def _grace_for_kill(work: Work, kill: KillContainer) -> float:
    if kill.reason is KillReason.RESTART_ALL_CONTAINERS:
        return 0.0
    if kill.reason is KillReason.REPLACED:
        return work.grace
    # A container that hangs would not use a long grace period, so a probe can have a shorter one.
    container = find_container(work.pod["spec"], kill.name)
    probe = (
        container["livenessProbe"] if kill.reason is KillReason.LIVENESS_PROBE else container["startupProbe"]
    )
    return float(probe.get("terminationGracePeriodSeconds", work.grace))


def _log_failure(pod: Pod, action: str, target: str, why: Waiting) -> None:
    """Log in the words of the real kubelet, so that a search for them finds answers."""
    error = f'failed to "{action}" for "{target}" with {why.reason}: "{why.message}"'
    log.error("Error syncing pod, skipping", extra=log_fields(pod, err=error))
