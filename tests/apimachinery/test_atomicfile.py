"""A file is replaced as a whole, and durably."""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path

import pytest

from apimachinery import atomicfile


def test_mode_does_not_depend_on_the_umask(tmp_path: Path) -> None:
    previous = os.umask(0o077)
    try:
        atomicfile.write(tmp_path / "public", b"x", 0o644)
    finally:
        os.umask(previous)
    assert stat.S_IMODE((tmp_path / "public").stat().st_mode) == 0o644


def test_a_failed_write_leaves_the_old_file_and_no_litter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "key.pem"
    atomicfile.write(path, b"old", 0o600)

    def full(descriptor: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="No space"):
        atomicfile.write(path, b"new", 0o600)
    assert path.read_bytes() == b"old"
    assert [entry.name for entry in tmp_path.iterdir()] == ["key.pem"]


def test_equal_content_is_not_written_again(tmp_path: Path) -> None:
    path = tmp_path / "config"
    assert atomicfile.write_if_changed(path, b"x", 0o600)
    before = path.stat().st_ino
    assert not atomicfile.write_if_changed(path, b"x", 0o600)
    assert path.stat().st_ino == before
    assert atomicfile.write_if_changed(path, b"y", 0o600)


def test_the_content_is_synced_before_the_rename_and_the_folder_after_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "record"
    path.write_bytes(b"old")
    syncs = []

    def record(descriptor: int) -> None:
        is_folder = stat.S_ISDIR(os.fstat(descriptor).st_mode)
        synced = "folder" if is_folder else os.pread(descriptor, 10, 0)
        syncs.append((synced, path.read_bytes()))

    monkeypatch.setattr(os, "fsync", record)
    atomicfile.write(path, b"new")
    atomicfile.write(path, b"not synced", durable=False)
    assert syncs == [(b"new", b"old"), ("folder", b"new")]


def test_two_writers_do_not_mix_their_content(tmp_path: Path) -> None:
    path = tmp_path / "record"
    with atomicfile.replacing(path, modified_ns=7_000_000_000) as slow:
        slow.write(b"slow")
        atomicfile.write(path, b"the quick one")
        assert path.read_bytes() == b"the quick one"
    assert (path.read_bytes(), path.stat().st_mtime) == (b"slow", 7)


@pytest.mark.parametrize("names", [[], ["key.pem"]], ids=["new", "replaced"])
def test_an_unfinished_file_has_no_name(tmp_path: Path, names: list[str]) -> None:
    for name in names:
        (tmp_path / name).touch()
    with atomicfile.replacing(tmp_path / "key.pem") as file:
        file.write(b"key")
        assert [path.name for path in tmp_path.iterdir()] == names
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"key.pem": b"key"}


def test_a_new_file_that_nobody_watches_never_has_a_hidden_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "replace", lambda *_: pytest.fail("it was renamed"))
    with atomicfile.replacing(tmp_path / "backup.tar", watched=False) as file:
        file.write(b"key")
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"backup.tar": b"key"}


def test_only_the_leftovers_of_this_file_are_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "O_TMPFILE")
    with atomicfile.replacing(tmp_path / "a[1]"):
        (temporary,) = tmp_path.iterdir()
    others = {"a[1]", ".a[1].notes.tmp", ".a1.0123abcd.tmp"}
    for name in (temporary.name, *others):
        (tmp_path / name).touch()
    atomicfile.remove_leftovers(tmp_path / "a[1]")
    assert {path.name for path in tmp_path.iterdir()} == others


def test_an_error_names_the_target(tmp_path: Path) -> None:
    path = tmp_path / "missing" / "backup.tar"
    with pytest.raises(FileNotFoundError) as caught, atomicfile.replacing(path):
        pass
    assert caught.value.filename == str(path)


def test_only_a_plain_write_accepts_a_folder_that_cannot_be_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse_folders(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "a shared folder")

    monkeypatch.setattr(os, "fsync", refuse_folders)
    atomicfile.write(tmp_path / "file", b"new")
    assert (tmp_path / "file").read_bytes() == b"new"
    with pytest.raises(OSError, match="a shared folder"):
        atomicfile.sync_folder(tmp_path)


def test_a_new_file_arrives_by_a_rename_which_containerd_notices(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    targets, rename = [], os.replace
    monkeypatch.setattr(os, "replace", lambda source, to: (targets.append(Path(to)), rename(source, to)))
    atomicfile.write(tmp_path / "10-bridge.conflist", b"{}")
    assert targets == list(tmp_path.iterdir()) == [tmp_path / "10-bridge.conflist"]
