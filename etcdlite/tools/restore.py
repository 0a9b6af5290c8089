"""Creation of a new cluster's data directory from a snapshot file.

Every member of the new cluster is restored from the same file, with the same flags except its name.
"""

from __future__ import annotations

import contextlib
import enum
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.membership import Membership, cluster_id, member_id
from etcdlite.consensus.transport import address
from etcdlite.mvcc.backend import Backend, Batch, Meta, has_rows
from etcdlite.snapshot import buckets, datadir, etcdmember, file, founding, waldir
from etcdlite.snapshot.adoption import ETCD_DATABASE
from etcdlite.snapshot.datadir import DATABASE
from etcdlite.v2 import etcdfiles
from etcdlite.wal.codec import Metadata

_MAX_BUMP = 1 << 62  # revisions are signed numbers of 64 bits


class Layout(enum.Enum):
    """The formats and ids of a restored directory. All members of a cluster need the same ids."""

    ETCDLITE = enum.auto()
    ETCD = enum.auto()  # the real etcd starts on it, and etcdlite converts it


@dataclass(frozen=True, slots=True, kw_only=True)
class Restore:
    """Options with the names of etcd's `snapshot restore`.

    `snapshot` can also be a folder that `etcdctl backup` has made. It has only v2 keys.

    `bump_revision` is added to the revision. So clients that have seen later revisions than the snapshot's
    never see one of them twice. With `mark_compacted`, everything up to the new revision counts as compacted.
    So the clients' watches end, and they list again.
    """

    snapshot: Path
    data_dir: Path
    wal_dir: Path | None = None
    name: str
    initial_cluster: Mapping[str, Sequence[str]]
    initial_cluster_token: str
    bump_revision: int = 0
    mark_compacted: bool = False
    skip_hash_check: bool = False  # for a copy of etcd's `member/snap/db`, which has no digest
    layout: Layout = Layout.ETCDLITE


@dataclass(frozen=True, slots=True)
class Restored:
    """Ids and revisions with which the new member starts."""

    cluster_id: int
    member_id: int
    revision: int
    compacted: int


def restore(wanted: Restore) -> Restored:
    """Write the data directory.

    Raises ConfigurationError, OSError, and DatabaseDamaged if the file is no snapshot.
    Then nothing is left behind.
    """
    _check_options(wanted)
    write = _write_for_etcd if wanted.layout is Layout.ETCD else _write_for_etcdlite
    with datadir.locked(wanted.data_dir, wanted.wal_dir):
        _check_empty(wanted.data_dir, wanted.wal_dir)
        with founding.building(wanted.data_dir) as folder:
            owner, meta = write(wanted, folder)
        founding.finish(wanted.data_dir)
        if wanted.wal_dir is not None:
            waldir.move_log(wanted.data_dir, wanted.wal_dir)
    return Restored(owner.cluster_id, owner.member_id, meta.revision, meta.compacted)


def _write_for_etcdlite(wanted: Restore, folder: Path) -> tuple[Metadata, Meta]:
    cluster = wanted.initial_cluster
    token = wanted.initial_cluster_token
    owner = Metadata(cluster_id(cluster, token), member_id(cluster[wanted.name], token))
    with _loaded(wanted, folder / "db") as backend:
        meta = _new_revisions(wanted, backend.meta())
        founding.found(backend, meta, owner, Membership.initial(cluster, token))
    return owner, meta


def _write_for_etcd(wanted: Restore, folder: Path) -> tuple[Metadata, Meta]:
    """Write the data directory in the format of the real etcd.

    The data passes through a database of ours. That checks every row, and reads old snapshots too.
    """
    owner, members = etcdmember.identify(wanted.name, wanted.initial_cluster, wanted.initial_cluster_token)
    with tempfile.TemporaryDirectory(dir=folder) as scratch, _loaded(wanted, Path(scratch) / "db") as backend:
        meta = _new_revisions(wanted, backend.meta())
        etcdmember.write(folder, backend, meta, owner, members)
    return owner, meta


def _new_revisions(wanted: Restore, old: Meta) -> Meta:
    revision = old.revision + wanted.bump_revision
    return replace(old, revision=revision, compacted=revision if wanted.mark_compacted else old.compacted)


def _check_options(wanted: Restore) -> None:
    if not wanted.initial_cluster.get(wanted.name):
        raise ConfigurationError(
            f"couldn't find local name {wanted.name!r} in the initial cluster configuration"
        )
    urls = [url for member_urls in wanted.initial_cluster.values() for url in member_urls]
    for url in urls:
        address(url)  # a cluster whose members cannot meet cannot correct their URLs either
    if len(set(urls)) < len(urls):
        raise ConfigurationError("--initial-cluster has a duplicate url")
    if not 0 <= wanted.bump_revision < _MAX_BUMP or (wanted.bump_revision and not wanted.mark_compacted):
        raise ConfigurationError("--bump-revision is a number of revisions and needs --mark-compacted")
    if not wanted.snapshot.exists():
        raise ConfigurationError(f"{wanted.snapshot}: no such snapshot")
    if wanted.snapshot.is_dir() and wanted.layout is Layout.ETCDLITE:
        _check_v2_backup(wanted.snapshot)
    elif not wanted.snapshot.is_file():
        raise ConfigurationError(f"{wanted.snapshot}: a snapshot must be a regular file")


def _check_v2_backup(folder: Path) -> None:
    """Refuse a folder without v2 keys that has other data, or none: it would give an empty store."""
    if not any(folder.glob("member/wal/*-*.wal")):
        raise ConfigurationError(
            f"{folder} is a folder, and not one of `etcdctl backup`: name a snapshot file"
        )
    if _has_v3_data(folder) and not etcdfiles.read(folder).root.children:
        raise ConfigurationError(
            f"{folder} has only v3 keys, and a folder gives only its v2 keys: name a snapshot file,"
            f" or etcd's {ETCD_DATABASE} with --skip-hash-check"
        )


def _has_v3_data(folder: Path) -> bool:
    if not (folder / ETCD_DATABASE).exists():
        return has_rows(folder / DATABASE)
    with file.opened(folder / ETCD_DATABASE, check_hash=False) as database:
        return any(database.rows(buckets.KEYS))


def _check_empty(data_dir: Path, wal_dir: Path | None) -> None:
    harmless = {founding.UNFINISHED, "lost+found"}
    if wal_dir is not None:
        waldir.check_unused(wal_dir)
        if wal_dir.resolve().parent == data_dir.resolve():
            harmless.add(wal_dir.name)
    if {path.name for path in data_dir.iterdir()} - harmless:
        raise ConfigurationError(f'data-dir "{data_dir}" not empty or could not be read')


@contextlib.contextmanager
def _loaded(wanted: Restore, database: Path) -> Iterator[Backend]:
    if wanted.snapshot.is_dir():
        with contextlib.closing(Backend(database, map_bytes=1 << 30)) as backend:
            rows = etcdfiles.read(wanted.snapshot).rows()
            backend.commit(Batch(rows={("v2", row): value for row, value in rows}), Meta())
            yield backend
    else:
        with file.loaded(wanted.snapshot, database, check_hash=not wanted.skip_hash_check) as backend:
            yield backend
