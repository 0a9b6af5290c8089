"""Plugins for volumes: DefaultStorageClass, StorageObjectInUseProtection and PersistentVolumeClaimResize.
DefaultIngressClass is here too, because it selects a default class in the same way.
"""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.defaultclasses import STORAGE_ANNOTATIONS, default_class
from apimachinery.volumeprotection import CLAIM_FINALIZER, CLASS_FINALIZER, VOLUME_FINALIZER
from apiserver.admission.base import Context, Plugin, forbid, is_create
from apiserver.registry.call import Call

DEFAULT_INGRESS = "ingressclass.kubernetes.io/is-default-class"
INGRESS_ANNOTATION = "kubernetes.io/ingress.class"
FINALIZERS = {
    "persistentvolumeclaims": CLAIM_FINALIZER,
    "persistentvolumes": VOLUME_FINALIZER,
    "volumeattributesclasses": CLASS_FINALIZER,
}


def default_of(context: Context, group: str, resource: str, *keys: str) -> str:
    """The name of the default class, "" if there is none."""
    return default_class((entry.decoded() for entry in context.objects(group, resource).scan()), keys)


class DefaultStorageClass(Plugin):
    """The plugin that sets the default class in claims without one.
    The class "" means that none is wanted.
    """

    resources = ("persistentvolumeclaims",)

    def handles(self, call: Call) -> bool:
        return call.is_for("", "persistentvolumeclaims") and is_create(call)

    async def mutate(self, call: Call) -> None:
        assert call.obj is not None
        spec = call.obj.setdefault("spec", {})
        if not pv.wants_default_class(call.obj):
            return
        if name := default_of(self.context, "storage.k8s.io", "storageclasses", *STORAGE_ANNOTATIONS):
            spec["storageClassName"] = name


class DefaultIngressClass(Plugin):
    """The plugin that sets the default class in Ingresses without one."""

    resources = ("ingresses",)

    def handles(self, call: Call) -> bool:
        return call.is_for("networking.k8s.io", "ingresses") and is_create(call)

    async def mutate(self, call: Call) -> None:
        assert call.obj is not None
        spec = call.obj.setdefault("spec", {})
        if spec.get("ingressClassName") is not None or INGRESS_ANNOTATION in o.annotations_of(call.obj):
            return
        if name := default_of(self.context, "networking.k8s.io", "ingressclasses", DEFAULT_INGRESS):
            spec["ingressClassName"] = name


class StorageObjectInUseProtection(Plugin):
    """The plugin that adds finalizers to new volumes and claims.
    The controllers remove them when the object is no longer in use.
    """

    resources = tuple(FINALIZERS)

    def handles(self, call: Call) -> bool:
        own = call.kind.group in ("", "storage.k8s.io")
        return own and call.kind.resource in FINALIZERS and is_create(call)

    async def mutate(self, call: Call) -> None:
        assert call.obj is not None
        held = call.obj["metadata"].setdefault("finalizers", [])
        if FINALIZERS[call.kind.resource] not in held:
            held.append(FINALIZERS[call.kind.resource])


class PersistentVolumeClaimResize(Plugin):
    """The plugin that allows a claim to grow only if it is bound and its class allows expansion."""

    resources = ("persistentvolumeclaims",)

    def handles(self, call: Call) -> bool:
        claims = call.is_for("", "persistentvolumeclaims") and not call.subresource
        return claims and call.obj is not None and call.old is not None

    async def validate(self, call: Call) -> None:
        assert call.obj is not None and call.old is not None
        if not pv.requested(call.old) < pv.requested(call.obj):
            return
        if (call.old.get("status") or {}).get("phase") != "Bound":
            raise forbid(call, "Only bound persistent volume claims can be expanded")
        name = o.spec(call.obj).get("storageClassName") or o.annotations_of(call.obj).get(pv.CLASS_ANNOTATION)
        found = await self.context.current("storage.k8s.io", "storageclasses", "", name) if name else None
        if not (found or {}).get("allowVolumeExpansion"):
            raise forbid(
                call,
                "only dynamically provisioned pvc can be resized and the storageclass that provisions the "
                "pvc must support resize",
            )
