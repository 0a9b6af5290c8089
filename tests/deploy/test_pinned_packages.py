"""A pinned package is unpacked only if it has its checksum, and its files get no privileges."""

from __future__ import annotations

import functools
import hashlib
import http.server
import os
import platform
import tarfile
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.system import pinned
from deploy.system.pinned import Conda, FetchError

FILE = "tool-1.0-0.tar.bz2"


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Conda]:
    """A package on a mirror on loopback. Its program is set-user-ID, and belongs to its builder."""
    (file := tmp_path / "mirror" / pinned.CONDA_SUBDIR / FILE).parent.mkdir(parents=True)
    with tarfile.open(file, "w:bz2") as tar:
        info = tarfile.TarInfo("bin/tool")
        info.mode, info.uid, info.gid = 0o4777, 999, 999
        tar.addfile(info)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(tmp_path / "mirror"))
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        (thread := threading.Thread(target=server.serve_forever, args=(0.005,))).start()
        monkeypatch.setenv("HARDWAY_CONDA_CHANNEL", f"http://127.0.0.1:{server.server_port}/")
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            monkeypatch.delenv(name)
        monkeypatch.setattr(platform, "machine", lambda: pinned.CONDA_MACHINE)
        yield Conda(FILE, hashlib.sha256(file.read_bytes()).hexdigest())
        server.shutdown()
        thread.join()


@pytest.mark.medium
def test_the_files_of_a_package_are_the_users_and_not_set_user_id(package: Conda, tmp_path: Path) -> None:
    package.unpack(tmp_path, tmp_path / "root")
    about = (tmp_path / "root/bin/tool").stat()
    assert (about.st_mode & 0o7777, about.st_uid, about.st_gid) == (0o755, os.geteuid(), os.getegid())


@pytest.mark.medium
@pytest.mark.parametrize(
    ("problem", "words"),
    [
        ("checksum", "has SHA-256"),
        ("name", "status 404"),
        ("size", "is larger than 0 MiB"),
        ("processor", "is not pinned for riscv64"),
    ],
)
def test_nothing_is_unpacked_of_a_wrong_package(
    package: Conda, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, problem: str, words: str
) -> None:
    if problem == "size":
        monkeypatch.setattr(pinned, "MAX_MEBIBYTES", 0)
    elif problem == "processor":
        monkeypatch.setattr(platform, "machine", lambda: "riscv64")
    wrong = {"checksum": Conda(FILE, "0" * 64), "name": Conda(f"other-{FILE}", package.sha256)}
    with pytest.raises(FetchError, match=words):
        wrong.get(problem, package).unpack(tmp_path, tmp_path / "root")
    assert not (tmp_path / "root").exists()


def test_the_ending_of_a_package_is_its_format() -> None:
    assert [Conda(name, "").format for name in ("a-1-0.conda", FILE)] == ["conda", "tar.bz2"]


@pytest.mark.parametrize(
    ("variable", "system", "known_by", "mirror"),
    [
        ("file:/chosen", "debian", "Label", "file:/chosen"),
        ("", "ubuntu", "Label", "file:/first"),
        ("", "debian", "Release", "file:/first"),
        ("", "ubuntu", "Release", None),
        ("", "debian", "nothing", None),
    ],
)
def test_the_mirror_of_debian_is_the_users_or_that_of_apt(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    variable: str,
    system: str,
    known_by: str,
    mirror: str | None,
) -> None:
    (tmp_path / "apt-get").write_text(
        f'#!/bin/sh\ncase "$*" in *{known_by}:*) echo file:/first file:/second;; esac\n'
    )
    (tmp_path / "apt-get").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("HARDWAY_DEBIAN_MIRROR", variable)
    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: {"ID": system})
    if mirror:
        assert pinned.debian_mirror() == mirror
    else:
        with pytest.raises(FetchError, match="set HARDWAY_DEBIAN_MIRROR"):
            pinned.debian_mirror()
