"""The output of the audit log."""

from __future__ import annotations

import logging
import sys
import time
from collections.abc import Callable
from pathlib import Path

from componentbase.log import Lasting
from componentbase.logrotation import RotatingFile

logger = logging.getLogger("apiserver.audit")


class AuditLog:
    """Appends to a `RotatingFile`, or to standard output for "-"."""

    def __init__(
        self,
        path: str,
        *,
        megabytes: int = 0,
        backups: int = 0,
        days: int = 0,
        compress: bool = False,
        now: Callable[[], float] = time.time,
    ) -> None:
        """Raises OSError if the file cannot be written."""
        self._problems = Lasting(logger)
        self._file: RotatingFile | None = None
        if path != "-":
            self._file = RotatingFile(
                Path(path), megabytes=megabytes, backups=backups, days=days, compress=compress, now=now
            )

    def write(self, line: bytes) -> bool:
        """True if the line was written. An error is logged, not raised."""
        try:
            if self._file is None:
                sys.stdout.buffer.write(line)
                sys.stdout.buffer.flush()
                return True
            self._file.write(line)
        except OSError as error:
            self._problems.error(f"the audit log cannot be written: {error}")
            return False
        return True

    def close(self) -> None:
        """Close the file. It waits until the renamed files are packed."""
        if self._file is not None:
            self._file.close()
