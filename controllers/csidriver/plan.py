"""The API objects of CSI volumes: what the provisioner and the resizer write. Pure.

Names, annotations, finalizers and conditions are those of the standard sidecars (external-provisioner,
external-resizer). So either may continue what the other has begun.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import (
    PersistentVolume,
    PersistentVolumeClaim,
    PersistentVolumeClaimStatus,
    StorageClass,
)
from apimachinery.objects import Object
from componentbase.csi.pb import csi_pb2 as pb
from controllers.localpath.plan import FINALIZER, Settings, Unprovisionable, volume_name
from kubeclient.resources import PERSISTENTVOLUMES

STORAGE = "storage"
RESIZING, PENDING = "Resizing", "FileSystemResizePending"
CONTROLLER_BUSY, CONTROLLER_INFEASIBLE = "ControllerResizeInProgress", "ControllerResizeInfeasible"
NODE_PENDING = "NodeResizePending"
PREFIX = "csi.storage.k8s.io/"
_Mode = pb.VolumeCapability.AccessMode
_MODES = {
    "ReadWriteOnce": _Mode.SINGLE_NODE_MULTI_WRITER,
    "ReadWriteOncePod": _Mode.SINGLE_NODE_SINGLE_WRITER,
    "ReadOnlyMany": _Mode.MULTI_NODE_READER_ONLY,
    "ReadWriteMany": _Mode.MULTI_NODE_MULTI_WRITER,
}


# -- provisioning --------------------------------------------------------------------------------------------


def request_for(
    claim: PersistentVolumeClaim, storage_class: StorageClass, node: pb.Topology
) -> pb.CreateVolumeRequest:
    """The request for a claim's volume on a node. Raises `Unprovisionable`."""
    for source in ("dataSource", "dataSourceRef", "selector", "volumeAttributesClassName"):
        if o.spec(claim).get(source):
            raise Unprovisionable(f"claim.spec.{source} is not supported")
    parameters = dict(storage_class.get("parameters") or {})
    for name in sorted(parameters):
        if name.startswith(PREFIX):
            raise Unprovisionable(f"storage class parameter {name!r} is not supported")
    options = storage_class.get("mountOptions") or ()
    return pb.CreateVolumeRequest(
        name=volume_name(claim),
        capacity_range=pb.CapacityRange(required_bytes=pv.requested(claim).value()),
        volume_capabilities=list(_capabilities(claim, options)),
        parameters=parameters,
        accessibility_requirements=pb.TopologyRequirement(requisite=[node], preferred=[node]),
    )


def _capabilities(claim: PersistentVolumeClaim, options: Iterable[str]) -> Iterable[pb.VolumeCapability]:
    for mode in o.spec(claim).get("accessModes") or ():
        made = pb.VolumeCapability(access_mode=_Mode(mode=_MODES[mode]))
        if pv.mode_of(claim) == "Block":
            made.block.SetInParent()
        else:
            made.mount.CopyFrom(pb.VolumeCapability.MountVolume(mount_flags=options))
        yield made


def new_volume(
    claim: PersistentVolumeClaim, storage_class: StorageClass, made: pb.Volume, settings: Settings
) -> Object:
    """The PersistentVolume for a volume that the driver has created, reserved for its claim."""
    spec: dict[str, Any] = {
        "capacity": {STORAGE: _size(made.capacity_bytes) or o.spec(claim)["resources"]["requests"][STORAGE]},
        "accessModes": list(o.spec(claim).get("accessModes") or ()),
        "volumeMode": pv.mode_of(claim),
        "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy") or "Delete",
        "storageClassName": o.name(storage_class),
        "claimRef": pv.reference_to(claim),
        "csi": {"driver": settings.provisioner, "volumeHandle": made.volume_id},
    }
    if made.volume_context:
        spec["csi"]["volumeAttributes"] = dict(made.volume_context)
    if storage_class.get("mountOptions"):
        spec["mountOptions"] = list(storage_class["mountOptions"])
    if made.accessible_topology:
        terms = [{"matchExpressions": _rules(place)} for place in made.accessible_topology]
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": terms}}
    return {
        "apiVersion": PERSISTENTVOLUMES.api_version,
        "kind": PERSISTENTVOLUMES.kind,
        "metadata": {
            "name": volume_name(claim),
            "annotations": {pv.PROVISIONED_BY: settings.provisioner},
            "finalizers": [FINALIZER],
        },
        "spec": spec,
    }


