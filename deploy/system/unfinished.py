"""Creates temporary folders for downloads and images, and removes those left behind by killed commands."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
import time
from pathlib import Path

PREFIX = "unfinished-"
MARKER = ".made-by-hardway"  # a folder without this file is not ours, whatever its name
# Other checkouts and releases share the cache, and may still be using a more recent folder.
ABANDONED_AFTER = 24 * 3600  # seconds


def folder_in(cache: Path) -> tempfile.TemporaryDirectory[str]:
    """Create a temporary folder in a cache, after removing abandoned ones. Raises OSError."""
    for marker in cache.glob(f"{PREFIX}*/{MARKER}"):
        with contextlib.suppress(FileNotFoundError):
            if time.time() - marker.stat().st_mtime > ABANDONED_AFTER:
                shutil.rmtree(marker.parent, ignore_errors=True)
    folder = tempfile.TemporaryDirectory(prefix=PREFIX, dir=cache)
    Path(folder.name, MARKER).touch()
    return folder
