"""VolumeBinding: places a pod where the volumes of its claims are accessible.

Claims that wait for their first consumer are then bound to a volume for that node, or provisioned there.
The score says how much of the storage such claims would leave free (KEP-4049).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import numpy as np

from apimachinery import errors
from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import PersistentVolume, PersistentVolumeClaim, StorageClass
from apimachinery.objects import AnyObject
from apimachinery.persistentvolumes import SELECTED_NODE, class_of, refers_to
from componentbase import features
from kubeclient.resources import GVR, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kubeclient.rest import ConnectionFailed
from scheduler.columns import Columns, Ints, Rows
from scheduler.constraints import NodeTerm, compile_expressions
from scheduler.framework import ClusterEvent, FilterResult, Handle, PluginError, Refusal, Scores
from scheduler.labelcolumn import Mask
from scheduler.plugins import matching
from scheduler.plugins.resources_fit import RequestedToCapacityRatio
from scheduler.podinfo import MAX_AMOUNT, PodInfo
from scheduler.volumes import NO_PROVISIONER, Plan, claim_not_found, is_bound

_MISSING = "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)"
_CONFLICT = "node(s) didn't match PersistentVolume's node affinity"
_NONE_FREE = "node(s) didn't find available persistent volumes to bind"
_NO_SPACE = "node(s) did not have enough free storage"
_UNREPORTED, _TOO_LITTLE = -1, -2  # in place of the free storage of a node
MOST_FREE = RequestedToCapacityRatio(((0, 10), (100, 0)))


def _topology(storage_class: StorageClass) -> tuple[NodeTerm, ...] | None:
    """A class's allowedTopologies; None when it can provision everywhere."""
    terms = storage_class.get("allowedTopologies") or ()
    return (
        tuple(NodeTerm(compile_expressions(term.get("matchLabelExpressions")), ()) for term in terms) or None
    )


class VolumeBinding:
    name = "VolumeBinding"
    events = ClusterEvent.VOLUMES | ClusterEvent.NODE_ADDED | ClusterEvent.NODE_LABELS
    local_filter = False
    local_score = False

    def __init__(self, timeout: float = 600.0, curve: RequestedToCapacityRatio = MOST_FREE) -> None:
        self._timeout = timeout  # seconds to wait for claims to be bound (bindTimeoutSeconds)
        self._curve = curve

    def pre_filter(self, pod: PodInfo, nodes: Columns) -> Refusal | None:
        if not pod.claims:
            return None
        for key, claim in nodes.volumes.claims_of(pod):
            if reason := _unusable(pod, key.partition("/")[2], claim):
                return Refusal(self.name, reason)
        if not all(nodes.volumes.waits_for_consumer(claim) for _, claim in nodes.volumes.delayed(pod)):
            return Refusal(self.name, "pod has unbound immediate PersistentVolumeClaims")
        return None

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if not pod.claims:
            return None
        accessible, missing = _bound(pod, nodes, rows)
        satisfied, short = _delayed(pod, nodes, rows)

        def reasons(position: int) -> list[str]:
            out = [] if satisfied[position] else [_NO_SPACE if short[position] else _NONE_FREE]
            if not accessible[position]:
                out.append(_CONFLICT)
            return [*out, _MISSING] if missing else out

        kinds = short.astype(np.int64) * 4 + accessible * 2 + satisfied
        passes = accessible & satisfied & (not missing)
        return FilterResult(passes, reasons, final=True, kinds=lambda fallen: kinds[fallen])

    def pre_score(self, pod: PodInfo, nodes: Columns) -> bool:
        return bool(pod.claims) and features.enabled("StorageCapacityScoring")

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        """For each node, the mean of the curve's scores for the storage classes of the waiting claims."""
        options = _options(pod, nodes, rows) if self.pre_score(pod, nodes) else []
        count = len(nodes.live[rows])
        uses = [
            (position, min(requested, MAX_AMOUNT), min(capacity, MAX_AMOUNT))
            for position in range(count if options else 0)
            for requested, capacity in _storage_by_class(options, position, nodes).values()
        ]
        if not uses:
            return None
        positions, requested, capacities = np.array(uses, dtype=np.int64).T
        sums = np.bincount(positions, self._curve(capacities, requested), count)
        rounded: Scores = np.floor(sums / np.maximum(np.bincount(positions, minlength=count), 1) + 0.5)
        return rounded

    def reserve(self, pod: PodInfo, node: str, nodes: Columns) -> str | None:
        row = nodes.row_of.get(node)
        if not pod.claims or row is None:
            return None
        plan = _plan(_options(pod, nodes, np.array([row], dtype=np.intp)), 0, node)
        if plan is None:
            return _NONE_FREE
        if plan != Plan():
            nodes.volumes.reserve(pod, plan)
        return None

    def unreserve(self, pod: PodInfo, node: str, nodes: Columns) -> None:
        nodes.volumes.release(pod)

    def pre_bind_pre_flight(self, pod: PodInfo, nodes: Columns) -> bool:
        return pod.uid in nodes.volumes.plans

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        """Write the chosen volumes or node, and wait until the volume controller has bound all claims."""
        plan = handle.columns.volumes.plans.get(pod.uid)
        if plan is None:
            return
        try:
            written = await _write(handle, plan)
            await handle.changed(pod, lambda: _is_done(plan, written, node, handle.columns), self._timeout)
        except (PluginError, errors.StatusError, ConnectionFailed, TimeoutError) as error:
            raise PluginError(f"binding volumes: {str(error) or 'context deadline exceeded'}") from error
        handle.columns.volumes.release(pod)


