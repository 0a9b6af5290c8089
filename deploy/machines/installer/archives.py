"""Safely unpacks the tar archives that are sent to a machine."""

from __future__ import annotations

import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path


def plain_members(tar: tarfile.TarFile) -> Iterator[tarfile.TarInfo]:
    """Yield a tar's members. Exits the program if one is not a plain file or folder inside the archive."""
    for member in tar:
        path = Path(member.name)
        if not (member.isfile() or member.isdir()) or path.is_absolute() or ".." in path.parts:
            sys.exit(
                f"rejected the archive: {member.name!r} is not a regular file or folder inside the archive"
            )
        member.mode &= 0o755
        yield member


def extract(tar: tarfile.TarFile, folder: Path) -> None:
    """Safely unpack an archive into a new folder, even on Debian 12's Python, which has no tar filters."""
    if hasattr(tarfile, "data_filter"):
        tar.extraction_filter = tarfile.data_filter
    tar.extractall(folder, plain_members(tar))
