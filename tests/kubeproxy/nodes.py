"""Nodes for tests of the overlay."""

from __future__ import annotations

from apimachinery.objects import Object


def node(name: str, address: str = "", *ranges: str) -> Object:
    addresses = [{"type": "InternalIP", "address": address}] if address else []
    spec = {"podCIDR": ranges[0], "podCIDRs": list(ranges)} if ranges else {}
    return {"metadata": {"name": name}, "spec": spec, "status": {"addresses": addresses}}
