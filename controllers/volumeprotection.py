"""Protects claims, volumes and VolumeAttributesClasses from deletion while they are in use.

A finalizer holds claims that pods use, volumes that are bound, and classes that claims or volumes
refer to (StorageObjectInUseProtection, KEP-3751). A bound claim also gets the condition `Unused`, whose
time tells how long no pod has needed it (KEP-5541).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import PersistentVolumeClaim, PersistentVolumeClaimCondition, Pod
from apimachinery.objects import AnyObject
from apimachinery.persistentvolumes import claim_name
from apimachinery.volumeprotection import CLAIM_FINALIZER, CLASS_FINALIZER, VOLUME_FINALIZER
from componentbase import features
from controllers import pods
from controllers.runtime import Context, Controller, ignore_not_found, in_namespace
from kubeclient.resources import (
    GVR,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    VOLUMEATTRIBUTESCLASSES,
)
from kubeclient.rest import RestClient

UNUSED: PersistentVolumeClaimCondition = {
    "type": "Unused",
    "status": "True",
    "reason": "NoPodsUsingPVC",
    "message": "No pods are currently referencing this PVC",
}
USED: PersistentVolumeClaimCondition = {
    "type": "Unused",
    "status": "False",
    "reason": "PodUsingPVC",
    "message": "A pod is currently referencing this PVC",
}


def claims_of(pod: Pod) -> Iterator[str]:
    """Names of the claims that the pod's volumes use."""
    for volume in o.spec(pod).get("volumes") or ():
        if name := claim_name(pod, volume):
            yield name


def uses(pod: Pod, claim: PersistentVolumeClaim) -> bool:
    """True if the pod has a node and names the claim. A finished pod still counts.

    The claim of an ephemeral volume is free as soon as the kubelet has released its pod.
    """
    if not pods.node_name(pod) or o.name(claim) not in claims_of(pod):
        return False
    released = o.is_terminating(pod) and not o.meta(pod).get("deletionGracePeriodSeconds")
    return _names(pod, claim) or (o.is_controlled_by(claim, pod) and not released)


def needs(pod: Pod, claim: PersistentVolumeClaim) -> bool:
    """True if the pod has the claim as a volume, and runs or may yet run. It need not have a node."""
    if o.name(claim) not in claims_of(pod) or _has_stopped(pod):
        return False
    return _names(pod, claim) or o.is_controlled_by(claim, pod)


def _names(pod: Pod, claim: PersistentVolumeClaim) -> bool:
    volumes = o.spec(pod)["volumes"]
    return any(o.dig(volume, "persistentVolumeClaim", "claimName") == o.name(claim) for volume in volumes)


def _has_stopped(pod: Pod) -> bool:
    """Upstream: `IsPodTerminated`."""
    lists = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    states = (each.get("state") or {} for name in lists for each in o.dig(pod, "status", name) or ())
    is_idle = all("terminated" in state or "waiting" in state for state in states)
    return pods.is_finished(pod) or (o.is_terminating(pod) and is_idle)


def compute_finalizers(obj: AnyObject, finalizer: str, in_use: bool) -> list[str] | None:
    """The new finalizers of the object; None when nothing changes.

    Every object gets the finalizer, except a terminating one, which loses it once it is unused.
    """
    have = list(o.finalizers(obj))
    if not o.is_terminating(obj):
        return None if finalizer in have else [*have, finalizer]
    if finalizer in have and not in_use:
        return [name for name in have if name != finalizer]
    return None


