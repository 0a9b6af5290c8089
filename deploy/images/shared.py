"""Archives that are built once for a virtual environment. Each new cluster copies them.

They are inside the environment, of which they have a copy, and go with it. Their names change with their
content.
"""

from __future__ import annotations

import contextlib
import shutil
import sys
from pathlib import Path

from apimachinery import atomicfile

FOLDER = Path(sys.prefix) / "share/hardway/images"


def fetch(archive: Path) -> bool:
    """Copy the archive of this name to its place in a cluster. False if there is none to read."""
    try:
        _copy(FOLDER / archive.name, archive)
    except OSError:
        return False
    return True


def keep(archive: Path) -> None:
    """Keep a copy of a new archive, instead of earlier ones of its kind.

    Python without a virtual environment belongs to the system and gets no files. Then, and if the user cannot
    write there, each new cluster builds its own archive.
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
