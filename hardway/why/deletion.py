"""Explains why a deleted object still exists."""

from __future__ import annotations

import re

from apimachinery import objects as o
from apimachinery import resourceclaims
from apimachinery.objects import Object
from apimachinery.volumeprotection import CLAIM_FINALIZER, VOLUME_FINALIZER
from hardway.why import components as by
from hardway.why import daemons, devices, general, kinds, pods, preemption, volumes
from hardway.why.chain import Chain, Ref, Step
from hardway.why.clusterstate import ClusterState
from kubeclient.resources import APISERVICES, PERSISTENTVOLUMECLAIMS

MAX_LEFT = 5  # the maximum number of remaining objects examined per kind
CUSTOM_OBJECTS = "customresourcecleanup.apiextensions.k8s.io"  # the finalizer of a CRD
# Finalizers that the controller manager removes.
OURS = {
    "foregroundDeletion": by.GARBAGE,
    "orphan": by.GARBAGE,
    "batch.kubernetes.io/job-tracking": by.JOB,
    CLAIM_FINALIZER: by.PROTECTION,
    VOLUME_FINALIZER: by.PROTECTION,
    resourceclaims.FINALIZER: by.RESOURCE_CLAIMS,
    "service.kubernetes.io/load-balancer-cleanup": by.BALANCERS,
}


def deleted(cluster: ClusterState, obj: Object) -> Chain:
    first: Chain = []
    if Ref.to(obj)[:2] == ("v1", "Pod"):
        first = pods.terminating(cluster, obj)
        for event in cluster.events(obj, "Preempted")[:1]:
            cluster.note(f"{preemption.describe(cluster, event)}.")
    elif Ref.to(obj)[:2] == ("v1", "Namespace"):
        first = _namespace(cluster, obj)
    if first and not first[-1].passing:
        return first
    if CUSTOM_OBJECTS in o.finalizers(obj) and obj["kind"] == "CustomResourceDefinition":
        return _definition(cluster, obj)
    if foreign := ", ".join(name for name in o.finalizers(obj) if name not in OURS):
        advice = (
            "The controller that added the finalizer must remove it, so check that it is running. "
            "If it was uninstalled, remove the finalizer with `kubectl edit`, which skips its cleanup."
        )
        return [Step(obj, f"Its deletion is blocked by the finalizer {foreign}", by.STORING, advice=advice)]
    if first or not o.finalizers(obj):
        return first or [Step(obj, "It is being deleted", by.STORING, passing=True)]
    return _held(cluster, obj, o.finalizers(obj)[0])


def _definition(cluster: ClusterState, obj: Object) -> Chain:
    kind = kinds.named(cluster, o.name(obj))
    left = cluster.all(kind)[:MAX_LEFT] if kind else []
    step = Step(
        obj, "Its deletion is waiting for all objects of its kind to be removed", by.STORING, passing=True
    )
    return [step, *cluster.worst(filter(o.is_terminating, left))]


def _held(cluster: ClusterState, obj: Object, finalizer: str) -> Chain:
    title, decider = f"Its deletion is blocked by the finalizer {finalizer}", OURS[finalizer]
    users: list[Object] = []
    if finalizer == CLAIM_FINALIZER:
        users = [pod for pod in volumes.users(cluster, obj) if o.spec(pod).get("nodeName")]
    elif finalizer == VOLUME_FINALIZER and (ref := o.spec(obj).get("claimRef")):
        users = list(filter(None, [cluster.get(PERSISTENTVOLUMECLAIMS, ref["namespace"], ref["name"])]))
    elif finalizer == resourceclaims.FINALIZER:
        users = devices.consumers(cluster, obj)
    elif finalizer == "foregroundDeletion":
        users = general.dependents(cluster, obj)
    if not users:
        return daemons.awaited(cluster, obj, title, decider)
    staying = [each for each in users if not o.is_terminating(each)]
    words = f"It is waiting for {Ref.to((staying or users)[0])} to be deleted."
    advice = f"It will be removed when that {staying[0]['kind']} is deleted." if staying else ""
    return [Step(obj, title, decider, words, advice), *([] if staying else cluster.worst(users[:MAX_LEFT]))]


def _namespace(cluster: ClusterState, obj: Object) -> Chain:
    bad = {
        c["type"]: c.get("message", "") for c in o.status(obj).get("conditions", ()) if c["status"] == "True"
    }
    waiting = daemons.awaited(cluster, obj, "Its content is being deleted", by.NAMESPACE)
    if not waiting[-1].passing:
        return waiting
    if words := bad.get("NamespaceDeletionDiscoveryFailure"):
        broken = [
            each for each in cluster.all(APISERVICES) if o.condition_status(each, "Available") != "True"
        ]
        title = "It cannot be emptied, because part of the API is not responding"
        return [Step(obj, title, by.NAMESPACE, words), *cluster.worst(broken)]
    if words := bad.get("NamespaceContentRemaining"):
        named = (
            kinds.named(cluster, name.rstrip(".")) for name in re.findall(r"(\S+) has \d+ resource", words)
        )
        left = [each for kind in named if kind for each in cluster.all(kind, o.name(obj))[:MAX_LEFT]]
        cause = cluster.worst(filter(o.is_terminating, left))
        return [
            Step(obj, "It is being deleted, but is not empty yet", by.NAMESPACE, words, passing=True),
            *cause,
        ]
    if bad:
        return [Step(obj, "Its content cannot be deleted", by.NAMESPACE, " ".join(bad.values()))]
    if foreign := ", ".join(name for name in o.spec(obj).get("finalizers", ()) if name != "kubernetes"):
        advice = "The controller that added the finalizer must remove it through the `finalize` subresource."
        return [Step(obj, f"Its deletion is blocked by the finalizer {foreign}", by.STORING, advice=advice)]
    return waiting
