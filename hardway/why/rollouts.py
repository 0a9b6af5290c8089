"""Diagnoses rollouts that are stuck even though the new pod template may be correct."""

from __future__ import annotations

import re
from dataclasses import replace

from apimachinery import objects as o
from apimachinery import podresources
from apimachinery.objects import Object
from deploy.advice import kubectl
from hardway.why import components as by
from hardway.why.chain import Chain, Ref, Step
from hardway.why.clusterstate import ClusterState
from kubeclient.resources import PODS, STATEFULSETS

REVISION = "controller-revision-hash"
NO_ROOM = re.compile("exceeded quota|Insufficient |Too many pods")
EXCLUDED = re.compile(r"anti-affinity|free ports|topology spread constraints(?! \(missing)")
VOLUME_IN_USE = re.compile("Waiting for detach|Multi-Attach|ReadWriteOncePod")
# The pod spec fields that determine whether a new pod fits on the node where its predecessor runs.
PLACEMENT = ("nodeSelector", "affinity", "topologySpreadConstraints")


def blocked_by_old_pods(obj: Object, sets: list[Object], cause: Chain) -> Chain:
    """Adjust the advice if a Deployment's old pods hold resources that its new pods need.

    `sets` are the Deployment's ReplicaSets, newest first.
    """
    last, old = cause[-1], [each for each in sets[1:] if o.replicas(each)]
    unavailable = o.dig(obj, "spec", "strategy", "rollingUpdate", "maxUnavailable")
    if not old or Ref.to(cause[0].obj) != Ref.to(sets[0]) or last.passing:
        return cause
    if VOLUME_IN_USE.search(last.words):
        advice = "The old pod keeps the volume until the new pod is ready. Use the strategy `Recreate`."
    elif o.scaled_value(unavailable, o.replicas(obj), round_up=False):
        return cause
    elif EXCLUDED.search(last.words) or (NO_ROOM.search(last.words) and _needs_no_more(sets[0], old[0])):
        advice = (
            "The rollout removes an old pod only when a new one is ready. Set `maxUnavailable: 1` and "
            "`maxSurge: 0` in its strategy, or make room for one more pod."
        )
    else:
        return cause
    return [*cause[:-1], replace(last, title=f"{last.title} while the old pods are running", advice=advice)]


def _needs_no_more(new: Object, old: Object) -> bool:
    """Return True if a pod of the new ReplicaSet would fit in place of a pod of the old ReplicaSet."""
    wants, has = (o.dig(each, "spec", "template", "spec") or {} for each in (new, old))
    for amounts in (podresources.pod_requests, podresources.pod_limits):
        held = amounts(has)
        if any(name not in held or held[name] < amount for name, amount in amounts(wants).items()):
            return False
    return all(wants.get(key) == has.get(key) for key in PLACEMENT)


def outdated(cluster: ClusterState, pod: Object, cause: Chain) -> Chain:
    """Return the cause if a StatefulSet keeps a broken pod although its template has since been updated."""
    owner = o.controller_of(pod) or {}
    if owner.get("kind") != "StatefulSet" or not cause or cause[-1].passing or cause[-1].obj["kind"] != "Pod":
        return []
    found = cluster.get(STATEFULSETS, o.namespace(pod), owner["name"]) or {}
    if not _awaits_update(found, pod):
        return []
    title = (
        f"It has an old template, and StatefulSet {owner['name']} does not replace a pod that is not ready"
    )
    if o.dig(found, "spec", "updateStrategy", "type") == "OnDelete":
        title = f"It has an old template, and StatefulSet {owner['name']} has the update strategy OnDelete"
    newest = o.status(found)["updateRevision"]
    words = f"Its revision is {o.labels(pod).get(REVISION)}, and the newest is {newest}."
    # A StatefulSet does not recreate a deleted pod while a pod with a lower ordinal is broken.
    unready = (each for each in cluster.children(found, PODS) if o.condition_status(each, "Ready") != "True")
    names = sorted({o.name(pod), *(o.name(each) for each in unready if _awaits_update(found, each))})
    advice = (
        f"Run `{kubectl('delete pod', *names, '-n', o.namespace(pod))}`. "
        "A replacement gets the new template, and keeps its claims."
    )
    return [Step(pod, title, by.STATEFUL_SET, words, advice)]


def _awaits_update(stateful_set: Object, pod: Object) -> bool:
    """Return True if a StatefulSet pod has an old revision and is not held back by a partition."""
    newest, ordinal = o.status(stateful_set).get("updateRevision"), o.name(pod).rpartition("-")[2]
    partition = o.dig(stateful_set, "spec", "updateStrategy", "rollingUpdate", "partition") or 0
    is_old = bool(newest) and o.labels(pod).get(REVISION) != newest
    return is_old and ordinal.isdigit() and int(ordinal) >= partition
