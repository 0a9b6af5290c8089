"""Drains a worker for `hardway worker remove`: plans first, and then moves each pod with its volumes."""

from __future__ import annotations

import contextlib
import re
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import PurePosixPath

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import Api, APIError, Unreachable
from deploy.advice import kubectl
from deploy.bringup import drain, drainrules
from deploy.bringup.drain import Drain, DrainError
from deploy.bringup.drainrules import DrainOptions
from deploy.bringup.formerworkers import FormerWorkers, tie
from deploy.bringup.moveplan import Group
from deploy.bringup.recovery import Expected
from deploy.inventory import mounted, objects, places, volumes, workloads
from deploy.inventory.folders import Inventory
from deploy.inventory.volumes import Volume
from deploy.inventory.workloads import Workload
from deploy.plan.state import State
from deploy.topology import Topology

CORDONED = "cordoned"  # in the worker's folder: the Node was cordoned by a removal, not by the user
# These scheduling rules count the node and its pods for as long as they exist, so a pod that they reject fits
# only after the removal.
FITS_LATER = re.compile("topology spread|match pod affinity")


def reopen(topology: Topology, state: State, api: Api, say: Callable[[str], None]) -> None:
    """Uncordon the workers whose removal did not finish. Raises Unreachable, APIError or OSError."""
    for host in topology.by_role("worker"):
        if (mark := state.host(host.name) / CORDONED).exists():
            drain.uncordon(api, host.name)
            mark.unlink()
            say(f"{host.name}: its removal did not finish, so it was uncordoned")


