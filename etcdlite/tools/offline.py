"""Reads and changes the values in a snapshot file, before a cluster is restored from it."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from apimachinery import atomicfile, strictpath
from etcdlite.mvcc.backend import Backend, Batch
from etcdlite.pb import kv_pb2
from etcdlite.snapshot import file


def values(snapshot: Path, prefixes: tuple[bytes, ...]) -> dict[bytes, bytes]:
    """The values of the keys with one of these prefixes. Raises DatabaseDamaged, OSError."""
    with _database(snapshot, snapshot.parent) as backend:
        return {key: kv.value for key, (_, kv) in _newest(backend, prefixes).items()}


def member_values(data_dir: Path, prefixes: tuple[bytes, ...], scratch: Path) -> dict[bytes, bytes]:
    """The same from a member's database, of ours or of the real etcd. Raises DatabaseDamaged, OSError."""
    ours, real = data_dir / "member" / "db", data_dir / "member" / "snap" / "db"
    with contextlib.ExitStack() as stack:
        if strictpath.exists(ours):
            backend = Backend(ours, map_bytes=ours.stat().st_size + (1 << 20), readonly=True)
            stack.callback(backend.close)
        else:
            backend = stack.enter_context(file.loaded(real, scratch / "db", check_hash=False))
        return {key: kv.value for key, (_, kv) in _newest(backend, prefixes).items()}


def replace_values(snapshot: Path, changed: Mapping[bytes, bytes]) -> None:
    """Give existing keys other values, at their revisions. Raises DatabaseDamaged, KeyError, OSError."""
    with _database(snapshot, snapshot.parent) as backend:
        newest, batch = _newest(backend, tuple(changed)), Batch()
        for key, value in changed.items():
            at, kv = newest[key]
            kv.value = value
            batch.puts[at] = (kv.SerializeToString(), False)
        backend.commit(batch, backend.meta())
        _save(backend, snapshot)


def convert(snapshot: Path, target: Path) -> None:
    """Write a snapshot of either format as one that the real etcd reads. Raises DatabaseDamaged, OSError."""
    with _database(snapshot, target.parent) as backend:
        _save(backend, target)


@contextlib.contextmanager
def _database(snapshot: Path, scratch: Path) -> Iterator[Backend]:
    with (
        tempfile.TemporaryDirectory(dir=scratch) as folder,
        file.loaded(snapshot, Path(folder) / "db") as backend,
    ):
        yield backend


def _save(backend: Backend, target: Path) -> None:
    _, chunks = backend.stream(file.encode)
    with contextlib.closing(chunks), atomicfile.replacing(target, atomicfile.PRIVATE) as output:
        output.writelines(chunks)


def _newest(backend: Backend, prefixes: tuple[bytes, ...]) -> dict[bytes, tuple[int, kv_pb2.KeyValue]]:
    found: dict[bytes, tuple[int, kv_pb2.KeyValue]] = {}
    for at, encoded, is_tombstone in backend.scan(0):
        kv = kv_pb2.KeyValue.FromString(encoded)
        if is_tombstone:
            found.pop(kv.key, None)
        elif kv.key.startswith(prefixes):
            found[kv.key] = (at, kv)
    return found
