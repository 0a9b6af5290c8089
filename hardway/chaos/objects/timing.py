"""Handles container start and stop times, as annotated by the user or assumed by a simulation."""

from __future__ import annotations

import math
from collections.abc import Mapping

from apimachinery import objects as o
from apimachinery.objects import AnyObject, Object
from hardway.chaos.objects import pods
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubelet.pods.behaviour import DOMAIN

START, STOP, RUN = "start-seconds", "stop-seconds", "run-seconds"
ASSUMED_START = 10.0  # longer than a typical `preStop` hook, so that an old pod cannot mask a slow start
ASSUMED_RUN = 5.0  # seconds that a Job runs
STARTS_ASSUMED = "chaos.hardway.dev/assumed-start"  # lists the containers with an assumed start time


def annotate(obj: Object, name: str, value: str) -> None:
    """Set an annotation in the pod template."""
    template = workloads.template_of(obj)
    template["metadata"] = {**o.meta(template), "annotations": {**o.annotations_of(template), name: value}}


def set_time(obj: Object, container: AnyObject, word: str, seconds: float) -> None:
    text = "never" if seconds == math.inf else f"{seconds:.3f}"
    annotate(obj, f"{container.get('name')}.{DOMAIN}/{word}", text)


def is_stated(word: str, pod: AnyObject, container: AnyObject, objects: Mapping[Ref, Object]) -> bool:
    """Return True if the user has set a container's start, stop or run time with an annotation.

    The annotation may be on the pod or its namespace, and may apply to one container or to all.
    """
    name = container.get("name")
    if word == START and name in (o.annotations_of(pod).get(STARTS_ASSUMED) or "").split(","):
        return False
    namespace = objects.get(Ref("v1", "Namespace", "", o.namespace(pod)), {})
    annotations = {**o.annotations_of(namespace), **o.annotations_of(pod)}
    return f"{DOMAIN}/{word}" in annotations or f"{name}.{DOMAIN}/{word}" in annotations


def longest_start(container: AnyObject) -> float:
    """Return how many seconds a container has to start before a startup or liveness probe can kill it."""
    probe = container.get("startupProbe") or container.get("livenessProbe")
    if not probe:
        return math.inf
    period = probe.get("periodSeconds") or 10
    failures = probe.get("failureThreshold") or 3
    return float((probe.get("initialDelaySeconds") or 0) + period * (failures - 1))


def without_stated_start(workload: Object, objects: Mapping[Ref, Object]) -> list[Object]:
    """Return the lasting containers of a workload whose start time has to be assumed."""
    pod = pods.pod_of(workload)
    return [each for each in pods.lasting_containers(pod) if not is_stated(START, pod, each, objects)]


def assumed_start(container: AnyObject) -> float:
    """Return the start time to assume for a container, capped so that its probes would not kill it."""
    return max(0.0, min(ASSUMED_START, longest_start(container) - 1))
