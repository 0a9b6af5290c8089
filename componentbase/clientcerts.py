"""Checks a client's certificate for each request.

The handshake has verified its chain, with the constraints of each CA. But it did so once, and against all CAs
of the listener. A connection can outlive a certificate or a CA, and a front proxy has another CA than users.
So each request asks again: does the chain lead to this CA, and is all of it valid now?

Upstream: `authentication/request/x509`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Collection, Sequence
from datetime import UTC, datetime
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from componentbase import tlsutil
from componentbase.log import Limited
from componentbase.tlsutil import PeerCertificate

if TYPE_CHECKING:
    from cryptography import x509

UNKNOWN_AUTHORITY = "x509: certificate signed by unknown authority"
OUT_OF_DATE = "x509: certificate has expired or is not yet valid"
SHARED_CA = (
    "ignoring the headers that name a user: --requestheader-client-ca-file also accepts ordinary clients. "
    "Set --requestheader-allowed-names, or give the front proxy a CA of its own"
)

_log = Limited(logging.getLogger(__name__))


class Validity(NamedTuple):
    """The time in which all certificates of a chain are valid."""

    not_before: float
    not_after: float
    length: int  # of the chain


class AuthorityFile:
    """The CAs in a file that may change. So removing one affects open connections too."""

    def __init__(self, path: str, monotonic: Callable[[], float], initial: bytes | None = None) -> None:
        """Without a path, the CAs stay the `initial` ones."""
        self._path = path
        self._monotonic = monotonic
        self._authorities = initial
        self._read_at = float("-inf")

    async def current(self) -> bytes | None:
        """The PEM bundle. A missing or damaged file changes nothing."""
        if self._path and self._monotonic() - self._read_at >= tlsutil.RELOAD_SECONDS:
            with contextlib.suppress(OSError):  # the listener logs it
                self._authorities = await asyncio.to_thread(tlsutil.read_authority, self._path)
            self._read_at = self._monotonic()
        return self._authorities


def flaw(der: bytes, authorities: bytes | None) -> str:
    """Why the certificate does not count now, or "". With None for the PEM bundle, any CA will do."""
    issuers = der.issuers if isinstance(der, PeerCertificate) else ()
    now = time.time()
    reason = UNKNOWN_AUTHORITY
    for validity in _validities((der, *issuers), authorities):
        if now < validity.not_before:
            reason = f"{OUT_OF_DATE}: current time is before {_format(validity.not_before)}"
        elif now > validity.not_after:
            reason = f"{OUT_OF_DATE}: current time is after {_format(validity.not_after)}"
        else:
            return ""
    return reason


def is_front_proxy(
    der: bytes, proxy_ca: bytes, allowed_names: Collection[str], client_ca: bytes | None
) -> bool:
    """True if the holder of the certificate may name another user in headers.

    Without allowed names, only its CA tells a proxy from an ordinary client. So that CA must be the proxy's
    own, though the clients' CA may have signed it.
    """
    if flaw(der, proxy_ca):
        return False
    if allowed_names:
        return tlsutil.identity(der).common_name in allowed_names
    if client_ca and _distance(der, client_ca) <= _distance(der, proxy_ca):
        _log.warning(SHARED_CA)
        return False
    return True


def accepts_clients(proxy_ca: bytes, client_ca: bytes) -> bool:
    """True if a CA of front proxies is also a CA of clients, or has signed one."""
    from cryptography import x509

    return any(
        of_clients.public_key() == of_proxies.public_key() or _is_issued_by(of_clients, of_proxies)
        for of_proxies in x509.load_pem_x509_certificates(proxy_ca)
        for of_clients in x509.load_pem_x509_certificates(client_ca)
    )


def _distance(der: bytes, authorities: bytes) -> float:
    """The length of the shortest chain from the certificate to one of the CAs. Infinite if there is none."""
    issuers = der.issuers if isinstance(der, PeerCertificate) else ()
    return min((each.length for each in _validities((der, *issuers), authorities)), default=float("inf"))


@lru_cache(4096)
def _validities(encoded_chain: tuple[bytes, ...], authorities: bytes | None) -> tuple[Validity, ...]:
    """One for each path to a CA: a bundle may have a CA and its renewal. The time plays no part in it."""
    from cryptography import x509  # many daemons never see a client certificate

    chain = [x509.load_der_x509_certificate(der) for der in encoded_chain]
    if authorities is None:
        return (_validity_of(chain),)
    trusted = x509.load_pem_x509_certificates(authorities) if authorities else []
    found = []
    path: list[x509.Certificate] = []
    for certificate in chain:
        if path and not _is_issued_by(path[-1], certificate):
            break
        path.append(certificate)
        ends = [ca for ca in trusted if certificate == ca or _is_issued_by(certificate, ca)]
        found += [_validity_of([*path, ca]) for ca in ends]
    return tuple(found)


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    from cryptography.exceptions import InvalidSignature

    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def _validity_of(chain: Sequence[x509.Certificate]) -> Validity:
    return Validity(
        max(certificate.not_valid_before_utc for certificate in chain).timestamp(),
        min(certificate.not_valid_after_utc for certificate in chain).timestamp(),
        len(chain),
    )


def _format(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%SZ}"
