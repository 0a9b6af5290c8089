"""Computes DNS records as the Kubernetes DNS specification (version 1.1.0) defines them. Does no I/O.

`resolve` looks up a question in a `View` of Services and EndpointSlices. Nothing is precomputed, so a result
is never older than the view. Names are tuples of lower-case labels, the most specific first.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple, Protocol

from apimachinery.api import Endpoint, EndpointSlice, Service, ServiceSpec
from componentbase import wellknown

Name = tuple[str, ...]

SPEC_VERSION = "1.1.0"
DEFAULT_TTL = 5
"""The TTL in seconds. It is CoreDNS' default for cluster names, and also the minimum in its SOA record."""

MAX_CNAMES = 8
"""The maximum length of a CNAME chain. A longer chain is treated as a loop."""


class View(Protocol):
    """Read access to the Services, EndpointSlices, namespaces and pods from which DNS records
    are computed.
    """

    def service(self, namespace: str, name: str) -> Service | None: ...

    def slices(self, namespace: str, name: str) -> Iterable[EndpointSlice]: ...

    def has_namespace(self, namespace: str) -> bool: ...

    def has_pod(self, namespace: str, ip: str) -> bool: ...

    def services_at(self, ip: str) -> Iterable[Service]:
        """Return the Services that have this cluster IP."""
        ...

    def slices_at(self, ip: str) -> Iterable[EndpointSlice]:
        """Return the EndpointSlices that have an endpoint with this address."""
        ...


class Srv(NamedTuple):
    priority: int
    weight: int
    port: int
    target: str


class Soa(NamedTuple):
    primary: str
    mailbox: str
    serial: int
    refresh: int
    retry: int
    expire: int
    minimum: int


@dataclass(frozen=True, slots=True)
class Record:
    """One resource record. `data` is text (A, AAAA, CNAME, PTR, NS, TXT), an Srv or a Soa."""

    name: str
    type: str
    data: str | Srv | Soa
    ttl: int = DEFAULT_TTL


class Status(Enum):
    """The outcome of a lookup. NOT_OURS says that the name is in no zone of this server."""

    FOUND = "NOERROR"
    NO_SUCH_NAME = "NXDOMAIN"
    NOT_OURS = "NOTZONE"


@dataclass(frozen=True, slots=True)
class Result:
    """The records for a name. FOUND without `answers` means NODATA: the name has no record of this type."""

    status: Status
    answers: tuple[Record, ...] = ()
    authority: tuple[Record, ...] = ()
    additional: tuple[Record, ...] = ()


class _Endpoint(NamedTuple):
    ip: str
    hostname: str
    ports: tuple[tuple[str, str, int], ...]


