"""The OpenPGP key that signs the bare hosts' apt repositories. It is stored in the folder of their keys."""

from __future__ import annotations

import base64
from pathlib import Path

import pysequoia

from apimachinery import atomicfile, strictpath

FILE = "apt-key.pgp"
KEYRINGS = ("/etc/apt/keyrings", "/etc/apt/trusted.gpg.d", "/usr/share/keyrings")
# Releases up to 0.9.0 derived the key from the CA's. All those keys begin with the same creation time.
_DERIVED = bytes.fromhex("990033046553f10016")


def ensure(keys: Path) -> None:
    """Create the key, unless it exists. Raises OSError."""
    if not strictpath.exists(keys / FILE):
        key = pysequoia.Tsk.generate("Hardway's bare hosts", validity_seconds=None)
        atomicfile.write(keys / FILE, bytes(key), 0o600)


def public(keys: Path, *, armored: bool = True) -> bytes:
    """Return the public key in the format of `gpg --export`. Raises OSError."""
    packets = bytes(pysequoia.Tsk.from_bytes((keys / FILE).read_bytes()).extract_certificate())
    return pysequoia.armor(packets, pysequoia.ArmorKind.PublicKey).encode() if armored else packets


def sign(keys: Path, content: bytes) -> bytes:
    """Return a detached signature in the format of `gpg --detach-sign --armor`. Raises OSError."""
    signer = pysequoia.Tsk.from_bytes((keys / FILE).read_bytes()).signer()
    return pysequoia.sign(signer, content, mode=pysequoia.SignatureMode.DETACHED)


def migrate_keyrings(keys: Path, root: Path = Path("/")) -> None:
    """Append the key to each of a host's keyrings that trusts the derived key. Raises OSError."""
    for folder in KEYRINGS:
        for file in filter(strictpath.is_file, strictpath.glob(root / folder.lstrip("/"), "*")):
            content = file.read_bytes()
            is_armored = b"\n" + base64.b64encode(_DERIVED) in content
            if (is_armored or _DERIVED in content) and (
                key := public(keys, armored=is_armored)
            ) not in content:
                separator = b"\n" if is_armored else b""
                atomicfile.write(file, content + separator + key, file.stat().st_mode & 0o777)
