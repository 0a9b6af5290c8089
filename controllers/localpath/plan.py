"""Decides the next step for one volume from its claim, volume and helper pods. Pure.

A volume is a directory on a node. A short-lived pod on that node creates or removes it. Everything is named
after `pvc-<uid of the claim>`, so a restarted provisioner finds what exists and continues.

A volume for many nodes is a directory in SHARED_DIRECTORY, which is the same on all nodes of a local cluster.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery import persistentvolumes as pv
from apimachinery.api import Node, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass
from apimachinery.objects import AnyObject, Object
from kubeclient.resources import PERSISTENTVOLUMES

HOSTNAME = "kubernetes.io/hostname"
VOLUME_LABEL = "local-path.hardway.dev/volume"
TASK_LABEL = "local-path.hardway.dev/task"
FINALIZER = "external-provisioner.volume.kubernetes.io/finalizer"  # sig-storage-lib-external-provisioner's
MAKE, REMOVE = "make", "remove"
SHARED_DIRECTORY = "/var/lib/local-path-shared"
_SHARED_MODES = {"ReadWriteMany", "ReadOnlyMany"}


class Unprovisionable(Exception):
    """Raised when a claim requests a feature that local-path volumes do not support. The
    message says which.
    """


class Settings(NamedTuple):
    """The settings of the provisioner.

    `provisioner` is its name in storage classes; `directory` holds the volumes on every node.
    `has_shared_directory` is true if all nodes have the same SHARED_DIRECTORY.
    """

    provisioner: str = "hardway.dev/local-path"
    directory: str = "/var/lib/local-path"
    namespace: str = "kube-system"
    helper_image: str = "hardway.internal/busybox:1"
    has_shared_directory: bool = False


class Step(Enum):
    """The provisioner's next action for a volume. The volume is checked again after each action."""

    NOTHING = "nothing"
    WAIT = "wait"  # for a helper pod
    START_MAKE = "start making"
    CREATE_VOLUME = "create the volume"
    START_REMOVE = "start removing"
    DROP_VOLUME = "the directory is gone: so is the volume"
    RETRY = "a helper failed: remove it and try again"
    CLEAN = "remove helper pods that nobody needs"


@dataclass(frozen=True, slots=True)
class View:
    """The state of one volume. `helpers` are its helper pods by task."""

    claim: PersistentVolumeClaim | None
    storage_class: StorageClass | None
    volume: PersistentVolume | None
    helpers: Mapping[str, Pod]
    node_exists: bool = True

    @property
    def is_shared(self) -> bool:
        """True if the volume's directory is in SHARED_DIRECTORY, even if its claim has been deleted."""
        if self.volume is not None:
            return is_shared(self.volume)
        if self.claim is not None:
            return needs_sharing(self.claim)
        mounted = (each for pod in self.helpers.values() for each in o.spec(pod).get("volumes") or ())
        return any(o.dig(each, "hostPath", "path") == SHARED_DIRECTORY for each in mounted)


def needs_sharing(claim: PersistentVolumeClaim) -> bool:
    return not _SHARED_MODES.isdisjoint(pv.access_modes(claim))


def is_shared(volume: AnyObject) -> bool:
    return bool(o.dig(volume, "spec", "local", "path") == f"{SHARED_DIRECTORY}/{o.name(volume)}")


def volume_name(claim: PersistentVolumeClaim) -> str:
    return f"pvc-{o.uid(claim)}"


def wants_volume(claim: PersistentVolumeClaim, settings: Settings) -> bool:
    """True if the binder has requested a volume from this provisioner and the claim still needs one."""
    called = o.annotations_of(claim).get(pv.STORAGE_PROVISIONER) == settings.provisioner
    return called and not o.spec(claim).get("volumeName") and not o.is_terminating(claim)


def is_ours(volume: AnyObject, settings: Settings) -> bool:
    return o.annotations_of(volume).get(pv.PROVISIONED_BY) == settings.provisioner


