"""The v2 keys in the file formats of the real etcd. `etcdctl backup` reads and writes these files.

    member/snap/v2-INDEX.snap        all keys when the file was written
    member/wal/NUMBER-INDEX.wal      every request since then

A member writes them anew at each start and never reads them, because its own files have everything. They are
written before a request is acknowledged, but not synced. `read` is for a backup that becomes a new cluster.
"""

from __future__ import annotations

import enum
import json
import logging
import os
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from google.protobuf.message import DecodeError, Message
from google_crc32c import extend

from apimachinery import strictpath
from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.pb import etcdfiles_pb2 as files
from etcdlite.pb.internal_pb2 import V2Request
from etcdlite.v2.errors import V2Error
from etcdlite.v2.events import encode
from etcdlite.v2.tree import Node, Tree, clean, rfc3339

log = logging.getLogger(__name__)

_APPEND: Final = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC
_SEGMENT_BYTES: Final = 8 << 20
CONF_CHANGE: Final = 1  # the type of an entry
_TERM: Final = 1
_NEVER: Final = "0001-01-01T00:00:00Z"
_KEYS: Final = "/1"  # where etcd keeps the clients' keys; its own are below /0
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


class RecordType(enum.IntEnum):
    """The types of records in etcd's log."""

    METADATA = 1
    ENTRY = 2
    STATE = 3
    CRC = 4
    MARKER = 5


def _as_dict(node: Node) -> dict[str, Any]:
    """A node as etcd's snapshot has it."""
    children = (
        None if node.children is None else {name: _as_dict(each) for name, each in node.children.items()}
    )
    return {
        "Path": _KEYS + node.path.rstrip("/"),
        "CreatedIndex": node.created,
        "ModifiedIndex": node.modified,
        "ExpireTime": rfc3339(node.expiration) if node.expiration else _NEVER,
        "Value": node.value,
        "Children": children,
    }


def _snapshot(tree: Tree, index: int) -> bytes:
    """The file of a snapshot after entry `index` of the log. It names no members: a backup has none."""
    empty = _as_dict(Node("/", 0, 0, children={}))
    top = {"0": {**empty, "Path": "/0"}, "1": _as_dict(tree.root)}
    root = {**empty, "Path": "/", "Children": top}
    return snapshot_file(root, tree.index, index, files.ConfState())


def snapshot_file(root: Mapping[str, Any], v2_index: int, log_index: int, voters: files.ConfState) -> bytes:
    """The content of a `.snap` file with these v2 keys."""
    snapshot = files.Snapshot(
        data=encode({"Root": root, "CurrentIndex": v2_index, "CurrentVersion": 2}),
        metadata=files.SnapshotMetadata(conf_state=voters, index=log_index, term=_TERM),
    ).SerializeToString()
    return files.SnapshotFile(crc=extend(0, snapshot), snapshot=snapshot).SerializeToString()


class EtcdFiles:
    """Writes the files below `folder`, which is `member` in the data directory."""

    def __init__(self, folder: Path, tree: Tree) -> None:
        self._folder, self._tree = folder, tree
        self._index = tree.index  # of the log; it grows with each segment too
        self._record = RecordEncoder().encode
        self._segment = self._size = self._limit = 0
        self._path: Path | None = None  # of the segment that grows; None after a failure
        self._old: list[Path] = []
        for file in (*strictpath.glob(folder, "wal/*-*.wal"), *strictpath.glob(folder, "snap/v2-*")):
            file.unlink()
        self._begin()

    def append(self, request: V2Request | None) -> None:
        """Write a request that the tree has carried out. None: the whole tree was replaced."""
        if request is None or self._path is None or self._size > self._limit:
            self._begin()  # with a snapshot, which has the request already
            return
        self._index += 1
        requested = files.Request(v2=request)
        requested.v2.path = _KEYS + clean(request.path)
        entry = files.Entry(term=_TERM, index=self._index, data=requested.SerializeToString())
        self._write(self._path, self._record(RecordType.ENTRY, entry) + self._state())

    def _begin(self) -> None:
        """Write a snapshot, and begin a new segment of the log.

        The last ones stay until the next time, because a backup may be reading them.
        """
        self._index += 1
        content = _snapshot(self._tree, self._index)
        name = f"{self._index:016x}"
        segment = self._folder / f"wal/{self._segment:016x}-{name}.wal"
        header = self._record(RecordType.CRC, None) + self._record(
            RecordType.METADATA, files.Metadata(node_id=1, cluster_id=1)
        )
        header += self._record(RecordType.MARKER, files.Marker(index=self._index, term=_TERM)) + self._state()
        part, file = self._folder / "snap/v2-part", self._folder / f"snap/v2-{name}.snap"
        self._path, self._size, self._limit = segment, 0, _SEGMENT_BYTES + len(content)
        self._segment += 1
        self._write(segment, header)
        self._write(part, content)
        if self._path is not None:
            part.replace(file)
            for each in self._old:
                each.unlink(missing_ok=True)
            self._old = [segment, file]

    def _write(self, path: Path, data: bytes) -> None:
        """Append to a file. After a failure, the next request begins a new segment."""
        try:
            with os.fdopen(os.open(path, _APPEND, 0o600), "ab") as file:
                file.write(data)
        except OSError as error:
            log.warning("no files for etcdctl backup", extra={"reason": str(error)})
            self._path = None
        self._size += len(data)

    def _state(self) -> bytes:
        return self._record(RecordType.STATE, files.HardState(term=_TERM, commit=self._index))


