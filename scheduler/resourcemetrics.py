"""`/metrics/resources`: the total requests and limits of each pod (upstream: metrics/resources).

They have their own path because they grow with the cluster. Only those who need them pay for them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from prometheus_client import CollectorRegistry
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from apimachinery import objects, podresources
from apimachinery.api import Pod
from componentbase import metrics
from componentbase.health import Receive, Scope, Send, respond
from kubeclient.delegated import App

PATH = "/metrics/resources"
_LABELS = ("namespace", "pod", "node", "scheduler", "priority", "resource", "unit")


@dataclass(frozen=True, slots=True)
class WithResourceMetrics:
    """Serves the path. All others go to the next application."""

    app: App
    list_pods: Callable[[], Sequence[Pod]]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["path"] != PATH:
            await self.app(scope, receive, send)
            return
        # Thousands of pods take too long for the event loop. Nobody changes an informer's objects.
        body = await asyncio.to_thread(render, self.list_pods())
        await respond(send, 200, body, metrics.CONTENT_TYPE)


def render(pods: Sequence[Pod]) -> bytes:
    """The metrics of these pods, in the text format."""
    registry = CollectorRegistry()
    registry.register(_PodResources(pods))
    return metrics.render(registry)


class _PodResources(Collector):
    def __init__(self, pods: Sequence[Pod]) -> None:
        self._pods = pods

    def collect(self) -> Iterator[GaugeMetricFamily]:
        requests = GaugeMetricFamily("kube_pod_resource_request", "A pod's total requests.", labels=_LABELS)
        limits = GaugeMetricFamily("kube_pod_resource_limit", "A pod's total limits.", labels=_LABELS)
        for pod in self._pods:
            spec = objects.spec(pod)
            if spec.get("nodeName") and objects.is_finished(pod):
                continue
            _add_samples(requests, pod, podresources.pod_requests(spec))
            _add_samples(limits, pod, podresources.pod_limits(spec))
        yield requests
        yield limits


def _add_samples(family: GaugeMetricFamily, pod: Pod, totals: podresources.Amounts) -> None:
    spec = objects.spec(pod)
    labels_of_pod = [
        objects.namespace(pod),
        objects.name(pod),
        spec.get("nodeName", ""),
        spec.get("schedulerName", ""),
        str(spec.get("priority", "")),
    ]
    for resource, total in totals.items():
        if total.amount != 0:
            family.add_metric([*labels_of_pod, resource, _unit_of(resource)], float(total.amount))


def _unit_of(resource: str) -> str:
    if resource == "cpu":
        return "cores"
    if resource in ("memory", "storage", "ephemeral-storage") or resource.startswith(podresources.HUGE_PAGES):
        return "bytes"
    if resource.startswith("attachable-volumes-"):
        return "integer"
    return ""
