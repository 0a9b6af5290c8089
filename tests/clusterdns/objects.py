"""Services and EndpointSlices for tests of DNS records."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from apimachinery.objects import Object
from kubeproxy.family import IPFamily
from tests.support.families import translated


def service(name: str, namespace: str = "default", **spec: Any) -> Object:
    return {"metadata": {"namespace": namespace, "name": name}, "spec": spec}


def endpoint(ip: str, hostname: str = "", ready: bool | None = True) -> Object:
    out: Object = {"addresses": [ip], "conditions": {} if ready is None else {"ready": ready}}
    return {**out, "hostname": hostname} if hostname else out


def slice_of(name: str, *endpoints: Object, ports: list[Object] | None = None) -> Object:
    labels = {"kubernetes.io/service-name": name}
    default = [{"name": "http", "port": 8080, "protocol": "TCP"}]
    return {
        "metadata": {"namespace": "default", "name": f"{name}-1", "labels": labels},
        "ports": default if ports is None else ports,
        "endpoints": list(endpoints),
    }


class Fixed:
    """A view of a fixed set of objects."""

    def __init__(self, services: list[Object], slices: list[Object]) -> None:
        self._services = services
        self._slices = slices

    def in_family(self, family: IPFamily) -> Fixed:
        return Fixed(*translated(family, (self._services, self._slices)))

    def service(self, namespace: str, name: str) -> Object | None:
        wanted = {"namespace": namespace, "name": name}
        return next((each for each in self._services if each["metadata"] == wanted), None)

    def slices(self, namespace: str, name: str) -> Iterable[Object]:
        labels = {"kubernetes.io/service-name": name}
        return [
            each for each in self._slices if each["metadata"]["labels"] == labels and namespace == "default"
        ]

    def has_namespace(self, namespace: str) -> bool:
        return namespace in ("default", "kube-system", "empty")

    def has_pod(self, namespace: str, ip: str) -> bool:
        return (namespace, ip) == ("default", "10.200.0.5")

    def services_at(self, ip: str) -> Iterable[Object]:
        return [each for each in self._services if each["spec"].get("clusterIP") == ip]

    def slices_at(self, ip: str) -> Iterable[Object]:
        return [
            each
            for each in self._slices
            if any(ip in endpoint["addresses"] for endpoint in each["endpoints"])
        ]


HTTP = {"name": "http", "port": 80, "protocol": "TCP"}
VIEW = Fixed(
    [
        service(
            "kubernetes", clusterIP="10.32.0.1", ports=[{"name": "https", "port": 443, "protocol": "TCP"}]
        ),
        service("web", clusterIP="10.32.0.20", ports=[HTTP, {"name": "metrics", "port": 9090}]),
        service("dual", clusterIP="10.32.0.30", clusterIPs=["10.32.0.30", "fd00::30"], ports=[HTTP]),
        service(
            "kube-dns",
            "kube-system",
            clusterIP="10.32.0.10",
            ports=[{"name": "dns", "port": 53, "protocol": "UDP"}],
        ),
        service("db", clusterIP="None", ports=[HTTP]),
        service("lonely", clusterIP="None", ports=[HTTP]),
        service("away", type="ExternalName", externalName="example.org."),
    ],
    [
        slice_of(
            "db",
            endpoint("10.200.0.5", "db-0"),
            endpoint("10.200.1.6", ready=None),
            endpoint("10.200.1.7", ready=False),
        ),
        slice_of("web", endpoint("10.200.0.9")),
        slice_of("lonely", endpoint("10.200.0.8", ready=False)),
    ],
)
