"""Follows a change of `spec.replicas` without advancing the rollout: proportional scaling. Pure.

Usually one ReplicaSet has all pods, and gets the new size. In the middle of a rollout several have pods, and
the new template may be broken. If it got all added pods, an autoscaler would add nothing that serves. So each
set grows or shrinks by the same factor.

The controller remembers nothing. Each set has annotations with the Deployment's replicas and maximum at the
time when the set was last scaled. They show that the user has scaled, and by which factor.

Upstream: `scale` and `isScalingEvent` in `pkg/controller/deployment/sync.go`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from apimachinery import objects
from apimachinery.api import Deployment, ReplicaSet
from controllers.deployment import revisions
from controllers.deployment.rollout import (
    Scale,
    available_pods,
    is_rolling,
    maximum,
    new_and_old,
    scale_to_zero,
    sum_of_sizes,
)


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
    return objects.replicas(new) == wanted and desired == str(wanted) and available_pods(new) == wanted


def _scale_proportionally(deployment: Deployment, active: Sequence[ReplicaSet]) -> list[Scale]:
    """Spread the difference over all active ReplicaSets in proportion to their size.

    Example: a Deployment with maxSurge 25% is scaled from 10 to 20 replicas in the middle of a rollout. It
    may now have 25 pods instead of 13, so ReplicaSets of 8 and 5 pods grow to 15 and 10. The largest one gets
    what rounding leaves.
    """
    allowed = maximum(deployment) if objects.replicas(deployment) > 0 else 0
    difference = allowed - sum_of_sizes(active)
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
