"""Where data depends on it, an unreadable folder is an error. It never counts as a missing one."""

from __future__ import annotations

import datetime
import errno
from collections.abc import Callable
from pathlib import Path

import pytest

from apimachinery.userfiles import manifestfiles
from deploy.addons import folders as addon_folders
from deploy.backup import images, keys
from deploy.bringup import journal, renaming
from deploy.hosts import keycopies, start
from deploy.images import stored
from deploy.inventory import folders, replacement
from deploy.plan import folder, losses
from deploy.plan.state import State
from deploy.topology import reading
from etcdlite.mvcc import backend
from etcdlite.snapshot import datadir
from etcdlite.wal import segments
from kubelet.volumes.csi.records import Records
from ociimage import pullrecords
from pki import ca
from tests.support.unreadable import unreadable

NOW = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
LAB = reading.load(reading.DEFAULT)
# For each decision: the folder that is unreadable, and the call that must notice it.
DECISIONS: dict[str, tuple[str, Callable[[Path], object]]] = {
    "the keys of a backup": ("pki/worker-0", lambda root: keys.from_state_folder(LAB, State("lab", root))),
    "the pushed images of a backup": (
        str(images.storage(State("lab", Path("/"))).relative_to("/") / images.PARTS[0]),
        lambda root: images.pushed(LAB, State("lab", root)),
    ),
    "the loaded images, whose layers are kept": ("images", lambda root: stored.archives(root / "images")),
    "whether a restore may overwrite the folder": (".", folder.has_cluster),
    "whether the folder may be claimed": ("hosts", lambda root: folder.examine(root / "hosts/inner")),
    "whether a restore is complete": ("restoring", lambda root: replacement.settle(State("lab", root))),
    "whether etcd has data": ("hosts/controller-0/var-lib", losses.has_members),
    "whether the encryption key is lost": ("pki", losses.check_keys),
    "whether new controllers start an empty etcd": (
        "hosts/controller-0",
        lambda root: losses.check_members(root, ["a", "b", "c"]),
    ),
    "the former workers": ("hosts", lambda root: folders.former_workers(LAB, State("lab", root))),
    "an unfinished move of volumes": (".", lambda root: journal.exists(State("lab", root))),
    "an unfinished rename": ("hosts/worker-0", lambda root: renaming.is_unfinished(State("lab", root))),
    "whether a host is new": (
        "hosts/controller-0",
        lambda root: start.is_new(State("lab", root), LAB.host("controller-0")),
    ),
    "the copies of keys": ("hosts/worker-0/etc", lambda root: keycopies.found(root / "hosts/worker-0")),
    "the user's changes of add-ons": (
        str(addon_folders.changes_folder(State("lab", Path("/"))).relative_to("/") / "inner"),
        lambda root: addon_folders.changes(State("lab", root)),
    ),
    "the user's manifests": ("manifests/inner", lambda root: manifestfiles.in_folder(root / "manifests")),
    "whether an authority exists": (
        "pki",
        lambda root: ca.ensure_authority(root / "pki", "ca", "ca", now=NOW),
    ),
    "whether etcd's database has rows": ("member", lambda root: backend.has_rows(root / "member/db")),
    "the segments of etcd's log": ("wal", lambda root: list(segments.read_only(root / "wal"))),
    "whether an etcd member is new": ("data/member/snap", lambda root: datadir.prepare(root / "data")),
    "the volumes that a kubelet has left": ("pods/a", lambda root: Records(root, "a").reconstruct()),
    "the images that needed a password": ("pulled", pullrecords.read_all),
}


@pytest.mark.parametrize("code", [errno.EIO, errno.EACCES], ids=errno.errorcode.get)
@pytest.mark.parametrize("decision", DECISIONS)
def test_an_unreadable_folder_is_an_error(tmp_path: Path, decision: str, code: int) -> None:
    name, decide = DECISIONS[decision]
    (tmp_path / name).mkdir(parents=True, exist_ok=True)
    before = sorted(tmp_path.rglob("*"))
    with unreadable(tmp_path / name, code), pytest.raises(OSError) as caught:
        decide(tmp_path)
    assert caught.value.errno == code
    assert sorted(tmp_path.rglob("*")) == before
