"""The scheduler's view of devices: what the watches have shown, plus its own allocations since.

Invariant: a device counts as taken from the decision until its claim loses the allocation. First a
reservation holds it, then the response to the write of the claim, and then the watch. There is no gap.

Upstream: dynamicresources/dra_manager.go, and pools.go of the allocator.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from apimachinery import api, extendedresources, objects
from apimachinery.api import (
    AllocationResult,
    ContainerExtendedResourceRequest,
    DeviceClass,
    DeviceTaint,
    DeviceTaintRule,
    ResourceClaim,
    ResourceSlice,
    ResourceSliceSpec,
)
from apimachinery.resourceclaims import (
    FINALIZER,
    UNSUPPORTED_IN_DEVICE,
    UNSUPPORTED_IN_SLICE,
    find_unsupported,
    rule_selects,
)
from componentbase import features


class DeviceId(NamedTuple):
    driver: str
    pool: str
    name: str


@dataclass(slots=True, eq=False)
class Device:
    """One device of one version of a slice."""

    id: DeviceId
    source: api.Device
    slice_spec: ResourceSliceSpec
    unsupported: str  # the beta field that keeps it from being allocated, or ""
    taints: Sequence[DeviceTaint] = ()  # its driver's, and those of the DeviceTaintRules that select it
    # By expression: whether it selects this device, or the text of its error.
    verdicts: dict[str, bool | str] = field(default_factory=dict)


class PoolState(enum.Enum):
    """A *pool* is a set of slices that a driver replaces together, by raising their generation."""

    USABLE = "usable"
    INCOMPLETE = "being updated"
    INVALID = "invalid"  # it has two devices of one name
    OUTDATED = "outdated"  # the slice is left from an older generation


@dataclass(slots=True, eq=False)
class Slice:
    name: str
    spec: ResourceSliceSpec
    pool: str  # driver/pool
    devices: list[Device]
    state: PoolState = PoolState.USABLE


class Reservation(NamedTuple):
    """A claim as the decision saw it, and the allocation that its pod relies on."""

    claim: ResourceClaim
    allocation: AllocationResult
    mappings: Sequence[ContainerExtendedResourceRequest] = ()  # only for a claim that is yet to be created


def allocation_of(claim: ResourceClaim) -> AllocationResult | None:
    return objects.status(claim).get("allocation")


class Inventory:
    """All classes, slices, taint rules and claims of the cluster."""

    def __init__(self) -> None:
        self.classes: dict[str, DeviceClass] = {}
        self.classes_by_resource: dict[str, DeviceClass] = {}  # by the extended resource that each provides
        self.claims: dict[str, ResourceClaim] = {}  # by namespace/name
        self.taken: Counter[DeviceId] = Counter()  # by claims and by reservations; it has no zeros
        self.reservations: dict[str, Sequence[Reservation]] = {}  # by the uid of a pod that is being bound
        # Called, with upstream's name for the cause, after a change that may help a refused pod.
        self.on_change: Callable[[str], None] = lambda cause: None
        # The same with the key of a claim, if the change can help only the pods that use it.
        self.on_claim_change: Callable[[str, str], None] = lambda cause, key: None
        # The same for a class, which also changes how the requests for extended resources are met.
        self.on_class_change: Callable[[str], None] = lambda cause: None
        self._generated_by_pod: dict[str, list[str]] = {}  # the keys of generated claims, by their pod's uid
        self._taint_rules: dict[str, DeviceTaintRule] = {}
        self._slices: dict[str, Slice] = {}
        self._slices_by_pool: dict[str, list[Slice]] = {}
        self._slices_by_node: dict[str, list[Slice]] = {}
        self._written_before_list: dict[str, int] = {}
        self._written_revisions: dict[str, int] = {}  # of the claims whose watch is behind our own write

    # -- classes and slices ----------------------------------------------------------------------------------

    def set_class(self, device_class: DeviceClass) -> None:
        name = objects.name(device_class)
        action = "Update" if name in self.classes else "Add"
        self.classes[name] = device_class
        self._index_classes(f"DeviceClass{action}")

    def delete_class(self, device_class: DeviceClass) -> None:
        self.classes.pop(objects.name(device_class), None)
        self._index_classes("DeviceClassDelete")  # an older class may take over its resource

    def _index_classes(self, cause: str) -> None:
        if features.enabled("DRAExtendedResource"):
            self.classes_by_resource = extendedresources.classes_by_resource(self.classes.values())
        self.on_class_change(cause)

    def slices_of_node(self, node: str) -> Sequence[Slice]:
        """The slices with this `nodeName`. With "", those whose devices are attached over a network."""
        return self._slices_by_node.get(node, ())

    def set_slice(self, resource_slice: ResourceSlice) -> None:
        added = _compile_slice(resource_slice)
        action = "Update" if added.name in self._slices else "Add"
        self._remove_slice(added.name)
        self._collect_taints(added)
        self._slices[added.name] = added
        self._slices_by_node.setdefault(added.spec.get("nodeName", ""), []).append(added)
        self._slices_by_pool.setdefault(added.pool, []).append(added)
        _set_states(self._slices_by_pool[added.pool])
        self.on_change(f"ResourceSlice{action}")

    def delete_slice(self, resource_slice: ResourceSlice) -> None:
        self._remove_slice(objects.name(resource_slice))
        self.on_change("ResourceSliceDelete")  # its pool may have had one too many

    def _remove_slice(self, name: str) -> None:
        removed = self._slices.pop(name, None)
        if removed is None:
            return
        _remove_from_index(self._slices_by_node, removed.spec.get("nodeName", ""), removed)
        _remove_from_index(self._slices_by_pool, removed.pool, removed)
        if removed.pool in self._slices_by_pool:
            _set_states(self._slices_by_pool[removed.pool])

    # -- taint rules -----------------------------------------------------------------------------------------

    def set_taint_rule(self, rule: DeviceTaintRule) -> None:
        old = self._taint_rules.get(objects.name(rule))
        self._taint_rules[objects.name(rule)] = rule
        if old is None or old["spec"] != rule["spec"]:
            self._apply_taint_rules()

    def delete_taint_rule(self, rule: DeviceTaintRule) -> None:
        self._taint_rules.pop(objects.name(rule), None)
        self._apply_taint_rules()

    def _apply_taint_rules(self) -> None:
        for member in self._slices.values():
            self._collect_taints(member)
        self.on_change("ResourceSliceUpdate")  # upstream's plugin sees rules as changes of slices

    def _collect_taints(self, member: Slice) -> None:
        for device in member.devices:
            rules = (rule for rule in self._taint_rules.values() if rule_selects(rule, *device.id))
            device.taints = (*(device.source.get("taints") or ()), *(rule["spec"]["taint"] for rule in rules))

    # -- claims ----------------------------------------------------------------------------------------------

    def set_claim(self, claim: ResourceClaim) -> None:
        """Take in a claim from the watch, unless we have written a newer version."""
        key = objects.key(claim)
        if objects.revision_of(claim) >= self._written_revisions.get(key, 0):
            self._written_revisions.pop(key, None)
            self._store_claim(claim)

    def note_written_claim(self, claim: ResourceClaim) -> None:
        """Take in the response to our own write, unless the watch was faster."""
        key = objects.key(claim)
        known = self.claims.get(key)
        if known is None or objects.uid(known) != objects.uid(claim):
            return
        if objects.revision_of(known) < objects.revision_of(claim):
            self._written_revisions[key] = objects.revision_of(claim)
            self._store_claim(claim)

    def before_claim_list(self) -> None:
        self._written_before_list = dict(self._written_revisions)

    def after_claim_list(self, listed: Callable[[str], ResourceClaim | None]) -> None:
        """Give up each earlier write that the list does not show: a restore of etcd has undone it."""
        for key, revision in self._written_before_list.items():
            claim = listed(key)
            if claim is not None and self._written_revisions.get(key) == revision:
                del self._written_revisions[key]
                self._store_claim(claim)
        self._written_before_list = {}

    def _store_claim(self, claim: ResourceClaim) -> None:
        old = self.claims.get(objects.key(claim))
        self.claims[objects.key(claim)] = claim
        self.taken.update(_exclusive_devices(allocation_of(claim)))
        self._index_generated(old, claim)
        if old is None:
            self.on_claim_change("ResourceClaimAdd", objects.key(claim))
            return
        self._give_back(allocation_of(old), "ResourceClaimUpdate")
        if objects.status(old) != objects.status(claim) or objects.uid(old) != objects.uid(claim):
            self.on_claim_change("ResourceClaimUpdate", objects.key(claim))

    def delete_claim(self, claim: ResourceClaim) -> None:
        self._written_revisions.pop(objects.key(claim), None)
        old = self.claims.pop(objects.key(claim), None)
        if old is not None:
            self._index_generated(old, None)
            self._give_back(allocation_of(old), "ResourceClaimDelete")

    def _index_generated(self, old: ResourceClaim | None, new: ResourceClaim | None) -> None:
        if old is not None and (owner := extendedresources.owner_of(old)):
            _remove_from_index(self._generated_by_pod, owner["uid"], objects.key(old))
        if new is not None and (owner := extendedresources.owner_of(new)):
            self._generated_by_pod.setdefault(owner["uid"], []).append(objects.key(new))

    def leftover_claim(self, pod_uid: str) -> ResourceClaim | None:
        """A claim that a failed binding has generated for this pending pod, and that is still in its way."""
        for key in self._generated_by_pod.get(pod_uid, ()):
            claim = self.claims[key]
            if not objects.is_terminating(claim) or FINALIZER in objects.finalizers(claim):
                return claim
        return None

    def _give_back(self, allocation: AllocationResult | None, cause: str) -> None:
        """End one hold on each device. One that nobody holds any more may help any pod."""
        taken_before = len(self.taken)
        for device in _exclusive_devices(allocation):
            self.taken[device] -= 1
            if self.taken[device] == 0:
                del self.taken[device]
        if len(self.taken) < taken_before:
            self.on_change(cause)

    # -- the scheduler's own decisions -----------------------------------------------------------------------

    def reserve(self, pod_uid: str, reservations: Sequence[Reservation]) -> None:
        """Count the devices as taken before the API has the allocations."""
        self.reservations[pod_uid] = reservations
        for reservation in reservations:
            self.taken.update(_exclusive_devices(reservation.allocation))

    def end_reservations(self, pod_uid: str) -> None:
        """The pod's claims have been written, or will not be. From now on only they hold devices."""
        for reservation in self.reservations.pop(pod_uid, ()):
            self._give_back(reservation.allocation, "ResourceClaimUpdate")
            self.on_claim_change("ResourceClaimUpdate", objects.key(reservation.claim))

    def is_in_a_binding(self, claim: ResourceClaim) -> bool:
        """True if some pod's binding is about to write this claim."""
        for reservations in self.reservations.values():
            if any(objects.uid(reserved.claim) == objects.uid(claim) for reserved in reservations):
                return True
        return False


