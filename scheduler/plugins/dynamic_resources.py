"""DynamicResources: a pod goes only where all its ResourceClaims can have devices (`scheduler.devices`).

    PreEnqueue    the claims have been made from their templates
    PreFilter     they and their classes exist
    Filter        the node reaches the devices of allocated claims, and has free ones for the others
    PostFilter    an unused allocation that ties the pod to the wrong nodes is given up
    Score         nodes with the preferred options of `firstAvailable` come first
    Reserve       the chosen devices count as taken
    PreBind       each claim gets its allocation, and the pod as a consumer

Each step returns at once for a pod without claims. Upstream: plugins/dynamicresources.
"""

from __future__ import annotations

from dataclasses import dataclass, field

import numpy as np

from apimachinery import errors, objects, resourceclaims
from apimachinery.api import NodeSelector, ResourceClaim
from apimachinery.resourceclaims import FINALIZER, UnusableClaim, consumer_uids
from kubeclient.resources import RESOURCECLAIMS
from scheduler.columns import Columns, Rows
from scheduler.constraints import compile_node_selector
from scheduler.devices.allocator import FILTER_TIMEOUT, AllocationError, Budget, Choice, DoesNotFit, Search
from scheduler.devices.inventory import Reservation, Slice, allocation_of
from scheduler.devices.requests import claims_of_pod, open_requests
from scheduler.devices.results import allocation_after, preference_points
from scheduler.framework import (
    ClusterEvent,
    Failures,
    FilterResult,
    Handle,
    Nominated,
    Outcome,
    PluginError,
    Profile,
    Refusal,
    Rng,
    Scores,
)
from scheduler.labelcolumn import Mask
from scheduler.plugins import matching
from scheduler.podinfo import PodInfo

OUT_OF_REACH = "resourceclaim not available on the node"
_WRITE_ATTEMPTS = 5  # pods that share a claim write it at the same time


@dataclass(frozen=True, slots=True)
class _Fit:
    """The devices for a pod on one node, or the reason why there are none."""

    choices: list[Choice] = field(default_factory=list)
    refusal: str = ""
    is_error: bool = False


class _Demand:
    """What one pod needs, to be compared with many nodes. The constructor raises UnusableClaim."""

    def __init__(self, pod: PodInfo, nodes: Columns, timeout: float) -> None:
        self.claims = claims_of_pod(pod, nodes.devices)
        self.requests = open_requests(self.claims, nodes.devices)
        self._nodes = nodes
        self._budget = Budget(timeout)

    def fit_on(self, rows: Rows) -> list[_Fit]:
        """The result for each of the rows."""
        nodes = self._nodes
        in_reach = nodes.live[rows].copy()
        for claim in self.claims:
            in_reach &= _reaches_allocation(claim, nodes, rows)
        # Nodes with the same slices share one search. Often most nodes have none.
        by_slices: dict[tuple[Slice, ...], _Fit] = {}
        fits = []
        for position, slices in enumerate(self._slices_in_reach(rows)):
            if slices not in by_slices:
                by_slices[slices] = self._search(slices)
            fit = by_slices[slices]
            if not fit.refusal and not in_reach[position]:
                fit = _Fit(refusal=OUT_OF_REACH)
            fits.append(fit)
        return fits

    def _slices_in_reach(self, rows: Rows) -> list[tuple[Slice, ...]]:
        """For each row, the node's own slices and those of the network that select it."""
        nodes = self._nodes
        row_numbers = np.arange(nodes.top)[rows].tolist()
        reached = [list(nodes.devices.slices_of_node(nodes.names[row])) for row in row_numbers]
        for member in nodes.devices.slices_of_node(""):
            selected = _select_nodes(member.spec.get("nodeSelector"), nodes, rows)
            for position in np.flatnonzero(selected):
                reached[position].append(member)
        return [tuple(slices) for slices in reached]

    def _search(self, slices: tuple[Slice, ...]) -> _Fit:
        try:
            return _Fit(Search(slices, self._nodes.devices.taken, self._budget).run(self.requests))
        except DoesNotFit as refusal:
            return _Fit(refusal=str(refusal))
        except AllocationError as error:
            return _Fit(refusal=str(error), is_error=True)


