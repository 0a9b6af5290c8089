"""Certificate signing requests for tests."""

from __future__ import annotations

import base64
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from apimachinery.objects import Object
from controllers.certificates import signing
from tests.controllers import make

KEY = ec.generate_private_key(ec.SECP256R1())
CLIENT_USAGES = ("digital signature", "client auth")


def csr(
    signer: str = signing.KUBELET_CLIENT,
    *,
    cn: str = "system:node:n1",
    org: str = "system:nodes",
    sans: tuple[x509.GeneralName, ...] = (),
    usages: tuple[str, ...] = CLIENT_USAGES,
    conditions: tuple[str, ...] = (),
    **spec: Any,
) -> Object:
    name = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, org), x509.NameAttribute(NameOID.COMMON_NAME, cn)]
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name(name))
    if sans:
        builder = builder.add_extension(x509.SubjectAlternativeName(sans), critical=False)
    pem = builder.sign(KEY, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    listed = [{"type": kind, "status": "True", "lastUpdateTime": make.START} for kind in conditions]
    return {
        "metadata": make.meta("csr", ""),
        "spec": {
            "request": base64.b64encode(pem).decode(),
            "signerName": signer,
            "usages": list(usages),
            "username": "system:node:n1",
            **spec,
        },
        "status": {"conditions": listed} if listed else {},
    }
