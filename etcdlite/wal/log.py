"""The write-ahead log: segments of chained records, synced before messages that depend on them leave.

Durable order, and why a crash at any point is harmless:

* A batch is one write and one sync. Nothing is acknowledged before the sync, so the next open cuts a torn
  batch.
* The last segment may end with zeros that are reserved for the next batches: a sync is faster if the file
  does not grow. They read like a torn batch. They are cut off before the next segment begins.
* A process may leave data in the page cache that it could not sync. So the last segment is synced at the next
  start and then read from the disk. The other segments were synced before a later one began.
* A new segment is written under a temporary name, synced and renamed, and its folder is synced. Only then
  does it take its first batch. It repeats metadata, snapshot marker and hard state, so older segments may go.
* Segments are removed, oldest first, only when a marker that covers them is synced.
* The very first segment also appears by a rename, so a log exists whole or not at all.
"""

from __future__ import annotations

import contextlib
import errno
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from etcdlite import measures
from etcdlite.raft.types import Entry, HardState, Index, SnapshotMeta
from etcdlite.wal import codec
from etcdlite.wal.codec import Metadata
from etcdlite.wal.disk import Disk, File
from etcdlite.wal.records import (
    HEADER_BYTES,
    SECTOR,
    Record,
    RecordKind,
    WalCorrupt,
    put_record,
    read_records,
)

SUFFIX = ".wal"
_TEMPORARY = ".tmp"
_HEADER_BYTES = 4096  # more than the first record of a segment ever is
_RESERVES = 512  # in a whole segment: 32 KiB each, by default
FULL = (errno.ENOSPC, errno.EDQUOT)


class OutOfSpace(OSError):
    """The disk is full, or no file can be opened. The log is unchanged, and can take the same data later."""


@dataclass(slots=True)
class Recovered:
    """Content of the log at a restart. `entries` follow `snapshot.index` without a gap."""

    metadata: Metadata
    snapshot: SnapshotMeta = field(default_factory=SnapshotMeta)
    hard_state: HardState = field(default_factory=HardState)
    entries: list[Entry] = field(default_factory=list)

    def take_entry(self, entry: Entry) -> None:
        """Take an entry, which replaces everything from its index on. Raises ValueError for a gap."""
        first = self.entries[0].index if self.entries else entry.index
        position = entry.index - first
        if position > len(self.entries):
            raise ValueError(
                f"entry {entry.index} does not follow entries {first} to {self.entries[-1].index}"
            )
        # Negative: the entries before it were in a segment that is purged. `check` verifies the result.
        del self.entries[max(position, 0) :]
        self.entries.append(entry)

    def take_snapshot(self, meta: SnapshotMeta) -> None:
        """Take a marker. It drops the entries it covers, or the whole log if its entry is missing."""
        if meta.index <= self.snapshot.index:
            return  # repeated at the header of a segment
        self.snapshot = meta
        position = meta.index - self.entries[0].index if self.entries else -1
        if position >= 0:
            same = position < len(self.entries) and self.entries[position].term == meta.term
            del self.entries[: position + 1 if same else len(self.entries)]

    def check(self) -> None:
        """Raises ValueError if the parts contradict each other."""
        if self.entries and self.entries[0].index <= self.snapshot.index:
            del self.entries[: self.snapshot.index + 1 - self.entries[0].index]
        if self.entries and self.entries[0].index != self.snapshot.index + 1:
            raise ValueError(f"entries {self.snapshot.index + 1} to {self.entries[0].index - 1} are missing")
        last = self.snapshot.index + len(self.entries)
        if self.hard_state.commit > last:
            raise ValueError(f"commit index {self.hard_state.commit} is beyond the last entry {last}")


@dataclass(slots=True)
class _Segment:
    """One segment file. `last_index` is the greatest index of any entry in it."""

    path: str
    last_index: int = 0