def must_go(volume: PersistentVolume) -> bool:
    """True if the volume and its data are to be deleted.

    That is the case when its claim has released it or when it was deleted itself, and its reclaim policy is
    Delete. A volume that is deleted while it is bound waits until it is released.
    """
    if o.spec(volume).get("persistentVolumeReclaimPolicy") != "Delete":
        return False
    phase = o.status(volume).get("phase")
    unbound = phase in ("Released", "Failed") or (phase != "Bound" and o.is_terminating(volume))
    return unbound and (not o.is_terminating(volume) or FINALIZER in o.finalizers(volume))


def may_go(volume: PersistentVolume) -> bool:
    """True if the volume was deleted but its data is kept: only the finalizer has to be removed."""
    kept = o.spec(volume).get("persistentVolumeReclaimPolicy") != "Delete"
    return kept and o.is_terminating(volume) and FINALIZER in o.finalizers(volume)


def next_step(view: View, settings: Settings) -> Step:
    if any(o.is_terminating(pod) for pod in view.helpers.values()):
        return Step.WAIT
    if view.volume is not None:
        if may_go(view.volume):
            return Step.DROP_VOLUME
        if not must_go(view.volume):
            return Step.CLEAN if view.helpers else Step.NOTHING
        return _removing(view) if view.node_exists else Step.DROP_VOLUME
    if view.claim is not None and wants_volume(view.claim, settings):
        return _making(view)
    if view.claim is not None and o.spec(view.claim).get("volumeName") == volume_name(view.claim):
        # The object is gone, as while the volume moves to another node. The claim still needs its data.
        return Step.CLEAN if view.helpers else Step.NOTHING
    if MAKE in view.helpers or REMOVE in view.helpers:  # the claim was deleted during provisioning
        return _removing(view) if view.node_exists else Step.CLEAN
    return Step.NOTHING


def _making(view: View) -> Step:
    if REMOVE in view.helpers:
        return Step.CLEAN
    return _by_phase(view.helpers.get(MAKE), Step.START_MAKE, Step.CREATE_VOLUME)


def _removing(view: View) -> Step:
    """Return the next step in removing a volume's directory, which waits while it is still being created."""
    make = view.helpers.get(MAKE)
    if make is not None and o.status(make).get("phase") not in ("Succeeded", "Failed"):
        return Step.WAIT
    done = Step.CLEAN if view.volume is None else Step.DROP_VOLUME
    return _by_phase(view.helpers.get(REMOVE), Step.START_REMOVE, done)


def _by_phase(pod: Pod | None, absent: Step, succeeded: Step) -> Step:
    if pod is None:
        return absent
    phase = o.status(pod).get("phase")
    return {"Succeeded": succeeded, "Failed": Step.RETRY}.get(str(phase), Step.WAIT)


# -- new objects ---------------------------------------------------------------------------------------------


def check(claim: PersistentVolumeClaim, storage_class: StorageClass | None, settings: Settings) -> str:
    """Check that a volume can be made for the claim, and return its node. Raises Unprovisionable."""
    if storage_class is None:
        raise Unprovisionable(f'storageclass.storage.k8s.io "{pv.class_of(claim)}" not found')
    node = o.annotations_of(claim).get(pv.SELECTED_NODE, "")
    if not node:
        raise Unprovisionable("no node was selected: volumeBindingMode must be WaitForFirstConsumer")
    if pv.mode_of(claim) != "Filesystem":
        raise Unprovisionable(f"volumeMode {pv.mode_of(claim)} is not supported")
    if needs_sharing(claim) and not settings.has_shared_directory:
        mode = max(_SHARED_MODES & pv.access_modes(claim))
        raise Unprovisionable(f"access mode {mode} is not supported: these nodes have no shared directory")
    if o.spec(claim).get("selector"):
        raise Unprovisionable("claim.spec.selector is not supported")
    for source in ("dataSource", "dataSourceRef", "volumeAttributesClassName"):
        if o.spec(claim).get(source):
            raise Unprovisionable(f"claim.spec.{source} is not supported")
    for name in sorted(storage_class.get("parameters") or {}):
        raise Unprovisionable(f"storage class parameter {name!r} is not supported")
    if storage_class.get("mountOptions"):
        raise Unprovisionable("mountOptions of the storage class are not supported: nothing is mounted")
    return node


def path_of(volume: str, settings: Settings, *, shared: bool = False) -> str:
    return f"{SHARED_DIRECTORY if shared else settings.directory}/{volume}"


