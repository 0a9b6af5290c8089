"""Deletes pods whose claim has a device with a NoExecute taint that it does not tolerate (KEP-5055).

A taint comes from the driver's ResourceSlice, or from a DeviceTaintRule. Each rule gets the condition
EvictionInProgress. The time of an eviction follows from the objects alone, so a restarted manager does not
start over.

Upstream: `pkg/controller/devicetainteviction`.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import ClassVar

from apimachinery import objects
from apimachinery.api import (
    DeviceRequestAllocationResult,
    DeviceTaint,
    DeviceTaintRule,
    Pod,
    ResourceClaim,
    ResourceSlice,
)
from apimachinery.resourceclaims import has_claims, rule_selects
from apimachinery.tolerations import tolerates
from componentbase import features
from controllers import pods
from controllers.devicetaintrules import CONDITION, Reach, describe_rule
from controllers.podgc import delete_disrupted
from controllers.resourceclaims.plan import claims_of
from controllers.runtime import Context, Controller
from controllers.taints import NO_EXECUTE
from kubeclient.resources import DEVICETAINTRULES, PODS, RESOURCECLAIMS, RESOURCESLICES

BY_POOL = "pool"
RULE = "rule:"  # the prefix of a rule's key
STATUS_PERIOD = 10.0  # seconds between two reports on the progress of a rule


def eviction_time(result: DeviceRequestAllocationResult, taint: DeviceTaint) -> float:
    """When a NoExecute taint ends the use of an allocated device, in Unix seconds. Infinite if never."""
    # As upstream, a toleration without an effect lets the scheduler take the device, but saves no pod.
    periods: list[float] = [
        max(toleration.get("tolerationSeconds", math.inf), 0)
        for toleration in result.get("tolerations") or ()
        if toleration.get("effect") == NO_EXECUTE and tolerates(toleration, taint)
    ]
    if math.inf in periods:
        return math.inf
    return objects.parse_time(taint.get("timeAdded")) + min(periods, default=0)


def eviction_time_by_rule(claim: ResourceClaim, rule: DeviceTaintRule) -> float:
    """When the claim's pods must go, if the rule's effect is NoExecute."""
    taint: DeviceTaint = {**rule["spec"]["taint"], "effect": NO_EXECUTE}
    return min((eviction_time(result, taint) for result in _selected(claim, rule)), default=math.inf)


def _selected(claim: ResourceClaim, rule: DeviceTaintRule) -> list[DeviceRequestAllocationResult]:
    return [
        each for each in _results(claim) if rule_selects(rule, each["driver"], each["pool"], each["device"])
    ]


def _newest_generation(pool: Sequence[ResourceSlice]) -> list[ResourceSlice]:
    newest = max((each["spec"]["pool"].get("generation", 0) for each in pool), default=0)
    return [each for each in pool if each["spec"]["pool"].get("generation", 0) == newest]


def _evicting_taints(name: str, pool: Sequence[ResourceSlice]) -> Iterator[DeviceTaint]:
    """The NoExecute taints that the driver has put on a device."""
    for each in _newest_generation(pool):
        for device in each["spec"].get("devices") or ():
            if device["name"] == name:
                yield from (taint for taint in device.get("taints") or () if taint["effect"] == NO_EXECUTE)


class DeviceTaintEvictionController(Controller):
    """Evicts the pods for which a claim with a tainted device is reserved. The keys are claims and rules."""

    name: ClassVar[str] = "device-taint-eviction-controller"
    queue_name: ClassVar[str] = name
    account: ClassVar[str] = name

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=2)
        self._evicted: set[str] = set()  # the uids of pods, which the cache may still show as running
        self._evicted_by_rule: Counter[str] = Counter()  # by the rule's uid
        self.pods = self.watch(PODS, self._on_pod)
        self.pods.add_handler(on_delete=lambda pod: self._evicted.discard(objects.uid(pod)))
        self.claims = self.watch(RESOURCECLAIMS, self.enqueue)
        self.claims.add_index(BY_POOL, lambda claim: [_pool_of_result(each) for each in _results(claim)])
        self.slices = self.watch(RESOURCESLICES, self._on_slice)
        self.slices.add_index(BY_POOL, lambda resource_slice: [_pool_of_slice(resource_slice)])
        self.rules = None
        if features.enabled("DRADeviceTaintRules"):
            self.rules = self.watch(DEVICETAINTRULES, self._on_rule)
            self.rules.add_handler(on_delete=self._forget_rule)

    async def sync(self, key: str) -> float | None:
        if not key.startswith(RULE):
            claim = self.claims.store.get(key)
            return None if claim is None else await self._sync_claim(claim)
        rule = None if self.rules is None else self.rules.store.get(key.removeprefix(RULE))
        return None if rule is None else await self._sync_rule(rule)

    # -- claims ----------------------------------------------------------------------------------------------

    async def _sync_claim(self, claim: ResourceClaim) -> float | None:
        """Evict the claim's pods if their time is over, or ask to be called then."""
        times = [
            eviction_time(result, taint)
            for result in _results(claim)
            for taint in _evicting_taints(result["device"], self._pool(_pool_of_result(result)))
        ]
        causes = []
        for rule in () if self.rules is None else self.rules.store.list():
            if (
                rule["spec"]["taint"]["effect"] == NO_EXECUTE
                and (due := eviction_time_by_rule(claim, rule)) < math.inf
            ):
                times.append(due)
                causes.append(rule)
        seconds_left = min(times, default=math.inf) - self.clock.now()
        if seconds_left <= 0:
            for pod in list(self._users(claim)):
                await self._evict(pod, causes)
        for rule in causes:
            self.queue.add_after(RULE + objects.name(rule), STATUS_PERIOD)
        return seconds_left if 0 < seconds_left < math.inf else None

    def _pool(self, key: str) -> Sequence[ResourceSlice]:
        return self.slices.store.by_index(BY_POOL, key)

    def _users(self, claim: ResourceClaim) -> Iterator[Pod]:
        """The claim's pods that are on a node, and that nobody has deleted yet."""
        for consumer in objects.status(claim).get("reservedFor") or ():
            pod = self.pods.store.get(f"{objects.namespace(claim)}/{consumer['name']}")
            if pod is None or objects.uid(pod) != consumer["uid"] or consumer["uid"] in self._evicted:
                continue
            if pods.node_name(pod) and not objects.is_terminating(pod):
                yield pod

    async def _evict(self, pod: Pod, causes: Sequence[DeviceTaintRule]) -> None:
        self.event(pod, PODS, "DeviceTaintManagerEviction", "Marking for deletion")
        text = "Device Taint manager: deleting due to NoExecute taint"
        await delete_disrupted(self.client, pod, "DeletionByDeviceTaintManager", text, self.clock.now())
        if objects.uid(pod) not in self._evicted:  # the sync of its other claim may have been faster
            self._evicted_by_rule.update(map(objects.uid, causes))
        if self.pods.store.get(objects.key(pod)) is not None:
            self._evicted.add(objects.uid(pod))

    # -- rules -----------------------------------------------------------------------------------------------

    async def _sync_rule(self, rule: DeviceTaintRule) -> float | None:
        """Write the condition at once for a new spec, and then now and then while the rule evicts pods."""
        now, old = self.clock.now(), objects.condition(rule, CONDITION) or {}
        if old.get("observedGeneration") == objects.generation(rule):
            if rule["spec"]["taint"]["effect"] != NO_EXECUTE:
                return None
            if (wait := objects.parse_time(old.get("lastTransitionTime")) + STATUS_PERIOD - now) > 0:
                return wait
        condition = describe_rule(rule, self._reach_of(rule), self._evicted_by_rule[objects.uid(rule)])
        if not condition.items() <= {"message": "", **old}.items():
            condition["lastTransitionTime"] = objects.format_time(now)
            others = [
                each for each in objects.status(rule).get("conditions") or () if each["type"] != CONDITION
            ]
            await self.write_status(DEVICETAINTRULES, rule, {"conditions": [*others, condition]})
        return STATUS_PERIOD if condition["status"] == "True" else None

    def _reach_of(self, rule: DeviceTaintRule) -> Reach:
        published = sum(
            rule_selects(rule, each["spec"]["driver"], each["spec"]["pool"]["name"], device["name"])
            for pool in set(map(_pool_of_slice, self.slices.store.list()))
            for each in _newest_generation(self._pool(pool))
            for device in each["spec"].get("devices") or ()
        )
        claims = self.claims.store.list()
        affected = [claim for claim in claims if eviction_time_by_rule(claim, rule) < math.inf]
        users = {objects.key(pod): objects.namespace(pod) for claim in affected for pod in self._users(claim)}
        allocated = sum(len(_selected(claim, rule)) for claim in claims)
        return Reach(published, allocated, len(users), len(set(users.values())))

    # -- waking up -------------------------------------------------------------------------------------------

    def _on_pod(self, pod: Pod) -> None:
        for name in claims_of(pod) if has_claims(pod) else ():
            self.queue.add(f"{objects.namespace(pod)}/{name}")

    def _on_slice(self, resource_slice: ResourceSlice) -> None:
        for claim in self.claims.store.by_index(BY_POOL, _pool_of_slice(resource_slice)):
            self.enqueue(claim)

    def _on_rule(self, rule: DeviceTaintRule) -> None:
        """A claim that the rule no longer selects needs no sync now: its timer will find nothing to do."""
        self.queue.add(RULE + objects.name(rule))
        for claim in self.claims.store.list():
            if _selected(claim, rule):
                self.enqueue(claim)

    def _forget_rule(self, rule: DeviceTaintRule) -> None:
        del self._evicted_by_rule[objects.uid(rule)]


def _results(claim: ResourceClaim) -> Sequence[DeviceRequestAllocationResult]:
    return objects.dig(claim, "status", "allocation", "devices", "results") or ()


def _pool_of_result(result: DeviceRequestAllocationResult) -> str:
    return f"{result['driver']}/{result['pool']}"


def _pool_of_slice(resource_slice: ResourceSlice) -> str:
    return f"{resource_slice['spec']['driver']}/{resource_slice['spec']['pool']['name']}"
