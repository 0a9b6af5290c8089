"""The write-ahead log (WAL): a member writes down each promise before it makes it.

A vote and an acknowledged entry are promises that must outlast a crash. To change files in place would not be
safe: a crash could leave half of a change. So the log only appends `records`, and a restart reads them from
the beginning (`replay`). It is split into files, the `segments`, so that its old part can be removed:

    0000000000000000.wal   metadata, snapshot 0, hard state | entry 1, entry 2, hard state | entry 3
    0000000000000001.wal   metadata, snapshot 0, hard state | entry 4 | snapshot 3

Each bar begins a *batch*: one write and one sync. The hard state is Raft's term, vote and commit index. The
marker "snapshot 3" says that the state up to entry 3 is safe elsewhere, so `purge` may remove the first file.

Invariants, which make a crash at any point harmless:

* Nothing is acknowledged before its batch is synced. So the next start may cut off a torn batch.
* Only the last segment can be torn. The others were synced, and end with their last record.
* A segment appears whole or not at all, and so does a new log.
* Each segment repeats metadata, snapshot marker and hard state, so it needs only the entries of older ones.
* Segments are removed oldest first, and only when a marker that covers them is synced.

Upstream: `Create`, `Open`, `Save`, `SaveSnapshot` and `cut` in server/storage/wal/wal.go.
"""

from __future__ import annotations

import contextlib
import errno
import logging
import time
import zlib
from collections.abc import Callable, Sequence

from etcdlite import measures
from etcdlite.raft.types import Entry, HardState, SnapshotMeta
from etcdlite.wal import codec, segments
from etcdlite.wal.codec import Metadata
from etcdlite.wal.disk import Disk, File
from etcdlite.wal.records import SECTOR, RecordKind, put_record
from etcdlite.wal.replay import Recovered, Replay
from etcdlite.wal.segments import Segment

_TEMPORARY = ".tmp"
_METADATA_BYTES = 4096  # more than the first record of a segment ever is
_RESERVES_PER_SEGMENT = 512  # 32 KiB each, by default
FULL = (errno.ENOSPC, errno.EDQUOT)

log = logging.getLogger(__name__)


class OutOfSpace(OSError):
    """The disk is full, or no file can be opened. The log is unchanged, and can take the same data later."""


