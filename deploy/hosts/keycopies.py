"""Keeps a backup copy of each key that we replace on a host, such as `ca-key.pem.replaced-1`.

The user may have rotated that key, and the file may be its only copy. Secrets and tokens depend on it.
"""

from __future__ import annotations

import itertools
import re
from pathlib import Path

from apimachinery import atomicfile, strictpath

SUFFIX = ".replaced-"
_PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----(.+?)-----END", re.DOTALL)
_KUBECONFIG_KEY = re.compile(rb"client-key-data:\s*(\S+)")


def holds_key(name: str) -> bool:
    """Return True if the file name is that of a private key, a kubeconfig or an encryption configuration."""
    return name.endswith(("-key.pem", ".kubeconfig", "encryption-config.yaml"))


def _keys_in(name: str, content: bytes) -> set[bytes]:
    """Extract the keys from a file, so that a kubeconfig with only a renewed certificate compares equal."""
    if name.endswith(".kubeconfig"):
        return set(_KUBECONFIG_KEY.findall(content))
    if name.endswith(".pem"):
        return {b"".join(key.split()) for key in _PRIVATE_KEY.findall(content)}
    return {content} if content.strip() else set()


def keep(path: Path, new_content: bytes) -> None:
    """Save a backup copy of the file if writing `new_content` would lose a key. Raises OSError."""
    if not holds_key(path.name) or not strictpath.is_file(path):
        return
    content = path.read_bytes()
    if _keys_in(path.name, content) <= _keys_in(path.name, new_content):
        return
    for number in itertools.count(1):
        copy = path.with_name(f"{path.name}{SUFFIX}{number}")
        if not strictpath.exists(copy):
            atomicfile.write(copy, content, atomicfile.PRIVATE)
        if copy.read_bytes() == content:
            return


def found(base: Path) -> list[Path]:
    """Return the backup copies of replaced keys on the host whose state folder is `base`."""
    return sorted(
        path for path in strictpath.glob(base / "etc", f"**/*{SUFFIX}*") if strictpath.is_file(path)
    )
