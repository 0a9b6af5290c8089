"""One worker for each pod. It compares the spec with the runtime and acts until they agree.

A worker is woken by a change in the API or the runtime, by a probe or by a timer. It always starts from the
present state, so lost or duplicate wake-ups do no harm. Termination interrupts whatever the worker is doing
and is never undone.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Protocol

from apimachinery import objects as o
from componentbase.backoff import Backoff as Delay
from componentbase.clock import Clock
from componentbase.flags import format_duration
from componentbase.tasks import Background
from kubelet.base.restarting import kept
from kubelet.cri.port import RuntimeFailure
from kubelet.objects.payload import VolumeError
from kubelet.pods.config import grace_period
from kubelet.pods.observed import EXITED, PodView, fingerprint
from kubelet.pods.plan import Backoff, KillContainer, PodActions, StartContainer, compute_pod_actions
from kubelet.pods.resize import IN_PROGRESS, PENDING, Given, Resize, compute_resizes, given_pod, pod_differs
from kubelet.pods.spec import about_container, find_container, known_containers
from kubelet.pods.status import OVER, Facts, Status, Waiting, pod_ips, pod_status
from kubelet.runtime.cache import RuntimeCache
from kubelet.sync.executor import Executor, Recorder, StartFailure
from kubelet.sync.probes import Probes
from kubelet.sync.statuses import StatusManager
from kubelet.volumes.manager import VolumeManager

log = logging.getLogger(__name__)

Pod = Mapping[str, Any]
EVICTED = "Evicted"
ROUNDS = 12
CRASH_INITIAL = 10.0
LET_GO_AGAIN = 5.0  # seconds until the API is asked again to delete the object of an ended pod
SAY_AGAIN = 120.0  # seconds between two events for volumes that fail in the same way
FORGIVEN_AFTER = 600.0  # after running this many seconds a container's crashes are forgotten


@dataclass(frozen=True, slots=True)
class Hold:
    """A delay after a failed start: no new attempt before `until` (epoch seconds).

    It ends early if the container's spec changes. Wake-ups in between neither hide the reason of the failure
    nor repeat the attempt.
    """

    made_from: str
    until: float


class Lifecycle(Protocol):
    """Actions on a pod outside the runtime."""

    async def finished(self, pod: Pod) -> None:
        """Delete the API object. Called when nothing runs any more and the final status is written."""

    async def released(self, pod: Pod) -> None:
        """Forget everything about a pod that has left this node."""

    async def before_admission(self, pod: Pod) -> None:
        """Read again what may have changed since the node was last seen, if the pod depends on it."""

    def refusal(self, pod: Pod) -> tuple[str, str] | None:
        """The reason and message if the node cannot admit the pod."""

    def resize_refusal(self, pod: Pod) -> tuple[str, str] | None:
        """The reason (Infeasible, Deferred) and message if the pod's new resources do not fit."""

    async def prepare(self, pod: Pod, before: Pod | None = None) -> None:
        """Set the limits of the pod's cgroup. With `before`, set the larger of both. Raises OSError."""


@dataclass
class Work:
    """A worker's own state. It can be lost at a restart without harm."""

    pod: Pod
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    gone: bool = False
    admitted: bool = False
    failed: tuple[str, str] | None = None
    kill_grace: float | None = None
    waiting: dict[str, Waiting] = field(default_factory=dict)
    held: dict[str, Hold] = field(default_factory=dict)
    backoffs: dict[str, Backoff] = field(default_factory=dict)
    retry: Delay = field(default_factory=lambda: Delay(1.0, 20.0))
    step: asyncio.Task[float | None] | None = None
    finished: bool = False
    let_go_again: float = 0.0  # monotonic; changes before it come from the kubelet's own writes
    resize: tuple[str, str, str] | None = None
    volumes_said: str = ""
    say_again: float = 0.0  # monotonic; time of the next event for the same failure

    @property
    def terminating(self) -> bool:
        return self.gone or bool(self.pod["metadata"].get("deletionTimestamp"))

    @property
    def grace(self) -> float:
        asked = float(grace_period(self.pod))
        return asked if self.kill_grace is None else min(asked, self.kill_grace)


