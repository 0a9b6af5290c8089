"""The local-path provisioner without its helper pods: there are no directories to make or remove."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery import persistentvolumes
from apimachinery.api import PersistentVolumeClaim, StorageClass
from apimachinery.objects import Object
from controllers.localpath import plan
from controllers.localpath.controller import LocalPathController
from controllers.localpath.plan import Settings, Step, View
from controllers.runtime import Context, TryAgain

_WITHOUT_HELPER = {Step.START_MAKE: Step.CREATE_VOLUME, Step.START_REMOVE: Step.DROP_VOLUME}


class SimulatedProvisioner(LocalPathController):
    """Its volumes are on no node. So it serves every access mode, volume mode and binding mode."""

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, Settings())

    async def _take(self, step: Step, key: str, view: View) -> None:
        await super()._take(_WITHOUT_HELPER.get(step, step), key, view)

    def _build_volume(self, claim: PersistentVolumeClaim, storage_class: StorageClass | None) -> Object:
        if storage_class is None:
            raise TryAgain(f"the storage class of {o.key(claim)} is not shown yet")
        volume = plan.new_volume(claim, storage_class, "", self.settings)
        spec = volume["spec"]
        spec["volumeMode"] = persistentvolumes.mode_of(claim)
        # A `local` volume must name its node.
        spec["hostPath"] = spec.pop("local")
        del spec["nodeAffinity"]
        if attributes_class := persistentvolumes.attributes_of(claim):
            raise plan.Unprovisionable(f"volumeAttributesClassName {attributes_class} is not supported")
        return volume
