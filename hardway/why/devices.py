"""Explains why a ResourceClaim has no devices allocated, or keeps its pod pending."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery import resourceclaims
from apimachinery.objects import Object
from deploy.advice import kubectl
from hardway.why import components as by
from hardway.why import daemons
from hardway.why.chain import Chain, Step, count
from hardway.why.clusterstate import ClusterState, said
from kubeclient.resources import (
    DEVICECLASSES,
    DEVICETAINTRULES,
    PODS,
    RESOURCECLAIMS,
    RESOURCECLAIMTEMPLATES,
    RESOURCESLICES,
)

FIELD = "resourceClaims"
MAX_NAMED = 5


def missing_claim(cluster: ClusterState, pod: Object) -> Chain:
    """Return the cause if a pod's ResourceClaim does not exist. The scheduler may not report this."""
    templates = {
        entry["name"]: entry.get("resourceClaimTemplateName") for entry in o.spec(pod).get(FIELD) or ()
    }
    for reference in resourceclaims.references(pod):
        if not cluster.lacks(RESOURCECLAIMS, o.namespace(pod), reference.claim_name):
            continue
        if reference.from_template:
            return _not_created(cluster, pod, templates[reference.entry])
        title = f"Its ResourceClaim {reference.claim_name} does not exist"
        return [Step(pod, title, by.DEVICES, "", "Create the claim, or correct its name in the pod.", FIELD)]
    return []


def _not_created(cluster: ClusterState, pod: Object, template: str) -> Chain:
    if cluster.lacks(RESOURCECLAIMTEMPLATES, o.namespace(pod), template):
        title = f"Its ResourceClaimTemplate {template} does not exist"
        advice = "Create the template in the pod's namespace, or correct its name in the pod."
        return [Step(pod, title, by.RESOURCE_CLAIMS, "", advice, FIELD)]
    if failures := cluster.events(pod, "FailedResourceClaimCreation"):
        title = "Its ResourceClaim cannot be created"
        return [Step(pod, title, by.RESOURCE_CLAIMS, said(failures), field=FIELD)]
    return daemons.awaited(
        cluster, pod, f"It is waiting for a claim from the template {template}", by.RESOURCE_CLAIMS
    )


def refused(cluster: ClusterState, pod: Object, words: str) -> Chain:
    """Return the cause if the scheduler rejected the pod because of its ResourceClaims.

    `words` is the scheduler's message.
    """
    fetched = (cluster.get(RESOURCECLAIMS, o.namespace(pod), name) for name in _claim_names(pod))
    claims = list(filter(None, fetched))
    for obj in claims:
        if cause := (cluster.why(obj) if o.is_terminating(obj) else _missing_class(cluster, obj)):
            return cause
    if "does not support" in words or "CEL" in words:
        return []  # the scheduler's message already states the cause
    if "not available on the node" in words:
        return next((_tied(obj) for obj in claims if _devices(obj)), [])
    unallocated = [obj for obj in claims if not _devices(obj)]
    # A pod without claims can still need devices, for an extended resource that a class provides.
    if (unallocated or not _claim_names(pod)) and "cannot allocate all claims" in words:
        return _shortage(cluster, unallocated[0] if len(unallocated) == 1 else pod)
    return []


def claim(cluster: ClusterState, obj: Object) -> Chain:
    if o.status(obj).get("allocation") is not None:
        return []
    if cause := _missing_class(cluster, obj):
        return cause
    pods = [pod for pod in cluster.all(PODS, o.namespace(obj)) if o.name(obj) in _claim_names(pod)]
    step = Step(
        obj, "Its devices will be allocated when a pod that uses it is scheduled", by.DEVICES, passing=True
    )
    return [step, *cluster.worst(pods[:MAX_NAMED])]


def consumers(cluster: ClusterState, obj: Object) -> list[Object]:
    """Return the pods for which a ResourceClaim is reserved."""
    uids = resourceclaims.consumer_uids(obj)
    return [pod for pod in cluster.all(PODS, o.namespace(obj)) if o.uid(pod) in uids]


def _claim_names(pod: Object) -> list[str]:
    return [reference.claim_name for reference in resourceclaims.references(pod)]


def _devices(obj: Object) -> list[Object]:
    return o.dig(obj, "status", "allocation", "devices", "results") or []


def _missing_class(cluster: ClusterState, obj: Object) -> Chain:
    if _devices(obj):
        return []  # the class is no longer needed once the devices are allocated
    for request in o.dig(obj, "spec", "devices", "requests") or ():
        for option in request.get("firstAvailable") or [request["exactly"]]:
            name = option["deviceClassName"]
            if cluster.lacks(DEVICECLASSES, "", name):
                classes = ", ".join(map(o.name, cluster.all(DEVICECLASSES))) or "none"
                advice = f"Install its driver, or recreate the claim with a class that exists: {classes}."
                return [Step(obj, f"Its DeviceClass {name} does not exist", by.DEVICES, advice=advice)]
    return []


def _tied(obj: Object) -> Chain:
    pools = ", ".join(sorted({device["pool"] for device in _devices(obj)}))
    advice = "All pods that share it must run where its devices are. A template gives each pod its own claim."
    return [
        Step(obj, f"It has already been allocated devices from the pool {pools}", by.DEVICES, advice=advice)
    ]


def _shortage(cluster: ClusterState, obj: Object) -> Chain:
    """Explain a failed allocation by comparing the numbers of published and allocated devices.

    Only the scheduler evaluates selectors, so this cannot determine which devices would match.
    """
    slices = cluster.find(RESOURCESLICES)
    claims = cluster.find(RESOURCECLAIMS)
    if slices is None or claims is None:
        return []
    published = sum(len(o.spec(each).get("devices") or ()) for each in slices)
    if not published:
        advice = "Check that the driver is running on the nodes, and that it publishes ResourceSlices."
        return [Step(obj, "No driver publishes devices", by.DEVICES, advice=advice)]
    holders = [o.key(each) for each in claims for device in _devices(each) if not device.get("adminAccess")]
    words = f"Drivers publish {count(published, 'device')}, and claims have allocated {len(holders)}."
    if holders:
        words += f" See {', '.join(sorted(set(holders))[:MAX_NAMED])}."
    if rules := cluster.find(DEVICETAINTRULES):
        words += (
            f" DeviceTaintRules may keep pods off the others: {', '.join(map(o.name, rules[:MAX_NAMED]))}."
        )
    advice = (
        f"Compare counts, selectors and constraints with `{kubectl('get resourceslices -o yaml')}`. "
        "Pods are never preempted to free their devices."
    )
    return [Step(obj, "No node has enough free devices that match the request", by.DEVICES, words, advice)]
