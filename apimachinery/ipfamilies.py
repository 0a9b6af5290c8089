"""Chooses the IP family in which a client calls a Service. Pure.

A dual-stack Service lists each pod twice, and many programs listen in only one family. So a client must not
mix the two. Upstream: `ResolveEndpoint` in apiserver/pkg/util/proxy.
"""

from __future__ import annotations

from collections.abc import Collection

from apimachinery.objects import AnyObject

IPV4, IPV6 = "IPv4", "IPv6"


def family_of(address: str) -> str:
    return IPV6 if ":" in address else IPV4


def choose_family(service: AnyObject, available: Collection[str], *, preferred: str = "") -> str:
    """Return the Service's first family that is `available`, or else any that is.

    A proxy whose own clients have only one family names that as `preferred`.
    """
    of_service = (service.get("spec") or {}).get("ipFamilies") or ()
    return next((family for family in (preferred, *of_service, IPV4, IPV6) if family in available), IPV4)


def host_port(host: str, port: int) -> str:
    """Join a host and a port, as in a URL: `10.0.0.1:80` or `[fd00::1]:80`."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
