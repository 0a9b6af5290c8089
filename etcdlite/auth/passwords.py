"""Hashes of passwords. They are made where a request arrives, so log and database hold no password.

The hash is bcrypt, as in etcd, so that users can log in wherever a snapshot is restored. Versions up to 0.2
used scrypt (RFC 7914). We still do for a password that is too long for bcrypt. Both functions take tens of
milliseconds of CPU by design: call them outside the event loop.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import os

import bcrypt

SCRYPT = "scrypt$"  # then `n$r$p$salt$hash`
_BCRYPT_COST = 10
_BCRYPT_BYTES = 72  # it ignores the rest of a password
_N, _R, _P = 1 << 14, 8, 1  # needs 16 MiB of memory
_SALT_BYTES = 16


def hash_password(password: str) -> str:
    """The hash of a new password, with its parameters."""
    if len(password.encode()) <= _BCRYPT_BYTES:
        return bcrypt.hashpw(password.encode(), bcrypt.gensalt(_BCRYPT_COST, prefix=b"2a")).decode()
    return _scrypt(password, os.urandom(_SALT_BYTES))


def matches(password: str, stored: str) -> bool:
    """True if `stored` is the hash of `password`. False if it is no hash."""
    try:
        if stored.startswith(SCRYPT):
            salt = base64.b64decode(stored.split("$")[-2])
            return hmac.compare_digest(_scrypt(password, salt), stored)
        return bcrypt.checkpw(password.encode()[:_BCRYPT_BYTES], stored.encode())
    except ValueError:
        return False


def _scrypt(password: str, salt: bytes) -> str:
    derived = hashlib.scrypt(password.encode(), salt=salt, n=_N, r=_R, p=_P, maxmem=256 * _N * _R, dklen=32)
    encoded = (base64.b64encode(part).decode() for part in (salt, derived))
    return f"{SCRYPT}{_N}${_R}${_P}$" + "$".join(encoded)
