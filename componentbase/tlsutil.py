"""TLS contexts for all connections of the cluster, and the identity in a client certificate.

Certificates and keys are given as a path, or as PEM bytes (kubeconfigs embed them). TLS 1.2 is
the oldest version allowed.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

from componentbase import installed, portable
from componentbase.log import Lasting
from componentbase.peerverify import LenientContext, check_usage_as_go, lenient
from componentbase.tlserrors import ServerConnection

log = logging.getLogger(__name__)

PemSource = str | Path | bytes
SYSTEM_CAS = "/etc/ssl/certs"
RELOAD_SECONDS = 2.0  # between two looks at the files of a `ReloadingContext`

_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[\w\s+/=]*-----END CERTIFICATE-----")


@dataclass(frozen=True, slots=True)
class Identity:
    """Identity in a certificate: the common name is the user, the organizations are the groups."""

    common_name: str
    organizations: tuple[str, ...]
    der: bytes


class PeerCertificate(bytes):
    """A client's certificate in DER. `issuers` is the rest of the chain that the handshake has verified."""

    issuers: tuple[bytes, ...] = ()


def server_context(
    cert: PemSource,
    key: PemSource,
    client_ca: PemSource | None = None,
    require_client: bool = False,
    *,
    report_unverified: bool = False,
    http2: bool = False,
) -> ssl.SSLContext:
    """Make a context for a listener. With `http2`, it prefers that to HTTP/1.1.

    With `client_ca`, the server requests client certificates. They may connect without one, unless
    `require_client` is set.

    A certificate that does not verify fails the handshake. With `report_unverified` the handshake goes on:
    the application does not get the certificate, but the reason, in the scope as `peer_cert_error` (see
    `componentbase.peerverify`). Raises OSError or ssl.SSLError that names the file.
    """
    if (require_client or report_unverified) and client_ca is None:
        raise ValueError("client certificates cannot be checked without a CA to verify them by")
    if require_client and report_unverified:
        raise ValueError("a certificate cannot be required and its failure only be reported")
    context = LenientContext(ssl.PROTOCOL_TLS_SERVER)
    context.sslobject_class = ServerConnection
    _harden(context, http2)
    _load_chain(context, cert, key)
    if client_ca is not None:
        _load_ca(context, client_ca)
        context.verify_mode = ssl.CERT_REQUIRED if require_client else ssl.CERT_OPTIONAL
        check_usage_as_go(context)
    if report_unverified:
        lenient(context)
    return context


def peer(connection: ssl.SSLObject) -> dict[str, bytes | str | None]:
    """Return the client's certificate as `peer_cert_der`.

    If it is not valid, `peer_cert_error` has the reason.
    """
    der = connection.getpeercert(binary_form=True)
    verifier = getattr(connection.context, "verifier", None)
    if der is not None and verifier is not None and (reason := verifier.reason(der)):
        return {"peer_cert_der": None, "peer_cert_error": reason}
    return {"peer_cert_der": None if der is None else _with_issuers(der, connection)}


def _with_issuers(der: bytes, connection: ssl.SSLObject) -> PeerCertificate:
    chain = connection.get_verified_chain()
    issuers = _last_issuers(der)
    if chain:
        issuers[:] = chain[1:]
    certificate = PeerCertificate(der)
    certificate.issuers = tuple(issuers)
    return certificate


@lru_cache(1024)
def _last_issuers(der: bytes) -> list[bytes]:
    """Return the place for the chain of a certificate's last full handshake. A resumed session has none."""
    return []


class _NamingContext(ssl.SSLContext):
    """Requests `server_name` of every server, whichever library makes the connection."""

    server_name = ""

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        return super().wrap_socket(*args[:4], **{**options, "server_hostname": self.server_name})

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        return super().wrap_bio(*args[:3], **{**options, "server_hostname": self.server_name})


def trust_system_cas(context: ssl.SSLContext) -> None:
    """Add the CAs that this machine trusts. As in Go, these include every file in SYSTEM_CAS."""
    context.load_default_certs()
    if bundle := installed.ca_bundle():  # the OpenSSL of conda's Python does not look there
        context.load_verify_locations(bundle)
    with contextlib.suppress(OSError), os.scandir(os.environ.get("SSL_CERT_DIR") or SYSTEM_CAS) as entries:
        for entry in entries:  # OpenSSL finds only the files that have a link named after their hash
            if entry.is_file(follow_symlinks=False) and Path(entry.path) != bundle:
                with contextlib.suppress(OSError):
                    context.load_verify_locations(entry.path)


def client_context(
    ca: PemSource | None,
    cert: PemSource | None = None,
    key: PemSource | None = None,
    *,
    insecure: bool = False,
    server_name: str = "",
    http2: bool = False,
) -> ssl.SSLContext:
    """Make the context of every client. It verifies as Go does, with each version of Python.

    Without `ca`, the system's CAs are trusted. With `insecure`, nothing is verified. With `server_name`, the
    certificate must be valid for that name instead of the host. Raises OSError; ssl.SSLError is one.
    """
    context = (_NamingContext if server_name else ssl.SSLContext)(ssl.PROTOCOL_TLS_CLIENT)
    if isinstance(context, _NamingContext):
        context.server_name = server_name
    context.hostname_checks_common_name = False  # only subject alternative names count
    _harden(context, http2)
    if insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif ca is None:
        trust_system_cas(context)
    else:
        _load_ca(context, ca)
    if not insecure:
        check_usage_as_go(context)
    if cert is not None:
        _load_chain(context, cert, key)
    return context


