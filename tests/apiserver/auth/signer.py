"""A process that signs tokens, for `--service-account-signing-endpoint`."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from typing import Any

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apiserver.auth.pb import externaljwt_pb2 as messages

ALGORITHM = jwt.algorithms.ECAlgorithm(jwt.algorithms.ECAlgorithm.SHA256)


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Signer:
    """A signer with one key, whose id can change. `wrong` replaces fields of its responses."""

    def __init__(self, **wrong: Any) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name, self.hidden = "first", False
        self.wrong = wrong
        self.fetched = 0

    async def Sign(self, request: Any, _context: object = None) -> Any:
        header = {"alg": "ES256", "kid": self.name, "typ": "JWT", **self.wrong.get("header", {})}
        head = encoded(json.dumps(header).encode())
        signature = ALGORITHM.sign(f"{head}.{request.claims}".encode(), self.key)
        return messages.SignJWTResponse(
            header=head, signature=self.wrong.get("signature", encoded(signature))
        )

    async def FetchKeys(self, _request: object, _context: object = None) -> Any:
        self.fetched += 1
        form = serialization.PublicFormat.SubjectPublicKeyInfo
        der = self.key.public_key().public_bytes(serialization.Encoding.DER, form)
        key = messages.Key(key_id=self.name, key=der, exclude_from_oidc_discovery=self.hidden)
        response = messages.FetchKeysResponse(keys=[key], refresh_hint_seconds=300)
        response.data_timestamp.GetCurrentTime()
        for name in self.wrong.get("absent", ()):
            response.ClearField(name)
        if "key" in self.wrong:
            response.keys[0].key = self.wrong["key"]
        return response

    async def Metadata(self, _request: object, _context: object = None) -> Any:
        return messages.MetadataResponse(max_token_expiration_seconds=self.wrong.get("longest", 7200))

    async def call(self, method: str, fields: Mapping[str, Any], _seconds: float) -> Any:
        request = messages.SignJWTRequest(**fields) if method == "Sign" else None
        return await getattr(self, method)(request)
