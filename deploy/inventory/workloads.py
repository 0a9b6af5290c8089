"""Counts the ready pods of each workload, and decides which pods a drain evicts. It does no I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object

MIRROR = "kubernetes.io/config.mirror"


class Workload(NamedTuple):
    """The object that the user created to run pods. A pod without a controller is its own workload."""

    api_version: str
    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"


def of(pod: o.AnyObject) -> Workload:
    """Return the workload that owns a pod. For a Deployment's pod, that is the Deployment."""
    owner, namespace = o.controller_of(pod), o.namespace(pod)
    if owner is None:
        return Workload("v1", "Pod", namespace, o.name(pod))
    suffix = f"-{o.labels(pod).get('pod-template-hash')}"
    if owner["kind"] == "ReplicaSet" and owner["name"].endswith(suffix):
        return Workload("apps/v1", "Deployment", namespace, owner["name"].removesuffix(suffix))
    return Workload(owner["apiVersion"], owner["kind"], namespace, owner["name"])


def is_evictable(pod: Object) -> bool:
    """Return True if a drain evicts the pod: it has not terminated, and is not a mirror or DaemonSet pod."""
    stays = any(owner["kind"] == "DaemonSet" for owner in o.owner_references(pod))
    return not stays and not o.is_finished(pod) and MIRROR not in o.annotations_of(pod)


def is_ready(pod: Object) -> bool:
    """Return True if the pod is ready and is not being deleted."""
    return o.condition_status(pod, "Ready") == "True" and not o.is_terminating(pod)


def containers(pod: Object) -> set[str]:
    """Return the container IDs in the pod's status."""
    statuses = o.status(pod).get("containerStatuses") or ()
    return {each["containerID"] for each in statuses if each.get("containerID")}


def ready_counts(pods: Iterable[Object], dead: Collection[str] = frozenset()) -> Counter[Workload]:
    """Count the ready pods of each long-running workload, ignoring pods with a container in `dead`."""
    ready = (of(pod) for pod in pods if is_ready(pod) and containers(pod).isdisjoint(dead))
    return Counter(workload for workload in ready if workload.kind not in ("Job", "Node"))
