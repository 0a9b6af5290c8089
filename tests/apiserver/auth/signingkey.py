"""A key that signs service account tokens."""

from __future__ import annotations

from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

from pki.ca import key_pem


def signing(directory: Path) -> list[str]:
    key = directory / "accounts.pem"
    key.write_bytes(key_pem(ec.generate_private_key(ec.SECP256R1())))
    return [f"--service-account-signing-key-file={key}", "--service-account-issuer=https://accounts.test"]
