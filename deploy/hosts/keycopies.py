"""A key that we replace on a host leaves a copy beside it, such as `ca-key.pem.replaced-1`.

The user may have rotated that key, and the file may be its only copy. Secrets and tokens depend on it.
"""

from __future__ import annotations

import itertools
import re
from pathlib import Path

from apimachinery import atomicfile

SUFFIX = ".replaced-"
_PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----(.+?)-----END", re.DOTALL)
_KUBECONFIG_KEY = re.compile(rb"client-key-data:\s*(\S+)")


def holds_key(name: str) -> bool:
    """True if a file of this name is one that we write keys to."""
    return name.endswith(("-key.pem", ".kubeconfig", "encryption-config.yaml"))


def _keys_in(name: str, content: bytes) -> set[bytes]:
    """The keys in a file. A renewed certificate changes a kubeconfig, but not its key."""
    if name.endswith(".kubeconfig"):
        return set(_KUBECONFIG_KEY.findall(content))
    if name.endswith(".pem"):
        return {b"".join(key.split()) for key in _PRIVATE_KEY.findall(content)}
    return {content} if content.strip() else set()


def keep(path: Path, new_content: bytes) -> None:
    """Copy the file if `new_content` would take a key from it. Raises OSError."""
    if not holds_key(path.name) or not path.is_file():
        return
    content = path.read_bytes()
    if _keys_in(path.name, content) <= _keys_in(path.name, new_content):
        return
    for number in itertools.count(1):
        copy = path.with_name(f"{path.name}{SUFFIX}{number}")
        if not copy.exists():
            atomicfile.write(copy, content, atomicfile.PRIVATE)
        if copy.read_bytes() == content:
            return


def found(base: Path) -> list[Path]:
    """The copies on a host. `base` is its folder in the state."""
    return sorted(path for path in (base / "etc").rglob(f"*{SUFFIX}*") if path.is_file())
