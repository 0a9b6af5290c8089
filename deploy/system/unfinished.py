"""Makes the temporary folders of downloads and images, and removes those that a killed command has left."""

from __future__ import annotations

import contextlib
import re
import shutil
import tempfile
import time
from pathlib import Path

PREFIX = "unfinished-"
NAME = re.compile(rf"{PREFIX}[a-z0-9_]{{8}}")  # as `tempfile` makes it
# Other checkouts and releases share the cache, and may be at work in a younger folder.
ABANDONED_AFTER = 24 * 3600  # seconds


def folder_in(cache: Path) -> tempfile.TemporaryDirectory[str]:
    """Make a temporary folder in one of our caches. Raises OSError."""
    for folder in cache.iterdir():
        with contextlib.suppress(FileNotFoundError):
            if NAME.fullmatch(folder.name) and time.time() - folder.lstat().st_mtime > ABANDONED_AFTER:
                shutil.rmtree(folder, ignore_errors=True)
    return tempfile.TemporaryDirectory(prefix=PREFIX, dir=cache)
