"""The next step of a StatefulSet, and its status. Pure.

A plan has three stages:

1. Each wanted ordinal gets a pod, from the lowest upwards.
2. Pods of other ordinals are "condemned". They are deleted from the highest downwards.
3. A rolling update deletes outdated pods, from the highest down to the partition. Stage 1 of a later sync
   creates them again, with the new template.

With the policy OrderedReady, the first two stages handle one pod at a time, and a stage begins only when
those before it have nothing to wait for. So the members of a database join and leave one by one. It also
means that a pod which never becomes ready blocks the update that would repair it, until the user deletes
that pod. With Parallel, only the rolling update waits.

Invariant: a pod is created only if its ordinal has none, not even a terminating one. The old pod may still
run on a node that is cut off, and two pods with one identity could corrupt the data.

Upstream: `pkg/controller/statefulset/stateful_set_control.go`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from apimachinery import objects
from apimachinery.api import Pod, RollingUpdateStatefulSetStrategy, StatefulSet, StatefulSetStatus
from controllers import pods
from controllers.statefulset import claims, identity
from controllers.statefulset.claims import ClaimsByName

Replicas = Mapping[int, Pod | None]
"""Each wanted ordinal with its pod, in ascending order."""


@dataclass(frozen=True, slots=True)
class View:
    """All that one sync knows. The two revisions are names of ControllerRevisions."""

    stateful_set: StatefulSet
    owned: Sequence[Pod]
    current_revision: str  # the template from before the update
    update_revision: str  # the template in the spec
    claims: ClaimsByName
    now: float
    default_max_unavailable: int | None = None  # 1 with the gate MaxUnavailableStatefulSet

    @property
    def max_unavailable(self) -> int | None:
        """The number of pods that a rolling update may leave unavailable, if it counts them."""
        given = _rolling_update_of(self.stateful_set).get("maxUnavailable")
        if given is None:
            return self.default_max_unavailable
        allowed = objects.scaled_value(given, objects.replicas(self.stateful_set), round_up=False)
        return max(allowed, 1)  # with 0, the update could not move

    @property
    def min_ready_seconds(self) -> int:
        return objects.spec(self.stateful_set).get("minReadySeconds") or 0

    def is_available(self, pod: Pod | None) -> bool:
        """True if the pod is running, not terminating, and has been ready for minReadySeconds."""
        if pod is None or objects.is_terminating(pod):
            return False
        return pods.phase(pod) == "Running" and pods.is_available(pod, self.min_ready_seconds, self.now)

    def is_outdated(self, pod: Pod) -> bool:
        """True if an update has yet to delete the pod."""
        return identity.revision_of(pod) != self.update_revision and not objects.is_terminating(pod)

    def count_pods_of(self, revision: str) -> int:
        staying = [pod for pod in self.owned if not objects.is_terminating(pod)]
        return sum(identity.revision_of(pod) == revision for pod in staying)


@dataclass(frozen=True, slots=True)
class Plan:
    """The changes to the pods of a StatefulSet."""

    create: tuple[int, ...] = ()  # ordinals
    restart: tuple[Pod, ...] = ()  # finished pods, which are deleted to free their names
    delete: tuple[Pod, ...] = ()  # condemned or outdated pods whose turn it is
    claim_for: tuple[Pod, ...] = ()  # pending pods that lack a claim
    repair: tuple[Pod, ...] = ()  # pods whose labels and claims are checked
    condemned: tuple[Pod, ...] = ()  # all pods that the scale-down deletes, now or later


def compute_plan(view: View) -> Plan:
    """Go through the three stages, as far as the policy allows (`updateStatefulSet`)."""
    if objects.is_terminating(view.stateful_set):
        return Plan()
    replicas, condemned = _split_by_ordinal(view)
    is_ordered = _is_ordered(view.stateful_set)

    plan = _plan_replicas(view, replicas)
    if is_ordered and not all(view.is_available(pod) for pod in replicas.values()):
        return plan

    delete = _choose_condemned(view, condemned)
    waits_for_scale_down = is_ordered and bool(condemned)
    if not waits_for_scale_down and _strategy_of(view.stateful_set) != "OnDelete":
        outdated = _choose_outdated(view, replicas)
        delete += [pod for pod in outdated if pod not in plan.restart]
    return replace(plan, delete=tuple(delete), condemned=tuple(condemned))


def _split_by_ordinal(view: View) -> tuple[Replicas, list[Pod]]:
    """The replicas, and the condemned pods with the highest ordinal first."""
    wanted = identity.wanted_ordinals(view.stateful_set)
    by_ordinal = {identity.ordinal_of(pod): pod for pod in view.owned}
    replicas = {ordinal: by_ordinal.get(ordinal) for ordinal in wanted}
    condemned = [pod for ordinal, pod in by_ordinal.items() if ordinal >= 0 and ordinal not in wanted]
    condemned.sort(key=identity.ordinal_of, reverse=True)
    return replicas, condemned


def _plan_replicas(view: View, replicas: Replicas) -> Plan:
    """Stage 1: give each wanted ordinal a pod that can run (`processReplica`)."""
    is_ordered = _is_ordered(view.stateful_set)
    create: list[int] = []
    restart: list[Pod] = []
    claim_for: list[Pod] = []
    repair: list[Pod] = []
    for ordinal, pod in replicas.items():
        blocks_the_rest = is_ordered and not view.is_available(pod)
        if pod is None:
            if not claims.has_stale_claim(view.stateful_set, ordinal, None, view.claims):
                create.append(ordinal)
        elif pods.is_finished(pod):
            if not objects.is_terminating(pod):
                restart.append(pod)
        elif pods.phase(pod) == "Pending":
            # If someone has deleted one of its claims, the pod would stay pending for ever.
            if claims.find_missing(view.stateful_set, ordinal, view.claims):
                claim_for.append(pod)
            repair.append(pod)
        elif not blocks_the_rest:
            repair.append(pod)
        if blocks_the_rest:
            break
    return Plan(
        create=tuple(create), restart=tuple(restart), claim_for=tuple(claim_for), repair=tuple(repair)
    )


def _choose_condemned(view: View, condemned: Sequence[Pod]) -> list[Pod]:
    """Stage 2: the pods that a scale-down deletes now (`processCondemned`)."""
    if not _is_ordered(view.stateful_set):
        return [pod for pod in condemned if not objects.is_terminating(pod)]
    if not condemned:
        return []
    highest, *lower = condemned
    if objects.is_terminating(highest):
        return []
    # An unavailable pod may only be waiting for a lower one. If all those are fine, waiting will not help.
    if view.is_available(highest) or all(view.is_available(pod) for pod in lower):
        return [highest]
    return []


def _choose_outdated(view: View, replicas: Replicas) -> list[Pod]:
    """Stage 3: the pods that a rolling update deletes now.

    Example: with maxUnavailable 2 and one unavailable pod, one more may go.
    """
    partition = _rolling_update_of(view.stateful_set).get("partition") or 0
    lowest = identity.start_ordinal(view.stateful_set) + partition
    candidates = [pod for ordinal, pod in replicas.items() if ordinal >= lowest]
    candidates.reverse()

    if view.max_unavailable is None:
        return _choose_one_outdated(view, candidates)
    budget = max(view.max_unavailable - count_unavailable(view), 0)
    outdated = [pod for pod in candidates if pod is not None and view.is_outdated(pod)]
    # To replace an unavailable pod costs nothing, and the new template may be what repairs it.
    broken = [pod for pod in outdated if not view.is_available(pod)]
    working = [pod for pod in outdated if view.is_available(pod)]
    return broken + working[:budget]


def count_unavailable(view: View) -> int:
    """The number of wanted ordinals without an available pod."""
    wanted = identity.wanted_ordinals(view.stateful_set)
    available = {identity.ordinal_of(pod) for pod in view.owned if view.is_available(pod)}
    return len(wanted) - sum(ordinal in wanted for ordinal in available)


def _choose_one_outdated(view: View, highest_first: Sequence[Pod | None]) -> list[Pod]:
    for pod in highest_first:
        if pod is not None and view.is_outdated(pod):
            return [pod]
        if not view.is_available(pod):
            # The new template has yet to work here. So a broken one costs only one pod.
            break
    return []


def revision_for(view: View, ordinal: int) -> str:
    """The revision for a new pod. Below the partition, even a replacement gets the old template."""
    if _strategy_of(view.stateful_set) != "RollingUpdate":
        return view.update_revision
    if rolling_update := _rolling_update_of(view.stateful_set):
        partition = rolling_update.get("partition") or 0
    else:
        # The update moves downwards, so this many of the lowest ordinals have not had their turn.
        partition = view.count_pods_of(view.current_revision)
    if ordinal < identity.start_ordinal(view.stateful_set) + partition:
        return view.current_revision
    return view.update_revision


def compute_status(view: View, collisions: int | None) -> StatefulSetStatus:
    """The complete new status. It equals the stored one if nothing has changed."""
    ready = [pod for pod in view.owned if pods.phase(pod) == "Running" and pods.is_ready(pod)]
    available = [pod for pod in ready if pods.is_available(pod, view.min_ready_seconds, view.now)]
    updated = view.count_pods_of(view.update_revision)

    current_revision = view.current_revision
    all_updated_and_ready = updated == len(ready) == len(view.owned) == objects.replicas(view.stateful_set)
    if all_updated_and_ready:
        # The next update will start from here (`completeRollingUpdate`).
        current_revision = view.update_revision

    status: StatefulSetStatus = {
        "replicas": len(view.owned),
        "availableReplicas": len(available),
        "observedGeneration": objects.generation(view.stateful_set),
        "currentRevision": current_revision,
        "updateRevision": view.update_revision,
        "collisionCount": collisions or 0,
    }
    # The API server drops these when they are empty. With a 0 in it, our status would always look new.
    if ready:
        status["readyReplicas"] = len(ready)
    if current := view.count_pods_of(current_revision):
        status["currentReplicas"] = current
    if updated:
        status["updatedReplicas"] = updated
    if conditions := objects.status(view.stateful_set).get("conditions"):
        status["conditions"] = conditions
    return status


def _is_ordered(stateful_set: StatefulSet) -> bool:
    return objects.spec(stateful_set).get("podManagementPolicy") != "Parallel"


def _strategy_of(stateful_set: StatefulSet) -> str:
    strategy = objects.spec(stateful_set).get("updateStrategy") or {}
    return strategy.get("type") or "RollingUpdate"


def _rolling_update_of(stateful_set: StatefulSet) -> RollingUpdateStatefulSetStrategy:
    strategy = objects.spec(stateful_set).get("updateStrategy") or {}
    return strategy.get("rollingUpdate") or {}