class Records:
    """Resolves the names in one cluster domain, such as `cluster.local`.

    `pods` selects which pod names resolve: none ("disabled"), all ("insecure"), or only those of existing
    pods ("verified"). With `endpoint_pod_names`, an endpoint without a hostname is named after its pod.
    """

    def __init__(
        self,
        view: View,
        domain: str = wellknown.CLUSTER_DOMAIN,
        *,
        ttl: int = DEFAULT_TTL,
        pods: str = "insecure",
        endpoint_pod_names: bool = False,
    ) -> None:
        self._endpoint_pod_names = endpoint_pod_names
        self._pods = pods
        self._view = view
        self._domain: Name = tuple(domain.strip(".").lower().split("."))
        self._zone = ".".join(self._domain)
        self._ttl = ttl

    def resolve(self, name: str, kind: str, *, serial: int = 0) -> Result:
        """Resolve a question; `kind` is a type such as A or SRV, `serial` is the serial of the SOA."""
        labels: Name = tuple(name.rstrip(".").lower().split("."))
        if labels[-len(self._domain) :] == self._domain:
            return self._in_zone(name.rstrip("."), labels[: -len(self._domain)], kind, serial)
        if kind == "PTR" and (ip := reverse_address(labels)):
            found = tuple(self._record(name.rstrip("."), "PTR", target) for target in self._names_of(ip))
            if found:
                return Result(Status.FOUND, found)
        return Result(Status.NOT_OURS)

    def reverse(self, name: str, kind: str, zone: str, serial: int) -> Result:
        """Resolve a question in a reverse lookup zone, such as `in-addr.arpa.`."""
        result = self.resolve(name, kind)
        if result.status is Status.FOUND:
            return result
        return Result(Status.NO_SUCH_NAME, authority=(self._soa(serial, zone.rstrip(".")),))

    def _in_zone(self, name: str, labels: Name, kind: str, serial: int) -> Result:
        found = self._lookup(name, labels, kind, serial)
        soa = (self._soa(serial),)
        if found is None:
            return Result(Status.NO_SUCH_NAME, authority=soa)
        answers = tuple(found)
        if not answers:
            return Result(Status.FOUND, authority=soa)
        return Result(Status.FOUND, answers, additional=tuple(self._glue(answers)))

    def _lookup(self, name: str, labels: Name, kind: str, serial: int) -> Iterable[Record] | None:
        """Return the records for a name in the cluster zone, or None if the name does not exist."""
        match labels:
            case ():
                return self._apex(kind, serial)
            case ("dns-version",):
                return [self._record(name, "TXT", SPEC_VERSION)] if kind == "TXT" else []
            case ("ns", "dns") | ("dns",) | ("svc",) | ("pod",):
                return []
            case (*_, namespace, ("svc" | "pod")) if not self._view.has_namespace(namespace):
                return None
            case (_, "svc") | (_, "pod"):
                return []
            case (dashed, namespace, "pod"):
                return self._pod(name, dashed, namespace, kind)
            case (*rest, service, namespace, "svc"):
                return self._service(name, tuple(rest), service, namespace, kind)
        return None

    def _apex(self, kind: str, serial: int) -> list[Record]:
        if kind == "SOA":
            return [self._soa(serial)]
        return [self._record(self._zone, "NS", f"ns.dns.{self._zone}")] if kind == "NS" else []

    def _soa(self, serial: int, zone: str = "") -> Record:
        zone = zone or self._zone
        data = Soa(f"ns.dns.{zone}", f"hostmaster.{zone}", serial, 7200, 1800, 86400, self._ttl)
        return self._record(zone, "SOA", data)

    def _pod(self, name: str, dashed: str, namespace: str, kind: str) -> list[Record] | None:
        """Return the records for a pod name such as `10-200-0-5.<namespace>.pod`, which encodes the IP
        address.
        """
        ip = _undashed(dashed)
        if ip is None or self._pods == "disabled":
            return None
        if self._pods == "verified" and not self._view.has_pod(namespace, ip):
            return None
        return self._addresses(name, [ip], kind)

    def _service(
        self, name: str, rest: Name, service_name: str, namespace: str, kind: str
    ) -> list[Record] | None:
        service = self._view.service(namespace, service_name)
        if service is None:
            return None
        spec = service["spec"]
        if spec.get("type") == "ExternalName":
            return None if rest else [self._record(name, "CNAME", str(spec["externalName"]).rstrip("."))]
        headless = spec.get("clusterIP") == "None"
        endpoints = list(self._endpoints(namespace, service_name)) if headless or len(rest) == 1 else []
        if not rest:
            if headless and not endpoints:
                # As in CoreDNS, a headless service without endpoints has no name.
                return None
            addresses = [each.ip for each in endpoints] if headless else cluster_ips(spec)
            if kind == "SRV":
                return self._srv(name, service, endpoints, None)
            return self._addresses(name, addresses, kind)
        if len(rest) == 2 and rest[0].startswith("_") and rest[1].startswith("_"):
            return self._named_port(name, rest, service, endpoints, kind)
        if len(rest) == 1:  # an endpoint's own name; as in CoreDNS it exists for every kind of Service
            matching = [each for each in endpoints if rest[0] in (each.hostname, _dashed(each.ip))]
            if not matching:
                return None
            if kind == "SRV":
                return self._srv(name, service, matching, None)
            return self._addresses(name, [each.ip for each in matching], kind)
        return None

    def _named_port(
        self, name: str, rest: Name, service: Service, endpoints: list[_Endpoint], kind: str
    ) -> list[Record] | None:
        wanted = (rest[0][1:], rest[1][1:])
        records = self._srv(name, service, endpoints, wanted)
        if not records:
            return None
        return records if kind == "SRV" else []

    def _srv(
        self, name: str, service: Service, endpoints: list[_Endpoint], wanted: tuple[str, str] | None
    ) -> list[Record]:
        """Return SRV records that point to the Service or, if it is headless, to each of its endpoints."""
        base = self._service_name(service)
        targets: list[tuple[str, int]] = []
        if service["spec"].get("clusterIP") != "None":
            targets += [
                (base, int(port["port"]))
                for port in service["spec"].get("ports") or []
                if wanted in (None, ((port.get("name") or "").lower(), port.get("protocol", "TCP").lower()))
            ]
        targets += [
            (f"{_host_label(endpoint)}.{base}", number)
            for endpoint in endpoints
            for port_name, protocol, number in endpoint.ports
            if wanted in (None, (port_name, protocol))
        ]
        unique = list(dict.fromkeys(targets))
        weight = max(1, 100 // len(unique)) if unique else 0
        return [self._record(name, "SRV", Srv(0, weight, number, target)) for target, number in unique]

    def _glue(self, answers: tuple[Record, ...]) -> Iterator[Record]:
        """Yield the address records of the SRV targets, so that the client does not need another query."""
        targets = dict.fromkeys(record.data.target for record in answers if isinstance(record.data, Srv))
        for target in targets:
            labels = tuple(target.lower().split("."))[: -len(self._domain)]
            for kind in ("A", "AAAA"):
                yield from self._lookup(target, labels, kind, 0) or ()

    def _endpoints(self, namespace: str, name: str) -> Iterator[_Endpoint]:
        for each in self._view.slices(namespace, name):
            if each.get("addressType") == "FQDN":
                continue  # its endpoints are names without addresses
            ports = tuple(
                ((port.get("name") or "").lower(), port.get("protocol", "TCP").lower(), int(port["port"]))
                for port in each.get("ports") or []
                if port.get("port")
            )
            yield from (
                _Endpoint(address, self._hostname(endpoint), ports)
                for endpoint in each.get("endpoints") or []
                if (endpoint.get("conditions") or {}).get("ready", True) is not False
                for address in endpoint.get("addresses") or []
            )

    def _hostname(self, endpoint: Endpoint) -> str:
        of_pod = (endpoint.get("targetRef") or {}).get("name") if self._endpoint_pod_names else ""
        return (endpoint.get("hostname") or of_pod or "").lower()

    def _names_of(self, ip: str) -> list[str]:
        """Return the DNS names of the Services and endpoints that have this IP address, for PTR records."""
        names = [self._service_name(service) for service in self._view.services_at(ip)]
        for each in self._view.slices_at(ip):
            metadata = each["metadata"]
            service_name = (metadata.get("labels") or {}).get("kubernetes.io/service-name", "")
            service = self._view.service(metadata["namespace"], service_name)
            if service is None:
                continue
            base = self._service_name(service)
            names += [
                f"{_host_label(endpoint)}.{base}"
                for endpoint in self._endpoints(metadata["namespace"], service_name)
                if endpoint.ip == ip
            ]
        return list(dict.fromkeys(names))

    def _service_name(self, service: Service) -> str:
        metadata = service["metadata"]
        return f"{metadata['name']}.{metadata['namespace']}.svc.{self._zone}"

    def _addresses(self, name: str, addresses: Iterable[str], kind: str) -> list[Record]:
        wanted = {"A": 4, "AAAA": 6}.get(kind)
        return [
            self._record(name, kind, ip)
            for ip in dict.fromkeys(addresses)
            if ipaddress.ip_address(ip).version == wanted
        ]

    def _record(self, name: str, kind: str, data: str | Srv | Soa) -> Record:
        return Record(name, kind, data, self._ttl)


def cluster_ips(spec: ServiceSpec) -> list[str]:
    return [ip for ip in spec.get("clusterIPs") or [spec.get("clusterIP", "")] if ip and ip != "None"]


def _host_label(endpoint: _Endpoint) -> str:
    return endpoint.hostname or _dashed(endpoint.ip)


def _dashed(ip: str) -> str:
    return ip.replace(".", "-").replace(":", "-")


def _undashed(label: str) -> str | None:
    for separator in (".", ":"):
        try:
            return str(ipaddress.ip_address(label.replace("-", separator)))
        except ValueError:
            continue
    return None


def reverse_address(labels: Name) -> str | None:
    """Return the IP address for a name in in-addr.arpa or ip6.arpa, or None for other or incomplete names."""
    if labels[-2:] == ("in-addr", "arpa") and len(labels) == 6:
        text = ".".join(reversed(labels[:4]))
    elif labels[-2:] == ("ip6", "arpa") and len(labels) == 34:
        digits = "".join(reversed(labels[:32]))
        text = ":".join(digits[start : start + 4] for start in range(0, 32, 4))
    else:
        return None
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return None
