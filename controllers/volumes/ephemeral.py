"""Generic ephemeral volumes: a claim per volume, created for the pod and owned by it (KEP-1698)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import ObjectMeta, PersistentVolumeClaim, Pod
from controllers import pods
from controllers.runtime import Context, Controller, TryAgain
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, PODS


def wanted_claims(pod: Pod) -> Iterator[tuple[str, PersistentVolumeClaim]]:
    """Volume name and claim of each ephemeral volume, with the pod as the claim's controller."""
    owner = o.owner_reference(pod, PODS.api_version, PODS.kind)
    for volume in o.spec(pod).get("volumes") or ():
        template = (volume.get("ephemeral") or {}).get("volumeClaimTemplate")
        if template is None:
            continue
        given = template.get("metadata") or {}
        metadata: ObjectMeta = {"name": f"{o.name(pod)}-{volume['name']}", "ownerReferences": [owner]}
        for part in ("labels", "annotations"):
            if given.get(part):
                metadata[part] = given[part]
        claim: PersistentVolumeClaim = {
            "apiVersion": PERSISTENTVOLUMECLAIMS.api_version,
            "kind": PERSISTENTVOLUMECLAIMS.kind,
            "metadata": metadata,
            "spec": template.get("spec") or {},
        }
        yield volume["name"], claim


class EphemeralVolumeController(Controller):
    """Creates the claims for ephemeral volumes. The keys are pods."""

    name: ClassVar[str] = "ephemeral-volume-controller"
    queue_name: ClassVar[str] = "ephemeral_volume"
    account: ClassVar[str] = "ephemeral-volume-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(
            ctx, workers=ctx.options.concurrent_ephemeralvolume_syncs, component="ephemeral_volume"
        )
        self.pods = self.watch(PODS, self._on_pod)
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self._on_claim)

    async def sync(self, key: str) -> float | None:
        pod = self.pods.store.get(key)
        if pod is None or o.is_terminating(pod) or pods.is_finished(pod):
            return None
        for volume, claim in wanted_claims(pod):
            try:
                await self._ensure(pod, claim)
            except (errors.StatusError, TryAgain) as error:
                step = "" if isinstance(error, TryAgain) else f"create PVC {o.name(claim)}: "
                self.warn(pod, PODS, "FailedBinding", f"ephemeral volume {volume}: {step}{error}")
                raise
        return None

    async def _ensure(self, pod: Pod, claim: PersistentVolumeClaim) -> None:
        """Create the claim.

        Its name is fixed, so a repeated create finds the existing one. Raises StatusError, or TryAgain if
        that belongs to something else.
        """
        name, namespace = o.name(claim), o.namespace(pod)
        found = self.claims.store.get(f"{namespace}/{name}")
        if found is None:
            if await ignore_already_exists(self.client.create(PERSISTENTVOLUMECLAIMS, claim, namespace)):
                return
            found = await self.client.get(PERSISTENTVOLUMECLAIMS, name, namespace)
        if not o.is_controlled_by(found, pod):
            text = (
                f"PVC {namespace}/{name} was not created for pod {namespace}/{o.name(pod)} (pod is not owner)"
            )
            raise TryAgain(text)

    def _on_pod(self, pod: Pod) -> None:
        if any(volume.get("ephemeral") is not None for volume in o.spec(pod).get("volumes") or ()):
            self.enqueue(pod)

    def _on_claim(self, claim: PersistentVolumeClaim) -> None:
        """A claim that is deleted while its pod exists is created again."""
        owner = o.controller_of(claim)
        if owner is not None and owner.get("kind") == PODS.kind:
            self.queue.add(f"{o.namespace(claim)}/{owner.get('name')}")