class ReloadingContext(ssl.SSLContext):
    """Gives each new connection a context from `build`, which is called again when one of `files` changes.

    OpenSSL cannot take a CA out of a context, so the whole context is replaced. Open connections go on. If
    the new files are unusable, that is logged and the old context stays. The first `build` raises OSError.
    """

    _current: ssl.SSLContext
    _content: list[bytes]
    _protocols: tuple[str, ...] = ()

    def __new__(cls, build: Callable[[], ssl.SSLContext], *files: str | Path) -> ReloadingContext:
        content, current = read_files(files), build()
        self = super().__new__(cls, current.protocol)
        self._content, self._current = content, current
        return self

    def __init__(self, build: Callable[[], ssl.SSLContext], *files: str | Path) -> None:
        self._build, self._files, self._checked = build, files, time.monotonic()
        self._problems = Lasting(log)

    def set_alpn_protocols(self, alpn_protocols: Iterable[str]) -> None:
        """Offer these protocols, also after a reload. Other settings belong into `build`."""
        self._protocols = tuple(alpn_protocols)
        self._current.set_alpn_protocols(self._protocols)

    def wrap_socket(self, *args: Any, **options: Any) -> ssl.SSLSocket:
        return self._fresh().wrap_socket(*args, **options)

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        return self._fresh().wrap_bio(*args, **options)

    def _fresh(self) -> ssl.SSLContext:
        if time.monotonic() - self._checked < RELOAD_SECONDS:
            return self._current
        content, self._checked = read_files(self._files), time.monotonic()
        if content != self._content:
            try:
                self._current, self._content = self._build(), content
                if self._protocols:
                    self._current.set_alpn_protocols(self._protocols)
                log.info("certificates reloaded", extra={"files": ",".join(map(str, self._files))})
            except OSError as error:
                self._problems.error(f"the new certificates are not used: {error}")
        return self._current


def in_force(context: ssl.SSLContext | None) -> ssl.SSLContext | None:
    """Return the context that a new connection would get. It is another object after each reload.

    A server checks a client's certificate at each request. So a client must give up its old connections then.
    """
    return context._fresh() if isinstance(context, ReloadingContext) else context


def read_files(files: Iterable[str | Path]) -> list[bytes]:
    """Read the content of those files that can be read, to notice a change."""
    found = []
    for name in files:
        with contextlib.suppress(OSError):
            found.append(Path(name).read_bytes())
    return found


def identity(der: bytes) -> Identity:
    """Read the identity in a DER certificate. Raises ValueError if it is invalid."""
    # Imported here, because agents inside pods do not have this library and need no identities.
    from cryptography import x509
    from cryptography.x509.oid import NameOID

    subject = x509.load_der_x509_certificate(der).subject
    names = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    organizations = subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    return Identity(
        common_name=str(names[-1].value) if names else "",  # the last of several, as in Go
        organizations=tuple(str(each.value) for each in organizations),
        der=der,
    )


def read_authority(file: str) -> bytes:
    """Read the certificates in a file. Raises OSError, also if it has none or a damaged one."""
    content = Path(file).read_bytes()
    try:
        client_context(content)
    except ssl.SSLError as error:
        raise OSError(f"{file}: {error}") from None
    return content


def check_ca_file(path: str) -> None:
    """Check the file of an authority. Raises OSError, or ValueError for a file without a certificate."""
    if not _CERTIFICATE.search(Path(path).read_bytes()):
        raise ValueError(f"{path}: data does not contain any valid RSA or ECDSA certificates")


def _harden(context: ssl.SSLContext, http2: bool) -> None:
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_COMPRESSION | ssl.OP_NO_RENEGOTIATION
    # As in Go, a chain may end at any trusted certificate: an intermediate CA, or the peer's own one.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.set_alpn_protocols(["h2", "http/1.1"] if http2 else ["http/1.1"])


def _load_ca(context: ssl.SSLContext, ca: PemSource) -> None:
    if isinstance(ca, bytes):
        blocks = _CERTIFICATE.findall(ca)  # other text may stand around them
        if not blocks:
            raise ssl.SSLError(0, "unable to parse bytes as PEM block")
        context.load_verify_locations(cadata=b"\n".join(blocks).decode("ascii"))
        return
    try:
        context.load_verify_locations(cafile=str(ca))
    except (OSError, ssl.SSLError) as error:
        raise _named(error, ca) from error


def _load_chain(context: ssl.SSLContext, cert: PemSource, key: PemSource | None) -> None:
    with _as_file(cert) as cert_path, _as_file(key) as key_path:
        try:
            context.load_cert_chain(str(cert_path), key_path)
        except (OSError, ssl.SSLError) as error:
            named = "the certificate" if isinstance(cert, bytes) else cert
            its_key = "its key" if key is None or isinstance(key, bytes) else f"its key {key}"
            raise _named(error, f"{named} with {its_key}") from error


def _named(error: OSError, what: object) -> OSError:
    reason = error.strerror or str(error)
    if "KEY_VALUES_MISMATCH" in reason or "NO_CERTIFICATE_ASSIGNED" in reason:
        reason = "tls: private key does not match public key"
    elif "PEM lib" in reason:
        reason = "tls: failed to find any PEM data in certificate or key input"
    text = f"cannot load {what}: {reason}"
    return ssl.SSLError(0, text) if isinstance(error, ssl.SSLError) else type(error)(text)


@contextlib.contextmanager
def _as_file(pem: PemSource | None) -> Iterator[str | None]:
    """Return the path of a PEM source.

    The ssl module reads chains only from files, so bytes get a file for this moment.
    """
    if not isinstance(pem, bytes):
        yield None if pem is None else str(pem)
        return
    with portable.private_file(pem) as path:
        yield path
