"""NodeResourcesFit: a node must have room for the pod's requests, and its score says how full it would be.

Only requests count, never limits or what pods really use. A request is a promise, so an idle node can be
full. Free room is the node's `status.allocatable`, less the requests of the pods that are bound or assumed.

An extended resource that a node lacks altogether is left to DynamicResources if a DeviceClass provides it.

Invariant: the scheduler never raises the sum of a node's requests above what is allocatable.

The arithmetic rounds where Go's integers do, so that the same nodes tie as in kube-scheduler.
Upstream: framework/plugins/noderesources.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable
from dataclasses import dataclass

import numpy as np

from scheduler.columns import SCORING_CPU, SCORING_MEMORY, Columns, Ints, Rows
from scheduler.framework import MAX_SCORE, ClusterEvent, FilterResult, Scores, common_signature
from scheduler.labelcolumn import Mask
from scheduler.plugins.node_devices import amounts_for_scoring
from scheduler.podinfo import CPU, EPHEMERAL, MAX_AMOUNT, MEMORY, PODS, PodInfo

_NATIVE = frozenset((CPU, MEMORY, EPHEMERAL, PODS))
_UNLIMITED = 2 * MAX_AMOUNT  # room for any request, beside any sum of others
_SHAPE_SCALE = 10  # the points of a shape have scores up to 10, and a plugin's go up to 100

# It scores one resource on many nodes, from their allocatable amounts and their requests including the pod's.
Strategy = Callable[[Ints, Ints], Ints]


def is_scalar(resource: str) -> bool:
    """True for extended resources and huge pages, which many nodes do not have."""
    return resource not in _NATIVE


def may_come_from_classes(resources: Iterable[str]) -> bool:
    """True if a score may count devices, which change without their node. It cannot be cached then."""
    return any("/" in resource for resource in resources)


# -- the strategies of NodeResourcesFitArgs ------------------------------------------------------------------


def _percent_of(amount: Ints, allocatable: Ints) -> Ints:
    """The share in whole percent. The divisor is at least 1, for nodes that lack the resource."""
    percent: Ints = amount * MAX_SCORE // np.maximum(allocatable, 1)
    return percent


def least_allocated(allocatable: Ints, requested: Ints) -> Ints:
    """The share that stays free. This default spreads pods, and leaves each some room to burst."""
    free = np.maximum(allocatable - requested, 0)
    return _percent_of(free, allocatable)


def most_allocated(allocatable: Ints, requested: Ints) -> Ints:
    """The share that is taken. It packs pods tightly, so that an autoscaler can remove empty nodes."""
    taken = np.minimum(requested, allocatable)
    return _percent_of(taken, allocatable)


@dataclass(frozen=True, slots=True)
class RequestedToCapacityRatio:
    """The administrator's own curve: straight lines between points, and level outside of them."""

    shape: tuple[tuple[int, int], ...]  # utilisation from 0 to 100, ascending, and its score from 0 to 10

    def __call__(self, allocatable: Ints, requested: Ints) -> Ints:
        """Read each node's score from the curve."""
        utilisation = _percent_of(requested, allocatable)
        utilisation[requested > allocatable] = MAX_SCORE
        _, first_score = self.shape[0]
        scores: Ints = np.full_like(utilisation, first_score * _SHAPE_SCALE)
        # Each line adds the part of its rise that a node has passed.
        for (left, left_score), (right, right_score) in itertools.pairwise(self.shape):
            passed = np.clip(utilisation, left, right) - left
            rise = (right_score - left_score) * _SHAPE_SCALE
            # Go's division rounds towards zero. On a falling line, `//` would give one less.
            scores += np.trunc(rise * passed / (right - left)).astype(np.int64)
        return scores


# -- the plugin ----------------------------------------------------------------------------------------------


