"""Decides what a data directory holds, before a member writes anything there.

A member without a log founds an empty cluster, and that looks healthy. So "there is no log" must not be
taken for "there is no data". A directory is new only if nothing in it may be someone's keys.
"""

from __future__ import annotations

import contextlib
import enum
import logging
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from apimachinery import strictpath
from componentbase import filelock
from etcdlite.consensus.engine import SNAPSHOT_FOLDER, WAL_FOLDER
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.mvcc import backend
from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.snapshot import adoption, buckets, file, founding, waldir
from etcdlite.snapshot.adoption import ETCD_DATABASE
from etcdlite.snapshot.founding import ADOPTED, MEMBER, RESTORED, UNFINISHED
from etcdlite.wal import codec
from etcdlite.wal.disk import PosixDisk
from etcdlite.wal.records import RecordKind
from etcdlite.wal.segments import read_only

log = logging.getLogger(__name__)

DATABASE: Final = "member/db"
# A first start that ends before it has a log leaves these. The last two are those of --enable-v2.
_OF_A_FIRST_START: Final = (
    DATABASE,
    f"{DATABASE}-lock",
    f"{WAL_FOLDER}/*.wal.tmp",
    f"{SNAPSHOT_FOLDER}/v2-*",
    f"{WAL_FOLDER}/0000000000000000-*.wal",
)
_REPAIR: Final = "restore a snapshot, or remove the member and add it anew with an empty directory"


class Origin(enum.Enum):
    """Where the ids of a member come from."""

    NEW = enum.auto()  # it has none yet
    STARTED = enum.auto()  # from its first start
    RESTORED = enum.auto()  # from the flags of a restore, which need not be the member's


@contextlib.contextmanager
def locked(data_dir: Path, wal_dir: Path | None = None) -> Iterator[None]:
    """Keep other members and restores out of these directories. Raises ConfigurationError, OSError.

    A missing one is created, and removed again if the block fails and leaves it empty.
    """
    for path in (data_dir, data_dir / MEMBER, data_dir / WAL_FOLDER, data_dir / DATABASE, wal_dir):
        if path is not None and strictpath.is_symlink(path) and not strictpath.exists(path):
            raise ConfigurationError(f"{path} is a link to {path.readlink()}, which does not exist")
    if data_dir.exists() and not data_dir.is_dir():
        raise ConfigurationError(f"{data_dir} is not a directory; a snapshot must be restored first")
    if wal_dir is not None and wal_dir.exists() and not wal_dir.is_dir():
        raise ConfigurationError(f"--wal-dir {wal_dir} is not a directory")
    with _locked_folder(data_dir), _locked_folder(wal_dir) if wal_dir else contextlib.nullcontext():
        yield


@contextlib.contextmanager
def _locked_folder(folder: Path) -> Iterator[None]:
    missing = [each for each in (folder, *folder.parents) if not each.exists()]
    PosixDisk(folder).make_folder(".")
    mode = folder.stat().st_mode
    if mode & (stat.S_IWGRP | stat.S_IWOTH):  # to read it shows nothing, since all that we create is private
        log.warning(
            "%s has the permissions %s: other users can replace its data", folder, stat.filemode(mode)
        )
    with filelock.locked(folder):
        try:
            yield
        except Exception:
            with contextlib.suppress(OSError):
                for each in missing:
                    each.rmdir()
            raise


def prepare(data_dir: Path, wal_dir: Path | None = None, *, joins: bool = False) -> Origin:
    """Check directories that are `locked`, and convert them if one of etcd's tools has restored them.

    Raises ConfigurationError, DatabaseDamaged, WalCorrupt, OSError. The directories are unchanged then.
    """
    if strictpath.exists(data_dir / UNFINISHED / ADOPTED) and not strictpath.exists(data_dir / MEMBER):
        founding.finish(data_dir)
    waldir.check_owner(data_dir, wal_dir or data_dir / WAL_FOLDER)
    if wal_dir is None:
        return _find_origin(data_dir, data_dir / WAL_FOLDER, joins=joins)
    if waldir.has_log(data_dir / WAL_FOLDER):
        _refuse_second_log(data_dir, wal_dir)
        origin = _find_origin(data_dir, data_dir / WAL_FOLDER, joins=joins)
    else:
        _refuse_unrelated_files(data_dir, wal_dir)
        origin = _find_origin(data_dir, wal_dir, joins=joins)
    if waldir.has_log(data_dir / WAL_FOLDER):  # a restore has written it
        waldir.move_log(data_dir, wal_dir)
    return origin


def _refuse_second_log(data_dir: Path, wal_dir: Path) -> None:
    """The data directory has its own log. Only that of a restore may move to `wal_dir`."""
    if not waldir.is_copy(data_dir, wal_dir):
        raise waldir.foreign(data_dir, wal_dir)
    if not strictpath.exists(data_dir / MEMBER / RESTORED):
        raise ConfigurationError(
            f"the log of {data_dir} is in {data_dir / WAL_FOLDER}: leave out --wal-dir,"
            f" or move the log's files to {wal_dir}"
        )
    waldir.check_unused(wal_dir, "*.wal", "*.tmp")


def _refuse_unrelated_files(data_dir: Path, wal_dir: Path) -> None:
    """The data directory has no log, so `wal_dir` has that of its database, or nothing."""
    if waldir.has_log(wal_dir):
        if not strictpath.exists(data_dir / DATABASE):
            raise waldir.foreign(data_dir, wal_dir)
    elif strictpath.exists(data_dir / ETCD_DATABASE):
        waldir.check_unused(wal_dir, adoption.ETCD_SEGMENTS, "*.tmp")
    else:
        waldir.check_unused(wal_dir)


