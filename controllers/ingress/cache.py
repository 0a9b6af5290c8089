"""The objects of a cluster at one moment, and the references between them. Pure."""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Callable, Iterable

from apimachinery import objects as o
from apimachinery.ipfamilies import IPV4, choose_family, family_of, host_port
from apimachinery.objects import Object
from controllers.ingress.model import Broken, Ref, Upstream

SERVICE_LABEL = "kubernetes.io/service-name"
WITH_HTTP2 = ("kubernetes.io/h2c", "h2c", "http2", "grpc", "grpcs")  # of appProtocol; charts use all of these
WITH_TLS = ("https", "kubernetes.io/wss", "wss", "grpcs")
PORTS = range(1, 65536)
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")
_KEY = re.compile(rb"-----BEGIN ((?:RSA |EC )?PRIVATE KEY)-----[^-]+-----END \1-----")


def ref_of(obj: Object) -> Ref:
    """The name under which an object is looked up. An EndpointSlice is a part of its Service."""
    if obj["kind"] == "EndpointSlice":
        return Ref("Service", f"{o.namespace(obj)}/{o.labels(obj).get(SERVICE_LABEL, '')}")
    return Ref.of(obj)


def age(obj: Object) -> tuple[str, str]:
    """Sorts the oldest first, and then by name. The oldest object wins a conflict."""
    return o.meta(obj).get("creationTimestamp") or "", o.key(obj)


def _policy_targets(policy: Object) -> list[tuple[str, str]]:
    """The Services of a policy, each with the name of a port, or "" for all. v1alpha2 has one `targetRef`."""
    spec = o.spec(policy)
    targets = []
    for reference in spec.get("targetRefs") or [spec.get("targetRef") or {}]:
        if reference.get("kind") == "Service" and reference.get("group") in (None, "", "core"):
            service = f"{o.namespace(policy)}/{reference.get('name')}"
            targets.append((service, reference.get("sectionName") or ""))
    return targets


def _is_address(text: str) -> bool:
    """False for a name, as in a slice of FQDNs. A zone after `%` could bring any text into the rules."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return "%" not in text


class Cache:
    """Objects by kind and key. `referenced` has all names that were looked up, also of absent objects.

    `error_of` returns the reason why certificates, with a key or without, cannot be used, or "".
    """

    def __init__(self, objects: Iterable[Object], error_of: Callable[[bytes], str] = lambda _: "") -> None:
        self._kinds: dict[str, dict[str, Object]] = {}
        self._slices: dict[str, list[Object]] = {}
        self._tls_policies: dict[tuple[str, str], str] = {}  # by Service and name of the port
        self._error_of = error_of
        self.referenced: set[Ref] = set()
        for obj in objects:
            if obj["kind"] == "EndpointSlice":
                self._slices.setdefault(ref_of(obj).key, []).append(obj)
            elif obj["kind"] == "BackendTLSPolicy":
                self._tls_policies |= dict.fromkeys(_policy_targets(obj), o.key(obj))
            else:
                self._kinds.setdefault(obj["kind"], {})[o.key(obj)] = obj

    def all(self, *kinds: str) -> list[Object]:
        """The objects of these kinds, the oldest first."""
        return sorted((obj for kind in kinds for obj in self._kinds.get(kind, {}).values()), key=age)

    def get(self, kind: str, key: str) -> Object | None:
        self.referenced.add(Ref(kind, key))
        return self._kinds.get(kind, {}).get(key)

    def upstream(self, key: str, port: int | str) -> Upstream:
        """The port of a Service, by its number or its name. Raises Broken."""
        service = self.get("Service", key)
        if service is None:
            raise Broken("BackendNotFound", f"Service {key} does not exist")
        if o.spec(service).get("type") == "ExternalName":
            raise Broken("InvalidKind", f"Service {key} has the type ExternalName, which is not supported")
        ports = [each for each in o.spec(service).get("ports") or () if each.get("protocol", "TCP") == "TCP"]
        found = next((each for each in ports if port in (each["port"], each.get("name"))), None)
        if found is None:
            has = ", ".join(f"{each['port']} {each.get('name') or ''}".strip() for each in ports) or "none"
            raise Broken("BackendNotFound", f"Service {key} has no TCP port {port} (it has {has})")
        protocol = (found.get("appProtocol") or "").lower()
        name = found.get("name") or ""
        return Upstream(key, int(found["port"]), name, protocol in WITH_HTTP2, protocol in WITH_TLS)

    def tls_policy(self, upstream: Upstream) -> str | None:
        """The key of a BackendTLSPolicy that applies to the port."""
        for_port = self._tls_policies.get((upstream.service, upstream.port_name))
        return for_port or self._tls_policies.get((upstream.service, ""))

    def endpoints(self, upstream: Upstream) -> tuple[str, ...]:
        """The ready pods as `address:port`. If there are none, the terminating ones that serve (KEP-1669)."""
        ready, terminating = set(), set()
        for each in self._slices.get(upstream.service, ()):
            ports = {port.get("name") or "": port.get("port") for port in each.get("ports") or ()}
            # The API does not check the port of a slice. HAProxy would refuse all rules for a wrong one.
            if (number := ports.get(upstream.port_name) or 0) not in PORTS:
                continue
            for endpoint in each.get("endpoints") or ():
                address, state = endpoint["addresses"][0], endpoint.get("conditions") or {}
                if not _is_address(address):
                    continue
                if state.get("ready") is not False:
                    ready.add((address, number))
                elif state.get("serving") is not False and state.get("terminating"):
                    terminating.add((address, number))
        serving = ready or terminating
        service = self._kinds.get("Service", {}).get(upstream.service, {})
        family = choose_family(service, {family_of(address) for address, _ in serving}, preferred=IPV4)
        return tuple(
            sorted(host_port(address, port) for address, port in serving if family_of(address) == family)
        )

    def secret_data(self, key: str) -> Object:
        """Raises Broken."""
        secret = self.get("Secret", key)
        if secret is None:
            raise Broken("InvalidCertificateRef", f"Secret {key} does not exist")
        return secret.get("data") or {}

    def authorities(self, key: str) -> bytes:
        """The certificates in `ca.crt` of a Secret, without any other text. Raises Broken."""
        if not (found := _CERTIFICATE.findall(base64.b64decode(self.secret_data(key).get("ca.crt") or ""))):
            raise Broken(
                "InvalidCertificateRef", f"Secret {key} has no certificate in ca.crt (in PEM format)"
            )
        return self._usable(key, *dict.fromkeys(found))

    def certificate(self, key: str) -> bytes:
        """The chain and the key of a Secret, without any other text. Raises Broken."""
        data = self.secret_data(key)
        chain = _CERTIFICATE.findall(base64.b64decode(data.get("tls.crt") or ""))
        private = _KEY.search(base64.b64decode(data.get("tls.key") or ""))
        if not chain or private is None:
            lacking = "unencrypted private key in tls.key" if chain else "certificate in tls.crt"
            raise Broken("InvalidCertificateRef", f"Secret {key} has no {lacking} (in PEM format)")
        return self._usable(key, *chain, private[0])

    def _usable(self, key: str, *blocks: bytes) -> bytes:
        pem = b"\n".join([*blocks, b""])
        if error := self._error_of(pem):
            raise Broken("InvalidCertificateRef", f"Secret {key} cannot be used: {error}")
        return pem
