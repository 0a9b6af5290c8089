"""Encryption at rest: the transformers of an `EncryptionConfiguration` (apiserver.config.k8s.io/v1).

Stored values have the formats of Kubernetes:
- `k8s:enc:aescbc:v1:<key name>:`, IV (16 bytes), AES-CBC with PKCS#7 padding
- `k8s:enc:aesgcm:v1:<key name>:`, nonce (12 bytes), AES-GCM with the storage key as additional data
- `k8s:enc:secretbox:v1:<key name>:`, nonce (24 bytes), XSalsa20-Poly1305
- without a prefix: plain (`identity`)

The first provider of a resource writes, all of them read.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

import orjson
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.padding import PKCS7

from apiserver.storage.interface import Undecodable

MARK = b"k8s:enc:"
# Versions up to 0.3.0 accepted a key whose name was absent or null, and stored values with these prefixes.
_UNNAMED_KEY = re.compile(rb"(k8s:enc:\w+:v1:)(?:None)?:")
_NAMED_KEY = re.compile(rb"k8s:enc:\w+:v1:[ -9;-~]{0,100}:")


class Cipherer(Protocol):
    """The interface for encrypting and decrypting values with one key of one encryption provider."""

    prefix: bytes

    def seal(self, plain: bytes, storage_key: bytes) -> bytes: ...
    def open(self, sealed: bytes, storage_key: bytes) -> bytes: ...


class AesCbc:
    """AES in CBC mode. It gives confidentiality but not integrity, like the provider in Kubernetes."""

    def __init__(self, name: str, key: bytes) -> None:
        self.prefix = MARK + b"aescbc:v1:" + name.encode() + b":"
        self._key = algorithms.AES(key)

    def seal(self, plain: bytes, storage_key: bytes) -> bytes:
        iv = os.urandom(16)
        padder = PKCS7(128).padder()
        encryptor = Cipher(self._key, modes.CBC(iv)).encryptor()
        return iv + encryptor.update(padder.update(plain) + padder.finalize()) + encryptor.finalize()

    def open(self, sealed: bytes, storage_key: bytes) -> bytes:
        decryptor = Cipher(self._key, modes.CBC(sealed[:16])).decryptor()
        unpadder = PKCS7(128).unpadder()
        padded = decryptor.update(sealed[16:]) + decryptor.finalize()
        return unpadder.update(padded) + unpadder.finalize()


class AesGcm:
    """AES-GCM with the storage key as additional data, so that a value cannot be moved to another key."""

    def __init__(self, name: str, key: bytes) -> None:
        self.prefix = MARK + b"aesgcm:v1:" + name.encode() + b":"
        self._aead = AESGCM(key)

    def seal(self, plain: bytes, storage_key: bytes) -> bytes:
        nonce = os.urandom(12)
        return nonce + self._aead.encrypt(nonce, plain, storage_key)

    def open(self, sealed: bytes, storage_key: bytes) -> bytes:
        return self._aead.decrypt(sealed[:12], sealed[12:], storage_key)


class SecretBox:
    """XSalsa20 and Poly1305 (secretbox of NaCl): the nonce (24 bytes), then the encrypted value."""

    def __init__(self, name: str, key: bytes) -> None:
        from nacl.secret import SecretBox as Box  # import it only if the configuration uses it

        self.prefix = MARK + b"secretbox:v1:" + name.encode() + b":"
        self._box = Box(key)

    def seal(self, plain: bytes, storage_key: bytes) -> bytes:
        return bytes(self._box.encrypt(plain, os.urandom(NONCE_BYTES)))

    def open(self, sealed: bytes, storage_key: bytes) -> bytes:
        from nacl.exceptions import CryptoError

        try:
            return bytes(self._box.decrypt(sealed))
        except CryptoError as error:
            raise ValueError("the value cannot be opened") from error


NONCE_BYTES = 24
PROVIDERS: Mapping[str, type[AesCbc] | type[AesGcm] | type[SecretBox]] = {
    "aescbc": AesCbc,
    "aesgcm": AesGcm,
    "secretbox": SecretBox,
}


@dataclass(frozen=True, slots=True)
class Transformer:
    """Encrypts and decrypts the stored values of one resource.

    `writer` encrypts new values (None means plain text), and `readers` decrypt stored values.
    """

    writer: Cipherer | None
    readers: Sequence[Cipherer]
    plain_readable: bool

    def to_storage(self, key: str, plain: bytes) -> bytes:
        if self.writer is None:
            return plain
        return self.writer.prefix + self.writer.seal(plain, key.encode())

    def is_stale(self, key: str, value: bytes) -> bool:
        """Return True if a stored value is not encrypted the way that a new value would be."""
        if self.writer is None:
            return value.startswith(MARK)
        if not value.startswith(self.writer.prefix):
            return True
        try:
            self.writer.open(value[len(self.writer.prefix) :], key.encode())
        except ValueError, InvalidTag:
            return True  # an older key has the same name
        return False

    def from_storage(self, key: str, value: bytes) -> bytes:
        """Decrypt a stored value. Raises Undecodable if no configured provider can read it."""
        if not value.startswith(MARK):
            if self.plain_readable:
                return value
            raise Undecodable(f"{key}: stored in plain, but no identity provider is configured")
        readers = [reader for reader in self.readers if value.startswith(reader.prefix)]
        for reader in readers:  # after a rotation, two keys may have the same name
            with contextlib.suppress(ValueError, InvalidTag):
                return reader.open(value[len(reader.prefix) :], key.encode())
        if readers:
            raise Undecodable(f"{key}: decryption failed")
        if value.startswith(MARK + b"kms:"):
            raise Undecodable(f"{key}: encrypted by the provider kms, which is not supported")
        if plain := self._open_unnamed(key, value):
            return plain
        prefix = _NAMED_KEY.match(value)
        hint = f", which begins with {prefix[0].decode()}" if prefix else ""
        raise Undecodable(f"{key}: no configured key matches the stored value{hint}")

    def _open_unnamed(self, key: str, value: bytes) -> bytes | None:
        """Decrypt a value that an old version wrote with an unnamed key, by trying all keys of
        its provider.
        """
        prefix = _UNNAMED_KEY.match(value)
        if prefix is None:
            return None
        for reader in self.readers:
            if reader.prefix.startswith(prefix[1]):
                with contextlib.suppress(ValueError, InvalidTag):
                    plain = reader.open(value[prefix.end() :], key.encode())
                    orjson.loads(plain)  # AES-CBC does not always notice a wrong key
                    return plain
        return None

    def followed_by(self, later: Transformer) -> Transformer:
        """Combine two configuration entries for the same resource. This entry writes, and both can read."""
        readers = [*self.readers, *later.readers]
        return Transformer(self.writer, readers, self.plain_readable or later.plain_readable)


PLAIN = Transformer(None, (), True)


class Transformers:
    """The transformers by group resource (`secrets`, `configmaps`, `deployments.apps`)."""

    def __init__(self, by_resource: Mapping[str, Transformer]) -> None:
        self._by_resource = dict(by_resource)

    def __iter__(self) -> Iterator[Transformer]:
        return iter(self._by_resource.values())

    def of(self, group_resource: str) -> Transformer:
        found = self._by_resource.get(group_resource)
        if found is None:
            _, _, group = group_resource.partition(".")
            found = self._by_resource.get(f"*.{group}") or self._by_resource.get("*.*")
        return found or PLAIN
