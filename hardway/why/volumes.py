"""Explains why a PersistentVolumeClaim has no volume, and why a PersistentVolume is not bound."""

from __future__ import annotations

import re

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.defaultclasses import default_class
from apimachinery.nodeaffinity import selector_matches_node
from apimachinery.objects import Object
from hardway.why import claimuse, daemons, references
from hardway.why import components as by
from hardway.why.chain import Chain, Step, listed
from hardway.why.claimuse import claim_names
from hardway.why.clusterstate import ClusterState, author, said
from hardway.why.components import Component
from kubeclient.resources import DEPLOYMENTS, NODES, PERSISTENTVOLUMES, PODS, STORAGECLASSES
from kubeclient.resources import PERSISTENTVOLUMECLAIMS as CLAIMS

SELECTED_NODE = "volume.kubernetes.io/selected-node"
WAIT_TIMEOUT = 30.0  # seconds allowed for a provisioner to create a volume
MAX_VOLUMES = 5


def users(cluster: ClusterState, obj: Object) -> list[Object]:
    """Return the pods that mount a PersistentVolumeClaim."""
    return [pod for pod in cluster.all(PODS, o.namespace(obj)) if o.name(obj) in claim_names(pod)]


def claims_of(cluster: ClusterState, pod: Object) -> Chain:
    """Return the cause if a pod's PersistentVolumeClaim is missing or cannot get a volume."""
    for name in claim_names(pod):
        if cluster.lacks(CLAIMS, o.namespace(pod), name):
            hint = references.lookalike(cluster, CLAIMS, o.namespace(pod), name)
            advice = f"Create the claim, or correct its name in the pod. {hint}".rstrip()
            return [Step(pod, f"Its claim {name} does not exist", by.VOLUME_BINDING, "", advice, "volumes")]
    found = (cluster.get(CLAIMS, o.namespace(pod), name) for name in claim_names(pod))
    chain = cluster.worst(filter(None, found))
    return [] if chain and chain[-1].passing else chain


def claim(cluster: ClusterState, obj: Object) -> Chain:
    phase, spec = o.status(obj).get("phase"), o.spec(obj)
    if phase == "Bound":
        _note_use(cluster, obj)
        return _resized(cluster, obj)
    if phase == "Lost":
        return [Step(obj, "It has lost its volume", by.BINDER, said(cluster.warnings(obj)))]
    if manager := daemons.leader(cluster, by.MANAGER):
        return [Step(obj, "It is waiting for a volume", by.BINDER), *manager]
    if name := spec.get("volumeName"):
        if cluster.lacks(PERSISTENTVOLUMES, "", name):
            advice = "Create that PersistentVolume, or recreate the claim with the right `volumeName`."
            return [Step(obj, f"Its volume {name} does not exist", by.BINDER, advice=advice)]
        named = cluster.get(PERSISTENTVOLUMES, "", name)
        mismatch = claimuse.mismatch(obj, named) if named else ""
        words = f"The volume {mismatch}." if mismatch else said(cluster.warnings(obj))
        step = Step(obj, f"It is not bound to its volume {name}", by.BINDER, words, passing=not words)
        return [step, *(cluster.why(named) if named else ())]
    name = spec.get("storageClassName") or ""
    storage_class = cluster.get(STORAGECLASSES, "", name)
    if storage_class is None or storage_class["provisioner"] == "kubernetes.io/no-provisioner":
        return _static(cluster, obj, name, storage_class)
    # A provisioner that rejects a claim may remove the claim's selected-node annotation, so check the events
    # too.
    is_tried = _has_node(obj) or cluster.events(obj, "ProvisioningFailed")
    if cluster.is_subject(obj) and (remark := claimuse.bypassed(cluster, obj)):
        if remark.is_likely and not is_tried:
            return [Step(obj, "It will not get the existing volume", by.BINDER, remark.text, remark.advice)]
        remark.report(cluster)
    if storage_class.get("volumeBindingMode") == "WaitForFirstConsumer" and not is_tried:
        return _consumer(cluster, obj)
    return _provisioned(cluster, obj, storage_class["provisioner"])


def _note_use(cluster: ClusterState, obj: Object) -> None:
    for rule in (claimuse.bypassed, claimuse.unused, claimuse.unmounted) if cluster.is_subject(obj) else ():
        if remark := rule(cluster, obj):
            remark.report(cluster)


