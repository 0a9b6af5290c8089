"""Chooses the node's own address, in the order of Kubernetes (nodestatus/setters.go). Blocking."""

from __future__ import annotations

import ipaddress
import logging
import socket

from apimachinery.nodenetwork import Address
from kubelet.config.file import ConfigurationError

log = logging.getLogger(__name__)


def choose_node_ips(flag: str, node_name: str) -> tuple[str, ...]:
    """The addresses of `--node-ip`, else that of the node's name, else that of the default route.

    Raises `ConfigurationError`.
    """
    given = _parse_flag(flag)
    if len(given) > 1 and sorted(address.version for address in given) != [4, 6]:
        raise ConfigurationError(f"--node-ip={flag}: give one address, or one of IPv4 and one of IPv6")
    if len(given) > 1 and any(address.is_unspecified for address in given):
        raise ConfigurationError(f"--node-ip={flag}: a pair cannot include 0.0.0.0 or ::")
    if given and not given[0].is_unspecified:  # that one only chooses the family
        return tuple(str(address) for address in given)
    return (_address_of_name(node_name) or _address_of_default_route(),)


def _parse_flag(flag: str) -> list[Address]:
    addresses = []
    for text in filter(str.strip, flag.split(",")):
        try:
            addresses.append(ipaddress.ip_address(text.strip()))
        except ValueError:
            log.warning("Could not parse a node IP, ignoring it", extra={"IP": text})
    return addresses


def flaw_of(text: str) -> str:
    """Why the node cannot have this address; "" if it can (`validateNodeIP`). It does not block."""
    address = ipaddress.ip_address(text)
    if address.is_loopback or address.is_link_local or address.is_multicast or address.is_unspecified:
        return f'node IP: "{text}" is a loopback, link-local, multicast or unspecified address'
    if not _is_own(text):
        return f'node IP: "{text}" not found in the host\'s network interfaces'
    return ""


def _address_of_name(name: str) -> str:
    """An address of this machine to which the name resolves; "" if there is none."""
    try:
        _, _, candidates = socket.gethostbyname_ex(name)
    except OSError, UnicodeError:
        return ""
    # Debian's /etc/hosts maps the host name to 127.0.1.1.
    return next((candidate for candidate in candidates if not flaw_of(candidate)), "")


def _is_own(address: str) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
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
