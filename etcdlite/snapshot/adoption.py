"""Converts a data directory that `etcdutl snapshot restore` or `etcdctl snapshot restore` has written.

    member/snap/db       the snapshot without its digest
    member/wal/*.wal     the ids, one entry for each first member, and a marker after those, written last

Every member of the new cluster has the same data then, so each can convert its own. That is no longer true
once etcd has run there: logs differ, and the database lags behind the log. Such a directory is refused.

etcd's files are not ours to delete. They move to `member/adopted`, where the real etcd does not find them:
it would serve their old data as if it were current. A crash before that move leaves them as they were.
After it, only the last rename is missing, and the next start makes it.
"""

from __future__ import annotations

import json
import logging
from pathlib import Path
from typing import Final

from google.protobuf.message import DecodeError

from apimachinery import strictpath
from apimachinery.atomicfile import sync_folder
from componentbase import filelock
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.membership import Member, Membership
from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.pb import etcdfiles_pb2 as pb
from etcdlite.snapshot import file, founding
from etcdlite.snapshot.founding import ADOPTED, MEMBER
from etcdlite.v2.etcdfiles import CONF_CHANGE, RecordType, read_records
from etcdlite.wal.codec import Metadata

log = logging.getLogger(__name__)

ETCD_DATABASE: Final = "member/snap/db"
ETCD_SEGMENTS: Final = "*-*.wal"


def adopt(data_dir: Path, wal_dir: Path) -> None:
    """Convert the directory, or leave it as it is. Raises ConfigurationError, DatabaseDamaged, OSError.

    etcd's log is in `wal_dir` only if its restore was given that flag too.
    """
    if not any(strictpath.glob(wal_dir, ETCD_SEGMENTS)):
        wal_dir = data_dir / MEMBER / "wal"
    source = data_dir / ETCD_DATABASE
    with filelock.locked(source):  # the real etcd holds this lock while it runs
        try:
            owner, members = _read_log(data_dir, wal_dir)
        except (DecodeError, ValueError, KeyError, TypeError) as error:
            raise DatabaseDamaged(f"{data_dir}: the log of etcd is damaged: {error}") from error
        with (
            founding.building(data_dir) as folder,
            file.loaded(source, folder / "db", check_hash=False) as backend,
        ):
            meta = backend.meta()
            founding.found(backend, meta, owner, members)
        (data_dir / MEMBER).rename(folder / ADOPTED)
        sync_folder(folder)
        founding.finish(data_dir)
    details = {"revision": meta.revision, "members": len(members.members), "data-dir": str(data_dir)}
    log.info("converted a restored data directory", extra=details)


def half_restored(data_dir: Path) -> ConfigurationError:
    return ConfigurationError(
        f"{data_dir} is half restored: restore the snapshot again, into an empty directory"
    )


def _used_by_etcd(data_dir: Path) -> ConfigurationError:
    return ConfigurationError(
        f"{data_dir} belongs to the real etcd, which has run there: start that etcd, run"
        " `etcdctl snapshot save`, and restore the snapshot. If it no longer starts, use"
        f" `hardway etcd snapshot restore {data_dir / ETCD_DATABASE} --skip-hash-check --data-dir NEW`;"
        " that can lose the last acknowledged writes, which only etcd's log has"
    )


def _read_log(data_dir: Path, wal_dir: Path) -> tuple[Metadata, Membership]:
    """The ids and members that the restore has chosen."""
    ids = pb.Metadata()
    marker = pb.Marker()
    members: dict[int, Member] = {}
    for segment in sorted(strictpath.glob(wal_dir, ETCD_SEGMENTS)):
        for record in read_records(segment):
            if record.type == RecordType.METADATA:
                ids.ParseFromString(record.data)
            elif record.type == RecordType.MARKER:
                marker.ParseFromString(record.data)
            elif record.type == RecordType.ENTRY:
                entry = pb.Entry.FromString(record.data)
                if entry.type != CONF_CHANGE or entry.term != 1:
                    raise _used_by_etcd(data_dir)
                member = _added_member(entry)
                members[member.id] = member
    if marker.index > len(members):
        raise _used_by_etcd(data_dir)
    if marker.index < len(members) or ids.node_id not in members:
        raise half_restored(data_dir)
    return Metadata(ids.cluster_id, ids.node_id), Membership(dict(sorted(members.items())))


def _added_member(entry: pb.Entry) -> Member:
    change = pb.ConfChange.FromString(entry.data)
    described = json.loads(change.context)
    return Member(change.node_id, described["name"], tuple(sorted(described["peerURLs"])))
