"""`hardway open SERVICE` for machines: finds a Service's node port on a node that runs one of its pods."""

from __future__ import annotations

import urllib.parse
from collections.abc import Iterable, Mapping
from typing import Any

from deploy.access.api import Api
from deploy.advice import kubectl
from deploy.gateway.services import SERVICE_LABEL, Front, url
from deploy.gateway.urls import POLL, WAIT_TIMEOUT, NotReachable
from deploy.hosts import inspection
from deploy.machines import approval
from deploy.system import polling

KINDS = ("NodePort", "LoadBalancer")
FIRST = {80: 0, 443: 1}
Object = Mapping[str, Any]


def _is_reachable(front: Front) -> bool:
    """Return True if a node port responds, which shows that no firewall blocks it.

    The handshake is not completed, so the application sees no connection.
    """
    if front.protocol != "TCP":
        return True
    try:
        reply = inspection.try_port(front.address, front.port)
    except OSError:
        return False
    return reply.outcome != inspection.TIMED_OUT


def find(api: Api, service: str) -> str:
    """Return the URL of a Service (namespace/name), waiting for its pods. Raises NotReachable or APIError."""
    namespace, _, name = service.partition("/")
    found = api.get(f"/api/v1/namespaces/{namespace}/services/{name}")
    if found["spec"].get("type") not in KINDS:
        patch = kubectl("-n", namespace, "patch", "service", name, "-p", '{"spec": {"type": "NodePort"}}')
        raise NotReachable(
            f"service {service} is only reachable from inside the cluster. To expose it, run: {patch}"
        )
    selector = urllib.parse.urlencode({"labelSelector": f"{SERVICE_LABEL}={name}"})
    path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?{selector}"
    for _ in polling.attempts(WAIT_TIMEOUT, POLL):
        addresses = approval.addresses(api.get("/api/v1/nodes")["items"])
        holders = nodes(api.get(path)["items"])
        fronts = [front(found, address) for node in holders for address in addresses.get(node, ())]
        for each, name_of_port in fronts:
            if _is_reachable(each):
                return url(each, each.port, name_of_port)
    if not fronts:
        raise NotReachable(f"service {service}: no pod behind it is ready")
    tried = ", ".join(f"{each.address}:{each.port}" for each, _ in fronts)
    raise NotReachable(f"service {service} is not reachable from this machine at {tried}")


def nodes(slices: Iterable[Object]) -> list[str]:
    """Return the names of the nodes that have a ready endpoint in these EndpointSlices."""
    endpoints = [endpoint for each in slices for endpoint in each.get("endpoints") or ()]
    ready = [each for each in endpoints if (each.get("conditions") or {}).get("ready", True) is not False]
    return sorted({each["nodeName"] for each in ready if each.get("nodeName")})


def front(service: Object, address: str) -> tuple[Front, str]:
    """Return a Service's node port at `address` and the port's name, preferring ports 80 and 443."""
    port = min(service["spec"]["ports"], key=lambda port: FIRST.get(port["port"], 2))
    name = "https" if port["port"] == 443 else port.get("name") or ""
    return Front(port.get("protocol", "TCP"), address, port["nodePort"]), name
