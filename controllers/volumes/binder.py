"""The persistent-volume binder: binds claims to volumes, and releases volumes without a claim.

A volume is chosen and assumed without an await in between, so several workers never choose the same one. Keys
of claims contain a namespace, keys of volumes do not.
The decisions are made in `controllers.volumes.plan`.
"""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec
from apimachinery.objects import Object
from componentbase.log import V2, kobj
from controllers import pods
from controllers.mutationcache import MutationCache
from controllers.runtime import SETTLE_RETRY, Context, Controller, ignore_not_found, in_namespace
from controllers.volumeprotection import claims_of
from controllers.volumes import plan as p
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, STORAGECLASSES

WORKERS = 8


class VolumeBinderController(Controller):
    name: ClassVar[str] = "persistentvolume-binder-controller"
    queue_name: ClassVar[str] = "claims"
    account: ClassVar[str] = "persistent-volume-binder"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=WORKERS, component="persistentvolume-controller")
        self._assumed: dict[str, PersistentVolume] = {}  # the volumes that are being bound, as they will be
        self.claim_informer = ctx.informers.informer(PERSISTENTVOLUMECLAIMS)
        self.volume_informer = ctx.informers.informer(PERSISTENTVOLUMES)
        self.claim_informer.add_index("volumeName", lambda claim: (o.spec(claim).get("volumeName") or "",))
        self.volume_informer.add_index("claim", _promised_to)
        self.claims, self.volumes = MutationCache(self.claim_informer), MutationCache(self.volume_informer)
        self.watch(PERSISTENTVOLUMECLAIMS, self._on_claim)
        self.watch(PERSISTENTVOLUMES, self._on_volume)
        self.classes = self.watch(STORAGECLASSES, lambda each: self._enqueue_unbound(o.name(each), ""))
        self.pods = ctx.informers.informer(PODS)

    async def sync(self, key: str) -> float | None:
        if "/" in key:
            return await self._sync_claim(key)
        if key in self._assumed:
            return SETTLE_RETRY
        await self._sync_volume(key)
        return None

    # -- claims ----------------------------------------------------------------------------------------------

    async def _sync_claim(self, key: str) -> float | None:
        """Execute the next change of a claim.

        Pending claims are checked again after the sync period, because some changes cause no event.
        """
        claim = self.claims.get(key)
        if claim is None:
            return None
        classes = {o.name(each): each for each in self.classes.store.list()}
        decided = p.plan_claim(claim, self._all_volumes(), classes, self._waiting_pods(claim))
        if decided.bind is not None:
            name = o.name(decided.bind)
            self._assumed[name] = p.promised(decided.bind, claim) or decided.bind
            try:
                await self._bind(decided.bind, claim)
            finally:
                del self._assumed[name]
            return None
        if decided.assign_class:
            spec: PersistentVolumeClaimSpec = {**o.spec(claim), "storageClassName": decided.assign_class}
            await self._update_claim({**claim, "spec": spec})
            return None
        if decided.provisioner:
            claim = await self._call_provisioner(claim, decided.provisioner)
        changed = p.claim_status(claim, decided.phase) if decided.phase else None
        if decided.note is not None and (decided.phase != "Lost" or changed is not None):
            self.event(
                claim, PERSISTENTVOLUMECLAIMS, decided.note.reason, decided.note.message, decided.note.type
            )
        if changed is not None:
            await self._set_claim_status(claim, changed)
        return self.ctx.options.pvclaimbinder_sync_period if decided.phase == "Pending" else None

    async def _bind(self, volume: PersistentVolume, claim: PersistentVolumeClaim) -> None:
        """Write the volume first, because after that no other claim can get it.

        Each write adds only what is missing, so the next sync continues after an interruption.
        """
        if (new := p.promised(volume, claim)) is not None:
            volume = self.volumes.wrote(await self.client.update(PERSISTENTVOLUMES, new))
        volume = await self._set_phase(volume, "Bound", "")
        if (named := p.named(claim, volume)) is not None:
            claim = await self._update_claim(named)
            self.log.log(
                V2, "Volume bound to claim", extra={"volumeName": o.name(volume), "PVC": kobj(claim)}
            )
        if (status := p.claim_status(claim, "Bound", volume)) is not None:
            await self._set_claim_status(claim, status)

    async def _call_provisioner(
        self, claim: PersistentVolumeClaim, provisioner: str
    ) -> PersistentVolumeClaim:
        notes = {pv.STORAGE_PROVISIONER: provisioner, pv.BETA_STORAGE_PROVISIONER: provisioner}
        if notes.items() <= o.annotations_of(claim).items():
            return claim
        return await self._update_claim(pv.annotated(claim, **notes))

    async def _update_claim(self, claim: PersistentVolumeClaim) -> PersistentVolumeClaim:
        return self.claims.wrote(await self.client.update(PERSISTENTVOLUMECLAIMS, claim))

    async def _set_claim_status(self, claim: PersistentVolumeClaim, status: Object) -> None:
        self.claims.wrote(await self.client.update_status(PERSISTENTVOLUMECLAIMS, claim, status))

    def _all_volumes(self) -> dict[str, PersistentVolume]:
        cached = {o.name(each): each for each in self.volume_informer.store.list()}
        return cached | dict(self.volumes.pending()) | self._assumed

    def _waiting_pods(self, claim: PersistentVolumeClaim) -> tuple[str, ...]:
        users = (
            pod for pod in in_namespace(self.pods, o.namespace(claim)) if o.name(claim) in claims_of(pod)
        )
        return tuple(
            sorted(o.name(pod) for pod in users if not pods.node_name(pod) and not pods.is_finished(pod))
        )

    # -- volumes ---------------------------------------------------------------------------------------------

    async def _sync_volume(self, key: str) -> None:
        volume = self.volumes.get(key)
        if volume is None:
            return
        decided = p.plan_volume(volume, await self._claim_of(volume))
        if decided.unbind:
            volume = self.volumes.wrote(await self.client.update(PERSISTENTVOLUMES, p.unbound(volume)))
            decided = p.VolumePlan(phase="Available")
        if decided.sync_claim:
            self._enqueue_claim(volume)
        if decided.note is not None:
            self.event(
                volume, PERSISTENTVOLUMES, decided.note.reason, decided.note.message, decided.note.type
            )
        if decided.phase:
            await self._set_phase(volume, decided.phase, decided.message)

    async def _claim_of(self, volume: PersistentVolume) -> PersistentVolumeClaim | None:
        """The claim that the volume is reserved for.

        If the cache lacks it, it is read from the API: a released volume may be deleted, and that is final.
        """
        ref = pv.claim_ref(volume) or {}
        if not ref.get("uid"):
            return None
        namespace, name = str(ref.get("namespace", "")), str(ref.get("name", ""))
        cached = self.claims.get(f"{namespace}/{name}")
        if cached is not None and o.uid(cached) == ref["uid"]:
            return cached
        live = await ignore_not_found(self.client.get(PERSISTENTVOLUMECLAIMS, name, namespace))
        return live if live is not None and o.uid(live) == ref["uid"] else None

    async def _set_phase(self, volume: PersistentVolume, phase: str, message: str) -> PersistentVolume:
        now = o.format_time(self.clock.now())
        status = p.volume_status(volume, phase, message, now)
        if status is None:
            return volume
        return self.volumes.wrote(await self.client.update_status(PERSISTENTVOLUMES, volume, status))

    # -- event handlers --------------------------------------------------------------------------------------

    def _on_claim(self, claim: PersistentVolumeClaim) -> None:
        self.enqueue(claim)
        if name := o.spec(claim).get("volumeName"):
            self.queue.add(str(name))
        for volume in self.volume_informer.store.by_index("claim", o.key(claim)):
            self.enqueue(volume)

    def _on_volume(self, volume: PersistentVolume) -> None:
        self.enqueue(volume)
        for claim in self.claim_informer.store.by_index("volumeName", o.name(volume)):
            self.enqueue(claim)
        if pv.claim_ref(volume) is not None:
            self._enqueue_claim(volume)
        elif o.status(volume).get("phase") == "Available":
            self._enqueue_unbound(pv.class_of(volume))

    def _enqueue_claim(self, volume: PersistentVolume) -> None:
        for key in _promised_to(volume):
            self.queue.add(key)

    def _enqueue_unbound(self, *classes: str) -> None:
        for claim in self.claim_informer.store.by_index("volumeName", ""):
            if pv.class_of(claim) in classes:
                self.enqueue(claim)


def _promised_to(volume: PersistentVolume) -> tuple[str, ...]:
    """The key of the claim that a volume refers to."""
    ref = pv.claim_ref(volume)
    return () if ref is None else (f"{ref.get('namespace', '')}/{ref.get('name', '')}",)
