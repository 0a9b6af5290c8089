"""Chooses the node's own address, in the order of Kubernetes (nodestatus/setters.go). Blocking."""

from __future__ import annotations

import ipaddress
import socket

from kubelet.config.file import ConfigurationError


def choose_node_ips(flag: str, node_name: str) -> tuple[str, ...]:
    """The addresses of `--node-ip`, else that of the node's name, else that of the default route.

    Raises `ConfigurationError`.
    """
    given = tuple(ip.strip() for ip in flag.split(",") if ip.strip())
    if given and given != ("0.0.0.0",):  # that one only chooses the family
        return given
    return (_address_of_name(node_name) or _address_of_default_route(),)


def _address_of_name(name: str) -> str:
    """An address of this machine to which the name resolves; "" if there is none."""
    try:
        _, _, candidates = socket.gethostbyname_ex(name)
    except (OSError, UnicodeError):
        return ""
    for candidate in candidates:
        address = ipaddress.ip_address(candidate)
        # Debian's /etc/hosts maps the host name to 127.0.1.1.
        if address.is_loopback or address.is_link_local or address.is_multicast or address.is_unspecified:
            continue
        if _is_own(candidate):
            return candidate
    return ""


def _is_own(address: str) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return True


def _address_of_default_route() -> str:
    """Connecting a UDP socket only looks up the route. No packet is sent."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))
        except OSError as error:
            raise ConfigurationError("no default route: give --node-ip") from error
        return str(probe.getsockname()[0])
