"""On every Python, our programs do not take a failing disk for an empty one."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

import pytest

from componentbase import patherrors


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
        ("a/*/", "a/b"),
    ],
)
def test_patterns(folder: Path, pattern: str, found: str) -> None:
    assert sorted(patherrors.glob(folder, pattern)) == [folder / name for name in found.split()]


def test_a_recursive_pattern(folder: Path) -> None:
    assert list(patherrors.rglob(folder, "two.*")) == [folder / "a/b/two.pem"]
    assert list(patherrors.rglob(folder / "absent", "*")) == []


@pytest.mark.parametrize("name", ["a", "top.pem", "link", "dangling", "loop", "absent", "top.pem/x", "a\0"])
def test_the_kinds_of_files(folder: Path, name: str) -> None:
    ours = (patherrors.exists, patherrors.is_dir, patherrors.is_file, patherrors.is_symlink)
    theirs = (os.path.exists, os.path.isdir, os.path.isfile, os.path.islink)
    assert [each(folder / name) for each in ours] == [each(folder / name) for each in theirs]


@pytest.mark.parametrize("pattern", ["*", "a/*/two.pem", "**/two.pem"])
def test_a_failed_listing_is_an_error(folder: Path, pattern: str) -> None:
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OSError, match="Input/output"):
        patch.setattr(os, "scandir", fail)
        list(patherrors.glob(folder, pattern))


# A real error for each kind of method: a name that is too long, and no free file descriptor.
PROBE = """
import errno, pathlib, resource
def error_of(call):
    try:
        call()
    except OSError as error:
        return errno.errorcode[error.errno]
here, long = pathlib.Path(), pathlib.Path("x" * 300)
errors = [error_of(call) for call in (long.exists, long.is_dir, long.is_file, long.is_symlink)]
resource.setrlimit(resource.RLIMIT_NOFILE, (0, 0))
print(*errors, *(error_of(lambda: list(call("*"))) for call in (here.glob, here.rglob)))
"""
STARTS = {
    "daemon": "import asyncio; from componentbase import tasks; tasks.run(lambda: asyncio.sleep(0))",
    "hardway": "import sys; from hardway import main; sys.argv[1:] = ['version']; main.main()",
}


@pytest.mark.parametrize("program", STARTS)
def test_our_programs_see_the_errors(program: str) -> None:
    printed = subprocess.check_output([sys.executable, "-c", STARTS[program] + PROBE], text=True, timeout=60)
    assert printed.splitlines()[-1].split() == 4 * ["ENAMETOOLONG"] + 2 * ["EMFILE"]
