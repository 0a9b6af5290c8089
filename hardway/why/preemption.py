"""Finds the pod that preempted another pod. The victim is deleted, so the only record is an event."""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why.clusterstate import ClusterState, seen_at
from kubeclient.resources import EVENTS, PODS

_RANDOM_CHARACTERS = 5  # at the end of a generated name
_LONGEST_PREFIX = 58


def events_of(cluster: ClusterState, pod: Object) -> list[Object]:
    """Return the Preempted events for this pod and for the pods that it may have replaced, newest first."""
    events = cluster.all(EVENTS, o.namespace(pod), fields="reason=Preempted")
    return sorted((event for event in events if concerns(event, pod)), key=seen_at, reverse=True)


def concerns(event: Object, pod: Object) -> bool:
    """Return True if an event is about this pod, or about an earlier pod of the same controller."""
    victim = event.get("involvedObject") or {}
    if victim.get("uid") == o.uid(pod):
        return True
    if o.controller_of(pod) is None:
        return False
    name = victim.get("name", "")
    prefix = o.meta(pod).get("generateName", "")[:_LONGEST_PREFIX]
    return name == o.name(pod) or (bool(prefix) and name[:-_RANDOM_CHARACTERS] == prefix)


def describe(cluster: ClusterState, event: Object) -> str:
    """Describe a Preempted event, naming the pod that caused the preemption.

    The event's message has only that pod's UID, so the name comes from the `related` field.
    """
    victim = o.dig(event, "involvedObject", "name")
    related = event.get("related") or {}
    if "name" not in related:
        return f"Pod {victim}: {event.get('message', '')}"
    namespace = related.get("namespace", "")
    who = f"Pod {namespace}/{related['name']}"
    preemptor = cluster.get(PODS, namespace, related["name"])
    if preemptor and o.uid(preemptor) == related.get("uid"):
        who += f" (priority {o.spec(preemptor).get('priority', 0)})"
    _, on_node, node = event.get("message", "").partition(" on node ")
    return f"{who} preempted {victim}{on_node}{node}"