class Wal:
    """The log, open for appending. One thread at a time; every method blocks on the disk."""

    def __init__(self, disk: Disk, folder: str, recovered: Recovered, segment_bytes: int) -> None:
        self._disk, self._folder, self._segment_bytes = disk, folder, segment_bytes
        self._metadata = recovered.metadata
        self._snapshot, self._hard_state = recovered.snapshot, recovered.hard_state
        self._segments: list[_Segment] = []
        self._file: File | None = None
        self._size = self._chain = self._sequence = 0
        self._reserved = 0  # zeros after the last record

    # -- opening ---------------------------------------------------------------------------------------------

    @staticmethod
    def exists(disk: Disk, folder: str) -> bool:
        """True if there is a log in `folder`. Creates the folder if it is missing."""
        disk.make_folder(folder)
        return any(map(is_segment, disk.list(folder)))

    @staticmethod
    def owner(disk: Disk, folder: str) -> Metadata | None:
        """Ids of the log's owner, from its first segment. None without a log. Raises WalCorrupt."""
        if not Wal.exists(disk, folder):
            return None
        path = f"{folder}/{next(filter(is_segment, disk.list(folder)))}"
        chunks = disk.read_chunks(path, _HEADER_BYTES)
        header = next(chunks, b"")
        length = int.from_bytes(header[:4], "little")
        try:
            return codec.decode_metadata(header[HEADER_BYTES : HEADER_BYTES + length])[0]
        except (codec.DecodeError, ValueError) as reason:
            raise WalCorrupt(path, 0, f"unreadable header: {reason}") from reason

    @classmethod
    def create(
        cls, disk: Disk, folder: str, metadata: Metadata, *, first: Recovered, segment_bytes: int
    ) -> None:
        """Create a log that holds `first`. It appears whole or not at all. `open` opens it."""
        wal = cls(disk, folder, Recovered(metadata, first.snapshot, first.hard_state), segment_bytes)
        wal._cut(first.entries)
        wal.close()

    @classmethod
    def open(cls, disk: Disk, folder: str, *, segment_bytes: int) -> tuple[Wal, Recovered]:
        """Read all segments, cut a torn end off the last one, and append after it. Raises WalCorrupt."""
        names = disk.list(folder)
        for name in names:
            if name.endswith(_TEMPORARY):
                disk.remove(f"{folder}/{name}")
        paths = [f"{folder}/{name}" for name in names if is_segment(name)]
        numbers = [_sequence_of(path) for path in paths]
        for path, number, expected in zip(
            paths, numbers, range(numbers[0], numbers[0] + len(numbers)), strict=True
        ):
            if number != expected:
                raise WalCorrupt(path, 0, f"segment {expected} is missing")
        reader = _Reader(disk)
        for path in paths:
            reader.read_segment(path, last=path == paths[-1])
        recovered = reader.finish(paths[-1])
        wal = cls(disk, folder, recovered, segment_bytes)
        wal._segments, wal._sequence = reader.segments, numbers[-1] + 1
        wal._chain, wal._size = reader.chain, reader.size
        wal._file = disk.append_to(paths[-1])
        disk.sync_dir(folder)
        return wal, recovered

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    # -- appending -------------------------------------------------------------------------------------------

    def append(
        self, entries: Sequence[Entry], hard_state: HardState | None, snapshot: SnapshotMeta | None
    ) -> None:
        """Write one batch. It is durable when this returns.

        `snapshot` is written before the entries and drops all entries that it covers. Raises OutOfSpace. Any
        other failure leaves the log unusable.
        """
        assert self._file is not None, "the log is closed"
        buffer = bytearray()
        chain = self._chain
        if snapshot is not None:
            self._snapshot = snapshot
            chain = put_record(buffer, RecordKind.SNAPSHOT, codec.encode_snapshot(snapshot), chain)
        for entry in entries:
            chain = put_record(buffer, RecordKind.ENTRY, codec.encode_entry(entry), chain)
        if hard_state is not None:
            self._hard_state = hard_state
            chain = put_record(buffer, RecordKind.HARD_STATE, codec.encode_hard_state(hard_state), chain)
        self._write(self._file, buffer)
        self._chain = chain
        if entries:
            segment = self._segments[-1]
            segment.last_index = max(segment.last_index, entries[-1].index)
        if self._size >= self._segment_bytes:
            with contextlib.suppress(OutOfSpace):  # the segment goes on growing until there is space
                self._cut([])

    def _write(self, file: File, batch: bytearray) -> None:
        """Write and sync a batch. If a small one uses up the reserve, write new zeros with it."""
        end, reserved = self._size + len(batch), self._reserved - len(batch)
        reserve = max(self._segment_bytes // _RESERVES, SECTOR)
        try:
            if reserved < 0 and 4 * len(batch) < reserve < end // 2:
                file.write(batch + bytes(reserve))
                file.seek(end)
                reserved = reserve
            else:
                file.write(batch)
            began = time.perf_counter()
            file.sync()
            measures.WAL_SYNCS.add(time.perf_counter() - began)
        except OSError as reason:
            if reason.errno not in FULL:
                raise
            self._trim()
            file.seek(self._size)
            raise OutOfSpace(*reason.args) from reason
        self._size, self._reserved = end, max(reserved, 0)

    def _trim(self) -> None:
        """Cut off everything after the last record."""
        self._disk.truncate(self._segments[-1].path, self._size)
        self._reserved = 0

    def purge(self) -> int:
        """Remove the segments that the newest marker covers, but never the last. Returns their number."""
        removed = 0
        while len(self._segments) > 1 and self._segments[0].last_index <= self._snapshot.index:
            self._disk.remove(self._segments[0].path)
            # Sync each removal, so that a crash never leaves a gap between segments.
            self._disk.sync_dir(self._folder)
            del self._segments[0]
            removed += 1
        return removed

    def _cut(self, entries: Sequence[Entry]) -> None:
        """Begin a new segment."""
        if self._reserved:
            self._trim()
        path = f"{self._folder}/{self._sequence:016x}{SUFFIX}"
        buffer = bytearray()
        chain = put_record(
            buffer, RecordKind.METADATA, codec.encode_metadata(self._metadata, self._chain), self._chain
        )
        chain = put_record(buffer, RecordKind.SNAPSHOT, codec.encode_snapshot(self._snapshot), chain)
        for entry in entries:
            chain = put_record(buffer, RecordKind.ENTRY, codec.encode_entry(entry), chain)
        chain = put_record(buffer, RecordKind.HARD_STATE, codec.encode_hard_state(self._hard_state), chain)
        file = self._write_header(path + _TEMPORARY, buffer)
        try:
            self._disk.rename(path + _TEMPORARY, path)
            self._disk.sync_dir(self._folder)
        except BaseException:
            file.close()
            raise
        self.close()
        self._file, self._chain, self._size = file, chain, len(buffer)
        self._segments.append(_Segment(path, entries[-1].index if entries else 0))
        self._sequence += 1

    def _write_header(self, path: str, header: bytearray) -> File:
        """Create a file that begins with `header`.

        Raises OutOfSpace for every error, since nothing depends on the file yet.
        """
        try:
            file = self._disk.create(path)
            try:
                file.write(header)
                file.sync()
            except BaseException:
                file.close()
                raise
        except OSError as reason:
            raise OutOfSpace(*reason.args) from reason
        return file


class _Reader:
    """Reads segments in order and rebuilds the log's content."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self.recovered: Recovered | None = None
        self.segments: list[_Segment] = []
        self.chain = self.size = 0

    def read_segment(self, path: str, *, last: bool) -> None:
        """Read one segment. A torn end of the last segment is cut off."""
        if last:
            self._disk.settle(path)
        data = self._disk.read(path)
        first = not self.segments
        if first:
            self.chain = _chain_of(path, data)
        self.segments.append(_Segment(path))
        offset = 0
        for record in read_records(path, data, self.chain, last=last):
            try:
                self._take(record, at_header=offset == 0)
            except (codec.DecodeError, ValueError) as reason:
                raise WalCorrupt(path, offset, str(reason)) from reason
            offset, self.chain = record.end, record.chain
        if offset == 0:
            raise WalCorrupt(path, 0, "segment has no header")
        if offset < len(data):
            self._disk.truncate(path, offset)
        self.size = offset

    def _take(self, record: Record, *, at_header: bool) -> None:
        if at_header != (record.kind is RecordKind.METADATA):
            raise ValueError("metadata belongs at the header of a segment, and only there")
        if record.kind is RecordKind.METADATA:
            metadata, _ = codec.decode_metadata(record.payload)
            if self.recovered is None:
                self.recovered = Recovered(metadata)
            elif self.recovered.metadata != metadata:
                raise ValueError("segment belongs to another member")
            return
        assert self.recovered is not None
        if record.kind is RecordKind.ENTRY:
            entry = codec.decode_entry(record.payload)
            self.recovered.take_entry(entry)
            self.segments[-1].last_index = max(self.segments[-1].last_index, entry.index)
        elif record.kind is RecordKind.HARD_STATE:
            self.recovered.hard_state = codec.decode_hard_state(record.payload)
        else:
            self.recovered.take_snapshot(codec.decode_snapshot(record.payload))

    def finish(self, path: str) -> Recovered:
        """The content of all segments. Raises WalCorrupt if its parts contradict each other."""
        assert self.recovered is not None
        try:
            self.recovered.check()
        except ValueError as reason:
            raise WalCorrupt(path, self.size, str(reason)) from reason
        return self.recovered


@dataclass(frozen=True, slots=True)
class SegmentContent:
    """A segment as `read_only` gives it."""

    name: str
    data: bytes
    records: Iterator[Record]


def read_only(folder: Path) -> Iterator[SegmentContent]:
    """The segments of a log, oldest first. Unlike `Wal.open`, this repairs nothing. Raises WalCorrupt."""
    paths = sorted(path for path in folder.glob("*") if is_segment(path.name))
    for path in paths:
        data = path.read_bytes()
        records = read_records(str(path), data, _chain_of(str(path), data), last=path == paths[-1])
        yield SegmentContent(path.name, data, records)


def is_segment(name: str) -> bool:
    """True for the name of a segment. Logs in etcd's format have a `-` in theirs (see v2/etcdfiles.py)."""
    return name.endswith(SUFFIX) and "-" not in name


def _sequence_of(path: str) -> int:
    with contextlib.suppress(ValueError):
        return int(path.rsplit("/", 1)[-1].removesuffix(SUFFIX), 16)
    raise WalCorrupt(path, 0, "not a segment's name")


def _chain_of(path: str, data: bytes) -> int:
    """Checksum with which the first remaining segment begins.

    It is stored in the header, whose own checksum covers it.
    """
    length = int.from_bytes(data[:4], "little")
    try:
        return codec.decode_metadata(data[HEADER_BYTES : HEADER_BYTES + length])[1]
    except (codec.DecodeError, ValueError) as reason:
        raise WalCorrupt(path, 0, f"unreadable header: {reason}") from reason


def last_index(recovered: Recovered) -> Index:
    """Index of the last entry, or of the snapshot."""
    return Index(recovered.snapshot.index + len(recovered.entries))
