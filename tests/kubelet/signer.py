"""Signs the kubelet's certificate requests."""

from __future__ import annotations

import base64
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from tests.kubelet.api import KubeletApi

BEGIN = datetime(2026, 1, 1, tzinfo=UTC)
REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
CA = ec.generate_private_key(ec.SECP256R1())


def signed(pem: bytes, begin: datetime = BEGIN, days: int = 3650) -> bytes:
    request = x509.load_pem_x509_csr(pem)
    made = (
        x509.CertificateBuilder()
        .subject_name(request.subject)
        .issuer_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "ca")]))
        .public_key(request.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(begin + timedelta(days=days))
        .sign(CA, hashes.SHA256())
    )
    return made.public_bytes(serialization.Encoding.PEM)


async def sign_all(api: KubeletApi, begin: datetime, days: int = 1) -> None:
    for path, held in list(api.objects.items()):
        if path.startswith(REQUESTS) and not held.get("status"):
            chain = signed(base64.b64decode(held["spec"]["request"]), begin, days)
            await api.write(path, {**held, "status": {"certificate": base64.b64encode(chain).decode()}})
