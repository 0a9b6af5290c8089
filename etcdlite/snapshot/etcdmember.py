"""Writes a restored member in the formats of the real etcd, as `etcdutl snapshot restore` does.

The ids are etcd's too, so each member of a cluster may be restored with another of its tools.
`adoption` is the way back. etcd keeps its members in three places, and each version reads others:
the database, the entries of the log, and the v2 keys in Raft's snapshot.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from google.protobuf.message import Message

from etcdlite.bbolt import writer
from etcdlite.consensus.membership import Member, Membership, member_id_in_etcd
from etcdlite.mvcc.backend import Backend, Content, Meta
from etcdlite.pb import etcdfiles_pb2 as pb
from etcdlite.snapshot import buckets
from etcdlite.v2 import etcdfiles
from etcdlite.v2.etcdfiles import CONF_CHANGE, RecordType
from etcdlite.wal.codec import Metadata
from etcdlite.wal.disk import PosixDisk

_TERM: Final = 1


def identify(name: str, cluster: Mapping[str, Sequence[str]], token: str) -> tuple[Metadata, Membership]:
    """The ids that etcd gives to the member `name` and to all members."""
    members: dict[int, Member] = {}
    for member_name, urls in cluster.items():
        member = Member(member_id_in_etcd(urls, token), member_name, tuple(sorted(urls)))
        members[member.id] = member
    all_ids = b"".join(member_id.to_bytes(8, "big") for member_id in sorted(members))
    cluster_id = int.from_bytes(hashlib.sha1(all_ids, usedforsecurity=False).digest()[:8], "big")
    owner = Metadata(cluster_id, member_id_in_etcd(cluster[name], token))
    return owner, Membership(dict(sorted(members.items())))


def write(folder: Path, backend: Backend, meta: Meta, owner: Metadata, membership: Membership) -> None:
    """Write `snap` and `wal` into a folder, with the data of `backend` and the revisions of `meta`."""
    members = list(membership.members.values())
    index = len(members)
    voters = pb.ConfState(nodes=list(membership.members))
    position = replace(meta, applied_index=index, applied_term=_TERM)
    member_rows = sorted((b"%x" % member.id, _described(member)) for member in members)

    def database(content: Content) -> Generator[bytes]:
        restored = replace(content, meta=position)
        yield from writer.write(lambda: {**buckets.to_etcd(restored), buckets.MEMBERS: member_rows})

    disk = PosixDisk(folder)
    _, pages = backend.stream(database)
    with contextlib.closing(pages):
        _write_file(disk, "snap", "db", pages)
    snapshot = etcdfiles.snapshot_file(_v2_root(members), index, index, voters)
    _write_file(disk, "snap", f"{_TERM:016x}-{index:016x}.snap", [snapshot])
    encoder = etcdfiles.RecordEncoder()
    records = (encoder.encode(kind, message) for kind, message in _log(owner, members, voters))
    _write_file(disk, "wal", f"{0:016x}-{0:016x}.wal", records)


def _write_file(disk: PosixDisk, folder: str, name: str, pieces: Iterable[bytes]) -> None:
    disk.make_folder(folder)
    with contextlib.closing(disk.create(f"{folder}/{name}")) as file:
        for piece in pieces:
            file.write(piece)
        file.sync()
    disk.sync_dir(folder)


def _described(member: Member) -> bytes:
    described = {"id": member.id, "peerURLs": member.peer_urls, "name": member.name}
    return json.dumps(described, separators=(",", ":")).encode()


def _log(
    owner: Metadata, members: Sequence[Member], voters: pb.ConfState
) -> Iterator[tuple[RecordType, Message | None]]:
    yield RecordType.CRC, None
    yield RecordType.METADATA, pb.Metadata(node_id=owner.member_id, cluster_id=owner.cluster_id)
    yield RecordType.MARKER, pb.Marker()
    for index, member in enumerate(members, start=1):
        change = pb.ConfChange(node_id=member.id, context=_described(member))
        yield (
            RecordType.ENTRY,
            pb.Entry(type=CONF_CHANGE, term=_TERM, index=index, data=change.SerializeToString()),
        )
    yield RecordType.STATE, pb.HardState(term=_TERM, vote=members[0].id, commit=len(members))
    yield RecordType.MARKER, pb.Marker(index=len(members), term=_TERM, conf_state=voters)


def _v2_root(members: Sequence[Member]) -> dict[str, Any]:
    listed = {
        f"{member.id:x}": {"raftAttributes": json.dumps({"peerURLs": member.peer_urls})} for member in members
    }
    return _v2_node("", {"0": {"members": listed}, "1": {}})


def _v2_node(path: str, content: str | Mapping[str, Any]) -> dict[str, Any]:
    if isinstance(content, str):
        return {"Path": path, "Value": content}
    children = {name: _v2_node(f"{path}/{name}", child) for name, child in content.items()}
    return {"Path": path or "/", "Children": children}