class PodWorkers:
    """All pod workers. Call `update`, `remove` and `wake` when something has changed."""

    def __init__(
        self,
        *,
        cache: RuntimeCache,
        executor: Executor,
        volumes: VolumeManager,
        statuses: StatusManager,
        probes: Probes,
        recorder: Recorder,
        lifecycle: Lifecycle,
        clock: Clock,
        tasks: Background,
        host_ips: tuple[str, ...],
        runtime_name: str = "containerd",
        resync: float = 60.0,
        crash_max: float = 300.0,
    ) -> None:
        """`resync`: seconds between two checks of a pod at most. `crash_max`: the longest back-off."""
        self._resync, self._crash_max = resync, crash_max
        self._cache = cache
        self._executor = executor
        self._volumes = volumes
        self._statuses = statuses
        self._probes = probes
        self._events = recorder
        self._lifecycle = lifecycle
        self._clock = clock
        self._tasks = tasks
        self._host_ips = host_ips
        self._runtime_name = runtime_name
        self._work: dict[str, Work] = {}

    def uids(self) -> set[str]:
        return set(self._work)

    def pod(self, uid: str) -> Pod | None:
        work = self._work.get(uid)
        return work.pod if work else None

    def pods(self) -> list[Pod]:
        """The admitted pods that have not ended. They hold the node's resources."""
        return [w.pod for w in self._work.values() if w.admitted and not w.finished and not w.failed]

    def update(self, pod: Pod) -> None:
        """Take the pod's newest version from the API."""
        uid = pod["metadata"]["uid"]
        work = self._work.get(uid)
        if work is None:
            work = self._work[uid] = Work(pod)
            self._begin(uid, work)
        before, grace = work.terminating, work.grace
        work.pod = pod
        sooner = work.terminating and (not before or work.grace < grace)
        if sooner and work.step is not None:
            work.step.cancel()
        work.wake.set()

    def remove(self, pod: Pod) -> None:
        """End a pod that the API no longer has."""
        uid = pod["metadata"]["uid"]
        if uid not in self._work:
            self._work[uid] = Work(pod, gone=True)
            self._begin(uid, self._work[uid])
            return
        work = self._work[uid]
        running = work.step if not work.terminating else None
        work.gone = True
        if running is not None:
            running.cancel()
        work.wake.set()

    def wake(self, uid: str) -> None:
        """Wake the pod's worker, because something about the pod has changed.

        Ending a pod can take long. During that time this method publishes the status itself.
        """
        work = self._work.get(uid)
        if work is None:
            return
        work.wake.set()
        if work.terminating and work.step is not None and not (work.finished or work.gone):
            try:
                self._publish(work, self._cache.view(uid))
            except Exception as error:  # the caller may have other pods to wake
                log.warning("pod status not told: %s", error, extra={"pod": o.key(work.pod)})

    def evict(self, pod: Pod, message: str, grace: float, reason: str = EVICTED) -> None:
        """Fail a pod that the node cannot keep. It has `grace` seconds to end."""
        work = self._work.get(pod["metadata"]["uid"])
        if work is None or work.failed or work.terminating:
            return
        self._events.event(work.pod, "Warning", reason, message)
        work.failed, work.kill_grace = (reason, message), grace
        if work.step is not None:
            work.step.cancel()
        work.wake.set()

    def retry(self, uid: str) -> None:
        """End all delays after failed starts, because an object that the pod refers to has changed."""
        if uid in self._work:
            self._work[uid].held.clear()
            self._work[uid].wake.set()

    def _begin(self, uid: str, work: Work) -> None:
        name = f"pod/{work.pod['metadata']['name']}"
        self._tasks.spawn(name, kept(name, lambda: self._run(uid, work), self._clock))

    async def _run(self, uid: str, work: Work) -> None:
        """Run steps until the pod has left the node. An interrupted step is followed by the next one."""
        async with asyncio.TaskGroup() as group:
            while True:
                work.wake.clear()
                work.step = group.create_task(self._guarded(uid, work), name=f"step/{uid}")
                await asyncio.wait([work.step])
                pause = 0.0 if work.step.cancelled() else work.step.result()
                work.step = None
                if pause is None:
                    break
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(pause):
                        await work.wake.wait()
        del self._work[uid]

    async def _guarded(self, uid: str, work: Work) -> float | None:
        """Run one step. Returns the longest pause before the next step, None if the pod has left."""
        try:
            pause = await self._step(uid, work)
        except (RuntimeFailure, OSError) as error:
            pause = work.retry.next()
            log.warning(
                "pod sync failed: %s", error, extra={"pod": o.key(work.pod), "retry": f"{pause:.1f}s"}
            )
        except Exception:
            pause = work.retry.next()
            log.exception("pod sync failed", extra={"pod": o.key(work.pod), "retry": f"{pause:.1f}s"})
        return pause

    async def _step(self, uid: str, work: Work) -> float | None:
        if work.terminating:
            return await self._terminate(uid, work)
        self._cache.known(uid)
        if not work.admitted:
            await self._lifecycle.before_admission(work.pod)
            if over := self._admit(uid, work):
                return over
        view = self._cache.view(uid)
        status = self._publish(work, view)
        if status["phase"] in OVER:
            return await self._conclude(uid, work, view)
        work.failed = work.failed or _deadline(work.pod, status, self._clock.now())
        if work.failed:
            self._events.event(work.pod, "Normal", work.failed[0], work.failed[1])
            return await self._conclude(uid, work, view)
        return await self._converge(uid, work, view)

    def _admit(self, uid: str, work: Work) -> float | None:
        """Admit the pod, or reject it for good. A pod that already ran here is always admitted."""
        status = work.pod.get("status") or {}
        phase = status.get("phase", "Pending")
        if phase == "Failed" and status.get("reason"):
            # Rejected before a restart of the kubelet. This stays, even if something still runs.
            work.failed = status["reason"], status.get("message", "")
        fresh = self._cache.view(uid).empty and phase == "Pending"
        refusal = self._lifecycle.refusal(work.pod) if fresh else None
        if refusal is None:
            work.admitted = True
            return None
        reason, message = refusal
        work.failed = reason, f"Pod was rejected: {message}"
        self._events.event(work.pod, "Warning", reason, message)
        self._publish(work, self._cache.view(uid))
        return self._resync

    def _publish(self, work: Work, view: PodView, *, finished: bool = False) -> Status:
        current = {**work.pod, "status": self._statuses.latest(work.pod)}
        facts = Facts(
            now=self._clock.now(),
            host_ips=self._host_ips,
            runtime_name=self._runtime_name,
            waiting=dict(work.waiting),
            ready=self._probes.ready(),
            started=self._probes.started(),
            failed=work.failed,
            terminating=work.terminating,
            finished=finished,
            given=self._executor.given(work.pod, view),
            resize=work.resize,
        )
        before = current["status"]
        if before.get("phase") in OVER and view.empty:
            return dict(before)
        status = pod_status(current, view, facts)
        if not work.gone:
            self._statuses.set(work.pod, status)
        return status

    async def _converge(self, uid: str, work: Work, view: PodView) -> float:
        try:
            volumes = await self._volumes.ensure(work.pod)
        except VolumeError as error:
            now = self._clock.monotonic()
            if str(error) != work.volumes_said or now >= work.say_again:
                self._events.event(work.pod, "Warning", "FailedMount", str(error))
                work.volumes_said, work.say_again = str(error), now + SAY_AGAIN
            return work.retry.next()
        work.volumes_said = ""
        for _ in range(ROUNDS):
            ips = pod_ips(work.pod["spec"], view, self._host_ips)
            self._probes.sync(work.pod, view, ips[0] if ips else "")
            plan = await self._resize(work, view) or self._plan(work, view)
            if plan.nothing:
                break
            await self._execute(work, view, plan, volumes)
            view = await self._cache.refresh(uid)
            if self._publish(work, view)["phase"] in OVER:
                return await self._conclude(uid, work, view)
        await self._prune(work, view)
        work.retry.reset()
        now = self._clock.now()
        timers = [until - now for until in self._plan(work, view).waiting.values()]
        timers += [hold.until - now for hold in work.held.values()]
        limit = work.pod["spec"].get("activeDeadlineSeconds")
        return max(0.05, min([*timers, self._resync if limit is None else min(self._resync, float(limit))]))

    async def _prune(self, work: Work, view: PodView) -> None:
        """Remove old containers. A failure is only logged, because it does not affect the pod."""
        try:
            await self._executor.prune(view)
        except (RuntimeFailure, OSError) as error:
            log.warning("leftovers not removed: %s", error, extra={"pod": o.key(work.pod)})

    def _plan(self, work: Work, view: PodView) -> PodActions:
        plan = compute_pod_actions(
            work.pod, view, now=self._clock.now(), backoffs=work.backoffs, probed=self._probes.probed()
        )
        metadata = work.pod["metadata"]
        for name in plan.waiting:
            whom = f"container={name} pod={metadata['name']}_{metadata['namespace']}({metadata['uid']})"
            delay = format_duration(work.backoffs[name].seconds)
            text = f"back-off {delay} restarting failed {whom}"
            if work.waiting.get(name) != Waiting("CrashLoopBackOff", text):
                work.waiting[name] = Waiting("CrashLoopBackOff", text)
                said = f"Back-off restarting failed container {name} in pod {metadata['name']}"
                text = f"{said}_{metadata['namespace']}({metadata['uid']})"
                self._events.event(about_container(work.pod, name), "Warning", "BackOff", text)
                self._publish(work, view)
        return self._due(work, plan)

    def _due(self, work: Work, plan: PodActions) -> PodActions:
        """The plan without starts that must wait after a failure."""
        now = self._clock.now()
        for start in plan.start:
            hold = work.held.get(start.name)
            made_from = fingerprint(find_container(work.pod["spec"], start.name))
            if hold is not None and (hold.until <= now or hold.made_from != made_from):
                del work.held[start.name]
        return replace(plan, start=tuple(start for start in plan.start if start.name not in work.held))

    async def _execute(
        self, work: Work, view: PodView, plan: PodActions, volumes: Mapping[str, Path]
    ) -> None:
        pod, uid = work.pod, work.pod["metadata"]["uid"]
        if plan.create_sandbox and view.sandboxes:
            text = "Pod sandbox changed, it will be killed and re-created."
            self._events.event(pod, "Normal", "SandboxChanged", text)
        if plan.kill_pod:
            await self._executor.kill_pod(pod, view, work.grace)
        for kill in plan.kill:
            await self._kill(work, view, kill)
        if plan.create_sandbox:
            await self._lifecycle.prepare(pod)
            await self._executor.remember_pod(pod)
            await self._executor.create_sandbox(pod, plan.attempt)
            view = await self._cache.refresh(uid)
        for start in plan.start:
            await self._start(work, view, start, volumes)

    async def _resize(self, work: Work, view: PodView) -> PodActions | None:
        """Resize running containers in place. Returns a plan for containers that must restart, if any."""
        given = self._executor.given(work.pod, view)
        wanted = compute_resizes(work.pod["spec"], view, given)
        differs = bool(wanted) or (view.sandbox is not None and pod_differs(work.pod["spec"], given))
        refusal = self._lifecycle.resize_refusal(work.pod) if differs else None
        before, work.resize = work.resize, None
        if refusal is not None:
            work.resize = (PENDING, *refusal)
        elif differs:
            await self._resize_in_place(
                work, [resize for resize in wanted if not resize.restart], given, view
            )
        if work.resize != before or differs:
            self._publish(work, view)
        restarts = [] if refusal is not None else [resize for resize in wanted if resize.restart]
        if not restarts:
            return None
        text = "Container {} resize requires restart"
        kill = tuple(KillContainer(resize.id, resize.name, text.format(resize.name)) for resize in restarts)
        attempts = {c.id: c.attempt for c in view.containers}
        start = tuple(StartContainer(resize.name, attempts[resize.id] + 1) for resize in restarts)
        return PodActions(kill=kill, start=start)

    async def _resize_in_place(self, work: Work, wanted: list[Resize], given: Given, view: PodView) -> None:
        """Resize containers. The pod's cgroup grows before its containers do, and shrinks after them."""
        try:
            await self._lifecycle.prepare(work.pod, given_pod(work.pod, view, given))
            for resize in wanted:
                await self._executor.resize_container(work.pod, resize)
            await self._lifecycle.prepare(work.pod)
            await self._executor.remember_pod(work.pod)
        except (RuntimeFailure, OSError) as error:
            work.resize = (IN_PROGRESS, "Error", str(error))
            self._publish(work, view)
            raise

    async def _kill(self, work: Work, view: PodView, kill: KillContainer) -> None:
        target = next((container for container in view.containers if container.id == kill.id), None)
        if target is not None:
            ips = pod_ips(work.pod["spec"], view, self._host_ips)
            grace = _probe_grace(work.pod, kill, work.grace)
            await self._executor.kill_container(work.pod, target, grace, kill.message, ips[0] if ips else "")

    async def _start(
        self, work: Work, view: PodView, start: StartContainer, volumes: Mapping[str, Path]
    ) -> None:
        last = view.latest(start.name)
        if last is not None and last.state == EXITED:
            ran = last.finished_at - last.started_at if last.started_at else 0.0
            before = work.backoffs.get(start.name) if ran < FORGIVEN_AFTER else None
            work.backoffs[start.name] = Backoff(
                min(self._crash_max, before.seconds * 2 if before else CRASH_INITIAL)
            )
        try:
            await self._executor.start_container(work.pod, start.name, start.attempt, view, volumes)
        except StartFailure as failure:
            work.waiting[start.name] = failure.waiting
            made_from = fingerprint(find_container(work.pod["spec"], start.name))
            work.held[start.name] = Hold(made_from, self._clock.now() + failure.retry)
            return
        work.waiting.pop(start.name, None)

    async def _conclude(self, uid: str, work: Work, view: PodView) -> float:
        """Clean up a pod that has ended: stop what still runs and free its volumes. Logs and status stay."""
        self._probes.stop(uid)
        if view.alive:
            await self._executor.kill_pod(work.pod, view, work.grace)
            view = await self._cache.refresh(uid)
        self._publish(work, view, finished=True)
        work.finished = True
        await self._volumes.tear_down(uid)
        if work.failed and work.failed[0] == EVICTED:
            await self._vacate(uid, work, view)
        return self._resync

    async def _vacate(self, uid: str, work: Work, view: PodView) -> None:
        """Remove the containers and logs of an evicted pod, to free space.

        This happens after its status is written, because the API is then the only record of the pod.
        """
        await self._statuses.flushed(uid)
        await self._executor.remove_pod(view)
        await self._cache.refresh(uid)
        await self._remove_logs(work.pod)

    async def _remove_logs(self, pod: Pod) -> None:
        metadata = pod["metadata"]
        namespace = metadata.get("namespace", "")
        await self._executor.remove_logs(namespace, metadata["name"], metadata["uid"])

    async def _terminate(self, uid: str, work: Work) -> float | None:
        """Terminate the pod: stop it, write the last status, delete the API object, remove all its files."""
        if not work.gone and (left := work.let_go_again - self._clock.monotonic()) > 0:
            return left
        self._probes.wind_down(uid)
        view = await self._cache.refresh(uid)
        if view.alive:
            if not work.gone:
                self._publish(work, view)
            await self._executor.kill_pod(work.pod, view, work.grace)
            view = await self._cache.refresh(uid)
            if view.alive:
                raise RuntimeFailure("the pod is still alive after it was killed")
        self._probes.stop(uid)
        if not work.finished:
            work.finished = True
            self._publish(work, view, finished=True)
        await self._volumes.remove(uid)
        if not work.gone:
            await self._statuses.flushed(uid)
            await self._lifecycle.finished(work.pod)
            work.let_go_again = self._clock.monotonic() + LET_GO_AGAIN
            return LET_GO_AGAIN
        await self._executor.remove_pod(view)
        await self._cache.refresh(uid)  # otherwise housekeeping would take the old view for an orphaned pod
        await self._remove_logs(work.pod)
        self._statuses.forget(uid)
        self._executor.forget_pod(uid)
        await self._lifecycle.released(work.pod)
        return None


def _deadline(pod: Pod, status: Mapping[str, Any], now: float) -> tuple[str, str] | None:
    """The reason and message if the pod has exceeded activeDeadlineSeconds."""
    limit = pod["spec"].get("activeDeadlineSeconds")
    began = status.get("startTime")
    if limit is None or not began or now - o.parse_time(began) < float(limit):
        return None
    return "DeadlineExceeded", "Pod was active on the node longer than the specified deadline"


def _probe_grace(pod: Pod, kill: KillContainer, default: float) -> float:
    """The grace period of a container that a probe failed. The probe may define its own."""
    kind = {"LivenessProbe": "livenessProbe", "StartupProbe": "startupProbe"}.get(kill.reason)
    if kind:
        for container in known_containers(pod["spec"]):
            own = (container.get(kind) or {}).get("terminationGracePeriodSeconds")
            if container["name"] == kill.name and own is not None:
                return float(own)
    return default
