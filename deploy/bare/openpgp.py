"""A minimal OpenPGP (RFC 9580) signer for apt repositories. It exports a key and signs files.

It writes version 4 packets with Ed25519. It exists because many machines do not have a gpg that can sign.
"""

from __future__ import annotations

import base64
import hashlib

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

VERSION, EDDSA, SHA256 = 4, 22, 8
SIGNATURE, PUBLIC_KEY, USER_ID = 2, 6, 13  # types of packets
OF_FILE, OF_USER_ID = 0x00, 0x13  # types of signatures
CREATION_TIME, ISSUER_ID, KEY_FLAGS, ISSUER_FINGERPRINT = 2, 16, 27, 33  # types of subpackets
CERTIFIES_AND_SIGNS = b"\x03"
CURVE = bytes.fromhex("092b06010401da470f01")  # the length and the OID of Ed25519
CREATED = (1_700_000_000).to_bytes(4)  # the fingerprint covers this time, so it must not change


class Signer:
    """Signs files with an Ed25519 key that is derived from a secret."""

    def __init__(self, secret: bytes) -> None:
        self._private = Ed25519PrivateKey.from_private_bytes(hashlib.sha256(secret).digest())
        point = b"\x40" + self._private.public_key().public_bytes_raw()
        self._public = bytes([VERSION]) + CREATED + bytes([EDDSA]) + CURVE + _integer(point)
        self._key_to_hash = b"\x99" + len(self._public).to_bytes(2) + self._public

    def public_key(self, owner: bytes) -> bytes:
        """Return the public key in the format of `gpg --export --armor`."""
        certified = self._key_to_hash + b"\xb4" + len(owner).to_bytes(4) + owner
        signature = self._signature(OF_USER_ID, certified, _subpacket(KEY_FLAGS, CERTIFIES_AND_SIGNS))
        packets = _packet(PUBLIC_KEY, self._public) + _packet(USER_ID, owner) + signature
        return _armored("PUBLIC KEY BLOCK", packets)

    def sign(self, content: bytes) -> bytes:
        """Return a detached signature in the format of `gpg --detach-sign --armor`."""
        return _armored("SIGNATURE", self._signature(OF_FILE, content))

    def _signature(self, kind: int, content: bytes, subpackets: bytes = b"") -> bytes:
        fingerprint = hashlib.sha1(self._key_to_hash, usedforsecurity=False).digest()
        subpackets += _subpacket(CREATION_TIME, CREATED)
        subpackets += _subpacket(ISSUER_FINGERPRINT, bytes([VERSION]) + fingerprint)
        subpackets += _subpacket(ISSUER_ID, fingerprint[-8:])
        head = bytes([VERSION, kind, EDDSA, SHA256]) + len(subpackets).to_bytes(2) + subpackets
        trailer = bytes([VERSION, 0xFF]) + len(head).to_bytes(4)
        digest = hashlib.sha256(content + head + trailer).digest()
        signed = self._private.sign(digest)
        no_unhashed_subpackets = bytes(2)
        numbers = _integer(signed[:32]) + _integer(signed[32:])
        return _packet(SIGNATURE, head + no_unhashed_subpackets + digest[:2] + numbers)


def _integer(digits: bytes) -> bytes:
    return int.from_bytes(digits).bit_length().to_bytes(2) + digits.lstrip(b"\0")


def _subpacket(kind: int, body: bytes) -> bytes:
    return bytes([1 + len(body), kind]) + body


def _packet(kind: int, body: bytes) -> bytes:
    """Encode a packet in the legacy format with a two-byte length, which apt needs to recognize a keyring."""
    return bytes([0x81 | kind << 2]) + len(body).to_bytes(2) + body


def _armored(title: str, packets: bytes) -> bytes:
    lines = base64.encodebytes(packets).decode()
    checksum = base64.b64encode(_crc24(packets).to_bytes(3)).decode()
    return f"-----BEGIN PGP {title}-----\n\n{lines}={checksum}\n-----END PGP {title}-----\n".encode()


def _crc24(data: bytes) -> int:
    """Compute the armor checksum. It is optional, but without it GnuPG can miss the end of the data."""
    remainder = 0xB704CE
    for byte in data:
        remainder ^= byte << 16
        for _ in range(8):
            remainder <<= 1
            if remainder & 0x1000000:
                remainder ^= 0x1864CFB
    return remainder
