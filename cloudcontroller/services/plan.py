"""Decides the balancer of a Service: its address, its listeners and the nodes behind it. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Any

from apimachinery import objects as o
from apimachinery import publishing
from apimachinery.api import Node, Service
from apimachinery.nodenetwork import internal_ip
from apimachinery.objects import Object
from cloudcontroller.cloud import Balancer, Listener
from componentbase import wellknown

FINALIZER = "service.kubernetes.io/load-balancer-cleanup"
EXCLUDED = "node.kubernetes.io/exclude-from-external-load-balancers"
TO_BE_DELETED = "ToBeDeletedByClusterAutoscaler"
# kube-proxy's own health check (KEP-3836). It fails on a node that is about to be removed.
PROXY_HEALTH = (wellknown.PROXY_HEALTH_PORT, "/healthz")


class AddressUnavailable(ValueError):
    """No address is available; the text is used for the Service's event."""


@dataclass(frozen=True, slots=True)
class DesiredState:
    """The state of a Service that matters to the service controller."""

    balancer: bool
    finalizer: bool  # our finalizer is set


def desired_state(service: Service) -> DesiredState:
    """Services with a loadBalancerClass are left to other controllers (KEP-1959)."""
    spec, going = service.get("spec") or {}, o.is_terminating(service)
    ours = spec.get("type") == "LoadBalancer" and not spec.get("loadBalancerClass")
    return DesiredState(ours and not going, FINALIZER in o.finalizers(service))


def ingress_ips(service: Mapping[str, Any]) -> list[str]:
    """The addresses in `status.loadBalancer`."""
    held = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or []
    return [each["ip"] for each in held if each.get("ip")]


def held_ips(service: Mapping[str, Any]) -> list[str]:
    """The addresses that the Service has, including one that is assigned but not published."""
    return list(dict.fromkeys(filter(None, [publishing.assigned_address(service), *ingress_ips(service)])))


def is_eligible(node: Mapping[str, Any]) -> bool:
    """True if balancers may send to the node at all. Readiness is left to the health checks (KEP-3458)."""
    spec = node.get("spec") or {}
    excluded = EXCLUDED in o.labels(node) or o.is_terminating(node)
    terminating = any(each.get("key") == TO_BE_DELETED for each in spec.get("taints") or ())
    return not excluded and not terminating and bool(spec.get("providerID"))


def targets(nodes: Iterable[Node]) -> tuple[str, ...]:
    """The addresses of the eligible nodes."""
    found = (internal_ip(node, 4) for node in nodes if is_eligible(node))
    return tuple(sorted(address for address in found if address))


def health_check(service: Mapping[str, Any]) -> tuple[int, str]:
    """Port and path of the health check that shows if a node takes this service's traffic."""
    spec = service["spec"]
    if spec.get("externalTrafficPolicy") == "Local" and spec.get("healthCheckNodePort"):
        return int(spec["healthCheckNodePort"]), "/healthz"
    return PROXY_HEALTH


def balancer(service: Mapping[str, Any], address: str, behind: Sequence[str]) -> Balancer:
    """The balancer for the service."""
    ports = service["spec"].get("ports") or ()
    listeners = {Listener(str(port.get("protocol", "TCP")), int(port["port"])) for port in ports}
    port, path = health_check(service)
    return Balancer(address, tuple(sorted(listeners)), tuple(behind), port, path)


def choose_address(
    service: Mapping[str, Any],
    pool: Sequence[IPv4Address],
    taken: Collection[str],
    held: Sequence[str] = (),
) -> str:
    """The address for the service; `taken` are the addresses of other services.

    It is the present one (`held`, or in its status), or else the requested one (`spec.loadBalancerIP`), or
    else the lowest free one. Raises AddressUnavailable.
    """
    if "IPv4" not in (service["spec"].get("ipFamilies") or ["IPv4"]):
        raise AddressUnavailable("load balancers have only IPv4, so the Service needs that family too")
    wanted = service["spec"].get("loadBalancerIP") or ""
    have = [ip for ip in (*held, *held_ips(service)) if ip not in taken and _within(ip, pool)]
    if have and wanted in ("", have[0]):
        return have[0]
    if wanted:
        if not _within(wanted, pool):
            raise AddressUnavailable(f"requested address {wanted} is not in the pool of load balancers")
        if wanted in taken:
            raise AddressUnavailable(f"requested address {wanted} is held by another service")
        return str(wanted)
    for address in pool:
        if str(address) not in taken:
            return str(address)
    raise AddressUnavailable(f"all {len(pool)} addresses of load balancers are in use")


def _within(text: str, pool: Sequence[IPv4Address]) -> bool:
    return any(str(address) == text for address in pool)


def status_of(service: Mapping[str, Any], address: str, now: float) -> Object:
    """The status of a service with this address, or with none if it is empty. An unset field is None.

    A loopback address is published only when the cluster's gateway has opened it (`publishing.py`). The mode
    is VIP (KEP-1860): packets arrive at the node with this destination, so kube-proxy must know the address.
    For a loopback address, these are the packets of pods.
    """
    conditions, is_published = o.status(service).get("conditions") or [], bool(address)
    if address and IPv4Address(address).is_loopback:
        assigned = {"type": publishing.ASSIGNED, "status": "True", "reason": "Assigned", "message": address}
        conditions = o.set_condition_at(conditions, assigned, now)
        stays = address in ingress_ips(service) and not publishing.error(service)
        is_published = stays or publishing.is_open(service, address)
    else:
        conditions = o.drop_condition(conditions, publishing.ASSIGNED)
    balancer = {"ingress": [{"ip": address, "ipMode": "VIP"}]} if is_published else None
    return {"loadBalancer": balancer, "conditions": conditions or None}
