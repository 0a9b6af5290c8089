"""Counts whether signers honor the `expirationSeconds` of CertificateSigningRequests (KEP-2784)."""

from __future__ import annotations

import base64

from cryptography import x509

from apimachinery.kinds.common import spec_of, status_of
from apimachinery.objects import Object
from componentbase import metrics

# A signer sets a certificate's start back, for clocks that are behind. It may also round the duration.
BACKDATED_SECONDS = 300
TOLERATED_SHARE = 0.05

_PREFIX = "apiserver_certificates_registry_csr"
HONORED = metrics.counter(
    f"{_PREFIX}_honored_duration_total",
    "Issued certificates that have the requested duration.",
    ["signerName"],
)
REQUESTED = metrics.counter(
    f"{_PREFIX}_requested_duration_total", "Issued certificates whose request had a duration.", ["signerName"]
)


def count_issued(new: Object, old: Object) -> None:
    """Count the update that gives a request its certificate."""
    wanted = spec_of(old).get("expirationSeconds")
    chain = status_of(new).get("certificate")
    if not wanted or not chain or status_of(old).get("certificate"):
        return
    signer = spec_of(old).get("signerName") or ""
    if not signer.startswith("kubernetes.io/"):
        signer = "other"  # users choose these names, and each would be a series
    REQUESTED.labels(signer).inc()
    if _has_duration(chain, wanted):
        HONORED.labels(signer).inc()


def _has_duration(chain: str, wanted: int) -> bool:
    try:
        certificate = x509.load_pem_x509_certificate(base64.b64decode(chain))
        duration = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    except ValueError:  # the update is stored, so it must not fail any more
        return False
    return abs(duration.total_seconds() - wanted) < BACKDATED_SECONDS + wanted * TOLERATED_SHARE