class Removal:
    """The removal of one worker. Its methods raise DrainError, Unreachable, APIError and OSError."""

    def __init__(
        self,
        cluster: FormerWorkers,
        api: Api,
        name: str,
        timeout: float,
        options: DrainOptions = drainrules.DEFAULTS,
    ) -> None:
        """Plan the removal. `timeout` is the limit in seconds for each wait."""
        self._cluster = cluster
        self._api = api
        self._name = name
        self._timeout = timeout
        self._options = options
        self._drain = Drain(api, name, timeout, cluster.say, options)
        cluster.finish_interrupted(api)
        self._stored = objects.from_api(api, objects.FOR_PLACEMENT)
        self._inventory = Inventory.of(cluster.topology, cluster.state, self._stored)
        self._groups = cluster.plan(self._stored, name)
        self._ready = workloads.ready_counts(objects.below(self._stored, volumes.STORED_PODS))
        # The ready pods that will not come back, and those that come back only once the node is gone.
        self._lost = workloads.ready_counts(pod for group in self._groups for pod in self._lost_pods(group))
        self._delayed = Counter[Workload]()

    @property
    def before(self) -> Expected:
        """The ready pod counts of the workloads before the removal."""
        return Expected(self._ready)

    @property
    def planned(self) -> Expected:
        """The ready pod counts expected after the removal, without the pods that cannot come back."""
        return Expected(self._ready - self._lost)

    def _lost_pods(self, group: Group) -> list[Object]:
        return [pod for pod in group.running_on(self._name) if group.problem or not o.controller_of(pod)]

    # -- the plan -----------------------------------------------------------------------------------------

    def describe(self) -> Iterator[str]:
        """Yield the lines that describe the plan to the user."""
        for group in self._groups:
            pods = group.running_on(self._name)
            names = ", ".join([*(f"pod {o.key(pod)}" for pod in pods), *(v.title for v in group.volumes)])
            unowned = [pod for pod in pods if not o.controller_of(pod)]
            for pod in unowned:
                yield f"warning: pod {o.key(pod)}: it has no controller, so nothing will replace it"
            if unowned and not group.volumes:
                continue
            if group.problem:
                yield f"warning: {names}: {group.problem}" + (
                    "; the data will not be moved" if group.volumes else ""
                )
            else:
                yield f"{names}: " + (f"to {group.target}" if group.volumes else f"fits on {group.target}")
            for volume in group.volumes:
                if not volume.host:
                    yield f"{volume.title}: its PersistentVolume will be pinned so that its pods follow it"
            for volume, move in zip(group.volumes, group.moves, strict=False):
                if move.target_folder != move.folder:
                    path = places.path_of(PurePosixPath(move.target_folder))
                    yield f"{volume.title}: {volume.path} is in use there, so its path becomes {path}"
        for volume, _ in self._inventory.on(self._name):
            if not volume.is_dispensable and not volume.host and not self._is_planned(volume):
                yield f"warning: {volume.title}: its data in {volume.path} will not follow its pods"

    def _is_planned(self, volume: Volume) -> bool:
        """Return True if the plan moves the volume, by itself or as a hostPath inside a planned volume."""
        for group in self._groups:
            is_inside = any(PurePosixPath(volume.path).is_relative_to(each.path) for each in group.volumes)
            if volume in group.volumes or (
                is_inside and any(volumes.uses(pod, volume) for pod in group.pods)
            ):
                return True
        return False

    def check(self, *, is_up: bool) -> None:
        """Raise DrainError if the removal would delete a protected pod, or could never finish."""
        name, options = self._name, self._options
        if is_up:
            reasons = drainrules.refusals(self._drain.pods(), options)
        else:
            reasons = drainrules.refusals_while_down(self._stored, name, options)
        if problem := drainrules.explained(name, reasons):
            raise DrainError(f"{problem}. The worker was not changed")
        if is_up and (obstacle := next(self._obstacles(), "")):
            raise DrainError(f"{name}: {obstacle}. The worker was not changed")

    def _obstacles(self) -> Iterator[str]:
        """Yield the reasons why the drain could never finish."""
        down: list[Object] = []
        budgets = [] if self._options.disable_eviction else objects.below(self._stored, objects.BUDGETS)
        for group in self._groups:
            ready = list(filter(workloads.is_ready, group.running_on(self._name)))
            if group.lacks_space:
                yield f"{group.volumes[0].title}: {group.problem}"
            for pod in ready if group.problem else ():
                if self._needs_replacement(pod):
                    yield f"pod {o.key(pod)} could not be replaced, because it fits on no other worker"
            for budget in budgets:
                covered = [o.key(pod) for pod in (*down, *ready) if drainrules.covers(budget, pod)]
                status = o.status(budget)
                allowed = status.get("expectedPods", 0) - status.get("desiredHealthy", 0)
                # If only one pod is affected, try anyway: an operator may react to the cordon and change the
                # budget.
                if status.get("observedGeneration") and len(covered) > max(allowed, 1):
                    yield (
                        f"{', '.join(covered)} would be down at the same time, which violates the "
                        f"disruption budget {o.key(budget)}"
                    )
            down += filter(workloads.is_ready, self._lost_pods(group))

    def _needs_replacement(self, pod: Object) -> bool:
        """Return True if the removal requires a replacement for the pod: a replica with no local volume."""
        tied = {volume.claim for volume in self._inventory.volumes if volume.host == self._name}
        is_replica = workloads.of(pod).kind in ("Deployment", "ReplicaSet")
        return is_replica and tied.isdisjoint(volumes.claims_of(pod))

    # -- the moves ----------------------------------------------------------------------------------------

    def run(self) -> None:
        """Cordon the worker, which must be up, and carry out the plan."""
        self.check(is_up=True)
        node = self._stored.get(objects.NODES + self._name, {})
        mark = self._cluster.state.host(self._name) / CORDONED
        is_our_cordon = mark.exists() or not o.spec(node).get("unschedulable")
        if is_our_cordon and mark.parent.is_dir():  # a separate machine has no local folder
            mark.touch()
        try:
            self._drain.cordon()
            self._drain.check()
            for group in self._groups:
                self._move(group)
            self._drain.evict_others()
        except (DrainError, OSError, Unreachable, APIError) as error:
            outcome = f"and remains cordoned until you run `{kubectl('uncordon', self._name)}`"
            with contextlib.suppress(Unreachable, APIError, OSError):
                if is_our_cordon:  # the evicted pods can then return to their volumes
                    drain.uncordon(self._api, self._name)
                    outcome = "and is schedulable again"
                    mark.unlink(missing_ok=True)
            raise DrainError(f"{error}. The worker was not removed, {outcome}") from None

    def _move(self, group: Group) -> None:
        tie(self._api, group, self._name)
        pods, handover = group.running_on(self._name), self._cluster.handover
        for pod in pods:
            self._drain.evict(pod)
        if group.moves and not handover.move(self._api, group.moves, lambda: self._vacate(group)):
            self._cluster.say(
                f"{group.volumes[0].title}: still in use, so it will be moved after the worker has stopped"
            )
            self._delayed += workloads.ready_counts(pods)
        for pod in pods:
            has_moved = pod not in self._lost_pods(group) and self._await_replacement(pod)
            self._cluster.say(f"{o.key(pod)} " + ("has moved" if has_moved else "is evicted"))

    def _vacate(self, group: Group) -> bool:
        """Evict all pods that use the group's volumes, and return True once the volumes are unused.

        A pod that tolerates the cordon may have come back since the first eviction.
        """
        users = [pod for pod in self._drain.pods() if any(volumes.uses(pod, v) for v in group.volumes)]
        if not all(map(workloads.is_evictable, users)):
            return False
        self._drain.check()
        for pod in users:
            self._drain.evict(pod)
        # A pod without a grace period disappears from the API while its containers are still running.
        paths = [places.path_of(PurePosixPath(move.folder)) for move in group.moves if move.folder]
        state = self._cluster.state
        if not drain.wait(lambda: not mounted.is_in_use(state, self._name, paths), self._timeout):
            return False
        return not any(volumes.uses(pod, v) for pod in self._drain.pods() for v in group.volumes)

    def _await_replacement(self, pod: Object) -> bool:
        """Wait until the pod's workload has as many ready pods as before. Returns False if it never does."""
        workload = workloads.of(pod)
        count = self._ready[workload] - self._lost[workload]
        if not workloads.is_ready(pod) or count <= 0 or self._delayed[workload]:
            return False
        expected = Expected({workload: count})

        def is_settled() -> bool:
            self._delayed[workload] = int(self._fits_later(workload))
            return bool(self._delayed[workload]) or not expected.shortfalls(self._api)

        if drain.wait(is_settled, self._timeout):
            return not self._delayed[workload]
        if self._needs_replacement(pod):
            raise DrainError(f"{self._name}: timed out waiting for a replacement for pod {o.key(pod)}")
        self._lost[workload] += 1
        return False

    def _fits_later(self, workload: Workload) -> bool:
        pods = self._api.get(f"/api/v1/namespaces/{workload.namespace}/pods")["items"]
        conditions = (o.condition(pod, "PodScheduled") or {} for pod in pods if workloads.of(pod) == workload)
        return any(FITS_LATER.search(condition.get("message", "")) for condition in conditions)
