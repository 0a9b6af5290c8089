"""Makes certificate requests for scenarios, and reads the certificates that they get."""

from __future__ import annotations

import base64
import ipaddress

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import objects as o
from apimachinery.objects import Object

_NAMES = {
    "dns": x509.DNSName,
    "email": x509.RFC822Name,
    "ip": lambda text: x509.IPAddress(ipaddress.ip_address(text)),
}


def request(subject: str, *names: str) -> str:
    """The `spec.request` for a subject such as `CN=jane,O=people`, and names such as `dns:example.com`."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name.from_rfc4514_string(subject))
    if names:
        listed = [_NAMES[kind](name) for kind, name in (each.split(":", 1) for each in names)]
        builder = builder.add_extension(x509.SubjectAlternativeName(listed), critical=False)
    signed = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    return base64.b64encode(signed.public_bytes(serialization.Encoding.PEM)).decode()


def issued(csr: Object) -> Object | None:
    if not o.status(csr).get("certificate"):
        return None
    certificate = x509.load_pem_x509_certificate(base64.b64decode(o.status(csr)["certificate"]))
    extensions = {type(each.value): each.value for each in certificate.extensions}
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    return {
        "subject": sorted(each.rfc4514_string() for each in certificate.subject),
        "minutes": round(lifetime.total_seconds() / 60),
        "authority": extensions[x509.BasicConstraints].ca,
        "names": [str(each.value) for each in extensions.get(x509.SubjectAlternativeName, ())],
        "purposes": [each.dotted_string for each in extensions.get(x509.ExtendedKeyUsage, ())],
    }
