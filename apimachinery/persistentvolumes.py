"""Accessors for the binding fields of claims, volumes and storage classes, and names of annotations. Pure."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import ObjectReference, PersistentVolume, PersistentVolumeClaim
from apimachinery.objects import AnyObject
from apimachinery.quantity import Quantity

BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
STORAGE_PROVISIONER = "volume.kubernetes.io/storage-provisioner"
BETA_STORAGE_PROVISIONER = "volume.beta.kubernetes.io/storage-provisioner"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"


def claim_name(pod: AnyObject, volume: AnyObject) -> str:
    """The name of the claim behind a pod's volume, or "". That of an ephemeral volume is `<pod>-<volume>`."""
    if volume.get("ephemeral") is not None:
        return f"{o.name(pod)}-{volume['name']}"
    return str(o.dig(volume, "persistentVolumeClaim", "claimName") or "")


def class_of(claim_or_volume: AnyObject) -> str:
    """The storage class by name; "" for none."""
    annotated = o.annotations_of(claim_or_volume).get(CLASS_ANNOTATION)
    return str(annotated if annotated is not None else o.spec(claim_or_volume).get("storageClassName") or "")


def attributes_of(claim_or_volume: AnyObject) -> str:
    """The VolumeAttributesClass by name; "" for none."""
    return str(o.spec(claim_or_volume).get("volumeAttributesClassName") or "")


def wants_default_class(claim: AnyObject) -> bool:
    """True if the claim names no class at all. An empty name "" means that it wants none (KEP-3333)."""
    return CLASS_ANNOTATION not in o.annotations_of(claim) and o.spec(claim).get("storageClassName") is None


def mode_of(claim_or_volume: AnyObject) -> str:
    return str(o.spec(claim_or_volume).get("volumeMode") or "Filesystem")


def size(text: object) -> Quantity:
    return quantity.parse(str(text))


def requested(claim: AnyObject) -> Quantity:
    return size(((o.spec(claim).get("resources") or {}).get("requests") or {}).get("storage", "0"))


def capacity(volume: PersistentVolume) -> Quantity:
    return size((o.spec(volume).get("capacity") or {}).get("storage", "0"))


def access_modes(claim_or_volume: AnyObject) -> set[str]:
    return set(o.spec(claim_or_volume).get("accessModes") or ())


def claim_ref(volume: PersistentVolume) -> ObjectReference | None:
    found: ObjectReference | None = o.spec(volume).get("claimRef")
    return found


def refers_to(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """True if the volume is reserved for this claim: by name, and by UID if the reference has one."""
    ref = claim_ref(volume)
    if ref is None or (ref.get("namespace"), ref.get("name")) != (o.namespace(claim), o.name(claim)):
        return False
    return not ref.get("uid") or ref["uid"] == o.uid(claim)


def reference_to(claim: PersistentVolumeClaim) -> ObjectReference:
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "namespace": o.namespace(claim),
        "name": o.name(claim),
        "uid": o.uid(claim),
        "resourceVersion": str(o.meta(claim).get("resourceVersion", "")),
    }


def annotated[ObjectT: AnyObject](obj: ObjectT, **notes: str) -> ObjectT:
    """A copy of the object with the annotations `notes` added."""
    return o.with_metadata(obj, annotations={**o.annotations_of(obj), **notes})


def without_selected_node(claim: PersistentVolumeClaim) -> PersistentVolumeClaim:
    notes = {name: value for name, value in o.annotations_of(claim).items() if name != SELECTED_NODE}
    return o.with_metadata(claim, annotations=notes)
