"""The addresses under which this server presents itself, and their defaults.

The advertised address is for the cluster: it becomes an endpoint of the Service `kubernetes`. The external
address is for everyone else, and appears in URLs. Upstream: `ResolveBindAddress` and `ExternalAddress`.
"""

from __future__ import annotations

import fcntl
import ipaddress
import re
import socket
import struct
from pathlib import Path

from componentbase.flags import Values

ROUTES = Path("/proc/net/route")
SIOCGIFADDR = 0x8915  # the ioctl that returns an interface's IPv4 address
_HOST_WITH_PORT = re.compile(r"(\[.*\]|[^:]*):\d+")


def choose_advertise_address(given: str, bind_address: str) -> str:
    """The address at which other hosts reach this server; "" if there is none.

    It is canonical, because an EndpointSlice takes no other form of an IPv6 address.
    """
    if given and not ipaddress.ip_address(given).is_unspecified:
        return str(ipaddress.ip_address(given))
    try:
        bound = ipaddress.ip_address(bind_address)
    except ValueError:  # a name, such as localhost
        return _address_of_default_route()
    if bound.is_unspecified or bound.is_loopback:
        return _address_of_default_route()
    return str(bound)


def external_address(values: Values) -> str:
    """The host and port for URLs that lead to this server."""
    host: str = values.external_hostname or values.advertise_address or socket.gethostname()
    if _HOST_WITH_PORT.fullmatch(host):
        return host
    if ":" in host:
        host = f"[{host}]"
    return f"{host}:{values.secure_port}"


def default_interfaces(routes: str) -> list[str]:
    """The interfaces with a default route in the kernel's table, which lists the preferred one first."""
    interfaces = []
    for line in routes.splitlines()[1:]:
        interface, destination, _gateway, _flags, _references, _uses, _metric, mask, *_ = line.split()
        if destination == mask == "00000000":
            interfaces.append(interface)
    return interfaces


def _address_of_default_route() -> str:
    try:
        routes = ROUTES.read_text()
    except OSError:
        return ""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
        for interface in default_interfaces(routes):
            try:
                answer = fcntl.ioctl(handle, SIOCGIFADDR, struct.pack("40s", interface.encode()))
            except OSError:  # the interface has no address
                continue
            return socket.inet_ntoa(answer[20:24])  # after the name, the family and the port
    return ""