def _exclusive_devices(allocation: AllocationResult | None) -> Iterator[DeviceId]:
    """The devices that an allocation keeps from others. Admin access, as for monitoring, keeps none."""
    for result in objects.dig(allocation or {}, "devices", "results") or ():
        if not result.get("adminAccess"):
            yield DeviceId(result["driver"], result["pool"], result["device"])


def _compile_slice(resource_slice: ResourceSlice) -> Slice:
    spec = resource_slice["spec"]
    driver = spec["driver"]
    pool = spec["pool"]["name"]
    devices = [
        Device(DeviceId(driver, pool, device["name"]), device, spec, _find_beta_field(device, spec))
        for device in spec.get("devices") or ()
    ]
    return Slice(objects.name(resource_slice), spec, f"{driver}/{pool}", devices)


def _find_beta_field(device: api.Device, spec: ResourceSliceSpec) -> str:
    return find_unsupported(device, UNSUPPORTED_IN_DEVICE) or find_unsupported(spec, UNSUPPORTED_IN_SLICE)


def _remove_from_index[Item](index: dict[str, list[Item]], key: str, removed: Item) -> None:
    index[key].remove(removed)
    if not index[key]:
        del index[key]


def _set_states(pool: list[Slice]) -> None:
    """Only the newest generation of a pool counts, and only when all of its slices are there."""
    newest = max(member.spec["pool"].get("generation", 0) for member in pool)
    current = [member for member in pool if member.spec["pool"].get("generation", 0) == newest]
    devices = [device.id for member in current for device in member.devices]
    if len(current) != current[0].spec["pool"]["resourceSliceCount"]:
        state = PoolState.INCOMPLETE
    elif len(set(devices)) < len(devices):
        state = PoolState.INVALID
    else:
        state = PoolState.USABLE
    for member in pool:
        member.state = PoolState.OUTDATED
    for member in current:
        member.state = state
