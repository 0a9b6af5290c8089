"""Stops containers and pods gracefully, and removes what has exited.

One grace period covers all steps of a container:

    |── preStop hook ──|── a sidecar waits for its turn ──|── SIGTERM ──────────| SIGKILL

Stopping and removing are separate. A stopped container keeps its exit code and its log.

Invariants:
- Every container has at least `MINIMUM_GRACE` between the two signals, however long its hook took.
- A hook that outlasts the grace period no longer delays SIGTERM. It goes on until its container has exited.
- The sandbox stops last, so containers have their network to the end.

Upstream: `killContainer` in kuberuntime/kuberuntime_container.go, and kuberuntime_termination_order.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from typing import Any

import orjson

from apimachinery.api import Pod, PodSpec
from apimachinery.podresources import containers_of, is_sidecar
from componentbase.clock import Clock
from componentbase.log import V2, V3
from componentbase.tasks import Background
from kubelet.cri.interface import Runtime
from kubelet.pods.observed import CREATED, PRE_STOP, ContainerView, PodView
from kubelet.pods.spec import about_container
from kubelet.runtime.logfiles import LogFiles
from kubelet.sync.prober import RunAction, as_hook
from kubelet.sync.work import Recorder, log_fields

log = logging.getLogger(__name__)

MINIMUM_GRACE = 2.0  # seconds
MINIMUM_POD_GRACE = 1.0  # seconds, so that hooks begin even after a deletion by force
KEPT_CONTAINERS = 2  # of each name: the newest, and one for `lastState` and `kubectl logs --previous`


class Stopper:
    """Stops what the executor has started. `run_action` runs a hook. Every method raises `RuntimeFailure`."""

    def __init__(
        self, runtime: Runtime, recorder: Recorder, clock: Clock, logs: LogFiles, run_action: RunAction
    ) -> None:
        self._runtime = runtime
        self._recorder = recorder
        self._clock = clock
        self._logs = logs
        self._run_action = run_action

    async def kill_pod(self, pod: Pod, view: PodView, grace: float, pod_ip: str) -> None:
        """Stop all containers, then the sandboxes. All hooks begin at once; the signals come in turns."""
        grace = max(grace, MINIMUM_POD_GRACE)
        containers = [
            container for container in view.containers if container.alive or container.state == CREATED
        ]
        turns = {container.id: _termination_turn(pod["spec"], container.name) for container in containers}
        stopped = {container.id: asyncio.Event() for container in containers}

        async def kill_in_turn(container: ContainerView) -> None:
            earlier = [stopped[other] for other, turn in turns.items() if turn < turns[container.id]]
            message = f"Stopping container {container.name}"
            try:
                await self.kill_container(pod, container, grace, message, pod_ip, after=earlier)
            finally:
                # Also after a failure: the sidecars would wait in vain.
                stopped[container.id].set()

        await wait_for_all(kill_in_turn(container) for container in containers)
        await wait_for_all(self._runtime.stop_sandbox(sandbox.id) for sandbox in view.sandboxes)

    async def kill_container(
        self,
        pod: Pod,
        container: ContainerView,
        grace: float,
        message: str,
        pod_ip: str,
        after: Sequence[asyncio.Event] = (),
    ) -> None:
        """Run the preStop hook, wait for the events in `after`, and have the runtime send the signals."""
        fields = log_fields(pod, containerName=container.name, gracePeriod=round(grace), cause=message)
        log.log(V2, "Killing container with a grace period", extra=fields)
        self._recorder.event(about_container(pod, container.name), "Normal", "Killing", message)
        deadline = self._clock.monotonic() + grace
        if grace <= 0 or not container.alive or PRE_STOP not in container.annotations:
            await self._signal_in_turn(container, deadline, after)
            return

        # The hook is stored on the container, because an orphaned pod has no spec any more.
        hook = as_hook(orjson.loads(container.annotations[PRE_STOP]))
        try:
            async with Background("preStop") as tasks:
                call = self._run_pre_stop_hook(pod, container, pod_ip, hook, grace + MINIMUM_GRACE)
                running_hook = tasks.spawn(container.name, call)
                await asyncio.wait([running_hook], timeout=grace)
                await self._signal_in_turn(container, deadline, after)
                if not running_hook.done() and "sleep" not in hook:
                    self._report_failed_hook(pod, container, "the container has exited before its hook")
        except ExceptionGroup as group:
            raise group.exceptions[0] from None  # the runtime's failure, which the task group has wrapped

    async def _signal_in_turn(
        self, container: ContainerView, deadline: float, after: Sequence[asyncio.Event]
    ) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                for stopped in after:
                    await stopped.wait()
        seconds_left = round(deadline - self._clock.monotonic())  # the runtime counts whole seconds
        await self.send_signals(container, max(MINIMUM_GRACE, seconds_left))

    async def send_signals(self, container: ContainerView, seconds: float) -> None:
        """Have the runtime send the stop signal, and SIGKILL after this many seconds."""
        await self._runtime.stop_container(container.id, seconds)

    async def _run_pre_stop_hook(
        self, pod: Pod, container: ContainerView, pod_ip: str, hook: Mapping[str, Any], seconds: float
    ) -> None:
        """A hook that fails is reported, but cannot prevent the stop."""
        # The spec only resolves the name of a port.
        specs = {spec["name"]: spec for spec in containers_of(pod["spec"])}
        spec = specs.get(container.name, {"name": container.name})
        fields = log_fields(pod, containerName=container.name)
        log.log(V3, "Running preStop hook", extra=fields)
        outcome = await self._run_action(self._runtime, spec, container.id, pod_ip, hook, seconds)
        if not outcome.ok:
            self._report_failed_hook(pod, container, outcome.detail)

    def _report_failed_hook(self, pod: Pod, container: ContainerView, cause: str) -> None:
        log.error("PreStop hook failed", extra=log_fields(pod, containerName=container.name, err=cause))
        subject = about_container(pod, container.name)
        self._recorder.event(subject, "Warning", "FailedPreStopHook", "PreStopHook failed")

    async def remove_pod(self, pod: Pod, view: PodView) -> None:
        """Remove the containers, sandboxes and logs of a stopped pod. What is gone already is no error."""
        # Logs go first. After an interruption, only what is left in the runtime leads to another attempt.
        await self._logs.remove_pod(pod)
        await wait_for_all(self._runtime.remove_container(container.id) for container in view.containers)
        await wait_for_all(self._runtime.remove_sandbox(sandbox.id) for sandbox in view.sandboxes)

    async def remove_old_containers(self, pod: Pod, view: PodView) -> None:
        """Remove what restarts have left behind, so that a crash loop does not fill the disk."""
        count_by_name: Counter[str] = Counter()
        sandboxes_in_use = set()
        for container in view.containers:  # newest first
            count_by_name[container.name] += 1
            if container.alive or count_by_name[container.name] <= KEPT_CONTAINERS:
                sandboxes_in_use.add(container.sandbox_id)
                continue
            await self._logs.remove_container(pod, container)
            await self._runtime.remove_container(container.id)
        # The newest sandbox stays, because the next one gets its number from it. Removing a sandbox also
        # removes its containers.
        for sandbox in view.sandboxes[1:]:
            if not sandbox.ready and sandbox.id not in sandboxes_in_use:
                await self._runtime.remove_sandbox(sandbox.id)


def _termination_turn(spec: PodSpec, name: str) -> int:
    """0 for the containers that get SIGTERM first. Sidecars follow, in the reverse order of their start.

    A container may need every sidecar that started before it, such as a proxy, until it has exited.
    """
    sidecars = [container["name"] for container in spec.get("initContainers") or () if is_sidecar(container)]
    if name not in sidecars:
        return 0
    return len(sidecars) - sidecars.index(name)


async def wait_for_all(calls: Iterable[Awaitable[None]]) -> None:
    """Run all at once, then raise the first failure. One stuck container must not keep the others running."""
    for result in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
