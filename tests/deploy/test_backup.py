"""`hardway backup` saves a cluster's objects and keys; `hardway restore` begins a new cluster with them."""

from __future__ import annotations

import io
import re
import tarfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from ipaddress import IPv4Network
from pathlib import Path

import pytest

from deploy import topology
from deploy.bringup.clusters import DEFAULT
from deploy.cli import main
from deploy.operate import backup
from deploy.operate.backup import BackupError
from deploy.plan.state import State
from deploy.topology import Host
from etcdlite.tools.dump import dump_database
from pki import layout
from tests.etcdlite.server.members import running
from tests.etcdlite.server.test_walk import Walker

LAB = topology.load(DEFAULT)


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    """A backup, and the state directory of its cluster."""
    folder = tmp_path_factory.mktemp("saved")
    with running("etcdlite", folder) as member:
        Walker(member.client_url, folder)("put", "/registry/a", "1")
        Walker(member.client_url, folder)("snapshot", "save", str(folder / "snapshot"))
        member.stop()
    state = State("lab", folder / "state")
    layout.generate(state.root, LAB.cluster_names())

    def way(host: Host, script: str) -> Sequence[str]:
        """Only the last controller has a store that answers."""
        assert "snapshot save" in script
        answer = f"cat {folder}/snapshot" if host.name == "controller-2" else "echo no answer >&2; exit 1"
        return ["sh", "-c", answer]

    (folder / ".lab.tar.new").write_text("another user can read this file")
    backup.save(LAB, state, folder / "lab.tar", way)
    return folder / "lab.tar", state.root


def restore(tmp_path: Path, file: Path, *more: str) -> int:
    return main(["--state", str(tmp_path / "new"), "restore", str(file), *more])


def test_a_new_cluster_has_the_objects_and_keys_of_the_old_one(
    saved: tuple[Path, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file, old = saved
    assert file.stat().st_mode & 0o777 == 0o600
    assert restore(tmp_path, file) == 0
    assert "`hardway up` starts it" in capsys.readouterr().out
    state = State("lab", tmp_path / "new")
    for host in LAB.by_role("controller"):
        data = state.host(host.name) / "var-lib" / "etcd"
        assert data.stat().st_mode & 0o777 == 0o700
        assert any("/registry/a" in line for line in dump_database(data))
    layout.generate(state.root, LAB.cluster_names())
    for name in backup.KEYS:
        assert (state.root / "pki" / name).read_bytes() == (old / "pki" / name).read_bytes()
    assert restore(tmp_path, file) == 1
    assert "cluster 'lab' exists already; `hardway clean`" in capsys.readouterr().err


def test_the_new_cluster_can_have_another_size(saved: tuple[Path, Path], tmp_path: Path) -> None:
    assert restore(tmp_path, saved[0], "--controllers=1", "--workers=1") == 0
    assert [path.name for path in (tmp_path / "new" / "hosts").iterdir()] == ["controller-0"]
    made = topology.load(tmp_path / "new" / "topology.yaml")
    assert [host.role for host in made.hosts].count("worker") == 1


def test_objects_that_do_not_fit_to_the_network_are_refused(saved: tuple[Path, Path], tmp_path: Path) -> None:
    network = replace(LAB.network, services=IPv4Network("10.99.0.0/24"))
    with backup.opened(saved[0], tmp_path) as content:
        backup.check(content, LAB)
        with pytest.raises(BackupError, match=r"need network.services: 10.32.0.0/24, but .* 10.99.0.0/24"):
            backup.check(content, replace(LAB, network=network))
    assert list(tmp_path.iterdir()) == []


def _without_keys(data: bytes) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=io.BytesIO(data)) as old, tarfile.open(fileobj=out, mode="w") as new:
        for each in old:
            if each.name != "ca-key.pem":
                new.addfile(each, old.extractfile(each))
    return out.getvalue()


@pytest.mark.parametrize(
    ("damage", "words"),
    [
        (lambda data: b"", "is no backup of `hardway backup`, or is damaged"),
        (lambda data: b"x" * 5000, "is no backup"),
        (lambda data: data[: len(data) // 2], "is no backup|cannot be restored"),
        (lambda data: data.replace(b"/registry/a", b"/registry/b"), "the snapshot cannot be restored"),
        (lambda data: data.replace(b'"format": 1', b'"format": 9'), "has format 9, and only 1 is known"),
        (_without_keys, "is no backup.*ca-key.pem"),
    ],
)
def test_a_file_that_is_no_whole_backup_is_refused(
    saved: tuple[Path, Path],
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    damage: Callable[[bytes], bytes],
    words: str,
) -> None:
    file = tmp_path / "bad.tar"
    file.write_bytes(damage(saved[0].read_bytes()))
    assert restore(tmp_path, file) == 1
    assert re.search(words, capsys.readouterr().err)
    assert not (tmp_path / "new" / "hosts").exists()
    assert restore(tmp_path, saved[0]) == 0


def test_without_a_store_that_answers_there_is_no_backup(saved: tuple[Path, Path], tmp_path: Path) -> None:
    file = tmp_path / "lab.tar"
    file.write_text("the last backup")
    with pytest.raises(BackupError, match="no member of the store gives a snapshot: controller-2: no answer"):
        backup.save(LAB, State("lab", saved[1]), file, lambda *_: ["sh", "-c", "echo no answer >&2; exit 1"])
    assert [path.name for path in tmp_path.iterdir()] == ["lab.tar"]
    assert file.read_text() == "the last backup"
