"""Rebuilds Raft's log from the records of the write-ahead log, at a restart. It touches no file.

Raft sometimes drops entries, but the files only grow. So a later record overrules earlier ones. With "5/2"
for index 5 of term 2:

    record            snapshot   entries
    entries 1 to 3    -          1/1 2/1 3/1
    entry 2/2         -          1/1 2/2        a new leader has replaced entry 2, and so all after it
    snapshot 1/1      1/1        2/2            the member's own snapshot covers the start of its log
    snapshot 9/3      9/3        -              the leader's snapshot replaces the whole log

Of the hard states, the last one counts.

Invariants of the result:

* The entries follow the snapshot without a gap.
* The commit index is not beyond the last entry.
* All segments belong to one member.

A member whose files break one of these must not start. It has forgotten a promise, and its vote could elect
a leader that lacks a committed entry.

Upstream: `ReadAll` in server/storage/wal/wal.go.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from etcdlite.raft.types import Entry, HardState, SnapshotMeta
from etcdlite.wal import codec
from etcdlite.wal.codec import Metadata
from etcdlite.wal.records import Record, RecordKind, WalCorrupt, read_records
from etcdlite.wal.segments import Segment, peek_header


@dataclass(slots=True)
class Recovered:
    """Content of the log at a restart. `entries` follow `snapshot.index` without a gap."""

    metadata: Metadata
    snapshot: SnapshotMeta = field(default_factory=SnapshotMeta)
    hard_state: HardState = field(default_factory=HardState)
    entries: list[Entry] = field(default_factory=list)

    def take_entry(self, entry: Entry) -> None:
        """Take an entry, which replaces everything from its index on. Raises ValueError for a gap."""
        if self.entries:
            first, last = self.entries[0].index, self.entries[-1].index
            if entry.index > last + 1:
                raise ValueError(f"entry {entry.index} does not follow entries {first} to {last}")
            # It may even replace an entry of a purged segment. `check` finds a gap that this leaves.
            kept = max(entry.index - first, 0)
            del self.entries[kept:]
        self.entries.append(entry)

    def take_snapshot(self, meta: SnapshotMeta) -> None:
        """Take a snapshot marker, by steps 6 and 7 of InstallSnapshot (Figure 13 of the Raft paper)."""
        if meta.index <= self.snapshot.index:
            return  # repeated at the beginning of a segment
        self.snapshot = meta
        if not self.entries or meta.index < self.entries[0].index:
            return
        position = meta.index - self.entries[0].index
        log_has_its_last_entry = position < len(self.entries) and self.entries[position].term == meta.term
        if log_has_its_last_entry:
            del self.entries[: position + 1]
        else:
            self.entries.clear()  # the log is too short, or it ends with entries that were never committed

    def check(self) -> None:
        """Drop the entries that the snapshot covers. Raises ValueError if the rest contradicts itself."""
        first_needed = self.snapshot.index + 1
        if self.entries:
            first = self.entries[0].index
            if first > first_needed:
                raise ValueError(f"entries {first_needed} to {first - 1} are missing")
            del self.entries[: first_needed - first]
        last = self.snapshot.index + len(self.entries)
        if self.hard_state.commit > last:
            raise ValueError(f"commit index {self.hard_state.commit} is beyond the last entry {last}")


class Replay:
    """Takes the segments from old to new. Afterwards it also knows where the log goes on."""

    def __init__(self) -> None:
        self._recovered: Recovered | None = None
        self.segments: list[Segment] = []
        self.offset = 0  # in the newest segment, after its last whole record
        self.chain = 0  # that record's checksum
        self.tail = b""  # what follows it: a torn batch, or zeros

    def read_segment(self, path: str, data: bytes, *, last: bool) -> None:
        """Apply the records of one segment. Only the `last` may have a torn end. Raises WalCorrupt."""
        if not self.segments:
            # Later segments must continue the chain. So a file of another log cannot slip in.
            self.chain = peek_header(path, data).chain
        self.segments.append(Segment(path))
        self.offset = 0
        has_hard_state = False
        for record in read_records(path, data, self.chain, last=last):
            try:
                self._apply_record(record)
            except (codec.DecodeError, ValueError) as reason:
                raise WalCorrupt(path, self.offset, str(reason)) from reason
            self.offset = record.end
            self.chain = record.chain
            has_hard_state |= record.kind is RecordKind.HARD_STATE
        if not has_hard_state:  # up to the first one, the file was synced before it got its name
            raise WalCorrupt(path, self.offset, "segment has no header")
        self.tail = data[self.offset :]

    def _apply_record(self, record: Record) -> None:
        is_first = self.offset == 0
        is_metadata = record.kind is RecordKind.METADATA
        if is_first != is_metadata:
            raise ValueError("metadata belongs at the header of a segment, and only there")
        if is_metadata:
            self._apply_metadata(record)
            return
        assert self._recovered is not None
        if record.kind is RecordKind.ENTRY:
            entry = codec.decode_entry(record.payload)
            self._recovered.take_entry(entry)
            segment = self.segments[-1]
            segment.last_index = max(segment.last_index, entry.index)
        elif record.kind is RecordKind.HARD_STATE:
            self._recovered.hard_state = codec.decode_hard_state(record.payload)
        else:
            self._recovered.take_snapshot(codec.decode_snapshot(record.payload))

    def _apply_metadata(self, record: Record) -> None:
        metadata, _ = codec.decode_metadata(record.payload)
        if self._recovered is None:
            self._recovered = Recovered(metadata)
        elif self._recovered.metadata != metadata:
            raise ValueError("segment belongs to another member")

    def finish(self) -> Recovered:
        """The content of all segments. Raises WalCorrupt if its parts contradict each other."""
        assert self._recovered is not None
        try:
            self._recovered.check()
        except ValueError as reason:
            raise WalCorrupt(self.segments[-1].path, self.offset, str(reason)) from reason
        return self._recovered
