"""The sizes of a Deployment's ReplicaSets: rolling update, recreate, and proportional scaling. Pure.

A rolling update moves between two limits, which are its invariants:

- All sets together never get more than `replicas + maxSurge` pods. This holds the new set back.
- No available pod is given up if fewer than `replicas - maxUnavailable` would remain. This keeps old pods.

Each new pod that becomes available lets an old one go, and that makes room for the next new one. If the new
pods never become available, the rollout stops by itself, and the old ones go on serving.

Upstream: `rolling.go`, `sync.go` and `util/deployment_util.go` in `pkg/controller/deployment`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from apimachinery import objects
from apimachinery.api import (
    Deployment,
    ReplicaSet,
)
from controllers.deployment import revisions


@dataclass(frozen=True, slots=True)
class Scale:
    """Scale ReplicaSet `name` from `before` to `size`.

    If both are equal, only its annotations are renewed.
    """

    name: str
    before: int
    size: int


@dataclass(frozen=True, slots=True)
class Bounds:
    """Limits of a rolling update in pods: maxSurge and maxUnavailable as absolute numbers."""

    surge: int
    unavailable: int


def is_rolling(deployment: Deployment) -> bool:
    """True for the strategy RollingUpdate, False for Recreate."""
    strategy = objects.spec(deployment).get("strategy") or {}
    return strategy.get("type", "RollingUpdate") == "RollingUpdate"


def bounds(deployment: Deployment) -> Bounds:
    """maxSurge, rounded up, and maxUnavailable, rounded down.

    Example: 25% of 10 replicas is 2.5, so there may be 3 pods more and 2 available pods fewer than 10.
    If both are zero, the update could not move, so one pod may be unavailable. With the strategy Recreate,
    both are zero. The API server sets the defaults of 25% (`apiserver/kinds/deployments.py`).
    """
    total = objects.replicas(deployment)
    if not is_rolling(deployment):
        return Bounds(0, 0)
    strategy = objects.spec(deployment).get("strategy") or {}
    rolling = strategy.get("rollingUpdate") or {}
    surge = objects.scaled_value(rolling.get("maxSurge", "25%"), total, round_up=True)
    unavailable = objects.scaled_value(rolling.get("maxUnavailable", "25%"), total, round_up=False)
    if surge == 0 and unavailable == 0:
        unavailable = 1
    return Bounds(surge, min(unavailable, total))


def maximum(deployment: Deployment) -> int:
    """The most pods that all ReplicaSets may have together."""
    return objects.replicas(deployment) + bounds(deployment).surge


def new_size(deployment: Deployment, new: ReplicaSet | None, all_sets: Sequence[ReplicaSet]) -> int:
    """The size that the new ReplicaSet may have now, given all the others.

    Example: 10 replicas with maxSurge 3 allow 13 pods. Beside 10 old pods the new ReplicaSet starts with 3.
    """
    wanted = objects.replicas(deployment)
    current = objects.replicas(new) if new else 0
    if not is_rolling(deployment):
        return wanted
    capacity = maximum(deployment) - _sum_of_sizes(all_sets)
    if capacity <= 0:
        return current
    return current + min(capacity, wanted - current)


def compute_rolling(deployment: Deployment, new: ReplicaSet, old: Sequence[ReplicaSet]) -> list[Scale]:
    """The next step of a rolling update; empty when it has to wait for pods, or is done.

    Either the new ReplicaSet grows or old ones shrink. Each sync takes one such step, based
    on the observed state.
    """
    wanted = objects.replicas(deployment)
    current = objects.replicas(new)
    size = wanted if current > wanted else new_size(deployment, new, [new, *old])
    if size != current:
        return [Scale(objects.name(new), current, size)]
    return _shrink_old_sets(deployment, new, old)


def _shrink_old_sets(deployment: Deployment, new: ReplicaSet, old: Sequence[ReplicaSet]) -> list[Scale]:
    """Scale old ReplicaSets down as far as availability allows.

    Example: 10 replicas with maxUnavailable 2 and maxSurge 3 need 8 available pods. At first there are 10 old
    pods and 3 new ones that are not available yet. So 13 - 8 - 3 = 2 old pods may go.
    """
    minimum_available = objects.replicas(deployment) - bounds(deployment).unavailable
    new_unavailable = objects.replicas(new) - _available_pods(new)
    budget = _sum_of_sizes([new, *old]) - minimum_available - new_unavailable
    if budget <= 0:
        return []
    sizes = {objects.name(replica_set): objects.replicas(replica_set) for replica_set in old}
    oldest_first = sorted(old, key=revisions.creation_order)
    scalings: list[Scale] = []

    def remove_pods(replica_set: ReplicaSet, at_most: int) -> int:
        """Plan to shrink the set. Returns the number of pods that it loses."""
        name = objects.name(replica_set)
        removed = min(at_most, sizes[name])
        if removed <= 0:
            return 0
        scalings.append(Scale(name, sizes[name], sizes[name] - removed))
        sizes[name] -= removed
        return removed

    # Unavailable pods go first. They serve nothing, and would block the rollout that is to repair them.
    for replica_set in oldest_first:
        unavailable = objects.replicas(replica_set) - _available_pods(replica_set)
        budget -= remove_pods(replica_set, min(budget, unavailable))
    spare = sum(_available_pods(replica_set) for replica_set in [new, *old]) - minimum_available
    for replica_set in oldest_first:
        spare -= remove_pods(replica_set, spare)
    return scalings


def scale_to_zero(sets: Iterable[ReplicaSet]) -> list[Scale]:
    return [
        Scale(objects.name(replica_set), objects.replicas(replica_set), 0)
        for replica_set in sets
        if objects.replicas(replica_set) > 0
    ]


def is_scaling_event(deployment: Deployment, all_sets: Iterable[ReplicaSet]) -> bool:
    """True if `spec.replicas` changed since an active ReplicaSet was last scaled."""
    for replica_set in all_sets:
        desired = objects.annotations_of(replica_set).get(revisions.DESIRED)
        if objects.replicas(replica_set) == 0 or desired is None:
            continue  # nobody renews the annotation of an empty set, and an adopted one may have none
        if desired != str(objects.replicas(deployment)):
            return True
    return False


def compute_scaling(deployment: Deployment, new: ReplicaSet | None, old: Sequence[ReplicaSet]) -> list[Scale]:
    """Scale to a changed `spec.replicas` without advancing the rollout.

    A paused Deployment does only this.
    """
    active = [replica_set for replica_set in new_and_old(new, old) if objects.replicas(replica_set) > 0]
    only = _find_active_or_latest(new, old, active)
    if only is not None:
        return [Scale(objects.name(only), objects.replicas(only), objects.replicas(deployment))]
    if new is not None and _is_saturated(deployment, new):
        return scale_to_zero(old)
    if active and is_rolling(deployment):
        return _scale_proportionally(deployment, active)
    return []


def _find_active_or_latest(
    new: ReplicaSet | None, old: Sequence[ReplicaSet], active: Sequence[ReplicaSet]
) -> ReplicaSet | None:
    """The one set that takes all replicas; None in the middle of a rollout, when several have pods."""
    if len(active) == 1:
        return active[0]
    if active:
        return None
    return new or max(old, key=revisions.creation_order, default=None)


def _is_saturated(deployment: Deployment, new: ReplicaSet) -> bool:
    """True if the new set alone has all wanted pods available, so that no old one is needed."""
    desired = objects.annotations_of(new).get(revisions.DESIRED)
    wanted = objects.replicas(deployment)
    return objects.replicas(new) == wanted and desired == str(wanted) and _available_pods(new) == wanted


def _scale_proportionally(deployment: Deployment, active: Sequence[ReplicaSet]) -> list[Scale]:
    """Spread the difference over all active ReplicaSets in proportion to their size.

    Example: a Deployment with maxSurge 25% is scaled from 10 to 20 replicas in the middle of a rollout. It
    may now have 25 pods instead of 13, so ReplicaSets of 8 and 5 pods grow to 15 and 10. The largest one gets
    what rounding leaves.
    """
    allowed = maximum(deployment) if objects.replicas(deployment) > 0 else 0
    difference = allowed - _sum_of_sizes(active)
    # The largest set comes first. Of equal ones, the newer grows first and the older shrinks first.
    time_order = -1 if difference > 0 else 1
    ranked = sorted(
        active,
        key=lambda replica_set: (
            -objects.replicas(replica_set),
            time_order * objects.created_at(replica_set),
            objects.name(replica_set),
        ),
    )
    sizes: list[int] = []
    moved = 0
    for replica_set in ranked:
        share = _share_of_difference(deployment, replica_set, difference, moved)
        sizes.append(objects.replicas(replica_set) + share)
        moved += share
    sizes[0] = max(sizes[0] + difference - moved, 0)
    return [
        Scale(objects.name(replica_set), objects.replicas(replica_set), size)
        for replica_set, size in zip(ranked, sizes, strict=True)
    ]


def _share_of_difference(deployment: Deployment, replica_set: ReplicaSet, difference: int, moved: int) -> int:
    """The pods that this set gains or loses, but no more than earlier sets have left of the difference."""
    remaining = difference - moved
    if remaining == 0:
        return 0
    fraction = _proportional_change(deployment, replica_set)
    return min(fraction, remaining) if difference > 0 else max(fraction, remaining)


def _proportional_change(deployment: Deployment, replica_set: ReplicaSet) -> int:
    """The change that lets the set grow or shrink by the same factor as the Deployment's maximum."""
    size = objects.replicas(replica_set)
    if objects.replicas(deployment) == 0:
        return -size
    before = int(
        objects.annotations_of(replica_set).get(revisions.MAXIMUM)
        or objects.status(deployment).get("replicas")
        or 0
    )
    if before == 0:
        return 0
    exact_size = size * maximum(deployment) / before
    return int(exact_size + 0.5) - size  # Go rounds a half up, and Python's `round` to the even number


def new_and_old(new: ReplicaSet | None, old: Sequence[ReplicaSet]) -> list[ReplicaSet]:
    return list(old) if new is None else [new, *old]


def _sum_of_sizes(sets: Iterable[ReplicaSet]) -> int:
    return sum(objects.replicas(replica_set) for replica_set in sets)


def _available_pods(replica_set: ReplicaSet) -> int:
    return objects.status(replica_set).get("availableReplicas") or 0
