"""Decides what to start and kill next, from a pod's spec and its state in the runtime. Pure.

A *sandbox* holds what the containers of a pod share, above all the network. The rules are:

1. Without a ready sandbox, a new one is created, and the pod begins again with its first init container.
   What is left of the old one is stopped first.
2. Init containers run one after another, each until it succeeds. A *sidecar* is an init container that keeps
   running (KEP-753). The next one waits only until it has started. In one sandbox there is no way back:
   a container proves that all before it had their turn, even if they have crashed or been removed since.
3. Then all regular containers run at once. The restart policy says whether one that exits runs again.
4. A container that keeps crashing waits for its back-off first.
5. When no regular container will run again, the sidecars and the sandbox are stopped.
6. If an exit matches a rule with the action RestartAllContainers, the pod begins a new *round*. All its
   containers are then *outdated*: they are killed, and it starts again at rule 2, in the same sandbox.
7. A container that Hardway has *interrupted*, as `down` does, runs again under any restart policy.

A plan holds only what can be done now. A pod with one init container needs two:

    the runtime has                          plan
    nothing                                  create the sandbox, start `init`
    sandbox, `init` running                  (empty)
    sandbox, `init` exited with 0            start `app`

Invariant: a plan depends on no earlier plan. So any action may fail, and the kubelet may be killed between
any two: the next plan starts from what is really there.

Upstream: `computePodActions` in kuberuntime/kuberuntime_manager.go.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

from apimachinery.api import Container, Pod, PodSpec
from apimachinery.podresources import is_sidecar
from kubelet.pods.observed import CREATED, EXITED, RUNNING, UNKNOWN, ContainerView, PodView, hash_container
from kubelet.pods.restarts import RESTART_ALL, init_policy, should_restart

BACKOFF_RESET_AFTER = 600.0  # seconds that a container must run for its earlier crashes to be forgotten


class KillReason(StrEnum):
    """Why a container is killed. The grace period depends on it."""

    REPLACED = "Replaced"
    LIVENESS_PROBE = "LivenessProbe"
    STARTUP_PROBE = "StartupProbe"
    RESTART_ALL_CONTAINERS = RESTART_ALL


@dataclass(frozen=True, slots=True)
class StartContainer:
    """An action that creates and starts the named container. `attempt` becomes its restart count."""

    name: str
    attempt: int
    init: bool = False


@dataclass(frozen=True, slots=True)
class KillContainer:
    """An action that stops a container. `message` is the text of the Killing event."""

    id: str
    name: str
    message: str
    reason: KillReason = KillReason.REPLACED


@dataclass(frozen=True, slots=True)
class PodActions:
    """The plan of what to kill and start for one pod.

    It is executed in this order: `kill_pod`, `kill`, `create_sandbox`, `start`.
    """

    kill_pod: bool = False
    """Stop all containers and sandboxes."""
    create_sandbox: bool = False
    attempt: int = 0
    """The attempt number of the new sandbox, which the runtime uses to make the sandbox's name unique."""
    kill: tuple[KillContainer, ...] = ()
    start: tuple[StartContainer, ...] = ()
    waiting: Mapping[str, float] = field(default_factory=dict)
    """The containers in back-off, each with the time at which it may start (epoch seconds)."""

    @property
    def is_empty(self) -> bool:
        """Return True if the plan has nothing to kill, create or start right now."""
        return not (self.kill_pod or self.create_sandbox or self.kill or self.start)


@dataclass(frozen=True, slots=True)
class CrashBackoff:
    """A container's CrashLoopBackOff delay: the time between its next exit and its restart."""

    seconds: float
    inputs: str = ""
    """The image and resources with which it crashed. The worker drops the back-off when they change."""


@dataclass(frozen=True, slots=True)
class ProbeResults:
    """The results of one container's probes. None means that there is no such probe, or no result yet."""

    startup: bool | None = None
    live: bool | None = None


def compute_pod_actions(
    pod: Pod,
    view: PodView,
    *,
    now: float,
    backoffs: Mapping[str, CrashBackoff],
    probed: Mapping[str, ProbeResults],
) -> PodActions:
    """The plan for a pod that should run. `backoffs` is by container name, and `probed` by container id."""
    planner = _Planner(pod["spec"], view, now, backoffs, probed)
    ready_sandboxes = [sandbox for sandbox in view.sandboxes if sandbox.ready]
    if not ready_sandboxes:
        return planner.plan_new_sandbox()
    if len(ready_sandboxes) > 1:
        # A call that timed out has succeeded after all. A pod must not have two addresses.
        return PodActions(kill_pod=True, create_sandbox=True, attempt=_next_sandbox_attempt(view))
    if outdated := [container for container in view.containers if container.outdated and container.alive]:
        return _plan_restart_of_all(outdated)
    if planner.pod_has_finished():
        return PodActions(kill_pod=True)
    return planner.plan_containers()


def resets_backoff(exited: ContainerView) -> bool:
    """Return True if a container ran long enough before it exited for its crash back-off to be reset."""
    if not exited.started_at:
        return False
    return exited.finished_at - exited.started_at >= BACKOFF_RESET_AFTER


