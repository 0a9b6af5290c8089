"""The file of the audit log, with rotation."""

from __future__ import annotations

import datetime
import gzip
import logging
import math
import os
import shutil
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from apimachinery import atomicfile

logger = logging.getLogger("apiserver.audit")

MEGABYTE = 1 << 20
STAMP = "%Y-%m-%dT%H-%M-%S.%f"
DAY = 86400.0
PACKED = ".gz"


class AuditLog:
    """Appends to a file, or to standard output for "-".
    A full file is renamed; the new name contains the time. Renamed files are removed if there are more than
    `backups` of them or if they are older than `days` (0: never). With `compress` they are packed.
    """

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
        self._path = None if path == "-" else Path(path)
        self._most = megabytes * MEGABYTE or math.inf
        self._backups, self._days, self._now = backups, days, now
        self._packer = ThreadPoolExecutor(1, "audit-log") if compress else None  # packing takes seconds
        self._size, self._file, self._failing = 0, -1, False
        if self._path is not None:
            self._open(self._path)

    def write(self, line: bytes) -> bool:
        """True if the line was written. An error is logged, not raised."""
        try:
            if self._path is None:
                sys.stdout.buffer.write(line)
                sys.stdout.buffer.flush()
                return True
            if self._size and self._size + len(line) > self._most:
                self._rotate(self._path)
            written = os.write(self._file, line)
            self._size += written
            if written < len(line):
                raise OSError(f"{written} of {len(line)} bytes were written")
        except OSError as error:
            if not self._failing:
                logger.error("the audit log cannot be written: %s", error)
            self._failing = True
            return False
        self._failing = False
        return True

    def close(self) -> None:
        """Close the file. It waits until the renamed files are packed."""
        if self._packer is not None:
            self._packer.shutdown()
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    def _open(self, path: Path) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)
        self._size = os.fstat(self._file).st_size

    def _rotate(self, path: Path) -> None:
        moment = datetime.datetime.fromtimestamp(self._now(), datetime.UTC).strftime(STAMP)[:-3]
        path.rename(path.with_name(f"{path.stem}-{moment}{path.suffix}"))
        os.close(self._file)
        self._open(path)
        if self._packer is None:
            self._tidy(path)
        else:
            self._packer.submit(self._tidy, path)

    def _tidy(self, path: Path) -> None:
        """Remove outdated files and pack the others, if wanted."""
        found = self._renamed(path)
        oldest = self._now() - self._days * DAY if self._days else 0.0
        for at, (moment, each) in enumerate(found):
            if (self._backups and at >= self._backups) or moment < oldest:
                each.unlink(missing_ok=True)
            elif self._packer is not None and each.suffix != PACKED:
                _pack(each)

    def _renamed(self, path: Path) -> list[tuple[float, Path]]:
        """The renamed files and their times, the latest first."""
        found = []
        for each in path.parent.glob(f"{path.stem}-*"):
            text = each.name.removesuffix(PACKED).removeprefix(f"{path.stem}-")
            if not text.endswith(path.suffix):
                continue
            try:
                moment = datetime.datetime.strptime(text.removesuffix(path.suffix), STAMP)
            except ValueError:
                continue  # not a rotated log file
            found.append((moment.replace(tzinfo=datetime.UTC).timestamp(), each))
        return sorted(found, reverse=True)


def _pack(path: Path) -> None:
    """Replace a file by its compressed copy."""
    packed_path = path.with_name(path.name + PACKED)
    try:
        atomicfile.remove_leftovers(packed_path)
        with (
            path.open("rb") as source,
            atomicfile.replacing(packed_path, atomicfile.PRIVATE) as target,
            gzip.open(target, "wb") as packed,
        ):
            shutil.copyfileobj(source, packed)
        path.unlink()
    except OSError as error:
        logger.error("%s cannot be packed: %s", path, error)