class ClaimProtectionController(Controller):
    name: ClassVar[str] = "persistentvolumeclaim-protection-controller"
    queue_name: ClassVar[str] = "pvcprotection"
    account: ClassVar[str] = "pvc-protection-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self.enqueue)
        self.pods = self.watch(PODS, self._on_pod)

    async def sync(self, key: str) -> float | None:
        claim = self.claims.store.get(key)
        if claim is None:
            return None
        neighbours = in_namespace(self.pods, o.namespace(claim))
        finalizers = compute_finalizers(claim, CLAIM_FINALIZER, self._in_use(claim, neighbours))
        if finalizers is None:
            await self._report_use(claim, neighbours)
            return None
        if o.is_terminating(claim):
            # A brand-new pod may be missing in the cache, and the deletion is final: list the pods.
            live = await self.client.list(PODS, o.namespace(claim))
            if self._in_use(claim, live["items"]):
                return 1.0
        await write_finalizers(self.client, PERSISTENTVOLUMECLAIMS, claim, finalizers)
        return None

    async def _report_use(self, claim: PersistentVolumeClaim, everyone: Iterable[Pod]) -> None:
        """Set the condition `Unused`. It waits for the binding, so that the binder meets no conflict."""
        is_bound = o.status(claim).get("phase") == "Bound" and not o.is_terminating(claim)
        if not is_bound or not features.enabled("PersistentVolumeClaimUnusedSinceTime"):
            return
        wanted = USED if any(needs(pod, claim) for pod in everyone) else UNUSED
        if o.condition_status(claim, "Unused") != wanted["status"]:
            conditions = o.set_condition_at(o.status(claim).get("conditions") or [], wanted, self.clock.now())
            await self.write_status(
                PERSISTENTVOLUMECLAIMS, claim, {**o.status(claim), "conditions": conditions}
            )

    @staticmethod
    def _in_use(claim: PersistentVolumeClaim, everyone: Iterable[Pod]) -> bool:
        return any(uses(pod, claim) for pod in everyone)

    def _on_pod(self, pod: Pod) -> None:
        for name in claims_of(pod):
            self.queue.add(f"{o.namespace(pod)}/{name}")


class VolumeProtectionController(Controller):
    name: ClassVar[str] = "persistentvolume-protection-controller"
    queue_name: ClassVar[str] = "pvprotection"
    account: ClassVar[str] = "pv-protection-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.volumes = self.watch(PERSISTENTVOLUMES, self.enqueue)

    async def sync(self, key: str) -> float | None:
        volume = self.volumes.store.get(key)
        if volume is None:
            return None
        bound = o.status(volume).get("phase") == "Bound"
        finalizers = compute_finalizers(volume, VOLUME_FINALIZER, bound)
        if finalizers is not None:
            await write_finalizers(self.client, PERSISTENTVOLUMES, volume, finalizers)
        return None


def classes_of(obj: AnyObject) -> set[str]:
    """The attributes classes that a claim or volume has, is changing to, or requests."""
    modifying = o.status(obj).get("modifyVolumeStatus") or {}
    named = (
        o.spec(obj).get("volumeAttributesClassName"),
        o.status(obj).get("currentVolumeAttributesClassName"),
        modifying.get("targetVolumeAttributesClassName"),
    )
    return {str(name) for name in named if name}


class ClassProtectionController(Controller):
    name: ClassVar[str] = "volumeattributesclass-protection-controller"
    queue_name: ClassVar[str] = "vacprotection"
    account: ClassVar[str] = "volumeattributesclass-protection-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.classes = self.watch(VOLUMEATTRIBUTESCLASSES, self.enqueue)
        self.users = [self.watch(gvr, self._on_user) for gvr in (PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES)]

    async def sync(self, key: str) -> float | None:
        found = self.classes.store.get(key)
        if found is None:
            return None
        in_use = any(key in classes_of(each) for users in self.users for each in users.store.list())
        finalizers = compute_finalizers(found, CLASS_FINALIZER, in_use)
        if finalizers is None:
            return None
        if o.is_terminating(found):
            for gvr in (PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES):
                if any(key in classes_of(each) for each in (await self.client.list(gvr))["items"]):
                    return 1.0  # the cache does not know this user yet
        await write_finalizers(self.client, VOLUMEATTRIBUTESCLASSES, found, finalizers)
        return None

    def _on_user(self, obj: AnyObject) -> None:
        """Check all terminating classes, because the object may have stopped using one.

        There are only few.
        """
        for each in self.classes.store.list():
            if o.is_terminating(each):
                self.enqueue(each)


async def write_finalizers(client: RestClient, gvr: GVR, obj: AnyObject, finalizers: list[str]) -> None:
    """Replace the finalizers by an update, because the roles of these accounts do not allow patch."""
    await ignore_not_found(client.update(gvr, o.with_metadata(obj, finalizers=finalizers)))