def _next_sandbox_attempt(view: PodView) -> int:
    if not view.sandboxes:
        return 0
    return view.sandboxes[0].attempt + 1


def _plan_restart_of_all(outdated: list[ContainerView]) -> PodActions:
    """Plan to kill all outdated containers, as the first half of restarting all of a pod's containers.

    The init containers must not run again before all old containers have exited.
    """
    kills = []
    for container in outdated:
        message = f"Container {container.name} is stopped, because all containers restart"
        kills.append(KillContainer(container.id, container.name, message, KillReason.RESTART_ALL_CONTAINERS))
    return PodActions(kill=tuple(kills))


class _Planner:
    """Builds the PodActions for one sync of a pod. Each `_plan_*` method adds actions."""

    def __init__(
        self,
        spec: PodSpec,
        view: PodView,
        now: float,
        backoffs: Mapping[str, CrashBackoff],
        probed: Mapping[str, ProbeResults],
    ) -> None:
        self._init_containers = spec.get("initContainers", [])
        self._regular_containers = spec.get("containers", [])
        self._ephemeral_containers = spec.get("ephemeralContainers") or []
        self._policy = spec.get("restartPolicy", "Always")
        self._view = view
        self._now = now
        self._backoffs = backoffs
        self._probed = probed
        self._kills: list[KillContainer] = []
        self._starts: list[StartContainer] = []
        self._waiting: dict[str, float] = {}

    def _collected_actions(self) -> PodActions:
        return PodActions(kill=tuple(self._kills), start=tuple(self._starts), waiting=self._waiting)

    # -- the pod as a whole ----------------------------------------------------------------------------------

    def plan_new_sandbox(self) -> PodActions:
        """The plan for a pod that is new, or whose sandbox has died, as it does in a reboot."""
        # Containers cannot move to another sandbox, so any that still run must stop. So must a dead
        # sandbox, even if no new one follows: only that frees its address and its host ports.
        kill_pod = self._view.needs_stop
        unfinished = self._unfinished_containers()
        if not unfinished or self._has_had_its_only_run():
            return PodActions(kill_pod=kill_pod)
        if self._init_containers:
            # They run again even if they have succeeded: they may have set up the old sandbox's network.
            self._plan_start(self._init_containers[0]["name"], init=True)
        else:
            for container in unfinished:
                self._plan_start(container["name"], init=False)
        attempt = _next_sandbox_attempt(self._view)
        return replace(self._collected_actions(), kill_pod=kill_pod, create_sandbox=True, attempt=attempt)

    def _has_had_its_only_run(self) -> bool:
        """Return True if the pod has restartPolicy Never and has already run, so it must not get a new
        sandbox.
        """
        has_restarted_all = self._view.round > 0
        if self._policy != "Never" or has_restarted_all:
            return False
        for container in self._regular_containers:
            if container.get("restartPolicy") or container.get("restartPolicyRules"):
                return False
        return bool(self._view.sandboxes and self._view.containers) and not self._was_interrupted()

    def _was_interrupted(self) -> bool:
        """Return True if Hardway has ended the pod's last run, even if no container ran at that moment."""
        used = {container.sandbox_id for container in self._view.containers}
        last = next((sandbox for sandbox in self._view.sandboxes if sandbox.id in used), None)
        if last is None:  # after a restore, the containers are known only from the status
            return any(container.interrupted for container in self._view.containers)
        return last.interrupted

    def pod_has_finished(self) -> bool:
        """Return True if no regular container will run again. Sidecars do not keep a pod alive."""
        if any(self._init_has_failed_for_good(container) for container in self._init_containers):
            return True
        return not self._unfinished_containers()

    def _init_has_failed_for_good(self, container: Container) -> bool:
        current = self._view.current(container["name"])
        if is_sidecar(container) or current is None or current.state != EXITED:
            return False
        return current.exit_code != 0 and not should_restart(container, init_policy(self._policy), current)

    def _unfinished_containers(self) -> list[Container]:
        """Return the regular containers that have not run yet, are still running, or will be restarted."""
        unfinished = []
        for container in self._regular_containers:
            last = self._view.latest(container["name"])
            if last is None or last.state != EXITED or should_restart(container, self._policy, last):
                unfinished.append(container)
        return unfinished

    # -- the order of containers -----------------------------------------------------------------------------

    def plan_containers(self) -> PodActions:
        """The plan for a pod that has its sandbox."""
        is_initialized = self._plan_init_containers()
        if is_initialized:
            for container in self._unfinished_containers():
                self._plan_container(container, self._policy, init=False)
        self._plan_ephemeral_containers()
        return self._collected_actions()

    def _plan_init_containers(self) -> bool:
        """Plan up to the first init container that others must wait for. True if there is none."""
        passed = self._count_passed_init_containers()
        for sidecar in filter(is_sidecar, self._init_containers[:passed]):
            self._plan_container(sidecar, "Always", init=True)
        for container in self._init_containers[passed:]:
            if is_sidecar(container):
                self._plan_container(container, "Always", init=True)
                if not self._sidecar_has_started(container):
                    return False
            elif not self._init_has_succeeded(container):
                self._plan_container(container, init_policy(self._policy), init=True)
                return False
        return True

    def _plan_ephemeral_containers(self) -> None:
        """Plan to start each ephemeral container once.

        They wait for nothing, so `kubectl debug` can examine a stuck init container.
        """
        for container in self._ephemeral_containers:
            if self._view.latest(container["name"]) is None:
                self._starts.append(StartContainer(container["name"], attempt=0))

    def _count_passed_init_containers(self) -> int:
        """Return how many init containers precede the furthest container that was created in this sandbox."""
        if any(self._view.current(container["name"]) for container in self._regular_containers):
            return len(self._init_containers)
        for index, container in reversed(list(enumerate(self._init_containers))):
            if self._view.current(container["name"]) is not None:
                return index
        return 0

    def _sidecar_has_started(self, container: Container) -> bool:
        current = self._view.current(container["name"])
        if current is None or current.state != RUNNING:
            return False
        return "startupProbe" not in container or self._probe_results(current).startup is True

    def _init_has_succeeded(self, container: Container) -> bool:
        current = self._view.current(container["name"])
        return current is not None and current.state == EXITED and current.exit_code == 0

    # -- one container ---------------------------------------------------------------------------------------

    def _plan_container(self, container: Container, policy: str, *, init: bool) -> None:
        """Start, restart or replace a container whose turn has come. A healthy one needs nothing."""
        name = container["name"]
        kind = "Init container" if init else "Container"
        current = self._view.current(name)
        if current is None:
            self._plan_start(name, init=init)
        elif current.state == EXITED:
            if should_restart(container, policy, current):
                self._plan_start(name, init=init)
        elif current.state == UNKNOWN:
            # It may still run, and two containers of one name must never run together.
            message = f'{kind} is in "{UNKNOWN}" state, try killing it before restart'
            self._plan_replacement(current, message, init=init)
        elif current.state == CREATED:
            # The kubelet was interrupted between the calls that create and start it.
            self._plan_replacement(current, f"{kind} {name} was created but never started", init=init)
        elif current.interrupted:
            # The command that stopped the host did not finish. The container may have had its signal.
            self._plan_replacement(current, f"{kind} {name} was interrupted, will be restarted", init=init)
        elif init and not is_sidecar(container):
            # It has no probes. Not even a new image interrupts it, because its work would be half done.
            return
        elif current.hash and current.hash != hash_container(container):
            # The user has changed the image. That restarts a container under any policy.
            suffix = "" if init else ", will be restarted"
            self._plan_replacement(current, f"{kind} {name} definition changed{suffix}", init=init)
        elif self._probe_results(current).live is False:
            message = f"{kind} {name} failed liveness probe"
            self._plan_kill_for_probe(container, current, KillReason.LIVENESS_PROBE, message, init=init)
        elif self._probe_results(current).startup is False:
            message = f"{kind} {name} failed startup probe"
            self._plan_kill_for_probe(container, current, KillReason.STARTUP_PROBE, message, init=init)

    def _plan_start(self, name: str, *, init: bool) -> None:
        """Start a container now, or note when its back-off ends."""
        last = self._view.latest(name)
        backoff_end = self._backoff_end(last)
        if backoff_end > self._now:
            self._waiting[name] = backoff_end
            return
        attempt = 0 if last is None else last.attempt + 1
        self._starts.append(StartContainer(name, attempt, init))

    def _plan_replacement(self, current: ContainerView, message: str, *, init: bool) -> None:
        """Plan to kill a container and start its replacement, without back-off because it did not crash."""
        self._kills.append(KillContainer(current.id, current.name, message))
        self._starts.append(StartContainer(current.name, current.attempt + 1, init))

    def _plan_kill_for_probe(
        self, container: Container, current: ContainerView, reason: KillReason, message: str, *, init: bool
    ) -> None:
        """Kill a container whose probe has failed, and restart it unless its policy is Never."""
        policy = container.get("restartPolicy") or self._policy
        will_restart = policy != "Never"
        if will_restart and not init:
            message += ", will be restarted"
        self._kills.append(KillContainer(current.id, current.name, message, reason))
        # It has no exit yet, so the back-off counts from that of its predecessor. If the back-off still
        # lasts, a later plan does the restart.
        if will_restart and self._backoff_end(self._view.previous(current.name)) <= self._now:
            self._starts.append(StartContainer(current.name, current.attempt + 1, init))

    def _backoff_end(self, last: ContainerView | None) -> float:
        """Return the earliest time at which the exited container `last` may restart, or 0
        without back-off.
        """
        if last is None or last.state != EXITED or last.name not in self._backoffs or resets_backoff(last):
            return 0.0
        exited_at = last.finished_at or last.created_at
        return exited_at + self._backoffs[last.name].seconds

    def _probe_results(self, container: ContainerView) -> ProbeResults:
        return self._probed.get(container.id, ProbeResults())