class _Comparison:
    """The pod's requests, compared with the room on some nodes. A *position* counts within those nodes."""

    def __init__(self, requests: dict[str, int], nodes: Columns, rows: Rows) -> None:
        self._requests = requests
        self._allocatable: dict[str, Ints] = {}
        self._has_room: dict[str, Mask] = {}
        for resource, request in requests.items():
            index = nodes.resource_row(resource)
            allocatable = nodes.allocatable[index][rows]
            if resource in nodes.devices.classes_by_resource:
                allocatable = np.where(allocatable == 0, _UNLIMITED, allocatable)
            free = allocatable - nodes.requested[index][rows]
            self._allocatable[resource] = allocatable
            self._has_room[resource] = free >= request

    def has_room_for_all(self) -> Mask:
        """The nodes that lack no resource."""
        passes, *other_masks = self._has_room.values()
        for has_room in other_masks:
            passes = passes & has_room
        return passes

    def reasons(self, position: int) -> list[str]:
        """One reason for each resource that this node lacks."""
        lacking = [resource for resource, has_room in self._has_room.items() if not has_room[position]]
        return ["Too many pods" if resource == PODS else f"Insufficient {resource}" for resource in lacking]

    def is_unresolvable(self, position: int) -> bool:
        """True if the node would be too small even if it were empty. Preemption then skips it."""
        for resource, request in self._requests.items():
            if resource != PODS and request > self._allocatable[resource][position]:
                return True
        return False

    def kinds_of_failure(self, positions: Rows) -> Ints:
        """Number the nodes by the way in which they fail.

        Nodes with equal numbers get the same results from the two methods above.

        A resource has one of three states: it has room (0), is taken (1), or is too small anyway (2). These
        are the digits of the number, in base 3. With pods 0, cpu 2 and memory 1, it is 0 * 9 + 2 * 3 + 1.
        """
        kinds = np.zeros_like(self._allocatable[PODS][positions])
        for resource, request in self._requests.items():
            digits = np.where(self._has_room[resource][positions], 0, 1)
            digits[self._allocatable[resource][positions] < request] = 2
            kinds = kinds * 3 + digits
        return kinds


class ResourcesFit:
    """A Filter and a Score plugin."""

    name = "NodeResourcesFit"
    events = (
        ClusterEvent.NODE_ADDED
        | ClusterEvent.NODE_ALLOCATABLE
        | ClusterEvent.POD_REMOVED
        | ClusterEvent.DEVICE_CLASSES
    )
    local_filter = True
    sign_pod = common_signature

    def __init__(
        self,
        strategy: Strategy = least_allocated,
        resources: tuple[tuple[str, int], ...] = ((CPU, 1), (MEMORY, 1)),
        ignored: frozenset[str] = frozenset(),
        ignored_groups: frozenset[str] = frozenset(),
    ) -> None:
        """Configure the plugin.

        `resources` are scored, each with its weight. The filter skips the ignored ones.
        """
        self._strategy = strategy
        self._scored_resources = resources
        self.local_score = not may_come_from_classes(name for name, _ in resources)
        self._ignored = ignored
        self._ignored_groups = ignored_groups

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        """Refuse the nodes that lack room for any of the pod's requests."""
        requests = {PODS: 1}  # a node also limits the number of its pods
        for resource, request in pod.requests.items():
            if request == 0:
                continue  # that fits even on a node that is overcommitted
            if not self._is_ignored(resource):
                requests[resource] = request
        comparison = _Comparison(requests, nodes, rows)
        return FilterResult(
            comparison.has_room_for_all(),
            comparison.reasons,
            final=comparison.is_unresolvable,
            kinds=comparison.kinds_of_failure,
        )

    def _is_ignored(self, resource: str) -> bool:
        """True if the configuration leaves this resource to some other component."""
        if not is_scalar(resource):
            return False
        group, _, _ = resource.partition("/")
        return resource in self._ignored or group in self._ignored_groups

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        """For each node, the weighted mean of the strategy's scores for its resources."""
        # Upstream's mean for a curve differs in two ways: it leaves out scores of 0, and rounds to nearest.
        follows_curve = isinstance(self._strategy, RequestedToCapacityRatio)
        row_count = nodes.live[rows].size
        weighted_sum = np.zeros(row_count, dtype=np.int64)
        weight_sum = np.zeros(row_count, dtype=np.int64)
        for resource, weight in self._scored_resources:
            if is_scalar(resource) and not pod.requests.get(resource):
                continue  # free GPUs must not attract a pod that needs none
            allocatable, requested = _amounts_with_pod(pod, nodes, rows, resource)
            scores = self._strategy(allocatable, requested)
            # A resource that a node lacks must not lower its mean. Its weight is 0 there.
            weights = np.sign(allocatable) * weight
            if follows_curve:
                weights[scores == 0] = 0
            weighted_sum += scores * weights
            weight_sum += weights
        mean = weighted_sum / np.maximum(weight_sum, 1)
        if follows_curve:
            mean += 0.5
        rounded: Scores = np.floor(mean)
        return rounded


def _amounts_with_pod(pod: PodInfo, nodes: Columns, rows: Rows, resource: str) -> tuple[Ints, Ints]:
    """What each node has of a resource, and the sum of its requests if the pod went there.

    A container without a request for cpu or memory counts with a default. Otherwise such pods would never
    change a score, and all would go to the same node.
    """
    if resource == CPU:
        column, added = nodes.scoring[SCORING_CPU], pod.incoming_cpu
    elif resource == MEMORY:
        column, added = nodes.scoring[SCORING_MEMORY], pod.incoming_memory
    else:
        allocatable, requested = amounts_for_scoring(nodes, rows, resource)
        return allocatable, requested + pod.requests.get(resource, 0)
    return nodes.allocatable[nodes.resource_row(resource)][rows], column[rows] + added