class Wal:
    """The log, open for appending. One thread at a time; every method blocks on the disk."""

    def __init__(self, disk: Disk, folder: str, recovered: Recovered, segment_bytes: int) -> None:
        self._disk = disk
        self._folder = folder
        self._segment_bytes = segment_bytes
        self._segments: list[Segment] = []
        self._next_sequence = 0
        # The next segment repeats these three.
        self._metadata = recovered.metadata
        self._snapshot = recovered.snapshot
        self._hard_state = recovered.hard_state
        # The end of the last segment.
        self._file: File | None = None
        self._size = 0  # the offset after the last record
        self._chain = 0  # that record's checksum, which the next one continues
        self._reserved = 0  # the number of zeros after it

    # -- opening ---------------------------------------------------------------------------------------------

    @staticmethod
    def exists(disk: Disk, folder: str) -> bool:
        """True if there is a log in `folder`."""
        return bool(segments.list_paths(disk, folder))

    @staticmethod
    def owner(disk: Disk, folder: str) -> Metadata | None:
        """Ids of the log's owner, from its first segment. None without a log. Raises WalCorrupt."""
        if not Wal.exists(disk, folder):
            return None
        oldest = segments.list_paths(disk, folder)[0]
        beginning = next(disk.read_chunks(oldest, _METADATA_BYTES), b"")
        return segments.peek_header(oldest, beginning).metadata

    @classmethod
    def create(
        cls, disk: Disk, folder: str, metadata: Metadata, *, first: Recovered, segment_bytes: int
    ) -> None:
        """Create a log that holds `first`. It appears whole or not at all. `open` opens it."""
        disk.make_folder(folder)
        wal = cls(disk, folder, Recovered(metadata, first.snapshot, first.hard_state), segment_bytes)
        wal._begin_segment(first.entries)
        wal.close()

    @classmethod
    def open(
        cls,
        disk: Disk,
        folder: str,
        *,
        segment_bytes: int,
        check: Callable[[Recovered], None] = lambda recovered: None,
    ) -> tuple[Wal, Recovered]:
        """Read all segments, cut a torn end off the last one, and append after it.

        No file changes before `check` has accepted the content. Raises its errors, WalCorrupt, OutOfSpace.
        """
        paths = segments.list_paths(disk, folder)
        segments.check_sequence(paths)
        replay = _read(disk, paths)
        recovered = replay.finish()
        check(recovered)

        wal = cls(disk, folder, recovered, segment_bytes)
        wal._segments = replay.segments
        wal._next_sequence = segments.sequence_of(paths[-1]) + 1
        wal._chain = replay.chain
        wal._size = replay.offset
        wal._repair(replay.tail)
        wal._file = disk.append_to(paths[-1])
        disk.sync_dir(folder)  # the last process may have ended between a rename and its sync
        return wal, recovered

    def _repair(self, tail: bytes) -> None:
        """Remove what a crash has left: a segment that was never finished, and a torn batch."""
        for name in self._disk.list(self._folder):
            if name.endswith(segments.SUFFIX + _TEMPORARY):
                self._disk.remove(f"{self._folder}/{name}")
        if tail.strip(b"\0"):
            # Damage within the last batch looks the same, so a person may still want these bytes.
            # The checksum keeps a later repair at this offset from overwriting them.
            copy = f"{self._segments[-1].path}.{self._size}.{zlib.crc32(tail):08x}.broken"
            self._create_synced_file(copy, bytearray(tail)).close()
            self._disk.sync_dir(self._folder)
            log.warning("cutting a torn write off the log", extra={"bytes": len(tail), "copy": copy})
        if tail:
            self._truncate_to_records()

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
            # It comes last: after a torn batch, the commit index must not point to entries that are lost.
            self._hard_state = hard_state
            encoded = codec.encode_hard_state(hard_state, synced_bytes=self._size)
            chain = put_record(buffer, RecordKind.HARD_STATE, encoded, chain)
        self._write_batch(self._file, buffer)
        self._chain = chain
        if entries:
            segment = self._segments[-1]
            segment.last_index = max(segment.last_index, entries[-1].index)
        if self._size >= self._segment_bytes:
            with contextlib.suppress(OutOfSpace):  # the segment goes on growing until there is space
                self._begin_segment([])

    def _write_batch(self, file: File, batch: bytearray) -> None:
        """Write and sync a batch. If the disk is full, take back the part that was written."""
        batch_bytes = len(batch)
        end = self._size + batch_bytes
        reserved = self._reserved - batch_bytes
        new_zeros = self._zeros_to_reserve(batch_bytes) if reserved < 0 else 0
        try:
            if new_zeros:
                file.write(batch + bytes(new_zeros))
                file.seek(end)
                reserved = new_zeros
            else:
                file.write(batch)
            began = time.perf_counter()
            file.sync()
            measures.WAL_SYNCS.add(time.perf_counter() - began)
        except OSError as reason:
            if reason.errno not in FULL:
                raise
            self._truncate_to_records()
            file.seek(self._size)
            raise OutOfSpace(*reason.args) from reason
        self._size = end
        self._reserved = max(reserved, 0)

    def _zeros_to_reserve(self, batch_bytes: int) -> int:
        """How many zeros to write after a batch that makes the file grow. The next batches overwrite them.

        A sync is faster if the file's size stays the same. After a crash, the zeros read like a torn batch.
        """
        reserve = max(self._segment_bytes // _RESERVES_PER_SEGMENT, SECTOR)
        serves_several_batches = 4 * batch_bytes < reserve
        is_small_beside_file = reserve < (self._size + batch_bytes) // 2
        return reserve if serves_several_batches and is_small_beside_file else 0

    def _truncate_to_records(self) -> None:
        """Cut off everything after the last record."""
        self._disk.truncate(self._segments[-1].path, self._size)
        self._reserved = 0

    # -- segments --------------------------------------------------------------------------------------------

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

    def _begin_segment(self, entries: Sequence[Entry]) -> None:
        """Go on in a new file. It gets a segment's name only when its first records are on the disk."""
        if self._reserved:
            self._truncate_to_records()  # in any segment but the last, zeros would count as damage
        path = segments.path_of(self._folder, self._next_sequence)
        records, chain = self._encode_first_records(entries)
        file = self._create_synced_file(path + _TEMPORARY, records)
        try:
            self._disk.rename(path + _TEMPORARY, path)
            # The name is part of the folder. Without this sync, a crash could lose the file and its batches.
            self._disk.sync_dir(self._folder)
        except BaseException:
            file.close()
            raise
        self.close()
        self._file = file
        self._chain = chain
        self._size = len(records)
        self._segments.append(Segment(path, last_index=entries[-1].index if entries else 0))
        self._next_sequence += 1

    def _encode_first_records(self, entries: Sequence[Entry]) -> tuple[bytearray, int]:
        """The beginning of a segment, and the checksum of its last record. Only a new log has `entries`."""
        buffer = bytearray()
        chain = self._chain
        chain = put_record(buffer, RecordKind.METADATA, codec.encode_metadata(self._metadata, chain), chain)
        chain = put_record(buffer, RecordKind.SNAPSHOT, codec.encode_snapshot(self._snapshot), chain)
        for entry in entries:
            chain = put_record(buffer, RecordKind.ENTRY, codec.encode_entry(entry), chain)
        chain = put_record(buffer, RecordKind.HARD_STATE, codec.encode_hard_state(self._hard_state), chain)
        return buffer, chain

    def _create_synced_file(self, path: str, header: bytearray) -> File:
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


def _read(disk: Disk, paths: Sequence[str]) -> Replay:
    """Replay the segments. This changes none of them."""
    replay = Replay()
    for path in paths:
        is_last = path == paths[-1]
        if is_last:
            # The page cache may hold data that the last process could not sync. Only the disk's data counts.
            disk.settle(path)
        replay.read_segment(path, disk.read(path), last=is_last)
    return replay