def _rules(place: pb.Topology) -> list[Object]:
    return [{"key": k, "operator": "In", "values": [v]} for k, v in sorted(place.segments.items())]


def _size(count: int) -> str:
    """A number of bytes as a quantity, with the largest unit that divides it."""
    for unit, power in (("Ti", 40), ("Gi", 30), ("Mi", 20), ("Ki", 10)):
        if count and count % (1 << power) == 0:
            return f"{count >> power}{unit}"
    return str(count) if count else ""


def is_at(volume: PersistentVolume, node: pb.Topology) -> bool:
    """True if the volume is on this node."""
    required = (o.spec(volume).get("nodeAffinity") or {}).get("required") or {}
    return any(term.get("matchExpressions") == _rules(node) for term in required.get("nodeSelectorTerms", ()))


# -- expansion -----------------------------------------------------------------------------------------------


def unfinished(claim: PersistentVolumeClaim) -> bool:
    """True if the resizer has to act: nobody has expanded the volume to this size, or found it impossible."""
    status = o.status(claim)
    allocated = (status.get("allocatedResources") or {}).get(STORAGE)
    stage = str((status.get("allocatedResourceStatuses") or {}).get(STORAGE, ""))
    done = stage.startswith("Node") or stage == CONTROLLER_INFEASIBLE
    return not done or allocated is None or pv.size(allocated) != pv.requested(claim)


def resizing(claim: PersistentVolumeClaim, now: str) -> Object:
    """The status of a claim whose volume is being expanded."""
    status = o.status(claim)
    requested = o.spec(claim)["resources"]["requests"][STORAGE]
    return {
        **status,
        "conditions": o.set_condition_once(status.get("conditions") or (), _condition(RESIZING, now)),
        "allocatedResources": {**(status.get("allocatedResources") or {}), STORAGE: requested},
        "allocatedResourceStatuses": _stage(status, CONTROLLER_BUSY),
    }


def infeasible(claim: PersistentVolumeClaim) -> Object:
    """The status of a claim whose driver can never expand the volume to this size."""
    return {**o.status(claim), "allocatedResourceStatuses": _stage(o.status(claim), CONTROLLER_INFEASIBLE)}


def left_to_node(claim: PersistentVolumeClaim, now: str) -> Object:
    """The status when the volume is larger, but its node has to finish the expansion."""
    status = o.status(claim)
    conditions = o.drop_condition(status.get("conditions") or (), RESIZING)
    waiting = _condition(PENDING, now)
    waiting["message"] = (
        "Waiting for user to (re-)start a pod to finish file system resize of volume on node."
    )
    return {
        **status,
        "conditions": o.set_condition_once(conditions, waiting),
        "allocatedResourceStatuses": _stage(status, NODE_PENDING),
    }


def expanded(claim: PersistentVolumeClaim, size: str) -> Object:
    """The status when nothing is left to do."""
    status: Object = {
        **o.status(claim),
        "capacity": {**(o.status(claim).get("capacity") or {}), STORAGE: size},
    }
    status["conditions"] = o.drop_condition(status.get("conditions") or (), RESIZING)
    status.pop("allocatedResourceStatuses", None)
    return status


def _stage(status: PersistentVolumeClaimStatus, stage: str) -> dict[str, str]:
    return {**(status.get("allocatedResourceStatuses") or {}), STORAGE: stage}


def _condition(kind: str, now: str) -> Object:
    return {"type": kind, "status": "True", "lastTransitionTime": now}