def _resized(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if a bound claim has not been expanded to its requested size. Its pods still run."""
    has, wanted = (
        o.dig(obj, "status", "capacity", "storage"),
        o.dig(obj, "spec", "resources", "requests", "storage"),
    )
    if not cluster.is_subject(obj) or not has or not quantity.parse(has) < quantity.parse(wanted):
        return []
    title = f"It has {has}, and has not been expanded to {wanted}"
    if o.condition_status(obj, "FileSystemResizePending") == "True":
        return [Step(obj, title, by.MOUNTING, "", "The file system grows when a pod mounts the volume.")]
    failed = cluster.events(obj, "VolumeResizeFailed")
    passing = not failed and cluster.now - o.changed_at(obj) < WAIT_TIMEOUT
    advice = "" if failed else "Only a CSI driver with a running resizer expands a volume."
    return [Step(obj, title, by.BINDER, said(failed or cluster.events(obj)), advice, passing=passing)]


def class_of_volumes(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose a StorageClass. This only adds a note if several classes are marked as the default."""
    classes = cluster.all(STORAGECLASSES)
    defaults = [o.name(each) for each in classes if default_class([each])]
    if len(defaults) > 1:
        cluster.note(
            f"Several classes are the default: {listed(defaults)}. Claims get {default_class(classes)}."
        )
    cluster.cannot_check("its provisioner")
    return []


def pinned(cluster: ClusterState, pod: Object) -> str:
    """Describe the nodes on which the pod's bound volumes can be used, if they have a node affinity."""
    sentences = []
    for name in claim_names(pod):
        bound = o.spec(cluster.get(CLAIMS, o.namespace(pod), name) or {}).get("volumeName", "")
        if required := o.dig(cluster.get(PERSISTENTVOLUMES, "", bound), "spec", "nodeAffinity", "required"):
            nodes = [
                o.name(n)
                for n in cluster.all(NODES)
                if selector_matches_node(required, o.labels(n), o.name(n))
            ]
            if 1 < len(nodes) == len(cluster.all(NODES)):  # a shared volume keeps the pod from no node
                continue
            where = f"only on {listed(nodes)}" if nodes else "on no node of this cluster"
            sentences.append(f"The volume of claim {name} can be used {where}.")
    return " ".join(sentences)


def _has_node(obj: Object) -> bool:
    return SELECTED_NODE in o.annotations_of(obj)


def _consumer(cluster: ClusterState, obj: Object) -> Chain:
    for pod in users(cluster, obj):
        if (
            o.spec(pod).get("nodeName")
            and o.status(pod).get("phase") == "Pending"
            and cluster.now - o.created_at(pod) > WAIT_TIMEOUT
        ):
            title = f"It is waiting for the scheduler, which pod {o.name(pod)} bypasses with `nodeName`"
            advice = "Choose the node with a `nodeSelector` for `kubernetes.io/hostname` instead."
            return [Step(obj, title, by.BINDER, "Its StorageClass uses WaitForFirstConsumer.", advice)]
    is_overdue = cluster.is_subject(obj) and cluster.now - o.created_at(obj) > WAIT_TIMEOUT
    if is_overdue and (remark := claimuse.unused(cluster, obj)):
        title = "It gets no volume until a pod uses it"
        return [Step(obj, title, by.BINDER, remark.text, remark.advice, may_be_meant=not remark.is_likely)]
    title = "It will get a volume when a pod that uses it is scheduled"
    step = Step(obj, title, by.BINDER, "Its StorageClass uses WaitForFirstConsumer.", passing=True)
    return [step, *cluster.worst(users(cluster, obj))]


def _no_class(claim: Object) -> str:
    if o.spec(claim).get("storageClassName") is None:
        return "Set `storageClassName` in the claim, mark a class as the default, or create a volume."
    return (
        'Its `storageClassName: ""` rules out the default class, and cannot be changed. Recreate the claim '
        "without that field or with a class, or create a volume without a class."
    )


def _static(cluster: ClusterState, obj: Object, name: str, storage_class: Object | None) -> Chain:
    """Diagnose a claim that has no dynamic provisioner, and therefore needs an existing PersistentVolume."""
    volumes = [
        each
        for each in cluster.all(PERSISTENTVOLUMES)
        if o.status(each).get("phase") != "Bound" or o.spec(each).get("storageClassName", "") == name
    ]
    volumes.sort(key=lambda each: o.status(each).get("phase") == "Bound")
    if any(not claimuse.mismatch(obj, each) for each in volumes):
        late = (storage_class or {}).get("volumeBindingMode") == "WaitForFirstConsumer"
        return _consumer(cluster, obj) if late else [Step(obj, "It is being bound", by.BINDER, passing=True)]
    words = " ".join(
        f"Volume {o.name(each)} {claimuse.mismatch(obj, each)}." for each in volumes[:MAX_VOLUMES]
    )
    if remark := claimuse.released(cluster, obj):
        return [Step(obj, "Its earlier volume is Released", by.BINDER, remark.text, remark.advice)]
    same_class = any(o.spec(each).get("storageClassName", "") == name for each in volumes)
    if name and not same_class and cluster.lacks(STORAGECLASSES, "", name):
        classes = ", ".join(map(o.name, cluster.all(STORAGECLASSES))) or "none"
        advice = f"Create the class, or recreate the claim with one that exists: {classes}."
        return [Step(obj, f"Its StorageClass {name} does not exist", by.BINDER, words, advice)]
    if not name and not same_class:
        return [Step(obj, "It has no StorageClass, and no volume fits it", by.BINDER, words, _no_class(obj))]
    advice = (
        "Create a volume that fits, or recreate the claim with another request. A volume serves one claim."
    )
    if not name:
        advice += " It has no StorageClass, so no provisioner creates a volume for it."
    if kept := [each for each in volumes if claimuse.is_retained(each) and claimuse.fits(obj, each)]:
        reuse = f"If the data of {o.name(kept[0])} is meant for this claim, remove its `spec.claimRef`"
        advice = f"{reuse}: {claimuse.free_command(kept[0])}. Otherwise, {advice[0].lower()}{advice[1:]}"
    return [Step(obj, "No free volume fits it", by.BINDER, words, advice)]


def _provisioned(cluster: ClusterState, obj: Object, provisioner: str) -> Chain:
    if failed := cluster.events(obj, "ProvisioningFailed"):
        advice = ""
        if re.search("(?i)access ?mode|ReadWriteOnce|ReadWriteMany", said(failed)):
            modes = listed(o.spec(obj)["accessModes"])
            advice = f"The claim requests {modes}. Recreate it with a mode or a class that supports it."
        elif "no volume plugin matched" in said(failed):
            advice = "This cluster has no such provisioner. Recreate the claim with another class."
        return [
            Step(obj, f"Its provisioner {provisioner} has failed", author(failed[0]), said(failed), advice)
        ]
    maker = by.COMPONENTS.get(provisioner, Component(provisioner))
    cause: Chain = []
    if maker == by.LOCAL_PATH and (deployment := cluster.get(DEPLOYMENTS, "kube-system", maker.daemon)):
        cause = cluster.why(deployment)
    new = cluster.now - o.created_at(obj) < WAIT_TIMEOUT and maker == by.LOCAL_PATH
    advice = "Check that the provisioner is running, and that its name in the StorageClass is correct."
    words = said(cluster.events(obj, "ExternalProvisioning"))
    title = f"Its provisioner {provisioner} has not created a volume"
    return [Step(obj, title, by.BINDER, words, advice, passing=new), *cause]


def volume(cluster: ClusterState, obj: Object) -> Chain:
    status = o.status(obj)
    if status.get("phase") == "Released":
        advice = (
            f"To use its data again, remove its `spec.claimRef`: {claimuse.free_command(obj)}. "
            "Delete the volume only if you no longer need the data."
        )
        title = "It is Released: its claim was deleted, and the volume is retained"
        return [Step(obj, title, by.BINDER, said(cluster.warnings(obj)), advice)]
    if status.get("phase") == "Failed":
        return [Step(obj, "It could not be reclaimed", by.BINDER, status.get("message", ""))]
    if status.get("phase") == "Available" and cluster.is_subject(obj):
        unbound = [each for each in cluster.all(CLAIMS) if o.status(each).get("phase") != "Bound"]
        mismatches = [
            f"For claim {o.key(each)}, it {why}." for each in unbound if (why := claimuse.mismatch(each, obj))
        ]
        text = "No claim is bound to it. A claim without `storageClassName` gets the default class."
        cluster.note(" ".join([text, *mismatches[:MAX_VOLUMES]]))
    return []
