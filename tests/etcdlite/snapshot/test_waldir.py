"""`--wal-dir`: a log and a database start only together, and a refusal changes no byte."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from componentbase import filelock
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.snapshot import datadir
from etcdlite.tools.dump import dump_database, dump_wal
from etcdlite.tools.restore import Layout, Restore, restore
from tests.etcdlite.server.starts import count_start, open_and_close
from tests.etcdlite.snapshot.files import content_of, run, write_snapshot

Arrange = Callable[[str], None]


@pytest.fixture(scope="module")
def originals(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three members with equal flags, and so with equal ids. `plain` has its log in the usual place."""
    folder = tmp_path_factory.mktemp("originals")
    count_start(folder / "data", f"--wal-dir={folder / 'wal'}")
    count_start(folder / "other", f"--wal-dir={folder / 'other-wal'}")
    count_start(folder / "plain")
    return folder


@pytest.fixture
def arrange(originals: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Arrange:
    def run_script(script: str) -> None:
        shutil.copytree(originals, tmp_path, dirs_exist_ok=True)
        monkeypatch.chdir(tmp_path)
        subprocess.run(["sh", "-ec", script], check=True)

    return run_script


@pytest.mark.parametrize(
    ("script", "data_dir", "wal_dir", "message"),
    [
        ("rm -r wal", "data", "wal", "has no log"),
        ("rm wal/*", "data", "wal", "whether its disk is mounted"),
        ("true", "data", "disk/typo", "has no log"),
        ("true", "data", "", "has no log"),
        ("true", "data", "other-wal", "log of another data directory"),
        ("true", "data", "plain/member/wal", "log of another data directory"),
        ("rm -r data", "data", "wal", "log of another data directory"),
        ("true", "new", "plain/member/wal", "log of another data directory"),
        ("true", "plain", "wal", "log of another data directory"),
        ("rm -r plain/member/wal", "plain", "wal", "log of another data directory"),
        ("rm -r plain/member/wal", "plain", "empty", "its log is lost"),
        ("true", "plain", "empty", "leave out --wal-dir"),
        ("mkdir home; touch home/notes.tmp", "new", "home", "has 'notes.tmp'"),
        ("touch file", "new", "file", "is not a directory"),
        ("ln -s unmounted link", "new", "link", "does not exist"),
        ("true", "new", "new", "a directory of its own"),
        ("true", "new", "new/member/snap", "must lie outside"),
        ("echo { > data/member/wal-dir.json", "data", "wal", "is damaged"),
        ("sed -i 's/: 1,/: 2,/' data/member/wal-dir.json", "data", "wal", "the version 2"),
    ],
)
def test_refused_and_untouched(
    script: str, data_dir: str, wal_dir: str, message: str, arrange: Arrange, tmp_path: Path
) -> None:
    arrange(script)
    before = content_of(tmp_path)
    with pytest.raises(ConfigurationError, match=message):
        open_and_close(Path(data_dir), f"--wal-dir={wal_dir}")
    assert content_of(tmp_path) == before


@pytest.mark.parametrize(
    ("script", "data_dir", "wal_dir"),
    [
        ("true", "data", "wal"),
        ("mv wal data/log", "data", "data/log"),
        ("mv wal data/member/wal", "data", ""),
        ("mv plain/member/wal moved", "plain", "moved"),
        ("true", "plain", "plain/member/wal"),
    ],
)
def test_a_log_may_be_moved(script: str, data_dir: str, wal_dir: str, arrange: Arrange) -> None:
    arrange(script)
    assert count_start(Path(data_dir), f"--wal-dir={wal_dir}") == 2
    assert sum("starts" in line for line in dump_wal(Path(data_dir))) == 2


def test_a_crash_between_the_two_tokens_is_harmless(originals: Path) -> None:
    (originals / "other-wal/owner").unlink()
    assert count_start(originals / "other", f"--wal-dir={originals / 'other-wal'}") == 2
    assert (originals / "other-wal/owner").exists()


def test_two_members_cannot_share_a_log(tmp_path: Path) -> None:
    with datadir.locked(tmp_path / "a", tmp_path / "wal"), pytest.raises(filelock.InUse):
        open_and_close(tmp_path / "b", f"--wal-dir={tmp_path / 'wal'}")


def assert_starts_with_the_snapshot(data_dir: Path, wal_dir: Path) -> None:
    assert [count_start(data_dir, f"--wal-dir={wal_dir}") for _ in range(2)] == [1, 2]
    assert sum("created" in line and "starts" not in line for line in dump_database(data_dir)) == 3
    assert not (data_dir / "member/wal").exists()


@pytest.mark.parametrize("layout", Layout)
@pytest.mark.parametrize("has_the_flag", [True, False])
def test_a_restored_member_takes_the_flag(layout: Layout, has_the_flag: bool, tmp_path: Path) -> None:
    data_dir, wal_dir = tmp_path / "data", tmp_path / "data/wal"
    wanted = Restore(
        snapshot=write_snapshot(tmp_path / "snapshot"),
        data_dir=data_dir,
        wal_dir=wal_dir if has_the_flag else None,
        name="a",
        initial_cluster={"a": ["http://127.0.0.1:1"]},
        initial_cluster_token="",
        layout=layout,
    )
    restore(wanted)
    assert wal_dir.exists() is has_the_flag
    assert_starts_with_the_snapshot(data_dir, wal_dir)


@pytest.mark.needs("etcdctl")
def test_the_restore_of_the_real_etcdctl_with_the_flag(tmp_path: Path) -> None:
    places = ["--data-dir", tmp_path / "data", "--wal-dir", tmp_path / "wal"]
    run("etcdctl", "snapshot", "restore", write_snapshot(tmp_path / "snapshot"), *places)
    assert_starts_with_the_snapshot(tmp_path / "data", tmp_path / "wal")
