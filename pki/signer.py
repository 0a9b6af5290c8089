"""A certificate authority that someone else has made, with any key that Kubernetes can sign with."""

from __future__ import annotations

import functools
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from pki.certs import public_bytes

SigningKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey


class Signer(NamedTuple):
    certificate: x509.Certificate
    key: SigningKey

    def sign(self, builder: x509.CertificateBuilder) -> x509.Certificate:
        """Name the issuer, and sign.

        The key identifier is copied from the CA's certificate. Tools compute it in different ways, and
        OpenSSL finds the issuer by it.
        """
        builder = builder.issuer_name(self.certificate.subject)
        for extension in self.certificate.extensions:
            if isinstance(extension.value, x509.SubjectKeyIdentifier):
                identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(extension.value)
                builder = builder.add_extension(identifier, critical=False)
        digest = None if isinstance(self.key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
        return builder.sign(self.key, digest)


def load_signer(certificate_file: Path, key_file: Path) -> Signer:
    """Raises OSError, or ValueError that names the file."""
    try:
        certificate = x509.load_pem_x509_certificate(certificate_file.read_bytes())
    except ValueError:
        raise ValueError(f'error reading CA cert file "{certificate_file}": no certificate in PEM') from None
    key = parse_key(key_file.read_bytes())
    if key is None:
        raise ValueError(f'error reading CA key file "{key_file}": no RSA, ECDSA or Ed25519 private key')
    if public_bytes(key.public_key()) != public_bytes(certificate.public_key()):
        raise ValueError(f"{key_file}, {certificate_file}: tls: private key does not match public key")
    return Signer(certificate, key)


@functools.lru_cache(maxsize=4)
def parse_key(pem: bytes) -> SigningKey | None:
    """The key, or None. The check of a large RSA key takes half a second, so a daemon does it before its
    event loop runs, and only then.
    """
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        return None
    return key if isinstance(key, SigningKey) else None
