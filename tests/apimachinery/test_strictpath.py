"""On every Python, `strictpath` does not take a failing disk for an empty one."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import NoReturn

import pytest

from apimachinery import strictpath


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "a/b").mkdir(parents=True)
    for name in ("top.pem", ".hidden", "a/one.pem", "a/b/two.pem", "a/b/Two.PEM"):
        (tmp_path / name).touch()
    for name, target in (("link", "a"), ("dangling", "absent"), ("loop", "loop")):
        (tmp_path / name).symlink_to(target)
    return tmp_path


def fail(*_: object, **__: object) -> NoReturn:
    raise OSError(errno.EIO, "Input/output error")


@pytest.mark.parametrize(
    ("pattern", "found"),
    [
        ("*", ".hidden a dangling link loop top.pem"),
        ("*.pem", "top.pem"),
        ("[!.dl]*", "a top.pem"),
        ("*/*.pem", "a/one.pem link/one.pem"),
        ("*/b", "a/b link/b"),
        ("a/b/tw?.pem", "a/b/two.pem"),
        ("**/*.pem", "a/b/two.pem a/one.pem top.pem"),
        ("a/**/two.pem", "a/b/two.pem"),
        ("absent/*", ""),
        ("top.pem/*", ""),
    ],
)
def test_patterns(folder: Path, pattern: str, found: str) -> None:
    assert sorted(strictpath.glob(folder, pattern)) == [folder / name for name in found.split()]


def test_a_recursive_pattern(folder: Path) -> None:
    assert list(strictpath.glob(folder, "**/two.*")) == [folder / "a/b/two.pem"]
    assert list(strictpath.glob(folder / "absent", "**/*")) == []


@pytest.mark.parametrize("name", ["a", "top.pem", "link", "dangling", "loop", "absent", "top.pem/x"])
def test_the_kinds_of_files(folder: Path, name: str) -> None:
    ours = (strictpath.exists, strictpath.is_dir, strictpath.is_file, strictpath.is_symlink)
    theirs = (os.path.exists, os.path.isdir, os.path.isfile, os.path.islink)
    assert [each(folder / name) for each in ours] == [each(folder / name) for each in theirs]


@pytest.mark.parametrize("pattern", ["*", "a/*/two.pem", "**/two.pem"])
def test_a_failed_listing_is_an_error(folder: Path, pattern: str) -> None:
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OSError, match="Input/output"):
        patch.setattr(os, "scandir", fail)
        list(strictpath.glob(folder, pattern))


@pytest.mark.parametrize("name", ["exists", "is_dir", "is_file", "is_symlink"])
def test_a_real_error_is_raised(name: str) -> None:
    with pytest.raises(OSError, match="too long"):
        getattr(strictpath, name)(Path("x" * 300))
