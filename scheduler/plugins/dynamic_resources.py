"""DynamicResources: a pod goes only where all its ResourceClaims can have devices (`scheduler.devices`).

    PreEnqueue    the claims have been made from their templates
    PreFilter     they and their classes exist
    Filter        the node reaches the devices of allocated claims, and has free ones for the others
    PostFilter    an unused allocation that ties the pod to the wrong nodes is given up
    Score         nodes with the preferred options of `firstAvailable` come first
    Reserve       the chosen devices count as taken
    PreBind       each claim gets its allocation, and the pod as a consumer

If a node lacks an extended resource that a DeviceClass provides, the pod gets a further claim there
(`devices/generated.py`). PreBind creates it. If the binding then fails, the next attempt deletes it.

Each step returns at once for a pod that needs no devices. Upstream: plugins/dynamicresources.
"""

from __future__ import annotations

from dataclasses import dataclass, field

import numpy as np

from apimachinery import errors, extendedresources, objects, resourceclaims
from apimachinery.api import ResourceClaim
from apimachinery.resourceclaims import FINALIZER, UnusableClaim, consumer_uids
from kubeclient.resources import RESOURCECLAIMS
from scheduler.columns import Columns, Rows
from scheduler.devices.allocator import FILTER_TIMEOUT, AllocationError, Budget, Choice, DoesNotFit, Search
from scheduler.devices.generated import Generated, for_creation, generate_claim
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
from scheduler.plugins.node_devices import select_nodes, slices_in_reach
from scheduler.podinfo import PodInfo

OUT_OF_REACH = "resourceclaim not available on the node"
_NO_GENERATED_CLAIM = "node(s) would not use the claim in the pod's extendedResourceClaimStatus"
_WRITE_ATTEMPTS = 5  # pods that share a claim write it at the same time
_LONGEST_ECHO = 120.0  # seconds for the watch to show a claim that we have created


@dataclass(frozen=True, slots=True)
class _Fit:
    """The devices for a pod on one node, or the reason why there are none."""

    choices: list[Choice] = field(default_factory=list)
    generated: Generated | None = None
    refusal: str = ""
    is_error: bool = False


def _provided_resources(pod: PodInfo, nodes: Columns) -> list[str]:
    """The pod's extended resources that a class provides."""
    provided = nodes.devices.classes_by_resource
    return [name for name, amount in pod.requests.items() if amount and name in provided] if provided else []


def _may_need_devices(pod: PodInfo, nodes: Columns) -> bool:
    return bool(pod.devices or _provided_resources(pod, nodes))


class _Demand:
    """What one pod needs, to be compared with many nodes. The constructor raises UnusableClaim."""

    def __init__(self, pod: PodInfo, nodes: Columns, timeout: float) -> None:
        if pod.key not in nodes.pods and nodes.devices.leftover_claim(pod.uid) is not None:
            raise UnusableClaim("cannot schedule extended resource claim")
        self.claims = claims_of_pod(pod, nodes.devices)
        self.requests = open_requests(self.claims, nodes.devices)
        self._pod = pod
        self._nodes = nodes
        self._budget = Budget(timeout)
        self._generated: dict[tuple[str, ...], Generated] = {}  # by the resources that a node lacks

    def fit_on(self, rows: Rows) -> list[_Fit]:
        """The result for each of the rows."""
        nodes = self._nodes
        in_reach = nodes.live[rows].copy()
        for claim in self.claims:
            in_reach &= _reaches_allocation(claim, nodes, rows)
        # Nodes with the same slices and resources share one search. Often most nodes have none.
        searched: dict[tuple[tuple[Slice, ...], tuple[str, ...]], _Fit] = {}
        fits = []
        for position, case in enumerate(zip(slices_in_reach(nodes, rows), self._lacking(rows), strict=True)):
            if case not in searched:
                searched[case] = self._search(*case)
            fit = searched[case]
            if not fit.refusal and not in_reach[position]:
                fit = _Fit(refusal=OUT_OF_REACH)
            fits.append(fit)
        return fits

    def _lacking(self, rows: Rows) -> list[tuple[str, ...]]:
        """For each row, the resources that must come from classes, because no device plugin offers them."""
        nodes = self._nodes
        lacking: list[tuple[str, ...]] = [()] * len(nodes.live[rows])
        for resource in _provided_resources(self._pod, nodes):
            index = nodes.resource_row(resource)
            for position in np.flatnonzero(nodes.allocatable[index][rows] == 0).tolist():
                lacking[position] += (resource,)
        return lacking

    def _search(self, slices: tuple[Slice, ...], lacking: tuple[str, ...]) -> _Fit:
        inventory = self._nodes.devices
        generated, requests = None, self.requests
        if lacking:
            if lacking not in self._generated:
                classes = {name: objects.name(inventory.classes_by_resource[name]) for name in lacking}
                self._generated[lacking] = generate_claim(self._pod, classes)
            generated = self._generated[lacking]
            requests = [*requests, *open_requests([generated.claim], inventory)]
        elif extendedresources.claim_name(self._pod.source):
            # A failed binding has left that status. It cannot be removed, and the kubelet would wait forever.
            return _Fit(refusal=_NO_GENERATED_CLAIM)
        try:
            return _Fit(Search(slices, inventory.taken, self._budget).run(requests), generated)
        except DoesNotFit as refusal:
            return _Fit(refusal=str(refusal))
        except AllocationError as error:
            return _Fit(refusal=str(error), is_error=True)


