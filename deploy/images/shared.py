"""Caches image archives in the virtual environment, so that new clusters can copy rather than build them.

The archives contain a copy of the environment, so they are stored in it and deleted with it. An archive's
name changes whenever its content does.
"""

from __future__ import annotations

import contextlib
import shutil
import sys
from pathlib import Path

from apimachinery import atomicfile

FOLDER = Path(sys.prefix) / "share/hardway/images"


def fetch(archive: Path) -> bool:
    """Copy the cached archive with the same file name to `archive`. Returns False if that fails."""
    try:
        _copy(FOLDER / archive.name, archive)
    except OSError:
        return False
    return True


def keep(archive: Path) -> None:
    """Store a new archive in the cache, replacing older archives of the same kind.

    Nothing is stored outside a virtual environment or if the cache is not writable. Each new cluster then
    builds its own archive.
    """
    if sys.prefix == sys.base_prefix:
        return
    with contextlib.suppress(OSError):
        FOLDER.mkdir(parents=True, exist_ok=True)
        _copy(archive, FOLDER / archive.name)
        for other in FOLDER.glob(f"{archive.name.partition('-')[0]}-*"):
            if other.name != archive.name:
                other.unlink(missing_ok=True)


def _copy(source: Path, target: Path) -> None:
    with source.open("rb") as original, atomicfile.replacing(target) as copy:
        shutil.copyfileobj(original, copy)
