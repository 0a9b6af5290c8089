"""Checks that a certificate signing request was made by the holder of its key. Pure."""

from __future__ import annotations

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.x509.oid import SignatureAlgorithmOID


def has_valid_signature(request: x509.CertificateSigningRequest) -> bool:
    """Like Go, and unlike our library, this accepts SHA-1.

    The signature only shows that the client has the key. The certificate gets another one.
    """
    key, algorithm = request.public_key(), request.signature_algorithm_oid
    try:
        if algorithm == SignatureAlgorithmOID.RSA_WITH_SHA1 and isinstance(key, rsa.RSAPublicKey):
            key.verify(request.signature, request.tbs_certrequest_bytes, padding.PKCS1v15(), hashes.SHA1())
            return True
        if algorithm == SignatureAlgorithmOID.ECDSA_WITH_SHA1 and isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(request.signature, request.tbs_certrequest_bytes, ec.ECDSA(hashes.SHA1()))
            return True
    except InvalidSignature:
        return False
    return request.is_signature_valid
