"""Deletes pods whose claim has a device with a NoExecute taint that it does not tolerate (KEP-5055).

The time of an eviction follows from the objects alone, so a restarted manager does not start over.

Upstream: `pkg/controller/devicetainteviction`.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import ClassVar

from apimachinery import objects
from apimachinery.api import DeviceRequestAllocationResult, DeviceTaint, Pod, ResourceClaim, ResourceSlice
from apimachinery.tolerations import tolerates
from controllers import pods
from controllers.podgc import delete_disrupted
from controllers.resourceclaims.plan import claims_of, entries
from controllers.runtime import Context, Controller
from controllers.taints import NO_EXECUTE
from kubeclient.resources import PODS, RESOURCECLAIMS, RESOURCESLICES

BY_POOL = "pool"


def eviction_time(result: DeviceRequestAllocationResult, pool: Sequence[ResourceSlice]) -> float:
    """When the users of an allocated device must go, in Unix seconds. Infinite if they may stay."""
    earliest = math.inf
    for taint in _evicting_taints(result["device"], pool):
        # As upstream, a toleration without an effect lets the scheduler take the device, but saves no pod.
        periods = [
            max(toleration.get("tolerationSeconds", math.inf), 0)
            for toleration in result.get("tolerations") or ()
            if toleration.get("effect") == NO_EXECUTE and tolerates(toleration, taint)
        ]
        if math.inf not in periods:
            earliest = min(earliest, objects.parse_time(taint.get("timeAdded")) + min(periods, default=0))
    return earliest


def _evicting_taints(name: str, pool: Sequence[ResourceSlice]) -> Iterator[DeviceTaint]:
    """The NoExecute taints of a device, in the newest generation of its pool."""
    newest = max((each["spec"]["pool"].get("generation", 0) for each in pool), default=0)
    for each in pool:
        if each["spec"]["pool"].get("generation", 0) != newest:
            continue
        for device in each["spec"].get("devices") or ():
            if device["name"] == name:
                yield from (taint for taint in device.get("taints") or () if taint["effect"] == NO_EXECUTE)


class DeviceTaintEvictionController(Controller):
    """Evicts the pods for which a claim with a tainted device is reserved. The keys are claims."""

    name: ClassVar[str] = "device-taint-eviction-controller"
    queue_name: ClassVar[str] = name
    account: ClassVar[str] = name

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=2)
        self.pods = self.watch(PODS, self._on_pod)
        self.claims = self.watch(RESOURCECLAIMS, self.enqueue)
        self.claims.add_index(BY_POOL, lambda claim: [_pool_of_result(each) for each in _results(claim)])
        self.slices = self.watch(RESOURCESLICES, self._on_slice)
        self.slices.add_index(BY_POOL, lambda resource_slice: [_pool_of_slice(resource_slice)])

    async def sync(self, key: str) -> float | None:
        """Evict the claim's pods if their time is over, or ask to be called then."""
        claim = self.claims.store.get(key)
        if claim is None:
            return None
        due = math.inf
        for result in _results(claim):
            pool = self.slices.store.by_index(BY_POOL, _pool_of_result(result))
            due = min(due, eviction_time(result, pool))
        if due == math.inf:
            return None
        if (seconds_left := due - self.clock.now()) > 0:
            return seconds_left
        for consumer in objects.status(claim).get("reservedFor") or ():
            pod = self.pods.store.get(f"{objects.namespace(claim)}/{consumer['name']}")
            if pod is not None and objects.uid(pod) == consumer["uid"]:
                await self._evict(pod)
        return None

    async def _evict(self, pod: Pod) -> None:
        if objects.is_terminating(pod) or not pods.node_name(pod):
            return
        self.event(pod, PODS, "DeviceTaintManagerEviction", "Marking for deletion")
        text = "Device Taint manager: deleting due to NoExecute taint"
        await delete_disrupted(self.client, pod, "DeletionByDeviceTaintManager", text, self.clock.now())

    def _on_pod(self, pod: Pod) -> None:
        for name in claims_of(pod) if entries(pod) else ():
            self.queue.add(f"{objects.namespace(pod)}/{name}")

    def _on_slice(self, resource_slice: ResourceSlice) -> None:
        for claim in self.claims.store.by_index(BY_POOL, _pool_of_slice(resource_slice)):
            self.enqueue(claim)


def _results(claim: ResourceClaim) -> Sequence[DeviceRequestAllocationResult]:
    return objects.dig(claim, "status", "allocation", "devices", "results") or ()


def _pool_of_result(result: DeviceRequestAllocationResult) -> str:
    return f"{result['driver']}/{result['pool']}"


def _pool_of_slice(resource_slice: ResourceSlice) -> str:
    return f"{resource_slice['spec']['driver']}/{resource_slice['spec']['pool']['name']}"
