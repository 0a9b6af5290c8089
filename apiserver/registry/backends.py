"""Finds the addresses behind a Service.
These are its ready endpoints, never its cluster IP: the host of an apiserver may lack the service network.
Kubernetes does the same with `--enable-aggregator-routing`.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from apimachinery.ipfamilies import choose_family, family_of, host_port
from apimachinery.objects import Object
from apimachinery.scheme import Scheme
from apiserver.registry.reading import relative_key
from apiserver.storage.cacher import Cacher

Address = tuple[str, int]

SERVICE_NAME = "kubernetes.io/service-name"


class NoBackend(Exception):
    """The error for a Service that cannot be reached.
    Text and `reason` are those of an APIService's Available condition.
    """

    def __init__(self, reason: str, message: str, service: str, port: int = 0) -> None:
        super().__init__(message)
        self.reason = reason
        self._service, self._port = service, port

    def dial_error(self) -> str:
        """The message for callers of webhooks, who see another wording (apiserver/pkg/util/proxy)."""
        if self.reason == "ServiceNotFound":
            return f'service "{self._service}" not found'
        if self.reason == "ServicePortError":
            return f'no service port {self._port} found for service "{self._service}"'
        return f'no endpoints available for service "{self._service}"'


class Backends:
    """The endpoints of all Services, from the watch cache. It never reads etcd."""

    def __init__(self, cacher: Cacher, scheme: Scheme) -> None:
        self._cacher = cacher
        self._scheme = scheme

    def addresses(self, namespace: str, name: str, port: int) -> list[Address]:
        """All ready endpoints behind a Service's port, at least one. Raises NoBackend."""
        service = self._service(namespace, name)
        spec = service.get("spec") or {}
        where = f'service/{name} in "{namespace}"'
        if spec.get("type") == "ExternalName":
            return [(spec.get("externalName", ""), port)]
        chosen = next((item for item in spec.get("ports") or () if item["port"] == port), None)
        if chosen is None:
            raise NoBackend("ServicePortError", f"{where} is not listening on port {port}", name, port)
        return self.endpoints(service, chosen.get("name", ""))

    def endpoints(self, service: Object, port_name: str) -> list[Address]:
        """Return the ready endpoints of a port, all of one IP family. Raises NoBackend if there is none."""
        namespace, name = service["metadata"]["namespace"], service["metadata"]["name"]
        where = f'service/{name} in "{namespace}"'
        slices = list(self._slices(namespace, name))
        if not slices:
            raise NoBackend("EndpointsNotFound", f"cannot find endpointslices for {where}", name)
        found = [address for item in slices for address in ready(item, port_name)]
        if not found:
            why = f'endpointslices for {where} have no addresses with port name "{port_name}"'
            raise NoBackend("MissingEndpoints", why, name)
        family = choose_family(service, {family_of(host) for host, _ in found})
        return [(host, port) for host, port in found if family_of(host) == family]

    def _service(self, namespace: str, name: str) -> Object:
        kind = self._scheme.resource("", "v1", "services")
        entry = self._cacher.of(kind).get(relative_key(kind, namespace, name)) if kind else None
        if entry is None:
            raise NoBackend("ServiceNotFound", f'service/{name} in "{namespace}" is not present', name)
        return entry.decoded()

    def _slices(self, namespace: str, name: str) -> Iterator[Object]:
        kind = self._scheme.resource("discovery.k8s.io", "v1", "endpointslices")
        for entry in self._cacher.of(kind).scan(f"{namespace}/") if kind else ():
            if entry.labels.get(SERVICE_NAME) == name:
                yield entry.decoded()


def ready(endpoint_slice: Object, port_name: str) -> list[Address]:
    """The addresses of an EndpointSlice with the port of that name.
    Endpoints that do not report readiness count as ready.
    """
    ports = [port["port"] for port in endpoint_slice.get("ports") or () if port.get("name", "") == port_name]
    return [
        (endpoint["addresses"][0], int(ports[0]))
        for endpoint in endpoint_slice.get("endpoints") or ()
        if ports and (endpoint.get("conditions") or {}).get("ready") is not False
    ]


def routable(address: str) -> bool:
    """True if an address can belong to another machine or a pod.
    Loopback and link-local addresses belong to this machine. API objects must not direct the server to them.
    """
    try:
        ip = ipaddress.ip_address(address)
    except ValueError:
        return False
    ip = getattr(ip, "ipv4_mapped", None) or ip
    local = ip.is_loopback or ip.is_link_local or ip.is_multicast or ip.is_unspecified
    return not local and str(ip) != "255.255.255.255"


def authority(address: Address) -> str:
    """`host:port` as it is written in a URL."""
    return host_port(*address)
