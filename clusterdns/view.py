"""Gives the records access to the informers' stores."""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import Any

from apimachinery.api import EndpointSlice, Pod, Service
from apimachinery.objects import AnyObject
from clusterdns import metrics
from clusterdns.records import cluster_ips
from kubeclient.informer import Informer, InformerFactory
from kubeclient.resources import ENDPOINTSLICES, NAMESPACES, PODS, SERVICES
from kubeclient.triggertime import trigger_time

_SERVICE_LABEL = "kubernetes.io/service-name"
_HEADLESS_LABEL = "service.kubernetes.io/headless"
_RUNNING = "status.phase!=Succeeded,status.phase!=Failed,status.phase!=Unknown"


def _addresses(each: EndpointSlice) -> Iterable[str]:
    return {ip for endpoint in each.get("endpoints") or [] for ip in endpoint.get("addresses") or []}


def _owner(each: EndpointSlice) -> Iterable[str]:
    metadata = each["metadata"]
    name = (metadata.get("labels") or {}).get(_SERVICE_LABEL)
    return [f"{metadata['namespace']}/{name}"] if name else []


def _pod_address(pod: Pod) -> list[str]:
    metadata = pod["metadata"]
    if metadata.get("deletionTimestamp"):
        return []
    status = pod.get("status") or {}
    addresses = {status.get("podIP"), *(each["ip"] for each in status.get("podIPs") or ())}
    return [f"{metadata['namespace']}/{ip}" for ip in addresses if ip]


class InformerView:
    """A `records.View` over live caches. Pods cost much memory, so they are watched only on request."""

    def __init__(self, factory: InformerFactory, *, pods: bool = False) -> None:
        self._factory = factory
        self._services = factory.informer(SERVICES)
        self._slices = factory.informer(ENDPOINTSLICES)
        self._namespaces = factory.informer(NAMESPACES)
        self._services.add_index("ip", lambda service: cluster_ips(service["spec"]))
        self._slices.add_index("ip", _addresses)
        self._slices.add_index("service", _owner)
        self._version = 0
        self._started = time.time()
        self._slices.add_handler(lambda new: self._measure(None, new), self._measure, lambda _: None)
        informers: list[Informer[Any]] = [self._services, self._slices, self._namespaces]
        if pods:
            self._pods = factory.informer(PODS, field_selector=_RUNNING)
            self._pods.add_index("ip", _pod_address)
            informers.append(self._pods)
        for informer in informers:
            informer.add_handler(self._changed, lambda old, new: self._changed(new), self._changed)

    def _measure(self, old: EndpointSlice | None, new: EndpointSlice) -> None:
        """Only the records of a headless Service follow its pods."""
        is_headless = _HEADLESS_LABEL in (new["metadata"].get("labels") or {})
        if is_headless and (moment := trigger_time(old, new, self._started)) is not None:
            metrics.programming_seconds.labels("headless_with_selector").observe(
                max(0.0, time.time() - moment)
            )

    def _changed(self, _: AnyObject) -> None:
        self._version += 1

    def version(self) -> int:
        """A number that grows with every change of the view."""
        return self._version

    def ready(self) -> bool:
        return self._factory.synced

    async def wait_ready(self, seconds: float) -> None:
        """Wait for the first lists. Raises TimeoutError."""
        if not self._factory.synced:
            await self._factory.wait_synced(seconds)

    def service(self, namespace: str, name: str) -> Service | None:
        return self._services.store.get(f"{namespace}/{name}")

    def slices(self, namespace: str, name: str) -> Iterable[EndpointSlice]:
        return self._slices.store.by_index("service", f"{namespace}/{name}")

    def has_namespace(self, namespace: str) -> bool:
        return namespace in self._namespaces.store

    def has_pod(self, namespace: str, ip: str) -> bool:
        return bool(self._pods.store.by_index("ip", f"{namespace}/{ip}"))

    def services_at(self, ip: str) -> Iterable[Service]:
        return self._services.store.by_index("ip", ip)

    def slices_at(self, ip: str) -> Iterable[EndpointSlice]:
        return self._slices.store.by_index("ip", ip)
