"""`hardway load` makes an image from a plain folder, or says what is wrong and leaves nothing."""

from __future__ import annotations

import os
import shlex
import stat
from pathlib import Path

import pytest

from deploy.images import stored
from hardway.cli import app
from ociimage import layers
from ociimage.files import opened
from ociimage.layout import read_images
from tests.deploy import archives

pytestmark = pytest.mark.medium

SITE = ("site", "--as", "site:1")
PLAIN = (*SITE, "--base", "busybox", "--to", "/www")


@pytest.fixture(autouse=True)
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("deploy.images.sources.TOOLS", ())
    folder = tmp_path / "site"
    (folder / ".git").mkdir(parents=True)
    (folder / "a $b").mkdir()
    (folder / "a $b").chmod(0o750)
    (folder / ".git").chmod(0o700)
    (folder / ".git/config").touch(0o600)
    (folder / "a $b/index.html").write_text("mine")
    (folder / "a $b/index.html").chmod(0o640)
    (folder / "link").symlink_to("/etc/hostname")
    return folder


def load(*words: str) -> int:
    return app.main(["--state", "state", "load", *words])


def newest(root: Path) -> dict[str, object]:
    """Unpack the image that was loaded last, as the embedded runtime does. Returns its settings."""
    with opened(stored.current(Path("state/images"))[-1].path) as archive:
        [image] = read_images(archive)
        assert image.references == ("docker.io/library/site:1", f"docker.io/library/site@{image.digest}")
        assert image.config["rootfs"]["diff_ids"][-1] == image.blobs[-1].descriptor["digest"]
        for blob in image.blobs[1:]:
            layers.unpack(blob.descriptor["mediaType"], blob.open(), root)
    return dict(image.config["config"])


def test_the_files_lie_on_the_base(tmp_path: Path) -> None:
    assert load(*SITE, "--base", "busybox:1.35", "--to", "/tmp") == 0
    root = tmp_path / "root"
    assert newest(root)["Cmd"] == ["sh"]
    assert sorted(path.name for path in (root / "tmp").iterdir()) == ["a $b", "link"]
    assert (root / "tmp/a $b/index.html").read_text() == "mine" and (root / "bin/busybox").exists()
    assert (root / "tmp/link").readlink() == Path("/etc/hostname")
    modes = [
        stat.S_IMODE((root / path).stat().st_mode) for path in ("tmp", "tmp/a $b", "tmp/a $b/index.html")
    ]
    assert modes == [0o1777, 0o755, 0o644]
    assert load(*SITE, "--base", "busybox:1.35", "--to", "/tmp") == 0
    kept = {path.name for path in Path("state/images").iterdir()} - {"layers-v1"}
    assert len(kept) == 1, "the same files give the same image"


def test_a_base_is_a_substitute_only_for_its_own_version(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert load(*SITE, "--base", "busybox:1.28", "--to", "/www") == 1
    assert "its substitute is Hardway's build of busybox 1.3" in capsys.readouterr().out
    assert load(*PLAIN) == 0
    assert "the base image busybox is a substitute" in capsys.readouterr().out
    assert not newest(tmp_path / "root").get("Labels"), "no kubelet may take it for a substitute"


def test_a_loaded_base_and_a_command(tmp_path: Path) -> None:
    assert load(str(archives.oci(tmp_path / "web.tar"))) == 0
    assert load(*SITE, "--base", "web:1", "--to", "/app", "--command", "./run 'two words' $HOME") == 0
    settings = newest(tmp_path / "root")
    assert (settings["Cmd"], settings["WorkingDir"]) == (["./run", "two words", "$HOME"], "/app")
    assert "Entrypoint" not in settings


@pytest.mark.parametrize(
    ("options", "wanted"),
    [
        (
            ("--entrypoint", "/www/run -v"),
            {"Entrypoint": ["/www/run", "-v"], "Cmd": None, "WorkingDir": "/www"},
        ),
        (("--entrypoint", "run", "--command", "a b"), {"Entrypoint": ["run"], "Cmd": ["a", "b"]}),
        (("--command", "run", "--workdir", "/tmp"), {"Cmd": ["run"], "WorkingDir": "/tmp"}),
        (("--user", "999:0", "--workdir", "/"), {"User": "999:0", "Cmd": ["sh"], "WorkingDir": "/"}),
        (
            ("--env", "A=1", "--env", "PATH=/www", "--env", "A=b=$c d", "--env", "B="),
            {"Env": ["PATH=/www", "A=b=$c d", "B="], "Cmd": ["sh"]},
        ),
    ],
)
def test_how_the_image_runs(tmp_path: Path, options: tuple[str, ...], wanted: dict[str, object]) -> None:
    assert load(*PLAIN, *options) == 0
    settings = newest(tmp_path / "root")
    assert {name: settings.get(name) for name in wanted} == wanted


@pytest.mark.parametrize(
    ("words", "pipe", "said"),
    [
        (("site",), "", "not an OCI layout. To put its files on a base image, add: --as site:1 --base nginx"),
        ((*SITE, "--base", "nginx"), "", "a folder needs --base and --to"),
        (("site", *PLAIN[3:]), "", "give it one with --as"),
        ((*PLAIN, "--base", "python:3"), "", "python:3 is not loaded"),
        ((*PLAIN, "--to", "www"), "", "must begin with /"),
        ((*PLAIN, "--command", "echo 'a"), "", "--command: No closing quotation"),
        ((*PLAIN, "--entrypoint", " "), "", "--entrypoint must not be empty"),
        ((*PLAIN, "--workdir", "www"), "", "--workdir: 'www' must begin with /"),
        ((*PLAIN, "--user", "1:2:3"), "", "must be USER or USER:GROUP"),
        ((*PLAIN, "--env", "HOME"), "", "--env: 'HOME' must be NAME=VALUE"),
        ((*SITE, "--user", "1"), "", "a folder needs --base and --to"),
        (("absent", *PLAIN[1:]), "", "--base requires a folder"),
        ((".", *PLAIN[1:]), "", "contains the cluster's state"),
        (PLAIN, "pipe", "site/pipe is not a regular file"),
        (PLAIN, ".wh.bin", "the prefix for deleted files"),
        (PLAIN, ".dockerignore", ".dockerignore is not supported"),
    ],
)
def test_mistakes_are_named_and_leave_nothing(
    site: Path, capsys: pytest.CaptureFixture[str], words: tuple[str, ...], pipe: str, said: str
) -> None:
    if pipe:
        os.mkfifo(site / pipe)
    assert load(*words) == 1
    assert said in "".join(capsys.readouterr())
    assert list(Path("state/images").glob("*")) == []


@pytest.mark.parametrize(("name", "mode"), [(".env", 0o600), ("a $b/index.html", 0o400), ("a $b", 0o700)])
def test_what_only_its_owner_can_read_is_refused_by_name(
    site: Path, capsys: pytest.CaptureFixture[str], name: str, mode: int
) -> None:
    (site / name).touch()
    (site / name).chmod(mode)
    assert load(*PLAIN) == 1
    assert f"only the owner can read {shlex.quote(f'site/{name}')}, but" in "".join(capsys.readouterr())
    assert list(Path("state/images").glob("*")) == []
