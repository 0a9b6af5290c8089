"""The API objects that `hardway trace` works on, read once."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from apimachinery.api import EndpointSlice, Namespace, NetworkPolicy, Node, Pod, Service, ServiceCIDR
from apimachinery.objects import Object, ObjectT
from deploy.access.api import Api, APIError

SERVICE_LABEL = "kubernetes.io/service-name"
PATHS = {
    "nodes": "/api/v1/nodes",
    "pods": "/api/v1/pods",
    "namespaces": "/api/v1/namespaces",
    "services": "/api/v1/services",
    "slices": "/apis/discovery.k8s.io/v1/endpointslices",
    "policies": "/apis/networking.k8s.io/v1/networkpolicies",
    "service_cidrs": "/apis/networking.k8s.io/v1/servicecidrs",
}


@dataclass(frozen=True)
class Snapshot:
    """The API objects that decide the path of packets and the responses of DNS (a `records.View`)."""

    nodes: list[Node] = field(default_factory=list)
    pods: list[Pod] = field(default_factory=list)
    namespaces: list[Namespace] = field(default_factory=list)
    services: list[Service] = field(default_factory=list)
    endpoint_slices: list[EndpointSlice] = field(default_factory=list)
    policies: list[NetworkPolicy] = field(default_factory=list)
    service_cidrs: list[ServiceCIDR] = field(default_factory=list)

    def service(self, namespace: str, name: str) -> Service | None:
        return _named(self.services, namespace, name)

    def pod(self, namespace: str, name: str) -> Pod | None:
        return _named(self.pods, namespace, name)

    def node(self, name: str) -> Node | None:
        return next((each for each in self.nodes if each["metadata"]["name"] == name), None)

    def slices(self, namespace: str, name: str) -> list[EndpointSlice]:
        return [
            each
            for each in self.endpoint_slices
            if each["metadata"]["namespace"] == namespace
            and (each["metadata"].get("labels") or {}).get(SERVICE_LABEL) == name
        ]

    def has_namespace(self, namespace: str) -> bool:
        return any(each["metadata"]["name"] == namespace for each in self.namespaces)

    def has_pod(self, namespace: str, ip: str) -> bool:
        pod = self.pod_at(ip)
        return pod is not None and pod["metadata"]["namespace"] == namespace

    def services_at(self, ip: str) -> list[Service]:
        return [
            each
            for each in self.services
            if ip in (each["spec"].get("clusterIPs") or [each["spec"].get("clusterIP", "")])
        ]

    def slices_at(self, ip: str) -> list[EndpointSlice]:
        return [
            each
            for each in self.endpoint_slices
            if any(ip in (end.get("addresses") or ()) for end in each.get("endpoints") or ())
        ]

    def pod_at(self, ip: str) -> Pod | None:
        found = (each for each in self.pods if ip in pod_addresses(each))
        alive = [each for each in found if each["status"].get("phase") not in ("Succeeded", "Failed")]
        return alive[0] if alive else None


def pod_addresses(pod: Pod) -> list[str]:
    """One for each family."""
    status = pod.get("status") or {}
    return [each["ip"] for each in status.get("podIPs") or ()] or (
        [status["podIP"]] if "podIP" in status else []
    )


def snapshot(api: Api) -> Snapshot:
    """Read all objects that a trace needs. Raises Unreachable, APIError."""
    found: Mapping[str, list[Any]] = {name: _items(api, path) for name, path in PATHS.items()}
    return Snapshot(
        nodes=found["nodes"],
        pods=found["pods"],
        namespaces=found["namespaces"],
        services=found["services"],
        endpoint_slices=found["slices"],
        policies=found["policies"],
        service_cidrs=found["service_cidrs"],
    )


def _items(api: Api, path: str) -> list[Object]:
    try:
        items: list[Object] = api.get(path).get("items") or []
    except APIError as error:
        # 404: the server does not serve this kind, so there are no objects of it.
        if error.code != 404:
            raise
        return []
    return items


def _named(objects: Iterable[ObjectT], namespace: str, name: str) -> ObjectT | None:
    wanted = (namespace, name)
    return next((e for e in objects if (e["metadata"]["namespace"], e["metadata"]["name"]) == wanted), None)
