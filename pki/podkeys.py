"""Generates the key of a pod certificate, with the request that proves that the kubelet has it."""

from collections.abc import Callable, Mapping

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from pki.signer import SigningKey

_RSA_EXPONENT = 65537
_GENERATORS: Mapping[str, Callable[[], SigningKey]] = {
    "RSA3072": lambda: rsa.generate_private_key(_RSA_EXPONENT, 3072),
    "RSA4096": lambda: rsa.generate_private_key(_RSA_EXPONENT, 4096),
    "ECDSAP256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "ECDSAP384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "ECDSAP521": lambda: ec.generate_private_key(ec.SECP521R1()),
    "ED25519": ed25519.Ed25519PrivateKey.generate,
}


def generate(key_type: str) -> tuple[bytes, bytes]:
    """Return a new key (PKCS #8 in PEM), and an empty PKCS #10 request (DER) that it has signed.

    An RSA key can take seconds, so call this in a thread. Raises ValueError for an unknown type.
    """
    if key_type not in _GENERATORS:
        raise ValueError(f"unknown key type {key_type!r}")
    key = _GENERATORS[key_type]()
    digest = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, digest)
    key_pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return key_pem, request.public_bytes(Encoding.DER)
