"""Writes the files of a member whose new cluster begins with restored data.

The new log begins after a marker with the first members, and has no entries. So a member that joins later is
behind the log, and gets the restored data as a snapshot.

The files are built in `member.part`, and a rename makes that `member`. It is inside the data directory for
two reasons: that may be a mount point, and a member must be able to see that a restore was interrupted.
"""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from apimachinery import strictpath
from apimachinery.atomicfile import sync_folder
from etcdlite import defaults
from etcdlite.consensus import wire
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.consensus.membership import Membership
from etcdlite.mvcc.backend import Backend, Batch, Meta
from etcdlite.mvcc.errors import DatabaseFull
from etcdlite.raft.types import NOBODY, HardState, Index, SnapshotMeta, Term
from etcdlite.wal.codec import Metadata
from etcdlite.wal.disk import PosixDisk
from etcdlite.wal.log import Wal
from etcdlite.wal.replay import Recovered

MEMBER: Final = "member"
UNFINISHED: Final = "member.part"
RESTORED: Final = "restored"  # an empty file in `member`: the ids come from a restore, not from the flags
ADOPTED: Final = "adopted"  # a folder in `member`, with the files that etcd's own restore had written
_FIRST_TERM: Final = Term(1)


@contextlib.contextmanager
def building(data_dir: Path) -> Iterator[Path]:
    """An empty `member.part`, which is removed if the block fails. The caller has locked `data_dir`."""
    folder = data_dir / UNFINISHED
    if strictpath.exists(folder / ADOPTED):
        raise ConfigurationError(f"{folder} has the data of an earlier restore: move it away")
    disk = PosixDisk(data_dir)
    disk.make_folder(UNFINISHED)
    for leftover in folder.iterdir():  # the folder itself stays, because it keeps a member from starting
        if strictpath.is_dir(leftover):
            shutil.rmtree(leftover)
        else:
            leftover.unlink()
    try:
        yield folder
    except DatabaseFull as error:
        shutil.rmtree(folder)
        raise ConfigurationError(
            f"{data_dir}: no space for the restored data, because the disk is full"
        ) from error
    except BaseException:
        shutil.rmtree(folder)
        raise


def found(backend: Backend, meta: Meta, owner: Metadata, members: Membership) -> None:
    """Give a restored database the revisions of `meta`, and write the first log beside it."""
    index = Index(len(members.members))
    batch = Batch()
    for row, _ in backend.rows("alarm"):  # alarms name members of the old cluster
        batch.rows["alarm", row] = None
    backend.commit(batch, replace(meta, applied_index=index, applied_term=_FIRST_TERM))

    folder = backend.path.parent
    marker = SnapshotMeta(index, _FIRST_TERM, members.conf_state(), wire.encode_membership(members))
    first = Recovered(owner, marker, HardState(_FIRST_TERM, NOBODY, index))
    disk = PosixDisk(folder)
    disk.make_folder("wal")
    disk.make_folder("snap")
    Wal.create(disk, "wal", owner, first=first, segment_bytes=defaults.SEGMENT_BYTES)
    (folder / RESTORED).touch(mode=0o600)
    sync_folder(folder)


def finish(data_dir: Path) -> None:
    """Make a complete `member.part` the member's data."""
    (data_dir / UNFINISHED).rename(data_dir / MEMBER)
    sync_folder(data_dir)
