"""Decodes the JSON Web Key Set of an issuer (RFC 7517). Pure.

As in Kubernetes, one invalid key makes the whole set invalid, and `alg` and `use` restrict no key.
"""

from __future__ import annotations

import base64
import email.utils
import hashlib
import re
from collections.abc import Mapping

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from apimachinery import codec
from apimachinery.objects import Object
from apimachinery.schema.responses import Schema
from apiserver.auth.tokens import KnownKey, PublicKey
from apiserver.registry import webhookresponses
from apiserver.registry.webhookresponses import Unusable

_NUMBERS = ("n", "e", "x", "y", "k")
_THUMBPRINTS = {"x5t": "sha1", "x5t#S256": "sha256"}  # the hash function of each field
_TEXTS = ("kty", "kid", "use", "alg", "crv", *_THUMBPRINTS)
_KEY_SET: Schema = {"keys": [{**dict.fromkeys(_TEXTS + _NUMBERS, "string"), "x5c": ["bytes"]}]}
_CURVES = ("P-256", "P-384", "P-521")
_BASE64URL = re.compile(r"[A-Za-z0-9_\r\n-]*")


def decode(body: bytes) -> list[KnownKey]:
    """The keys that can verify a token. Raises Unusable."""
    import jwt

    document = webhookresponses.decode(body, _KEY_SET)
    for duplicate in codec.parse_json(body, find_duplicates=True)[1]:
        if '"keys[' in duplicate:
            raise Unusable(duplicate)
    keys = []
    for index, fields in enumerate(document.get("keys", ())):
        try:
            key = _public_key(fields)
            _check_thumbprints(fields)
        except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion, jwt.PyJWTError) as error:
            raise Unusable(f"keys[{index}]: {error}") from error
        if key is not None:
            keys.append(KnownKey(fields.get("kid", ""), key))
    return keys


def _public_key(fields: Object) -> PublicKey | None:
    """None for a valid key of an algorithm that Kubernetes does not accept."""
    import jwt

    for name in (*_NUMBERS, *_THUMBPRINTS):
        if not _BASE64URL.fullmatch(fields.get(name, "")):
            raise ValueError(f"{name} must be in base64url, without padding")
    match fields:
        case {"kty": "RSA"}:
            key: PublicKey = jwt.PyJWK(fields, "RS256").key
        case {"kty": "EC", "crv": curve} if curve in _CURVES:
            key = jwt.PyJWK({**fields, "alg": None}).key
        case {"kty": "OKP", "crv": "Ed25519", "x": _} | {"kty": "oct", "k": _}:
            return None
        case _:
            raise ValueError(f"unknown type {fields.get('kty', '')!r} or curve {fields.get('crv', '')!r}")
    chain = [x509.load_der_x509_certificate(base64.b64decode(text)) for text in fields.get("x5c", ())]
    if chain and chain[0].public_key() != key:
        raise ValueError("the certificate in x5c has another key")
    return key


def _check_thumbprints(fields: Object) -> None:
    """Each is a hash of the first certificate. Without one, only its size counts. Raises ValueError."""
    certificate = base64.b64decode(fields["x5c"][0]) if fields.get("x5c") else b""
    for name, algorithm in _THUMBPRINTS.items():
        thumbprint = base64.urlsafe_b64decode(fields.get(name, "") + "==")
        if not thumbprint:
            continue
        expected = hashlib.new(algorithm, certificate).digest()
        if len(thumbprint) == 2 * len(expected):  # some issuers encode the hexadecimal digits
            thumbprint = bytes.fromhex(thumbprint.decode())
        if len(thumbprint) != len(expected):
            raise ValueError(f"{name} has the wrong size")
        if certificate and thumbprint != expected:
            raise ValueError(f"{name} is not the thumbprint of the certificate in x5c")


def seconds_fresh(headers: Mapping[str, str], now: float) -> float:
    """The time for which the headers of a response let a client keep it (RFC 9111, 4.2.1)."""
    for directive in ("s-maxage", "max-age"):
        if found := re.search(rf"\b{directive}=([0-9]{{1,9}})", headers.get("cache-control", "").lower()):
            return int(found[1])
    try:
        return email.utils.parsedate_to_datetime(headers.get("expires", "")).timestamp() - now
    except ValueError, OverflowError:
        return 0
