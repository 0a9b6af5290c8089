"""Expansion of claims: notifies the provisioner of the volume when a claim requests more storage."""

from __future__ import annotations

from typing import ClassVar

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery import quantity
from apimachinery.api import PersistentVolumeClaim
from controllers.runtime import Context, Controller
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES

RESIZER = "volume.kubernetes.io/storage-resizer"


def wants_more(claim: PersistentVolumeClaim) -> bool:
    """True if the claim is bound and requests more storage than its status shows."""
    have = (o.status(claim).get("capacity") or {}).get("storage")
    if o.status(claim).get("phase") != "Bound" or have is None or o.is_terminating(claim):
        return False
    return quantity.parse(str(have)) < pv.requested(claim)


class VolumeExpanderController(Controller):
    """Passes requests for more storage to the provisioner of the volume.

    Unlike the real controller with its in-tree plugins, it expands no volume itself.
    """

    name: ClassVar[str] = "persistentvolume-expander-controller"
    queue_name: ClassVar[str] = "volume_expand"
    account: ClassVar[str] = "expand-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, component="volume_expand")
        self.claims = self.watch(PERSISTENTVOLUMECLAIMS, self.enqueue)
        self.volumes = ctx.informers.informer(PERSISTENTVOLUMES)

    async def sync(self, key: str) -> float | None:
        claim = self.claims.store.get(key)
        if claim is None or not wants_more(claim):
            return None
        volume = self.volumes.store.get(str(o.spec(claim).get("volumeName")))
        if volume is None or not pv.refers_to(volume, claim):
            return None
        provisioner = o.annotations_of(volume).get(pv.PROVISIONED_BY, "")
        # The resizer of a CSI volume finds its claims by the driver's name.
        if (
            provisioner
            and "csi" not in o.spec(volume)
            and o.annotations_of(claim).get(RESIZER) != provisioner
        ):
            notes = {"metadata": {"annotations": {RESIZER: provisioner}}}
            await self.client.patch(
                PERSISTENTVOLUMECLAIMS, o.name(claim), notes, o.namespace(claim), subresource="status"
            )
        text = "waiting for an external controller to expand this PVC"
        self.event(claim, PERSISTENTVOLUMECLAIMS, "ExternalExpanding", text)
        return None
