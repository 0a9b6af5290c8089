"""The choice of programs, and the command lines that `hardway bare` refuses."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from componentbase import installed
from deploy.bare import downloads, layout
from deploy.plan import folder
from deploy.system import packages
from hardway.cli import app


def test_a_choice_stays_until_the_next_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real, empty, target = tmp_path / "real", tmp_path / "empty", tmp_path / "downloads"
    monkeypatch.setattr(packages, "which", lambda name: None)
    monkeypatch.setattr(installed, "cni_folder", lambda: empty)
    empty.mkdir()
    for place in ("etcd", "worker/kubelet", "cni-plugins/vlan", "notes.txt"):
        (real / place).parent.mkdir(exist_ok=True)
        (real / place).write_text("real")

    def offered(*folders: Path) -> list[str]:
        chosen = downloads.offer(target, downloads.find(folders) if folders else None, restrict_oom=False)
        assert chosen == [file.name for file in sorted(target.glob("*/*")) if file.read_text() == "real"]
        assert all(os.access(target / downloads.PLACES[name], os.X_OK) for name in downloads.OURS)
        return chosen

    assert offered() == []
    assert offered(real) == ["vlan", "etcd", "kubelet"]
    shutil.rmtree(real)
    assert offered() == ["vlan", "etcd", "kubelet"]
    assert offered(empty) == []


@pytest.mark.parametrize(("name", "words"), [("", "has none of etcdctl"), ("etcd.tgz", "is not a folder")])
def test_a_folder_without_programs_is_refused(tmp_path: Path, name: str, words: str) -> None:
    (tmp_path / "etcd.tgz").touch()
    with pytest.raises(ValueError, match=words):
        downloads.find([tmp_path / name])


@pytest.mark.parametrize(
    ("user", "file", "line", "words"),
    [
        (0, "pki/ca.pem", "bare clean", "contains a cluster, not bare hosts"),
        (0, f"{layout.SHARED}/format", "clean", "contains bare hosts"),
        (0, f"{layout.SHARED}/format", "bare up", "later version"),
        (0, "images/x", "bare up --name ../x", "--name"),
        (0, "images/x", "bare up --copy /no/such", "does not exist"),
        (0, "images/x", "bare shell", "jumpbox is not up"),
        (1000, "images/x", "bare up", "bare hosts need root"),
    ],
)
def test_a_refusal_names_its_cause(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    user: int,
    file: str,
    line: str,
    words: str,
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: user)
    monkeypatch.setattr(shutil, "which", lambda *_, **__: None)  # no sudo
    folder.claim(tmp_path)
    (tmp_path / file).parent.mkdir()
    (tmp_path / file).write_text("99")
    assert app.main(["--state", str(tmp_path), *line.split()]) == 1
    assert words in capsys.readouterr().err and (tmp_path / file).exists()


def test_the_binary_of_a_snap_is_offered(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("bin", "kubectl/current"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "snap").write_text("the launcher")
    (tmp_path / "kubectl/current/kubectl").write_text("the binary")
    (tmp_path / "bin/kubectl").symlink_to(tmp_path / "snap")
    monkeypatch.setattr("deploy.system.packages.which", {"kubectl": str(tmp_path / "bin/kubectl")}.get)
    downloads.offer(tmp_path / "downloads", None, restrict_oom=False)
    assert (tmp_path / "downloads/client/kubectl").read_text() == "the binary"
