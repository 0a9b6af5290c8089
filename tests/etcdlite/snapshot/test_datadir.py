"""A member never starts empty on data: a directory is adopted whole, or refused and left as it is."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from componentbase import filelock
from etcdlite.bbolt import writer
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.mvcc.backend import Backend
from etcdlite.mvcc.errors import DatabaseDamaged
from etcdlite.snapshot.datadir import Origin, prepare
from etcdlite.tools.dump import dump_database
from etcdlite.tools.restore import Layout, Restore, restore
from tests.etcdlite.server.starts import open_and_close
from tests.etcdlite.snapshot.files import content_of, write_snapshot


def restored(snapshot: Path, data_dir: Path, layout: Layout = Layout.ETCDLITE) -> None:
    cluster = {"a": ["http://127.0.0.1:1"]}
    restore(
        Restore(
            snapshot=snapshot,
            data_dir=data_dir,
            name="a",
            initial_cluster=cluster,
            initial_cluster_token="",
            layout=layout,
        )
    )


def assert_whole(data_dir: Path) -> None:
    assert prepare(data_dir) is Origin.RESTORED
    assert sum("created" in line for line in dump_database(data_dir)) == 3


@pytest.fixture(scope="module")
def originals(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("originals")
    write_snapshot(folder / "old", old_format=True)
    restored(write_snapshot(folder / "snapshot"), folder / "ours")
    restored(folder / "snapshot", folder / "etcd", Layout.ETCD)
    Backend(folder / "unused", map_bytes=1 << 20).close()
    return folder


@pytest.fixture
def arrange(originals: Path, tmp_path: Path) -> Callable[[str], Path]:
    """Runs a script that makes the directory `d` from copies of the originals."""

    def run(script: str) -> Path:
        shutil.copytree(originals, tmp_path, dirs_exist_ok=True)
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
        return tmp_path / "d"

    return run


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("mv etcd d; rm -r d/member/wal", "half restored"),
        ("mv etcd d; truncate -s -20 d/member/wal/*", "half restored"),
        ("mv etcd d; sed -i s/peerURLs/beerURLs/ d/member/wal/*", "checksum mismatch"),
        ("mv etcd d; truncate -s 20000 d/member/snap/db", "cut off"),
        ("mv etcd d; truncate -s 0 d/member/snap/db", "it is empty"),
        ("mv etcd d; rm d/member/snap/db", "belongs to the real etcd"),
        ("mv etcd d; rm -r d/member/snap/db d/member/wal", "but no log"),
        ("mkdir -p d/member/snap", "half restored"),
        ("mkdir -p d/member.part", "half restored"),
        ("mkdir -p d/member/snap; mv old d/member/snap/db", "0.2 or older"),
        ("mkdir -p d/member; echo x > d/member/other", "'member/other', but no log"),
        ("mkdir -p d/member; mv snapshot d/member/db", "not an LMDB file"),
        ("mv ours d; rm -r d/member/wal", "its log is lost"),
        ("mv ours d; rm d/member/db", "its database is lost"),
        ("mv ours d; truncate -s 0 d/member/db", "its database is lost"),
        ("mv ours d; truncate -s 8192 d/member/db", "database"),
        ("mv ours d; cp -r etcd/member d", "two databases"),
        ("mv ours d; cp snapshot d/member/snap/db", "two databases"),
        ("mkdir d; mv etcd d", "'etcd' in it has"),
        ("mkdir d; mv etcd d/default", "'default' in it has"),
        ("mkdir d; mv ours d/default", "'default' in it has"),
        ("mv etcd/member d", "belong into 'member'"),
        ("mkdir d; mv snapshot d", "but the snapshot 'snapshot'"),
        ("mv snapshot d", "not a directory"),
        ("ln -s unmounted d", "does not exist"),
    ],
)
def test_refused_and_untouched(script: str, message: str, arrange: Callable[[str], Path]) -> None:
    data_dir = arrange(script)
    before = content_of(data_dir.parent)
    with pytest.raises((ConfigurationError, DatabaseDamaged), match=message) as refusal:
        open_and_close(data_dir)
    assert "\n" not in str(refusal.value)
    assert content_of(data_dir.parent) == before


@pytest.mark.parametrize(
    "script",
    [
        "true",
        "mkdir -p d/lost+found d/member; echo x > d/notes",
        "mkdir -p d/member/wal d/member/snap; mv unused d/member/db; touch d/member/wal/0.wal.tmp",
        "mkdir -p d/member; touch d/member/db-lock",
        "mv ours d; mv d/member d/member.bak",
    ],
)
def test_new(script: str, arrange: Callable[[str], Path]) -> None:
    assert prepare(arrange(script)) is Origin.NEW


@pytest.mark.parametrize("script", ["mv ours d; mv snapshot etcd d", "mv ours d; mv old d/member/snap/db"])
def test_backups_may_lie_beside_the_data(script: str, arrange: Callable[[str], Path]) -> None:
    assert_whole(arrange(script))


def test_the_unused_etcd_of_debians_package_is_no_obstacle(arrange: Callable[[str], Path]) -> None:
    data_dir = arrange("mkdir d; mv etcd d/default")
    without_keys = b"".join(writer.write(lambda: {b"key": (), b"meta": ()}))
    (data_dir / "default/member/snap/db").write_bytes(without_keys)
    assert prepare(data_dir) is Origin.NEW


def test_a_wiped_member_joins_again_beside_its_backups(arrange: Callable[[str], Path]) -> None:
    data_dir = arrange("mkdir d; mv snapshot ours d")
    with pytest.raises(ConfigurationError, match="no member that could be asked"):  # the step after the check
        open_and_close(data_dir, "--initial-cluster-state=existing")


def test_a_database_that_is_in_use_is_not_adopted(arrange: Callable[[str], Path]) -> None:
    data_dir = arrange("mv etcd d")
    with filelock.locked(data_dir / "member/snap/db"), pytest.raises(filelock.InUse):
        prepare(data_dir)


@pytest.mark.parametrize("script", ["mkdir d", "mv ours d", "mv etcd d"])
def test_a_folder_does_not_restore_as_an_empty_store(script: str, arrange: Callable[[str], Path]) -> None:
    folder = arrange(script)
    with pytest.raises(ConfigurationError, match="name a snapshot file"):
        restored(folder, folder.with_name("new"))


def states_during(work: Callable[[], object], data_dir: Path) -> list[Path]:
    """Copies of the directory before each sync of a folder. A killed process would leave just these."""
    copies: list[Path] = []

    def copy(handle: int) -> None:
        copies.append(data_dir.with_name(f"crash-{len(copies)}"))
        shutil.copytree(data_dir, copies[-1])

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", copy)
        work()
    assert len(copies) > 5
    return copies


def test_an_adoption_goes_on_after_a_crash_at_any_step(arrange: Callable[[str], Path]) -> None:
    data_dir = arrange("mv etcd d")
    original = (data_dir / "member/snap/db").read_bytes()
    states = states_during(lambda: prepare(data_dir), data_dir)
    assert any(not (state / "member").exists() for state in states)
    for state in states:
        assert_whole(state)
        assert (state / "member/adopted/snap/db").read_bytes() == original


@pytest.mark.parametrize("layout", Layout)
def test_an_interrupted_restore_is_refused_and_can_be_repeated(
    layout: Layout, originals: Path, tmp_path: Path
) -> None:
    snapshot = originals / "snapshot"
    for state in states_during(lambda: restored(snapshot, tmp_path / "d", layout), tmp_path / "d"):
        if any(state.iterdir()) and not (state / "member").exists():
            with pytest.raises(ConfigurationError, match="half restored"):
                prepare(state)
        if not (state / "member").exists():
            restored(snapshot, state, layout)
        assert_whole(state)
