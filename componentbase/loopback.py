"""Recognises the machine's own loopback in the host of a URL."""

from __future__ import annotations

from ipaddress import ip_address


def is_local(host: str) -> bool:
    """True for names and addresses of loopback."""
    try:
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False
