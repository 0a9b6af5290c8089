"""Reads `spec.tls` of all Ingresses: which hosts have TLS, and with which certificate. Pure.

The handshake comes before the path. So a host has one certificate, however many Ingresses share it. The
oldest Ingress that has a usable one decides.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from apimachinery import objects
from apimachinery.api import IngressTLS
from controllers.ingress import model
from controllers.ingress.cache import Cache
from controllers.ingress.ingresses import Ingress
from controllers.ingress.model import (
    Broken,
    Certificate,
    Ref,
)


class HostCertificates:
    """The certificates of all hosts. Add the oldest Ingress first."""

    def __init__(self, cache: Cache, aliases: Mapping[str, list[str]]) -> None:
        self.certificates: list[Certificate] = []
        self._cache = cache
        self._aliases = aliases
        self._hosts_with_tls: set[str] = set()
        self._chosen: dict[str, tuple[Ref, bytes]] = {}  # by host: the Ingress, and its certificate

    def has_tls(self, host: str) -> bool:
        """True if an entry names the host, even without a usable Secret. It then gets the fallback."""
        if not host:
            return False
        _, _, domain = host.partition(".")
        return host in self._hosts_with_tls or f"*.{domain}" in self._hosts_with_tls

    def add_ingress(self, ingress: Ingress) -> None:
        entries: Sequence[IngressTLS] = objects.spec(ingress.obj).get("tls") or ()
        for number, entry in enumerate(entries):
            if entry.get("hosts"):
                self._add_entry(ingress, f"spec.tls[{number}]", entry, entry["hosts"])
        # An entry without hosts is for those hosts of the rules that have no certificate by now.
        for number, entry in enumerate(entries):
            if not entry.get("hosts"):
                self._add_entry(ingress, f"spec.tls[{number}]", entry, ingress.hosts)

    def _add_entry(self, ingress: Ingress, place: str, entry: IngressTLS, hosts: list[str]) -> None:
        aliases = [alias for host in hosts for alias in self._aliases.get(host, ())]
        self._hosts_with_tls.update(hosts + aliases)
        if not entry.get("secretName"):
            return
        try:
            pem = self._cache.certificate(f"{objects.namespace(ingress.obj)}/{entry['secretName']}")
            names = [model.host_name(host) for host in hosts + aliases]
        except Broken as error:
            ingress.note(place, error)
            return
        if not names:
            self.certificates.append(Certificate(pem))
        for name in names:
            if name not in self._chosen:
                self._chosen[name] = (ingress.ref, pem)
                self.certificates.append(Certificate(pem, name))
                continue
            first, first_pem = self._chosen[name]
            if first != ingress.ref and first_pem != pem:
                ingress.note(place, Broken("Conflict", f"{first} has a certificate for {name}"))
