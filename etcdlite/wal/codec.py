"""Encoding of the log's records: entries, hard state, snapshot metadata, segment headers.

Decoding raises DecodeError (of protobuf) or ValueError on bytes that no encoder made.
"""

from __future__ import annotations

from dataclasses import dataclass

from google.protobuf.message import DecodeError

from etcdlite.pb import raft_pb2 as pb
from etcdlite.raft.types import Entry, EntryKind, HardState, Index, NodeId, SnapshotMeta, Term

__all__ = ["DecodeError", "Metadata"]

FORMAT = 1
_NORMAL = EntryKind.NORMAL


@dataclass(frozen=True, slots=True)
class Metadata:
    """Ids of the member that owns the log."""

    cluster_id: int
    member_id: int


def encode_entry(entry: Entry) -> bytes:
    """The entry's bytes for disk and wire. They are made once and kept on the entry."""
    encoded = entry.encoded
    if encoded is None:
        raw = pb.Entry()  # setting fields is faster than passing them
        raw.term, raw.index, raw.kind, raw.data = entry.term, entry.index, entry.kind, entry.data
        encoded = entry.encoded = raw.SerializeToString()
    return encoded


def decode_entry(encoded: bytes) -> Entry:
    """Decode an entry. It keeps `encoded`."""
    raw = pb.Entry.FromString(encoded)
    kind = EntryKind(raw.kind) if raw.kind else _NORMAL
    return Entry(Term(raw.term), Index(raw.index), kind, raw.data, encoded)


def encode_hard_state(state: HardState, synced_bytes: int = 0) -> bytes:
    """`synced_bytes` is the offset at which its batch begins."""
    raw = pb.HardState()
    raw.term, raw.vote, raw.commit = state
    raw.synced_bytes = synced_bytes
    return raw.SerializeToString()


def decode_hard_state(encoded: bytes) -> HardState:
    raw = pb.HardState.FromString(encoded)
    return HardState(Term(raw.term), NodeId(raw.vote), Index(raw.commit))


def decode_synced_bytes(encoded_hard_state: bytes) -> int:
    """0 if the record does not tell."""
    try:
        return pb.HardState.FromString(encoded_hard_state).synced_bytes
    except DecodeError:
        return 0


def encode_snapshot(meta: SnapshotMeta) -> bytes:
    """Encode index, term and membership. `conf` is not stored: it follows from the membership."""
    return pb.Snapshot(index=meta.index, term=meta.term, membership=meta.context).SerializeToString()


def decode_snapshot(encoded: bytes) -> SnapshotMeta:
    """Decode metadata without `conf`. The caller derives it from the membership in `context`."""
    raw = pb.Snapshot.FromString(encoded)
    return SnapshotMeta(Index(raw.index), Term(raw.term), context=raw.membership)


def encode_metadata(metadata: Metadata, chain: int) -> bytes:
    """Encode the header of a segment. `chain` is the checksum at the end of the segment before."""
    return pb.Metadata(
        version=FORMAT, cluster_id=metadata.cluster_id, member_id=metadata.member_id, chain=chain
    ).SerializeToString()


def decode_metadata(encoded: bytes) -> tuple[Metadata, int]:
    """Metadata and chain. Raises ValueError for a format this code does not know."""
    raw = pb.Metadata.FromString(encoded)
    if raw.version != FORMAT:
        raise ValueError(f"format version {raw.version} is not supported (this is {FORMAT})")
    return Metadata(raw.cluster_id, raw.member_id), raw.chain