def _select_nodes(selector: NodeSelector | None, nodes: Columns, rows: Rows) -> Mask:
    terms = compile_node_selector(selector)
    return nodes.live[rows] if terms is None else matching.any_term(terms, nodes, rows)


def _reaches_allocation(claim: ResourceClaim, nodes: Columns, rows: Rows) -> Mask:
    """The nodes that can use the devices which the claim has already. All, if it has none."""
    allocation = allocation_of(claim) or {}
    return _select_nodes(allocation.get("nodeSelector"), nodes, rows)


def _end_blocking_reservation(pod: PodInfo, nodes: Columns, failures: Failures) -> ResourceClaim | None:
    """A claim without the reservation that a failed binding of this pod has left, if others wait for that.

    Otherwise a deleted claim would stay, and two pods could keep each other from giving up an allocation.
    """
    for reference in pod.devices:
        claim = nodes.devices.claims.get(f"{pod.namespace}/{reference.claim_name}")
        if claim is None or pod.uid not in consumer_uids(claim):
            continue
        if objects.is_terminating(claim) or OUT_OF_REACH in failures.counts:
            others = [consumer for consumer in claim["status"]["reservedFor"] if consumer["uid"] != pod.uid]
            return {**claim, "status": {**claim["status"], "reservedFor": others}}
    return None


def _refuse_extended_resources(nodes: Columns, failures: Failures) -> str:
    """A message if the pod lacks a resource that kube-scheduler would take from a class (KEP-5004)."""
    for name, device_class in nodes.devices.classes.items():
        implicit = f"deviceclass.resource.kubernetes.io/{name}"
        for resource in (objects.spec(device_class).get("extendedResourceName"), implicit):
            if resource and f"Insufficient {resource}" in failures.counts:
                feature = "extendedResourceName (DRAExtendedResource)"
                return f"device class {name} needs a claim: this scheduler does not support {feature}"
    return ""


class DynamicResources:
    name = "DynamicResources"
    events = ClusterEvent.DEVICES | ClusterEvent.NODE_ADDED | ClusterEvent.NODE_LABELS
    local_filter = False  # claims are not in the pod's signature, and slices change without their node
    local_score = False

    def __init__(self, filter_timeout: float = FILTER_TIMEOUT) -> None:
        self._filter_timeout = filter_timeout

    def pre_enqueue(self, pod: PodInfo) -> str | None:
        try:
            for reference in pod.devices:
                resourceclaims.require_name(pod.source, reference)
        except UnusableClaim as problem:
            return str(problem)
        return None

    def pre_filter(self, pod: PodInfo, nodes: Columns) -> Refusal | None:
        if not pod.devices:
            return None
        try:
            _Demand(pod, nodes, self._filter_timeout)
        except UnusableClaim as problem:
            return Refusal(self.name, str(problem))
        return None

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if not pod.devices:
            return None
        try:
            fits = _Demand(pod, nodes, self._filter_timeout).fit_on(rows)
        except UnusableClaim as problem:  # preemption also asks about pods that a PreFilter has refused
            fits = [_Fit(refusal=str(problem))] * len(nodes.live[rows])
        numbers = {
            refusal: number for number, refusal in enumerate(dict.fromkeys(fit.refusal for fit in fits))
        }
        return FilterResult(
            passes=np.array([not fit.refusal for fit in fits], dtype=np.bool_),
            reasons=lambda position: (fits[position].refusal,),
            final=True,  # as upstream, no pod is preempted for its devices
            kinds=lambda positions: np.array([numbers[fits[position].refusal] for position in positions]),
            errors=[position for position, fit in enumerate(fits) if fit.is_error],
        )

    def post_filter(
        self,
        profile: Profile,
        pod: PodInfo,
        nodes: Columns,
        failures: Failures,
        nominated: Nominated,
        rng: Rng,
    ) -> Outcome:
        if not pod.devices:
            return Outcome(_refuse_extended_resources(nodes, failures))
        released = _end_blocking_reservation(pod, nodes, failures)
        if failures.refusal:
            return Outcome("no new claims to deallocate", changed_claim=released)
        if OUT_OF_REACH in failures.counts:
            for claim in claims_of_pod(pod, nodes.devices):
                is_unused = consumer_uids(claim) <= {pod.uid} and not nodes.devices.is_in_a_binding(claim)
                if is_unused and not _reaches_allocation(claim, nodes, nodes.live_rows()).all():
                    emptied: ResourceClaim = {**claim, "status": {}}
                    return Outcome("deallocation of ResourceClaim completed", changed_claim=emptied)
        message = _refuse_extended_resources(nodes, failures) or "still not schedulable"
        return Outcome(message, changed_claim=released)

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        if not pod.devices:
            return None
        demand = _Demand(pod, nodes, self._filter_timeout)
        if all(len(request) == 1 for request in demand.requests):
            return None
        points = [
            sum(preference_points(claim, allocation_after(claim, fit.choices)) for claim in demand.claims)
            for fit in demand.fit_on(rows)
        ]
        return matching.normalise(np.array(points, dtype=np.float64))

    def reserve(self, pod: PodInfo, node: str, nodes: Columns) -> str | None:
        if not pod.devices:
            return None
        # Nothing has changed since the filter, so the search finds the same devices again.
        demand = _Demand(pod, nodes, self._filter_timeout)
        (fit,) = demand.fit_on(np.array([nodes.row_of[node]]))
        if fit.refusal:
            return fit.refusal
        reservations = [Reservation(claim, allocation_after(claim, fit.choices)) for claim in demand.claims]
        nodes.devices.reserve(pod.uid, reservations)
        return None

    def unreserve(self, pod: PodInfo, node: str, nodes: Columns) -> None:
        """Claims that were written stay as they are. The pod's next attempt uses them, or gives them up."""
        nodes.devices.end_reservations(pod.uid)

    def pre_bind_pre_flight(self, pod: PodInfo, nodes: Columns) -> bool:
        return bool(pod.devices)

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        if not pod.devices:
            return
        inventory = handle.columns.devices
        for reservation in inventory.reservations[pod.uid]:
            inventory.note_written_claim(await _bind_claim(handle, pod, reservation))
        inventory.end_reservations(pod.uid)


