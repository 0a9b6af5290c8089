"""A quick look at folders that are read every second, and are empty on most nodes."""

from __future__ import annotations

import os
from pathlib import Path


def holds_nothing(folder: str | Path) -> bool:
    """True if the folder is empty or absent. This costs the event loop less than waking a thread."""
    try:
        with os.scandir(folder) as entries:
            return next(entries, None) is None
    except OSError as error:
        return isinstance(error, FileNotFoundError)