def _reaches_allocation(claim: ResourceClaim, nodes: Columns, rows: Rows) -> Mask:
    """The nodes that can use the devices which the claim has already. All, if it has none."""
    allocation = allocation_of(claim) or {}
    return select_nodes(allocation.get("nodeSelector"), nodes, rows)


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


class DynamicResources:
    name = "DynamicResources"
    events = (
        ClusterEvent.DEVICES
        | ClusterEvent.NODE_ADDED
        | ClusterEvent.NODE_LABELS
        | ClusterEvent.NODE_ALLOCATABLE
    )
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
        if not _may_need_devices(pod, nodes):
            return None
        try:
            _Demand(pod, nodes, self._filter_timeout)
        except UnusableClaim as problem:
            return Refusal(self.name, str(problem))
        return None

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if not _may_need_devices(pod, nodes):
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
        if leftover := nodes.devices.leftover_claim(pod.uid):
            return Outcome("deletion of ResourceClaim completed", leftover_claim=leftover)
        released = _end_blocking_reservation(pod, nodes, failures)
        if OUT_OF_REACH in failures.counts:
            for claim in claims_of_pod(pod, nodes.devices):
                is_unused = consumer_uids(claim) <= {pod.uid} and not nodes.devices.is_in_a_binding(claim)
                if is_unused and not _reaches_allocation(claim, nodes, nodes.live_rows()).all():
                    emptied: ResourceClaim = {**claim, "status": {}}
                    return Outcome("deallocation of ResourceClaim completed", changed_claim=emptied)
        return Outcome("", changed_claim=released)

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
        if not _may_need_devices(pod, nodes):
            return None
        # Nothing has changed since the filter, so the search finds the same devices again.
        demand = _Demand(pod, nodes, self._filter_timeout)
        (fit,) = demand.fit_on(np.array([nodes.row_of[node]]))
        if fit.refusal:
            return fit.refusal
        reservations = [Reservation(claim, allocation_after(claim, fit.choices)) for claim in demand.claims]
        if fit.generated is not None:
            claim, mappings = fit.generated
            reservations.append(Reservation(claim, allocation_after(claim, fit.choices), mappings))
        if reservations:
            nodes.devices.reserve(pod.uid, reservations)
        return None

    def unreserve(self, pod: PodInfo, node: str, nodes: Columns) -> None:
        """Claims that were written stay as they are. The pod's next attempt uses them, or gives them up."""
        nodes.devices.end_reservations(pod.uid)

    def pre_bind_pre_flight(self, pod: PodInfo, nodes: Columns) -> bool:
        return pod.uid in nodes.devices.reservations

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        inventory = handle.columns.devices
        for reservation in inventory.reservations.get(pod.uid, ()):
            if reservation.mappings:
                await _bind_generated_claim(handle, pod, reservation)
            else:
                inventory.note_written_claim(await _bind_claim(handle, pod, reservation))
        inventory.end_reservations(pod.uid)


async def _bind_generated_claim(handle: Handle, pod: PodInfo, reservation: Reservation) -> None:
    """Create and allocate the claim for extended resources, and name it in the pod's status."""
    inventory = handle.columns.devices
    created = await handle.create(RESOURCECLAIMS, for_creation(pod, reservation.claim))
    # The inventory takes written versions only of claims that it knows, and only so holds their devices.
    await handle.changed(pod, lambda: objects.key(created) in inventory.claims, _LONGEST_ECHO)
    inventory.note_written_claim(await _bind_claim(handle, pod, reservation._replace(claim=created)))
    status = {"resourceClaimName": objects.name(created), "requestMappings": reservation.mappings}
    await handle.patch_pod_status(pod, {"extendedResourceClaimStatus": status})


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