class RecordEncoder:
    """Encodes the records of one log. The checksum of each covers all before it."""

    def __init__(self) -> None:
        self._crc = 0

    def encode(self, kind: RecordType, message: Message | None) -> bytes:
        """A record of the log: its length, with the padding in the highest byte, and the message."""
        data = b"" if message is None else message.SerializeToString()
        self._crc = extend(self._crc, data)
        record = files.Record(type=kind, crc=self._crc, data=data).SerializeToString()
        padding = -len(record) % 8
        length = len(record) | ((0x80 | padding) << 56 if padding else 0)
        return length.to_bytes(8, "little") + record + bytes(padding)


def read(folder: Path) -> Tree:
    """The v2 keys of a backup, or of a stopped etcd's data directory. Raises DatabaseDamaged, OSError."""
    tree, index = Tree(lambda row, value: None), 0
    try:
        for path in sorted(strictpath.glob(folder, "member/snap/*.snap"), reverse=True)[:1]:
            index = _read_snapshot(tree, path)
        for entry in _entries(folder):
            if entry.index > index and entry.type == 0:
                _repeat(tree, entry.data)
    except (DecodeError, ValueError, KeyError, TypeError, AttributeError) as error:
        raise DatabaseDamaged(f"{folder}: not a backup of etcd's v2 keys: {error}") from error
    return tree


def _read_snapshot(tree: Tree, path: Path) -> int:
    """Load a snapshot. Returns its index in the log."""
    file = files.SnapshotFile.FromString(path.read_bytes())
    if extend(0, file.snapshot) != file.crc:
        raise DatabaseDamaged(f"{path}: checksum mismatch")
    snapshot = files.Snapshot.FromString(file.snapshot)
    state = json.loads(snapshot.data)
    tree.load(state["CurrentIndex"], _nodes(state["Root"]["Children"]["1"]))
    return snapshot.metadata.index


def _nodes(shown: Mapping[str, Any]) -> Iterator[Node]:
    """The nodes below a directory of etcd's snapshot, each directory before its children."""
    for each in (shown["Children"] or {}).values():
        time = datetime.fromisoformat(each["ExpireTime"])
        expiration = 0 if time < _EPOCH else (time - _EPOCH) // timedelta(microseconds=1) * 1000
        path = each["Path"].removeprefix(_KEYS)
        node = Node(path, each["CreatedIndex"], each["ModifiedIndex"], expiration, each["Value"])
        node.children = None if each["Children"] is None else {}
        yield node
        yield from _nodes(each)


def _entries(folder: Path) -> Iterator[files.Entry]:
    """The committed entries of the log."""
    entries: dict[int, files.Entry] = {}
    commit = 0
    for path in sorted(strictpath.glob(folder, "member/wal/*-*.wal")):
        for record in read_records(path):
            if record.type == RecordType.ENTRY:
                entry = files.Entry.FromString(record.data)
                entries[entry.index] = entry
            elif record.type == RecordType.STATE:
                commit = files.HardState.FromString(record.data).commit
    return (entries[index] for index in sorted(entries) if index <= commit)


def read_records(path: Path) -> Iterator[files.Record]:
    """The records of a segment, which may end with 64 MB of zeros. Raises DatabaseDamaged, DecodeError."""
    end = path.stat().st_size
    crc = 0
    with path.open("rb") as file:
        while length := int.from_bytes(file.read(8), "little"):
            offset = file.tell() - 8
            size = length & (1 << 56) - 1
            padding = length >> 56 & 7
            if file.tell() + size > end:
                return  # the last record was not written completely
            record = files.Record.FromString(file.read(size))
            crc = record.crc if record.type == RecordType.CRC else extend(crc, record.data)
            if crc != record.crc:
                raise DatabaseDamaged(f"{path}: checksum mismatch at offset {offset}")
            yield record
            file.seek(padding, os.SEEK_CUR)


def _repeat(tree: Tree, data: bytes) -> None:
    """Carry out an entry of etcd's log, if it is a request for a v2 key."""
    try:
        request = files.Request.FromString(data).v2
    except DecodeError:
        request = V2Request.FromString(data)
    if request.method == "SYNC" or request.path == _KEYS or request.path.startswith(_KEYS + "/"):
        request.path = request.path.removeprefix(_KEYS)
        try:
            tree.apply(request)
        except V2Error:
            log.debug("refused again", extra={"path": request.path})
