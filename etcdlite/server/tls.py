"""TLS of the client port and of the peer port. Upstream: `transport.TLSInfo`."""

from __future__ import annotations

import ipaddress
import logging
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from componentbase import ciphers, tlsutil
from componentbase.log import Limited
from componentbase.tlserrors import ServerConnection
from componentbase.tlsutil import PemSource

VERSIONS: Final = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}

_log = Limited(logging.getLogger(__name__))


@dataclass(frozen=True, slots=True, kw_only=True)
class TLSInfo:
    """Certificates and rules of one port. Their files are read again when one changes."""

    cert: PemSource
    key: PemSource = field(repr=False)
    ca: Path | None = None  # with it, the other side needs a certificate that it has signed
    client_pair: tuple[Path, Path] | None = None  # the certificate and key for connections that we open
    names_users: bool = False  # the common name of a client's certificate is its user
    is_self_signed: bool = False  # then so are the peers' certificates, and nobody can verify them
    crl: Path | None = None
    allowed_common_names: Sequence[str] = ()
    allowed_hostnames: Sequence[str] = ()
    cipher_suites: Sequence[str] = ()
    min_version: str = "TLS1.2"
    max_version: str = "TLS1.3"

    def server_context(self) -> ssl.SSLContext:
        """The context of a listener. Raises OSError."""
        return self._reloading(
            lambda: tlsutil.server_context(self.cert, self.key, self.ca, self.ca is not None)
        )

    def client_context(self) -> ssl.SSLContext:
        """The context of connections to peers. Raises OSError."""
        cert, key = self.client_pair or (self.cert, self.key)
        return self._reloading(
            lambda: tlsutil.client_context(self.ca, cert, key, insecure=self.is_self_signed)
        )

    def _reloading(self, build: Callable[[], ssl.SSLContext]) -> ssl.SSLContext:
        sources = (self.cert, self.key, self.crl, *(self.client_pair or ()))
        files = [source for source in sources if isinstance(source, Path)]
        return tlsutil.ReloadingContext(lambda: self._restricted(build()), *files)

    def _restricted(self, context: ssl.SSLContext) -> ssl.SSLContext:
        context.minimum_version = VERSIONS[self.min_version]
        context.maximum_version = VERSIONS[self.max_version]
        ciphers.choose(context, self.cipher_suites)
        if self.crl or self.allowed_common_names or self.allowed_hostnames:
            revoked = read_revoked(self.crl) if self.crl else frozenset()
            rules = CertificateRules(revoked, self.allowed_common_names, self.allowed_hostnames)
            context.sslobject_class = _connection_class(rules)
        return context


@dataclass(frozen=True, slots=True)
class CertificateRules:
    """What the other side's certificate needs beyond the signature of the CA."""

    revoked: frozenset[int] = frozenset()  # serial numbers
    common_names: Sequence[str] = ()
    hostnames: Sequence[str] = ()

    def objection(self, certificate: dict[str, Any]) -> str:
        """The reason to refuse a verified certificate, as `getpeercert` gives it; "" if there is none."""
        if certificate and int(certificate["serialNumber"], 16) in self.revoked:
            return f"certificate serial {certificate['serialNumber'].lower()} revoked"
        subject = dict(attribute for part in certificate.get("subject", ()) for attribute in part)
        common_name = subject.get("commonName", "")
        if self.common_names and common_name not in self.common_names:
            return f"client certificate authentication failed: the common name {common_name!r} is not allowed"
        names = certificate.get("subjectAltName", ())
        is_allowed = any(_covers(kind, name, host) for kind, name in names for host in self.hostnames)
        if self.hostnames and not is_allowed:
            return (
                f"client certificate authentication failed: it is not valid for {', '.join(self.hostnames)}"
            )
        return ""


def _covers(kind: str, name: str, host: str) -> bool:
    """True if a subject alternative name is valid for the host. Upstream: `x509.VerifyHostname`."""
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        host = host.lower().removesuffix(".")
        wildcard = "*." + host.partition(".")[2]
        return kind == "DNS" and name.lower() in (host, wildcard)
    return kind == "IP Address" and ipaddress.ip_address(name.strip()) == address


def _connection_class(rules: CertificateRules) -> type[ssl.SSLObject]:
    class CheckedConnection(ServerConnection):
        """Fails the handshake before any request is read. The ssl module has no hook for that."""

        def do_handshake(self) -> None:
            super().do_handshake()
            if objection := rules.objection(self.getpeercert() or {}):
                _log.warning(f"rejected connection: {objection}")
                raise ssl.SSLError(ssl.SSL_ERROR_SSL, objection)

    return CheckedConnection


def read_revoked(path: Path) -> frozenset[int]:
    """The serial numbers in a certificate revocation list, in PEM or DER. Raises OSError."""
    from cryptography import x509  # few members have such a list, and the library takes memory

    content = path.read_bytes()
    load = x509.load_pem_x509_crl if b"-----BEGIN" in content else x509.load_der_x509_crl
    try:
        return frozenset(entry.serial_number for entry in load(content))
    except ValueError:
        raise OSError(f"{path} is no certificate revocation list") from None
