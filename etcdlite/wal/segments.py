"""The files of the write-ahead log: their names, their order, and the header with which each begins.

A segment's name is its sequence number in 16 hexadecimal digits, so the names sort from old to new.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from apimachinery import strictpath
from etcdlite.wal import codec
from etcdlite.wal.disk import Disk
from etcdlite.wal.records import HEADER_BYTES, Record, WalCorrupt, read_records

SUFFIX = ".wal"


@dataclass(slots=True)
class Segment:
    """One segment file. `last_index` is the greatest index of any entry in it."""

    path: str
    last_index: int = 0


def is_segment(name: str) -> bool:
    """True for the name of a segment. Logs in etcd's format have a `-` in theirs (see v2/etcdfiles.py)."""
    return name.endswith(SUFFIX) and "-" not in name


def path_of(folder: str, sequence: int) -> str:
    return f"{folder}/{sequence:016x}{SUFFIX}"


def sequence_of(path: str) -> int:
    with contextlib.suppress(ValueError):
        return int(path.rsplit("/", 1)[-1].removesuffix(SUFFIX), 16)
    raise WalCorrupt(path, 0, "not a segment's name")


def list_paths(disk: Disk, folder: str) -> list[str]:
    """The segments in a folder, oldest first."""
    return [f"{folder}/{name}" for name in disk.list(folder) if is_segment(name)]


def check_sequence(paths: Sequence[str]) -> None:
    """Raises WalCorrupt for a gap between the segments. The first number is free: older ones are purged."""
    numbers = [sequence_of(path) for path in paths]
    expected = numbers[0]
    for path, number in zip(paths, numbers, strict=True):
        if number != expected:
            raise WalCorrupt(path, 0, f"segment {expected} is missing")
        expected += 1


class Header(NamedTuple):
    """The first record of a segment."""

    metadata: codec.Metadata
    chain: int  # the last checksum of the segment before, which may be purged


def peek_header(path: str, data: bytes) -> Header:
    """Decode the header without verifying it. To verify it takes its own `chain`. Raises WalCorrupt."""
    length = int.from_bytes(data[:4], "little")
    payload = data[HEADER_BYTES : HEADER_BYTES + length]
    try:
        return Header(*codec.decode_metadata(payload))
    except (codec.DecodeError, ValueError) as reason:
        raise WalCorrupt(path, 0, f"unreadable header: {reason}") from reason


@dataclass(frozen=True, slots=True)
class SegmentContent:
    """A segment as `read_only` gives it."""

    name: str
    data: bytes
    records: Iterator[Record]


def read_only(folder: Path) -> Iterator[SegmentContent]:
    """The segments of a log, oldest first. Unlike `Wal.open`, this repairs nothing. Raises WalCorrupt."""
    paths = sorted(path for path in strictpath.glob(folder, "*") if is_segment(path.name))
    for path in paths:
        data = path.read_bytes()
        header = peek_header(str(path), data)
        records = read_records(str(path), data, header.chain, last=path == paths[-1])
        yield SegmentContent(path.name, data, records)