def _unusable(pod: PodInfo, name: str, claim: PersistentVolumeClaim | None) -> str:
    """The reason why the pod cannot use a claim on any node; "" if there is none."""
    if claim is None and name in pod.ephemeral:
        return f'waiting for ephemeral volume controller to create the persistentvolumeclaim "{name}"'
    if claim is None:
        return claim_not_found(name)
    if o.status(claim).get("phase") == "Lost":
        volume = claim["spec"].get("volumeName", "")
        return f'persistentvolumeclaim "{name}" bound to non-existent persistentvolume "{volume}"'
    if o.is_terminating(claim):
        return f'persistentvolumeclaim "{name}" is being deleted'
    if name in pod.ephemeral and (o.controller_of(claim) or {}).get("uid") != pod.uid:
        return f"PVC {o.key(claim)} was not created for pod {pod.key} (pod is not owner)"
    return ""


# -- deciding ------------------------------------------------------------------------------------------------


class _Options(NamedTuple):
    """The ways in which a waiting claim can get a volume, each with a mask of the rows."""

    claim: str
    volumes: list[tuple[str, Mask]]  # existing ones, the best first
    served: Mask  # its class provisions there
    free: Ints  # the bytes that the driver has there, `_UNREPORTED` or `_TOO_LITTLE`

    @property
    def enough(self) -> Mask:
        has_room: Mask = self.free != _TOO_LITTLE
        return has_room


def _options(pod: PodInfo, nodes: Columns, rows: Rows) -> list[_Options]:
    """A claim that already has a selected node or a reserved volume has only that option."""
    out = []
    for key, claim in nodes.volumes.delayed(pod):
        served = _served(claim, nodes, rows)
        if node := nodes.volumes.selected_node(key, claim):
            names, served = [], served & nodes.named((node,))[rows]
        elif volume := nodes.volumes.prebound(key, claim):
            names, served = [volume], np.zeros_like(served)
        else:
            names = nodes.volumes.available(claim)
        volumes = [(name, _accessible(name, nodes, rows)) for name in names]
        out.append(_Options(key, volumes, served, _free_storage(claim, nodes, rows)))
    return out


