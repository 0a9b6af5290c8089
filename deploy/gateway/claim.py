"""Reserves a cluster's load balancer addresses on the machine, so that `up` detects a conflicting cluster.

The reservation is a bound socket, so it is visible to other users, and it is released when the host that
holds it exits or crashes.
"""

from __future__ import annotations

import socket
from ipaddress import IPv4Network

from deploy.gateway.services import machine_address
from deploy.system import namespaces
from deploy.topology import API_PORT

VARIABLE = "HARDWAY_CLAIM_FD"


def claim(addresses: IPv4Network) -> socket.socket:
    """Reserve a load balancer address range. Raises OSError if a running cluster is already using it."""
    made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    return namespaces.bound(made, machine_address(str(addresses[0])), API_PORT, reuse=False)


def is_free(addresses: IPv4Network) -> bool:
    """True if no running cluster has claimed the range."""
    try:
        claim(addresses).close()
    except OSError:
        return False
    return True
