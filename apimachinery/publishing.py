"""The Service conditions that keep a load balancer's address unpublished until it reaches the Service. Pure.

An address in the machine's loopback range shares its ports with every program that listens on 0.0.0.0, so it
is published in three steps:

1. The cloud controller manager assigns the address, in the condition ASSIGNED.
2. The cluster's gateway binds the Service's ports there, and reports the result in BALANCER_ERROR.
3. The cloud controller manager writes `status.loadBalancer` if the ports are open, and clears it if not.
"""

from __future__ import annotations

from apimachinery import objects as o
from apimachinery.objects import AnyObject

ASSIGNED = "hardway.dev/AddressAssigned"  # its message is the address
BALANCER_ERROR = "LoadBalancerPortsError"  # Kubernetes defines this type for cloud providers
NODE_PORT_ERROR = "hardway.dev/NodePortsError"  # a node port works on the nodes, but not on the machine
CONFLICT = "PortConflict"  # the reason in conditions and events


def assigned_address(service: AnyObject) -> str:
    """Return the loopback address that the Service's load balancer has, published or not, or ""."""
    return str((o.condition(service, ASSIGNED) or {}).get("message", ""))


def error(service: AnyObject, kind: str = BALANCER_ERROR) -> str:
    """Return the conflict that a condition reports, or "" if there is none."""
    found = o.condition(service, kind) or {}
    return str(found.get("message", "")) if found.get("status") == "True" else ""


def open_message(address: str) -> str:
    """Return the start of the message with which the gateway confirms an address."""
    return f"The ports of {address} are open on this machine."


def is_open(service: AnyObject, address: str) -> bool:
    """Return True if the gateway has confirmed this address, and not one that the Service had earlier."""
    found = o.condition(service, BALANCER_ERROR) or {}
    return found.get("status") == "False" and found.get("message", "").startswith(open_message(address))
