"""The file of `etcdctl snapshot save`: etcd's bbolt database, followed by its SHA-256.

Versions up to 0.2 saved the stream that members send each other (`Backend.snapshot`). Such files load too.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import BinaryIO, Final

from google.protobuf.message import DecodeError

from etcdlite.bbolt import pages, writer
from etcdlite.bbolt.pages import Malformed
from etcdlite.bbolt.reader import Reader
from etcdlite.mvcc.backend import SNAPSHOT_MAGIC, Backend, Content
from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.snapshot import buckets

_CHUNK_BYTES: Final = 256 * 1024
_PIECES_PER_PAUSE: Final = 64
_DIGEST_BYTES: Final = hashlib.sha256().digest_size
_SECTOR: Final = 512  # a database has whole sectors, so the length of a file shows if a digest follows
_MISTAKEN: Final = (  # the offset and magic of files that users take for snapshots
    (0, b"\x1f\x8b", "it is compressed with gzip: unpack it first"),
    (0, b"\x28\xb5\x2f\xfd", "it is compressed with zstd: unpack it first"),
    (0, b"\xfd7zXZ", "it is compressed with xz: unpack it first"),
    (0, b"PK\x03\x04", "it is a zip archive: unpack it first"),
    (257, b"ustar", "it is a tar archive; `hardway restore` reads those of `hardway backup`"),
)


def encode(content: Content) -> Generator[bytes]:
    """A snapshot in chunks, for `Backend.stream`. The last chunk is the digest.

    Empty chunks come first, while the pages are counted. So no step takes long.
    """
    digest = hashlib.sha256()
    buffer = bytearray()
    for number, piece in enumerate(writer.write(lambda: buckets.to_etcd(content))):
        digest.update(piece)
        buffer += piece
        if not piece and number % _PIECES_PER_PAUSE == 0:
            yield b""
        while len(buffer) > _CHUNK_BYTES:
            yield bytes(buffer[:_CHUNK_BYTES])
            del buffer[:_CHUNK_BYTES]
    yield bytes(buffer)
    yield digest.digest()


def database_bytes(first_chunk: bytes) -> int:
    """The length of the snapshot that begins so, without its digest."""
    return pages.MetaPage.decode(first_chunk).file_bytes


def is_old_format(path: Path) -> bool:
    """True if a version up to 0.2 has saved this file."""
    return _beginning(path).startswith(SNAPSHOT_MAGIC)


def is_snapshot(path: Path) -> bool:
    """True if a file begins like a snapshot of either format."""
    return is_old_format(path) or pages.has_magic(_beginning(path))


def _beginning(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(_SECTOR)


@contextlib.contextmanager
def loaded(snapshot: Path, database: Path, *, check_hash: bool = True) -> Iterator[Backend]:
    """Create our database with the content of a snapshot. Raises DatabaseDamaged, DatabaseFull, OSError."""
    map_bytes = 4 * snapshot.stat().st_size + (1 << 30)  # only addresses, not memory
    with contextlib.closing(Backend(database, map_bytes=map_bytes)) as backend:
        if is_old_format(snapshot):
            with snapshot.open("rb") as file:
                backend.install(iter(lambda: file.read(_CHUNK_BYTES), b""))
        else:
            with opened(snapshot, check_hash=check_hash) as reader:
                backend.install_rows(buckets.from_etcd(reader))
        yield backend


@contextlib.contextmanager
def opened(path: Path, *, check_hash: bool) -> Iterator[Reader]:
    """Open a database of etcd. Raises OSError, and DatabaseDamaged also for damage that the block meets."""
    try:
        _check_magic(_beginning(path))
        with path.open("rb") as file:
            reader = Reader(file)
            if check_hash:
                _check_digest(file)
            yield reader
    except (Malformed, DecodeError, UnicodeDecodeError) as error:
        raise DatabaseDamaged(f"{path}: {error}") from error


def has_digest(length: int) -> bool:
    """True if a file of this length ends with a digest. A copy of a member's database does not."""
    return length % _SECTOR == _DIGEST_BYTES


def _check_magic(beginning: bytes) -> None:
    if pages.has_magic(beginning):
        return
    for offset, magic, advice in _MISTAKEN:
        if beginning.startswith(magic, offset):
            raise Malformed(advice)
    raise Malformed("it is not a snapshot of etcd" if beginning else "it is empty")


def _check_digest(file: BinaryIO) -> None:
    length = file.seek(0, os.SEEK_END)
    if not has_digest(length):
        raise Malformed("snapshot missing hash but --skip-hash-check=false")
    digest = hashlib.sha256()
    file.seek(0)
    for remaining in range(length - _DIGEST_BYTES, 0, -_CHUNK_BYTES):
        digest.update(file.read(min(remaining, _CHUNK_BYTES)))
    expected = file.read()
    if expected != digest.digest():
        raise Malformed(f"it is damaged: expected sha256 {expected.hex()}, got {digest.hexdigest()}")
