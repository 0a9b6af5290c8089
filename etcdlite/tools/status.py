"""The figures of `etcdutl snapshot status`, as etcd 3.5 counts them."""

from __future__ import annotations

import tempfile
from dataclasses import dataclass
from pathlib import Path

from google_crc32c import extend

from etcdlite.mvcc.revision import main_of
from etcdlite.snapshot import buckets, file
from etcdlite.tools import offline


@dataclass(frozen=True, slots=True)
class Status:
    """`total_keys` counts the rows of all buckets, so each kept revision of a key is one."""

    hash: int
    revision: int
    total_keys: int
    total_size: int


def status(snapshot: Path) -> Status:
    """Read a whole snapshot, and check its digest if it has one. Raises DatabaseDamaged, OSError."""
    if file.is_old_format(snapshot):
        with tempfile.TemporaryDirectory() as folder:
            converted = Path(folder) / "snapshot"
            offline.convert(snapshot, converted)
            return status(converted)
    checksum = 0
    revision = 0
    rows = 0
    with file.opened(snapshot, check_hash=file.has_digest(snapshot.stat().st_size)) as database:
        buckets.check_names(database)
        for name in database.buckets:
            checksum = extend(checksum, name)
            for key, value in database.rows(name):
                checksum = extend(extend(checksum, key), value)
                rows += 1
                if name == buckets.KEYS:
                    revision = main_of(buckets.parse_revision(key))
        return Status(checksum, revision, rows, database.meta.file_bytes)
