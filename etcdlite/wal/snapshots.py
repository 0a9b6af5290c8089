"""Snapshot files: the state of another member, kept until the state machine has installed it.

    magic | header length u32 | header | { length u32 | checksum u32 | chunk }* | 0 u32 | checksum u32

The checksums are CRC32C, chained from the header on, so that a missing, doubled or damaged chunk is found. A
file is written under a temporary name, synced and renamed. So a file with its final name is complete.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator

from google_crc32c import extend as _extend
from google_crc32c import value as _value

from etcdlite.raft.types import Index, SnapshotMeta, Term
from etcdlite.wal import codec
from etcdlite.wal.disk import Disk
from etcdlite.wal.records import WalCorrupt

SUFFIX = ".snap"
_TEMPORARY = ".part"
_MAGIC = b"HWSNAP1\n"
_LENGTH = struct.Struct("<I")
_CHUNK = struct.Struct("<II")
_READ = 1 << 20


class SnapshotWriter:
    """A snapshot file that is being written. Call either `commit` or `abort` at the end."""

    def __init__(self, disk: Disk, folder: str, meta: SnapshotMeta) -> None:
        self._disk, self._folder, self.meta = disk, folder, meta
        self._path = f"{folder}/{_name(meta.index, meta.term)}"
        self._file = disk.create(self._path + _TEMPORARY)
        header = codec.encode_snapshot(meta)
        self._chain = _value(header)
        try:
            self._file.write(_MAGIC + _LENGTH.pack(len(header)) + header)
        except OSError:
            self.abort()
            raise

    def write(self, chunk: bytes) -> None:
        """Append one chunk. An empty chunk is ignored."""
        if chunk:
            self._chain = _extend(self._chain, chunk)
            self._file.write(_CHUNK.pack(len(chunk), self._chain) + chunk)

    def commit(self) -> None:
        """Make the file durable under its final name. An OSError leaves no file."""
        try:
            self._file.write(_CHUNK.pack(0, self._chain))
            self._file.sync()
        except OSError:
            self.abort()
            raise
        self._file.close()
        self._disk.rename(self._path + _TEMPORARY, self._path)
        self._disk.sync_dir(self._folder)

    def abort(self) -> None:
        """Remove the unfinished file."""
        self._file.close()
        self._disk.remove(self._path + _TEMPORARY)


class SnapshotStore:
    """The folder of snapshot files. Other files in it are left alone."""

    def __init__(self, disk: Disk, folder: str) -> None:
        self._disk, self._folder = disk, folder

    def make_folder(self) -> None:
        """Create the folder if it is missing."""
        self._disk.make_folder(self._folder)

    def writer(self, meta: SnapshotMeta) -> SnapshotWriter:
        """Begin to write the snapshot `meta`."""
        self.make_folder()
        return SnapshotWriter(self._disk, self._folder, meta)

    def has(self, index: Index, term: Term) -> bool:
        """True if that snapshot is here and complete."""
        return _name(index, term) in self._disk.list(self._folder)

    def read(self, index: Index, term: Term) -> Iterator[bytes]:
        """Chunks of a snapshot. Raises WalCorrupt, perhaps only at the end: use no chunk before that."""
        path = f"{self._folder}/{_name(index, term)}"
        reader = _Reader(path, self._disk.read_chunks(path, _READ))
        try:
            yield from reader.chunks()
        finally:
            reader.close()

    def verify(self, index: Index, term: Term) -> None:
        """Read the whole file to check it. Raises WalCorrupt."""
        for _ in self.read(index, term):
            pass

    def purge(self, upto: Index | None = None) -> None:
        """Remove snapshots up to `upto`. Without it, remove all snapshots, and unfinished ones too."""
        for name in self._disk.list(self._folder):
            if name.startswith("v2-"):  # in etcd's format (see v2/etcdfiles.py)
                continue
            if upto is None:
                gone = name.endswith((SUFFIX, SUFFIX + _TEMPORARY))
            else:
                gone = name.endswith(SUFFIX) and int(name.removesuffix(SUFFIX).rpartition("-")[2], 16) <= upto
            if gone:
                self._disk.remove(f"{self._folder}/{name}")


class _Reader:
    """Parser of the file format."""

    def __init__(self, path: str, source: Iterator[bytes]) -> None:
        self._path, self._source = path, source
        self._buffer, self._offset = bytearray(), 0

    def close(self) -> None:
        close = getattr(self._source, "close", None)
        if close is not None:
            close()

    def chunks(self) -> Iterator[bytes]:
        if self._take(len(_MAGIC)) != _MAGIC:
            raise WalCorrupt(self._path, 0, "not a snapshot file")
        (length,) = _LENGTH.unpack(self._take(_LENGTH.size))
        chain = _value(self._take(length))
        while True:
            start = self._offset
            length, checksum = _CHUNK.unpack(self._take(_CHUNK.size))
            chunk = self._take(length)
            chain = _extend(chain, chunk)
            if chain != checksum:
                raise WalCorrupt(self._path, start, "bad checksum")
            if not length:
                break
            yield chunk
        if self._buffer or next(self._source, b""):
            raise WalCorrupt(self._path, self._offset, "bytes after the end")

    def _take(self, size: int) -> bytes:
        while len(self._buffer) < size:
            piece = next(self._source, b"")
            if not piece:
                raise WalCorrupt(self._path, self._offset, "file ends too early")
            self._buffer += piece
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        self._offset += size
        return data


def _name(index: Index, term: Term) -> str:
    return f"{term:016x}-{index:016x}{SUFFIX}"
