"""Records the removed versions of loaded images until they are gone from all workers.

When an archive is deleted, a worker may be down. The record lets a later command finish the cleanup, and it
limits the cleanup to image names that `hardway load` created.

Release 0.9.0 also recorded replaced versions here, and deleted their archives. These versions exist only on
the workers, where they stay until the user prunes them.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from pathlib import Path

from apimachinery import atomicfile

FILE = "retired-v1.json"
Entry = tuple[str, str]
"""An image name, and the digest of the manifest that the name referred to."""


def read(directory: Path) -> set[Entry]:
    """Return the recorded entries. A damaged file counts as empty. Raises OSError."""
    try:
        return {(str(name), str(digest)) for name, digest in json.loads((directory / FILE).read_bytes())}
    except FileNotFoundError, ValueError, TypeError:
        return set()


def write(directory: Path, entries: Collection[Entry]) -> None:
    """Replace the record. The caller holds the lock of `stored.alone`. Raises OSError."""
    if entries:
        atomicfile.write(directory / FILE, json.dumps(sorted(entries)).encode())
    else:
        (directory / FILE).unlink(missing_ok=True)


def add(directory: Path, names: Collection[str], digest: str) -> None:
    """Record that these names of one version are no longer loaded. Raises OSError."""
    write(directory, read(directory) | {(name, digest) for name in names})


def replaced(entries: Collection[Entry], loaded: Mapping[str, str]) -> set[str]:
    """Return the digests of the recorded versions that were replaced rather than removed. Pure.

    `loaded` maps the names of the loaded images to their digests.
    """
    return {digest for name, digest in entries if name in loaded} - set(loaded.values())
