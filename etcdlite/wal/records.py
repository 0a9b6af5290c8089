"""Format of the log's records: length, kind, two checksums, payload.

    length u32 | kind u8 | header u32 | body u32 | payload          (little endian)

`header` is the CRC32C of the five bytes before it. So a damaged length counts as damage, not as a record
that runs past the end of the file. `body` is the CRC32C of kind and payload, continued from the `body` of the
record before. A record that is missing, doubled or out of place breaks this chain.

A bad record has one of two causes, and they need opposite treatment:

* A crash has *torn* the last write. The file ends too early, or a sector that never reached the disk reads as
  zeros. Nobody was told of this write, so the log simply ends before the record.
* The disk has changed the data. The record may have been acknowledged, so to drop it would break a promise.

A failing disk can return zeros too. But only the last batch can be torn, since each batch is written after
the sync of the one before. So zeros before a later batch are damage.

Upstream: `decodeRecord` and `isTornEntry` in server/storage/wal/decoder.go.
"""

from __future__ import annotations

import enum
import re
import struct
from collections.abc import Iterator
from typing import NamedTuple

from google_crc32c import extend as _extend
from google_crc32c import value as _value

from etcdlite.wal import codec

_HEADER = struct.Struct("<IB")
_SUMS = struct.Struct("<II")
HEADER_BYTES = _HEADER.size + _SUMS.size
SECTOR = 512


class RecordKind(enum.IntEnum):
    """Type of a record's payload."""

    METADATA = 1
    ENTRY = 2
    HARD_STATE = 3
    SNAPSHOT = 4


_KIND_BYTES = {kind: bytes([kind]) for kind in RecordKind}
# What may be the header of a hard state or a snapshot marker: a length below 64 KiB, and their kind.
_EDGE_OF_BATCH = re.compile(rb"(?=..\x00\x00[\x03\x04])", re.DOTALL)


class WalCorrupt(Exception):
    """A file holds data that was never written. The member must not start: replace it."""

    def __init__(self, path: str, offset: int, reason: str) -> None:
        super().__init__(f"{path}: damaged at offset {offset}: {reason}")
        self.path, self.offset, self.reason = path, offset, reason


class Record(NamedTuple):
    """A verified record. `end` is the offset after it."""

    kind: RecordKind
    payload: bytes
    chain: int
    end: int


class _BadRecord(Exception):
    def __init__(self, reason: str, *, looks_torn: bool, end: int = 0) -> None:
        super().__init__(reason)
        self.end = end  # known only if the header is sound
        self.looks_torn = looks_torn


def put_record(buffer: bytearray, kind: RecordKind, payload: bytes, chain: int) -> int:
    """Append one record. Returns the chain after it."""
    header = _HEADER.pack(len(payload), kind)
    chain = _extend(_extend(chain, _KIND_BYTES[kind]), payload)
    buffer += header
    buffer += _SUMS.pack(_value(header), chain)
    buffer += payload
    return chain


def read_records(path: str, data: bytes, chain: int, *, last: bool) -> Iterator[Record]:
    """The records of one segment.

    If a crash cut the last write of the last segment short, this ends at the last whole record. Any other
    damage raises WalCorrupt.
    """
    offset = 0
    while offset < len(data):
        try:
            record = _read_record(data, offset, chain)
        except _BadRecord as bad:
            if not last or not bad.looks_torn:
                raise WalCorrupt(path, offset, str(bad)) from None
            if _later_batch_follows(data, offset, search_from=max(bad.end, offset + 1)):
                raise WalCorrupt(path, offset, f"{bad}, and later writes follow") from None
            return
        yield record
        offset, chain = record.end, record.chain


def _read_record(data: bytes, offset: int, chain: int) -> Record:
    """Verify the record at `offset`: first its header, since only then can the length be trusted."""
    payload_start = offset + HEADER_BYTES
    if payload_start > len(data):
        raise _BadRecord("header runs past the end", looks_torn=True)
    if not _has_sound_header(data, offset):
        raise _BadRecord("bad header checksum", looks_torn=_has_zero_sector(data, offset, payload_start))

    length, kind = _HEADER.unpack_from(data, offset)
    _, body_sum = _SUMS.unpack_from(data, offset + _HEADER.size)
    end = payload_start + length
    if end > len(data):
        raise _BadRecord("record runs past the end", looks_torn=True, end=end)
    payload = data[payload_start:end]
    chain = _extend(_extend(chain, bytes([kind])), payload)
    if chain != body_sum:
        raise _BadRecord("bad checksum", looks_torn=_has_zero_sector(data, payload_start, end), end=end)
    try:
        return Record(RecordKind(kind), payload, chain, end)
    except ValueError:
        raise _BadRecord(f"unknown record kind {kind}", looks_torn=False) from None


def _later_batch_follows(data: bytes, bad_offset: int, *, search_from: int) -> bool:
    """True if a batch begins after the bad record. Sound records alone may be the rest of a torn batch.

    The chain is broken here, so records are recognized by the checksums of their headers.
    """
    for candidate in _EDGE_OF_BATCH.finditer(data, search_from):
        offset = candidate.start()
        payload_start = offset + HEADER_BYTES
        if payload_start > len(data) or not _has_sound_header(data, offset):
            continue
        length, kind = _HEADER.unpack_from(data, offset)
        end = payload_start + length
        if kind == RecordKind.SNAPSHOT:
            return True  # a marker is the first record of its batch
        if data[end:].strip(b"\0"):
            return True  # a hard state is the last one
        return codec.decode_synced_bytes(data[payload_start:end]) > bad_offset
    return False


def _has_sound_header(data: bytes, offset: int) -> bool:
    header_sum, _ = _SUMS.unpack_from(data, offset + _HEADER.size)
    return bool(_value(data[offset : offset + _HEADER.size]) == header_sum)


def _has_zero_sector(data: bytes, start: int, end: int) -> bool:
    """True if all bytes that [start, end) has in some sector are zero.

    A disk writes each sector whole or not at all, but it writes the sectors in any order.
    """
    while start < end:
        next_sector = (start // SECTOR + 1) * SECTOR
        stop = min(end, next_sector)
        if data.count(0, start, stop) == stop - start:
            return True
        start = stop
    return False
