"""Takes a snapshot of the API objects that determine how packets are routed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.api import EndpointSlice, Namespace, NetworkPolicy, Node, Pod, Service, ServiceCIDR
from apimachinery.objects import AnyObject, Object
from deploy.access.api import Api, unless_gone

SERVICE_LABEL = "kubernetes.io/service-name"
SETTLING = 5.0
"""How many seconds a node may take to apply a change. A mismatch is not reported during this time."""
JOINING = 10.0  # seconds allowed for a new node to set up its routes and rules
# The path of each field of `Snapshot`.
PATHS = {
    "nodes": "/api/v1/nodes",
    "pods": "/api/v1/pods",
    "namespaces": "/api/v1/namespaces",
    "services": "/api/v1/services",
    "endpoint_slices": "/apis/discovery.k8s.io/v1/endpointslices",
    "policies": "/apis/networking.k8s.io/v1/networkpolicies",
    "service_cidrs": "/apis/networking.k8s.io/v1/servicecidrs",
}


@dataclass(frozen=True)
class Snapshot:
    """A snapshot of the API objects that determine packet routing and DNS answers.

    It implements the `records.View` interface.
    """

    nodes: list[Node] = field(default_factory=list)
    pods: list[Pod] = field(default_factory=list)
    namespaces: list[Namespace] = field(default_factory=list)
    services: list[Service] = field(default_factory=list)
    endpoint_slices: list[EndpointSlice] = field(default_factory=list)
    policies: list[NetworkPolicy] = field(default_factory=list)
    service_cidrs: list[ServiceCIDR] = field(default_factory=list)
    now: float = 0.0  # the API server's time, in seconds since the epoch

    def service(self, namespace: str, name: str) -> Service | None:
        return _named(self.services, namespace, name)

    def pod(self, namespace: str, name: str) -> Pod | None:
        return _named(self.pods, namespace, name)

    def node(self, name: str) -> Node | None:
        return next((each for each in self.nodes if each["metadata"]["name"] == name), None)

    def slices(self, namespace: str, name: str) -> list[EndpointSlice]:
        return self._slices_by_service.get((namespace, name), [])

    @cached_property
    def _slices_by_service(self) -> dict[tuple[str, str], list[EndpointSlice]]:
        found: dict[tuple[str, str], list[EndpointSlice]] = {}
        for each in self.endpoint_slices:
            found.setdefault((o.namespace(each), o.labels(each).get(SERVICE_LABEL, "")), []).append(each)
        return found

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

    def pods_on(self, node: str) -> list[Pod]:
        """Return the node's running pods, excluding host-network pods and terminating pods."""
        return self._pods_by_node.get(node, [])

    @cached_property
    def _pods_by_node(self) -> dict[str, list[Pod]]:
        found: dict[str, list[Pod]] = {}
        for pod in self.pods:
            is_running = o.status(pod).get("phase") == "Running" and not o.is_terminating(pod)
            if is_running and pod_addresses(pod) and not pod["spec"].get("hostNetwork"):
                found.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
        return found

    def pods_behind(self, service: Service) -> list[Pod]:
        """Return the pods that are ready endpoints of a Service."""
        addresses = {
            address
            for each in self.slices(o.namespace(service), o.name(service))
            for endpoint in each.get("endpoints") or ()
            if o.dig(endpoint, "conditions", "ready") is not False
            for address in endpoint["addresses"]
        }
        found = dict(each for address in addresses for each in self._pods_by_address.get(address, ()))
        return [found[position] for position in sorted(found)]

    @cached_property
    def _pods_by_address(self) -> dict[str, list[tuple[int, Pod]]]:
        """Index the running pods by IP address.

        Each pod has a position, which gives `pods_behind` a stable order.
        """
        found: dict[str, list[tuple[int, Pod]]] = {}
        for position, pod in enumerate(pod for on_node in self._pods_by_node.values() for pod in on_node):
            for address in pod_addresses(pod):
                found.setdefault(address, []).append((position, pod))
        return found

    def isolating(self, pod: Pod, direction: str) -> list[NetworkPolicy]:
        """Return the NetworkPolicies that isolate a pod in the given direction (`Ingress` or `Egress`)."""
        return [policy for policy in self.policies if selectors.isolates(policy, pod, direction)]

    def is_settled(self, obj: AnyObject) -> bool:
        """Return True if the nodes have had enough time to apply the object's last change."""
        return self.now - o.changed_at(obj) > SETTLING

    def has_settled_endpoints(self, service: Service) -> bool:
        slices = self.slices(o.namespace(service), o.name(service))
        return self.is_settled(service) and all(map(self.is_settled, slices))

    def is_new(self, node: Node) -> bool:
        return self.now - o.created_at(node) < JOINING


def pod_addresses(pod: Pod) -> list[str]:
    """Return the pod's IP addresses, one per IP family."""
    status = pod.get("status") or {}
    return [each["ip"] for each in status.get("podIPs") or ()] or (
        [status["podIP"]] if "podIP" in status else []
    )


def snapshot(api: Api) -> Snapshot:
    """List the network-related objects from the API server.

    Raises Unreachable or APIError if a request fails.
    """
    found: Mapping[str, list[Any]] = {name: _items(api, path) for name, path in PATHS.items()}
    return Snapshot(**found, now=api.date)


def _items(api: Api, path: str) -> list[Object]:
    with unless_gone():  # treat a kind that the server does not serve as an empty list
        return list(api.get(path).get("items") or ())
    return []


def _named[ObjectT: AnyObject](objects: Iterable[ObjectT], namespace: str, name: str) -> ObjectT | None:
    wanted = (namespace, name)
    return next((e for e in objects if (e["metadata"]["namespace"], e["metadata"]["name"]) == wanted), None)