def _plan(options: list[_Options], position: int, node: str) -> Plan | None:
    """The smallest suitable volume for each waiting claim, or its provisioning; None if one gets neither."""
    taken: dict[str, str] = {}
    provisioned: list[tuple[str, str]] = []
    for each in options:
        found = next((name for name, mask in each.volumes if mask[position] and name not in taken), None)
        if found is not None:
            taken[found] = each.claim
        elif each.served[position] and each.free[position] != _TOO_LITTLE:
            provisioned.append((each.claim, node))
        else:
            return None
    return Plan(tuple(taken.items()), tuple(provisioned))


def _storage_by_class(options: list[_Options], position: int, nodes: Columns) -> dict[str, tuple[int, int]]:
    """Each class's requested and available bytes on one node. Existing volumes count instead of new ones."""
    volumes = nodes.volumes
    plan = _plan(options, position, "") or Plan()
    used: dict[str, tuple[int, int]] = {}
    for name, key in plan.static:
        claim = volumes.claims[key]
        requested, capacity = used.get(class_of(claim), (0, 0))
        size = pv.capacity(volumes.volumes[name]).value()
        used[class_of(claim)] = (requested + pv.requested(claim).value(), capacity + size)
    for each in options if plan.provisioned and not plan.static else ():
        claim = volumes.claims[each.claim]
        if each.free[position] != _UNREPORTED:
            requested, _ = used.get(class_of(claim), (0, 0))
            used[class_of(claim)] = (requested + pv.requested(claim).value(), int(each.free[position]))
    return used


def _delayed(pod: PodInfo, nodes: Columns, rows: Rows) -> tuple[Mask, Mask]:
    """The rows where every waiting claim can get a volume of its own, and those that only lack storage."""
    options = _options(pod, nodes, rows)
    satisfied: Mask = nodes.live[rows].copy()
    short = np.zeros_like(satisfied)
    for each in options:
        satisfied &= np.any([each.served & each.enough, *(mask for _, mask in each.volumes)], axis=0)
        short |= each.served & ~each.enough
    if len(options) > 1:  # two claims may want the same volume
        for position in np.flatnonzero(satisfied).tolist():
            satisfied[position] = _plan(options, position, "") is not None
    return satisfied, short & ~satisfied


def _bound(pod: PodInfo, nodes: Columns, rows: Rows) -> tuple[Mask, bool]:
    """The rows that can access all bound volumes, and True if one of the volumes does not exist."""
    out: Mask = np.ones_like(nodes.live[rows])
    missing = False
    for _, claim in nodes.volumes.claims_of(pod):
        if claim is not None and is_bound(claim):
            volume = claim["spec"]["volumeName"]
            missing = missing or volume not in nodes.volumes.volumes
            out &= _accessible(volume, nodes, rows)
    return out, missing


def _accessible(volume: str, nodes: Columns, rows: Rows) -> Mask:
    terms = nodes.volumes.affinity_of(volume)
    everywhere: Mask = np.ones_like(nodes.live[rows])
    return everywhere if terms is None else matching.any_term(terms, nodes, rows)


def _free_storage(claim: PersistentVolumeClaim, nodes: Columns, rows: Rows) -> Ints:
    """For each row, the largest store that can hold a new volume, as the driver reports it (KEP-1472)."""
    stores = nodes.volumes.with_capacity(claim)
    free = np.full(len(nodes.live[rows]), _UNREPORTED if stores is None else _TOO_LITTLE, dtype=np.int64)
    for term, size in sorted(stores or (), key=lambda store: store[1]):
        # An empty selector means all nodes.
        reached = matching.any_term((term,), nodes, rows) if term.expressions else slice(None)
        free[reached] = min(size, MAX_AMOUNT)
    return free