def new_volume(
    claim: PersistentVolumeClaim, storage_class: StorageClass, hostname: str, settings: Settings
) -> Object:
    """Build the PersistentVolume for a claim, pre-bound to it. `hostname` is its node's hostname label."""
    shared = settings.has_shared_directory and needs_sharing(claim)
    return {
        "apiVersion": PERSISTENTVOLUMES.api_version,
        "kind": PERSISTENTVOLUMES.kind,
        "metadata": {
            "name": volume_name(claim),
            "annotations": {pv.PROVISIONED_BY: settings.provisioner},
            "finalizers": [FINALIZER],
        },
        "spec": {
            "capacity": {"storage": o.spec(claim)["resources"]["requests"]["storage"]},
            "accessModes": list(o.spec(claim).get("accessModes") or ()),
            "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy") or "Delete",
            "storageClassName": o.name(storage_class),
            "claimRef": pv.reference_to(claim),
            "local": {"path": path_of(volume_name(claim), settings, shared=shared)},
            "nodeAffinity": _requiring({"operator": "Exists"}) if shared else affinity(hostname),
        },
    }


def affinity(hostname: str) -> Object:
    """Return the node affinity for a volume on the node with this hostname label."""
    return _requiring({"operator": "In", "values": [hostname]})


def _requiring(rule: Object) -> Object:
    return {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": HOSTNAME, **rule}]}]}}


def hostname_of(volume: AnyObject) -> str:
    """Return the hostname label of the volume's node, taken from its node affinity."""
    terms = ((o.spec(volume).get("nodeAffinity") or {}).get("required") or {}).get("nodeSelectorTerms") or ()
    rules = [rule for term in terms for rule in term.get("matchExpressions") or () if rule["key"] == HOSTNAME]
    return next((str(value) for rule in rules for value in rule.get("values") or ()), "")


def best_node(nodes: Iterable[Node]) -> Node | None:
    """Return the node that is most likely to run a helper pod for a shared volume."""

    def obstacles(node: Node) -> tuple[bool, int]:
        return o.condition_status(node, "Ready") != "True", len(o.spec(node).get("taints") or ())

    return min(nodes, key=obstacles, default=None)


def helper(task: str, volume: str, node: str, settings: Settings, *, shared: bool = False) -> Object:
    """Build the helper pod that creates or removes a volume's directory. It bypasses the scheduler."""
    inside = f"/volumes/{volume}"
    command = ["mkdir", "-m", "0777", "-p", inside] if task == MAKE else ["rm", "-rf", inside]
    container = {
        "name": task,
        "image": settings.helper_image,
        "imagePullPolicy": "IfNotPresent",
        "command": command,
        "volumeMounts": [{"name": "volumes", "mountPath": "/volumes"}],
    }
    source = {"path": settings.directory, "type": "DirectoryOrCreate"}
    if shared:  # if a node created this directory, no other node would see it
        source = {"path": SHARED_DIRECTORY, "type": "Directory"}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": f"{task}-{volume}",
            "namespace": settings.namespace,
            "labels": {VOLUME_LABEL: volume, TASK_LABEL: task},
        },
        "spec": {
            "nodeName": node,
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": False,
            "tolerations": [{"operator": "Exists"}],
            "containers": [container],
            "volumes": [{"name": "volumes", "hostPath": source}],
        },
    }


# -- expansion -----------------------------------------------------------------------------------------------


def grown(claim: PersistentVolumeClaim, volume: PersistentVolume, storage_class: StorageClass | None) -> str:
    """Return the size to which a bound volume should be expanded, or "" if it needs no expansion.

    Directories have no size limit, so the requested size is always granted.
    """
    allowed = (storage_class or {}).get("allowVolumeExpansion")
    if not allowed or o.status(claim).get("phase") != "Bound" or not pv.refers_to(volume, claim):
        return ""
    have = (o.status(claim).get("capacity") or {}).get("storage", "0")
    requested = str(o.spec(claim)["resources"]["requests"]["storage"])
    enough = pv.requested(claim) <= pv.capacity(volume) and pv.requested(claim) <= pv.size(have)
    return "" if enough else requested