def _find_origin(data_dir: Path, log_folder: Path, *, joins: bool) -> Origin:
    if waldir.has_log(log_folder):
        _refuse_second_database(data_dir)
        _refuse_lost_database(data_dir, log_folder)
        return Origin.RESTORED if strictpath.exists(data_dir / MEMBER / RESTORED) else Origin.STARTED
    if backend.has_rows(data_dir / DATABASE):
        raise ConfigurationError(f"{data_dir} has a database, but its log is lost: {_REPAIR}")
    if strictpath.exists(data_dir / ETCD_DATABASE):
        _refuse_old_format(data_dir)
        adoption.adopt(data_dir, log_folder)
        return Origin.RESTORED
    _refuse_remains(data_dir)
    if not joins:  # a member that joins gets all data from its peers, whatever backups lie here
        _refuse_misplaced(data_dir)
    return Origin.NEW


@contextlib.contextmanager
def kept_if_damaged(data_dir: Path) -> Iterator[None]:
    """Give a database its old length back if the block refuses it. Opening extends one that was cut off."""
    database = data_dir / DATABASE
    length = _length(database)
    try:
        yield
    except DatabaseDamaged:
        if _length(database) > length:
            os.truncate(database, length)
        raise


def _entries(folder: Path) -> list[Path]:
    """The content of a folder. Unlike `glob`, this does not take an unreadable one for empty."""
    try:
        return sorted(folder.iterdir())
    except FileNotFoundError:
        return []


def _files_below(folder: Path) -> Iterator[Path]:
    for path in _entries(folder):
        if path.is_dir() and not path.is_symlink():
            if path.name != "lost+found":
                yield from _files_below(path)
        elif not path.is_dir() or _entries(path):
            yield path


def _length(path: Path) -> int:
    return path.stat().st_size if strictpath.exists(path) else 0


def _refuse_second_database(data_dir: Path) -> None:
    """Refuse restored files that were copied over a member's own: it would go on with its old data."""
    other = data_dir / ETCD_DATABASE
    if not _length(other):
        return
    if file.is_old_format(other):  # version 0.2 has started beside it, and what it wrote must still open
        log.warning("a snapshot in the data directory was never restored", extra={"path": str(other)})
        return
    with file.opened(other, check_hash=False) as database:
        # The real etcd leaves a database without keys when it refuses our log.
        if any(database.rows(buckets.KEYS)):
            raise ConfigurationError(
                f"{data_dir} has two databases, ours and etcd's {ETCD_DATABASE}: move that file away,"
                " or restore into an empty directory"
            )


def _refuse_lost_database(data_dir: Path, log_folder: Path) -> None:
    """Without a database, the log must begin with its first entry, or a leader's snapshot must be here."""
    if _length(data_dir / DATABASE) or any(strictpath.glob(data_dir, f"{SNAPSHOT_FOLDER}/*.snap")):
        return
    for segment in read_only(log_folder):
        for record in segment.records:
            if record.kind is RecordKind.SNAPSHOT and codec.decode_snapshot(record.payload).index:
                raise ConfigurationError(f"{data_dir} has a log, but its database is lost: {_REPAIR}")


def _refuse_old_format(data_dir: Path) -> None:
    if file.is_old_format(data_dir / ETCD_DATABASE):
        raise ConfigurationError(
            f"{data_dir} is half restored: etcd's tools cannot read a snapshot of Hardway 0.2 or older,"
            " but `hardway etcd snapshot restore` can"
        )


def _refuse_remains(data_dir: Path) -> None:
    """Refuse every sign that a member or a restore has been here."""
    if strictpath.exists(data_dir / UNFINISHED):
        raise adoption.half_restored(data_dir)
    began_here = strictpath.exists(data_dir / DATABASE)
    if not began_here and any(strictpath.glob(data_dir, f"{WAL_FOLDER}/*-*.wal")):
        raise ConfigurationError(
            f"{data_dir} belongs to the real etcd, and has no {ETCD_DATABASE};"
            " `hardway etcd snapshot restore` can read its v2 keys"
        )
    for path in _files_below(data_dir / MEMBER):
        expected = _OF_A_FIRST_START if began_here else (f"{DATABASE}-lock",)
        if not any(map(path.match, expected)):
            name = str(path.relative_to(data_dir))
            raise ConfigurationError(f"{data_dir} has {name!r}, but no log: {_REPAIR}")
    if not began_here and strictpath.exists(data_dir / SNAPSHOT_FOLDER):  # the first step of etcd's restore
        raise adoption.half_restored(data_dir)


def _refuse_misplaced(data_dir: Path) -> None:
    """Refuse data that is one step from its place. As in etcd, unrelated files may share the directory."""
    if _looks_like_member(data_dir):
        raise ConfigurationError(f"{data_dir} has the files that belong into {MEMBER!r} of a data directory")
    for path in _entries(data_dir):
        if path.name == MEMBER or not os.access(path, os.R_OK):
            continue
        if path.is_dir() and _looks_like_member(path / MEMBER) and not _is_unused_package_data(path):
            raise ConfigurationError(
                f"{data_dir} has no data, but {path.name!r} in it has: use that directory, or move it away"
            )
        if path.is_file() and file.is_snapshot(path):
            raise ConfigurationError(
                f"{data_dir} has no data but the snapshot {path.name!r}: restore it, or move it away"
            )


def _is_unused_package_data(folder: Path) -> bool:
    """Merely installing Debian's etcd-server starts a member in /var/lib/etcd/default."""
    if folder.name != "default":
        return False
    try:
        with file.opened(folder / ETCD_DATABASE, check_hash=False) as database:
            return not any(database.rows(buckets.KEYS))
    except DatabaseDamaged, OSError:
        return False


def _looks_like_member(folder: Path) -> bool:
    return any(folder.glob("wal/*.wal")) or any(folder.glob("snap/db"))
