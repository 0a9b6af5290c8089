"""The figures of `etcdutl snapshot status`."""

from __future__ import annotations

import tempfile
from dataclasses import dataclass
from pathlib import Path

from google_crc32c import extend

from etcdlite.mvcc.revision import main_of
from etcdlite.pb.kv_pb2 import KeyValue
from etcdlite.snapshot import buckets, file
from etcdlite.tools import offline


@dataclass(frozen=True, slots=True)
class Status:
    """`total_keys` counts the keys that exist at the last revision. `version` is the storage version."""

    hash: int
    revision: int
    total_keys: int
    total_size: int
    version: str


def status(snapshot: Path) -> Status:
    """Read a whole snapshot, and check its digest if it has one. Raises DatabaseDamaged, OSError."""
    if file.is_old_format(snapshot):
        with tempfile.TemporaryDirectory() as folder:
            converted = Path(folder) / "snapshot"
            offline.convert(snapshot, converted)
            return status(converted)
    checksum = 0
    revision = 0
    keys: set[bytes] = set()
    with file.opened(snapshot, check_hash=file.has_digest(snapshot.stat().st_size)) as database:
        buckets.check_names(database)
        for name in database.buckets:
            checksum = extend(checksum, name)
            for key, value in database.rows(name):
                checksum = extend(extend(checksum, key), value)
                if name == buckets.KEYS:
                    revision = main_of(buckets.parse_revision(key))
                    update = keys.discard if buckets.is_tombstone(key) else keys.add
                    update(KeyValue.FromString(value).key)
        version = buckets.storage_version(database)
        return Status(checksum, revision, len(keys), database.meta.file_bytes, version)