async def _bind_claim(handle: Handle, pod: PodInfo, reservation: Reservation) -> ResourceClaim:
    """Write a reservation to its claim. After a conflict, go on with the newest version."""
    claim = reservation.claim
    for _ in range(_WRITE_ATTEMPTS):
        with errors.ignoring(errors.is_conflict):
            return await _write_claim(handle, pod, claim, reservation)
        claim = await handle.get(RESOURCECLAIMS, objects.name(claim), pod.namespace)
        _check_decision_holds(claim, reservation.claim)
    raise PluginError(f"claim {objects.key(claim)} is changed by others all the time")


def _check_decision_holds(newest: ResourceClaim, decided_on: ResourceClaim) -> None:
    key = objects.key(newest)
    if objects.is_terminating(newest) or objects.uid(newest) != objects.uid(decided_on):
        raise PluginError(f"claim {key} got deleted in the meantime")
    if allocation_of(newest) != allocation_of(decided_on):
        change = "deallocated" if allocation_of(newest) is None else "allocated"
        raise PluginError(f"claim {key} got {change} elsewhere in the meantime")


async def _write_claim(
    handle: Handle, pod: PodInfo, claim: ResourceClaim, reservation: Reservation
) -> ResourceClaim:
    """Also write a claim that seems to be right already. Only a conflict shows that our copy is old."""
    if allocation_of(claim) is None and FINALIZER not in objects.finalizers(claim):
        # The finalizer comes first, so that an allocated claim cannot vanish while its devices are in use.
        metadata = claim["metadata"].copy()
        metadata["finalizers"] = [*objects.finalizers(claim), FINALIZER]
        claim = await handle.update(RESOURCECLAIMS, {**claim, "metadata": metadata})
    status = objects.status(claim).copy()
    status["allocation"] = reservation.allocation
    if pod.uid not in consumer_uids(claim):
        earlier = status.get("reservedFor") or []
        status["reservedFor"] = [*earlier, {"resource": "pods", "name": pod.name, "uid": pod.uid}]
    written: ResourceClaim = await handle.update(
        RESOURCECLAIMS, {**claim, "status": status}, subresource="status"
    )
    return written