def _served(claim: PersistentVolumeClaim, nodes: Columns, rows: Rows) -> Mask:
    """The rows where the claim's class can provision volumes."""
    storage_class = nodes.volumes.classes.get(class_of(claim), {})
    nowhere: Mask = np.zeros_like(nodes.live[rows])
    if storage_class.get("provisioner", NO_PROVISIONER) == NO_PROVISIONER:
        return nowhere
    terms = _topology(storage_class)
    return ~nowhere if terms is None else matching.any_term(terms, nodes, rows)


# -- binding -------------------------------------------------------------------------------------------------


async def _write(handle: Handle, plan: Plan) -> dict[str, int]:
    """Write the plan to the API. Returns the revision of each volume and claim that shows it."""
    volumes, written = handle.columns.volumes, {}
    for name, key in plan.static:
        claim = _cached(volumes.claims, key)
        volume = _cached(volumes.volumes, name)
        written[name] = await _update(handle, PERSISTENTVOLUMES, volume, partial(_with_claim, claim))
    for key, node in plan.provisioned:
        claim = _cached(volumes.claims, key)
        written[key] = await _update(handle, PERSISTENTVOLUMECLAIMS, claim, partial(_with_node, node))
    return written


async def _update[ObjectT: AnyObject](
    handle: Handle, gvr: GVR, obj: ObjectT, change: Callable[[ObjectT], ObjectT]
) -> int:
    """Write a change, unless another pod of the same claim has written it."""
    changed = change(obj)
    try:
        return o.revision_of(obj if changed is obj else await handle.update(gvr, changed))
    except errors.StatusError as error:
        if not errors.is_conflict(error):
            raise
        current = await handle.get(gvr, o.name(obj), o.namespace(obj) or None)
        if change(current) is not current:
            raise
        return o.revision_of(current)


def _with_claim(claim: PersistentVolumeClaim, volume: PersistentVolume) -> PersistentVolume:
    if refers_to(volume, claim):
        return volume
    marked = pv.annotated(volume, **{pv.BOUND_BY_CONTROLLER: "yes"})
    return o.edited(marked, spec={**volume["spec"], "claimRef": pv.reference_to(claim)})


def _with_node(node: str, claim: PersistentVolumeClaim) -> PersistentVolumeClaim:
    if o.annotations_of(claim).get(SELECTED_NODE) == node:
        return claim
    return pv.annotated(claim, **{SELECTED_NODE: node})


def _cached[ObjectT: AnyObject](objects: dict[str, ObjectT], key: str) -> ObjectT:
    if key not in objects:
        raise PluginError(f'could not find object "{key}"')
    return objects[key]


def _is_done(plan: Plan, written: dict[str, int], node: str, nodes: Columns) -> bool:
    """True when all claims are bound. Raises PluginError as soon as the plan cannot succeed any more."""
    volumes = nodes.volumes
    if node not in nodes.row_of:
        raise PluginError(f'failed to get node "{node}": node "{node}" not found')
    for name, _ in plan.static:
        volume = _cached(volumes.volumes, name)
        if o.revision_of(volume) >= written[name] and not volume["spec"].get("claimRef"):
            raise PluginError(f'ClaimRef got reset for pv "{name}"')
    for key, _ in plan.provisioned:
        claim = _cached(volumes.claims, key)
        if o.revision_of(claim) >= written[key] and o.annotations_of(claim).get(SELECTED_NODE) != node:
            raise PluginError(f'provisioning failed for PVC "{o.name(claim)}"')  # the provisioner gave up
    keys = [*(key for _, key in plan.static), *(key for key, _ in plan.provisioned)]
    claims = [_cached(volumes.claims, key) for key in keys]
    names = [claim["spec"]["volumeName"] for claim in claims if is_bound(claim)]
    for name in names:
        if not _accessible(name, nodes, nodes.every)[nodes.row_of[node]]:
            text = f'pv "{name}" node affinity doesn\'t match node "{node}"'
            raise PluginError(f"{text}: no matching NodeSelectorTerms")
    return len(names) == len(claims) and all(name in volumes.volumes for name in names)
