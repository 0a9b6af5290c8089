"""Reads the replica counts, owners and timing of an application's pods from its objects."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.api import Container, Pod
from apimachinery.objects import AnyObject, Object
from deploy.inventory import workloads
from hardway.why.chain import Ref
from kubeclient import resources as r
from kubeclient.resources import BUILT_IN_GROUPS, GVR
from kubelet.pods import behaviour as behaviours
from kubelet.pods.behaviour import Behaviour

RESOURCES: Mapping[str, GVR] = {
    "Deployment": r.DEPLOYMENTS,
    "StatefulSet": r.STATEFULSETS,
    "DaemonSet": r.DAEMONSETS,
    "ReplicaSet": r.REPLICASETS,
    "ReplicationController": r.REPLICATIONCONTROLLERS,
    "Pod": r.PODS,
}


def is_a(obj: Object, *resources: GVR) -> bool:
    """Return True if the object is one of these resources.

    The API group is compared too, because a custom resource may have the same kind as a built-in resource.
    """
    group = obj["apiVersion"].rpartition("/")[0]
    return any((group, obj["kind"]) == (resource.group, resource.kind) for resource in resources)


def is_custom(obj: Object) -> bool:
    """Return True if the object is a custom resource.

    A custom resource's group contains a dot, so the removed `extensions` group counts as built-in.
    """
    group = obj["apiVersion"].rpartition("/")[0]
    return "." in group and group not in BUILT_IN_GROUPS


def is_batch(obj: Object) -> bool:
    """Return True if the object's pods are meant to run to completion."""
    if is_a(obj, r.PODS):
        return o.spec(obj).get("restartPolicy") in ("Never", "OnFailure")
    return is_a(obj, r.JOBS, r.CRONJOBS)


def is_workload(obj: Object) -> bool:
    """Return True if the object is a workload whose pods are meant to keep running."""
    return is_a(obj, *RESOURCES.values()) and not is_batch(obj)


def template_of(obj: Object) -> Object:
    if obj["kind"] == "Pod":
        return obj
    holder = o.spec(obj).get("jobTemplate") or obj
    return o.spec(holder).get("template") or {}


def workload_of(pod: Pod) -> Ref:
    """Return the workload that owns a pod, or the pod itself if it has no controller."""
    return Ref(*workloads.of(pod))


def selects(obj: AnyObject, pod: AnyObject) -> bool:
    """Return True if the selector of a Service, PodDisruptionBudget or workload matches the pod."""
    selector = o.spec(obj).get("selector")
    if selector is None or o.namespace(obj) != o.namespace(pod):
        return False
    if obj.get("kind") in ("Service", "ReplicationController"):
        return bool(selector) and selector.items() <= o.labels(pod).items()
    return selectors.label_selector_from(selector).matches(o.labels(pod))


def autoscaler_of(workload: Ref, objects: Iterable[Object]) -> Object | None:
    for obj in objects:
        if obj["kind"] == "HorizontalPodAutoscaler" and o.namespace(obj) == workload.namespace:
            target = o.spec(obj).get("scaleTargetRef") or {}
            if (target.get("kind"), target.get("name")) == (workload.kind, workload.name):
                return obj
    return None


def wanted_pods(workload: Object) -> int:
    if workload["kind"] == "DaemonSet":
        return int(o.status(workload).get("desiredNumberScheduled", 0))
    return o.replicas(workload)


def strategy_of(workload: Object) -> Object:
    return o.spec(workload).get("strategy") or o.spec(workload).get("updateStrategy") or {}


def strategy_field(workload: Object) -> str:
    return "spec.strategy" if workload["kind"] == "Deployment" else "spec.updateStrategy"


def max_unavailable(workload: Object) -> int:
    """Return how many pods a rolling update may take down before a new pod is ready."""
    rolling = strategy_of(workload).get("rollingUpdate") or {}
    is_daemon_set = workload["kind"] == "DaemonSet"
    allowed = o.scaled_value(rolling.get("maxUnavailable", 1), wanted_pods(workload), round_up=is_daemon_set)
    surge = o.scaled_value(rolling.get("maxSurge", 0), wanted_pods(workload), round_up=True)
    return allowed if surge else max(allowed, 1)


def why_no_rollout(workload: Object) -> str:
    """Explain why changing the pod template would not replace the workload's pods.

    Returns an empty string if the change would trigger a rollout.
    """
    if workload["kind"] not in ("Deployment", "StatefulSet", "DaemonSet"):
        return f"a {workload['kind']} does not support rollouts"
    if o.spec(workload).get("paused"):
        return "it is paused"
    if strategy_of(workload).get("type") == "OnDelete":
        return "its update strategy is OnDelete"
    return ""


def is_rolled_out(workload: Object) -> bool:
    """Return True if the workload's controller reports all pods as updated and available."""
    if workload["kind"] == "Pod":
        return True
    status = o.status(workload)
    if status.get("observedGeneration", 0) < o.generation(workload):
        return False
    if why_no_rollout(workload):
        return True
    wanted = wanted_pods(workload)
    held_back = o.dig(strategy_of(workload), "rollingUpdate", "partition") or 0
    updated = status.get("updatedReplicas") or status.get("updatedNumberScheduled") or 0
    available = status.get("availableReplicas") or status.get("numberAvailable") or 0
    return bool(updated >= wanted - held_back and available >= wanted)


def behaviour_of(pod: Pod, container: Container, objects: Mapping[Ref, Object]) -> Behaviour:
    """Return a container's simulated behaviour, from the annotations on its pod and its namespace."""
    namespace = objects.get(Ref("v1", "Namespace", "", o.namespace(pod)), {})
    return behaviours.of_container(pod, container["name"], o.annotations_of(namespace))


def hook_seconds(container: Container, hook: str) -> float:
    return behaviours.hook_seconds(o.dig(container, "lifecycle", hook) or {})


def grace_seconds(pod: Pod) -> int:
    return pod["spec"].get("terminationGracePeriodSeconds", 30)


def start_seconds(pod: Pod, objects: Mapping[Ref, Object]) -> float:
    """Return the longest start time in seconds that a pod's probes, hooks and annotations allow for."""
    times: list[float] = []
    for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
        behaviour = behaviour_of(pod, container, objects)
        times += [behaviour.start_seconds, behaviour.run_seconds or 0, hook_seconds(container, "postStart")]
        if startup := container.get("startupProbe"):
            times.append(startup.get("initialDelaySeconds", 0))
            times.append(startup["periodSeconds"] * startup["failureThreshold"])
        if readiness := container.get("readinessProbe"):
            times.append(readiness.get("initialDelaySeconds", 0))
            times.append(readiness["periodSeconds"] * readiness["successThreshold"])
    return sum(filter(math.isfinite, times))
