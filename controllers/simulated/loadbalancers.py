"""Gives each Service of type LoadBalancer an address, as a cloud would. Nothing listens there."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import Service
from controllers.runtime import Context, Controller, TryAgain
from kubeclient.informer import Informer
from kubeclient.resources import SERVICES

ADDRESSES = IPv4Network("198.18.0.0/16")  # reserved for tests of networks (RFC 2544)


class SimulatedLoadBalancers(Controller):
    name: ClassVar[str] = "service-lb-controller"
    queue_name: ClassVar[str] = "service"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self._services: Informer[Service] = self.watch(SERVICES, self.enqueue)
        self._addresses: dict[str, str] = {}  # by the Service's key, also before the watch shows them

    async def sync(self, key: str) -> None:
        service = self._services.store.get(key)
        if service is None or not _wants_default_load_balancer(service):
            self._addresses.pop(key, None)  # the API server clears the status when the type changes
            return
        if o.dig(service, "status", "loadBalancer", "ingress"):
            return  # a test may have written its own
        address = service["spec"].get("loadBalancerIP") or self._addresses.get(key) or self._free_address()
        self._addresses[key] = address
        status = {**o.status(service), "loadBalancer": {"ingress": [{"ip": address}]}}
        await self.write_status(SERVICES, service, status)

    def _free_address(self) -> str:
        taken = set(self._addresses.values())
        for address in map(str, ADDRESSES.hosts()):
            if address not in taken:
                return address
        raise TryAgain(f"all addresses of {ADDRESSES} are taken")


def _wants_default_load_balancer(service: Service) -> bool:
    """A Service with a class belongs to another controller, perhaps the one under test."""
    spec = service["spec"]
    return spec.get("type") == "LoadBalancer" and not spec.get("loadBalancerClass")
