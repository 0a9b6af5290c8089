"""A cluster takes only a folder that is new, empty or its own, and removes only what it has made."""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from pathlib import Path

import pytest

from componentbase import mountinfo
from deploy import TOPOLOGY_HEADER
from deploy.plan import folder
from deploy.plan.lock import Busy
from deploy.plan.state import State

pytestmark = pytest.mark.usefixtures("run_folder")

CLUSTER_FILES = (
    "hosts/worker-0/etc-work/x",
    "pki/ca.pem",
    "pki/worker-0/kubelet.kubeconfig",
    "images/basic.tar",
)
KEYS = ("etcd-ca-key.pem", "front-proxy-ca-key.pem", "admin-inside.kubeconfig", "encryption-config.yaml")


def fill(root: Path, names: Iterable[str]) -> Path:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)
    return root


def files(root: Path) -> set[str]:
    found = {str(path.relative_to(root)) for path in root.rglob("*") if path.is_file()}
    return found - {folder.MARK, folder.VERSION}


@pytest.mark.parametrize(
    "names",
    [
        ["src/thesis.txt"],
        [".git/HEAD"],
        ["images/holiday.jpg"],
        ["images/app.tar"],
        ["hosts"],
        ["hosts/web/vars.yaml"],
        ["pki/ca.pem", "pki/ca-key.pem", "pki/admin.kubeconfig"],
        ["topology.yaml"],
        ["lock"],
        ["addons/mine.yaml"],
        ["images/basic.tar", "notes.txt"],
    ],
)
def test_a_folder_with_foreign_content_is_neither_taken_nor_emptied(tmp_path: Path, names: list[str]) -> None:
    root = fill(tmp_path / "project", names)
    root.chmod(0o755)
    for act in (folder.claim, folder.empty):
        with pytest.raises(folder.NotOurs, match="not the state folder of a cluster"):
            act(root)
    assert not folder.is_state(root) and not (root / folder.MARK).exists()
    assert files(root) == set(names) and root.stat().st_mode & 0o777 == 0o755


@pytest.mark.parametrize(
    "names",
    [
        [*CLUSTER_FILES, "pki/made-in-a-lab.cnf", "chaos/run-1/report.json"],
        ["hosts/controller-0/var-lib/etcd/member/wal/0.wal", "pki/ca.pem"],  # restored
        [f"pki/{name}" for name in KEYS],  # `pki generate`
        ["images/loaded-1234.tar"],  # `load`
    ],
)
def test_a_folder_of_a_release_needs_no_mark(tmp_path: Path, names: list[str]) -> None:
    root = fill(tmp_path / "state", names)
    assert folder.is_state(root)
    assert folder.empty(root) == [] and not root.exists()
    folder.claim(fill(root, names))
    assert files(root) == set(names)
    assert folder.empty(root) == [] and not root.exists()


@pytest.mark.parametrize("used_again", [False, True])
def test_files_among_those_of_a_release_stay(tmp_path: Path, used_again: bool) -> None:
    mine = {"notes.txt", "images/holiday.jpg", "hosts/web/vars.yaml", "pki/shop.pem", "topology.yaml"}
    root = fill(tmp_path / "data", [*CLUSTER_FILES, *mine])
    if used_again:
        folder.claim(root)
    for _ in range(2):
        assert folder.empty(root) == ["hosts", "images", "notes.txt", "pki", "topology.yaml"]
        assert files(root) == mine


def test_a_file_that_the_user_has_added_stays_and_the_folder_can_be_used_again(tmp_path: Path) -> None:
    root = tmp_path / "state"
    folder.claim(root)
    fill(root, [*CLUSTER_FILES, "backup.tar"])
    assert folder.empty(root) == ["backup.tar"]
    folder.claim(root)
    assert files(root) == {"backup.tar"}


def test_a_folder_that_the_user_has_made_stays_with_its_mode(tmp_path: Path) -> None:
    root = tmp_path / "disk"
    (root / "lost+found").mkdir(parents=True)
    root.chmod(0o751)
    folder.claim(root)
    assert root.stat().st_mode & 0o777 == 0o700
    assert folder.empty(fill(root, CLUSTER_FILES)) == []
    assert [path.name for path in root.iterdir()] == ["lost+found"] and root.stat().st_mode & 0o777 == 0o751


def test_links_are_not_followed(tmp_path: Path) -> None:
    root, mine = tmp_path / "state", fill(tmp_path / "mine", ["file"])
    folder.claim(root)
    (fill(root, CLUSTER_FILES) / "hosts/worker-0/link").symlink_to(mine)
    (root / "chaos").symlink_to(mine)
    assert folder.empty(root) == [] and files(mine) == {"file"}


def test_nothing_is_removed_while_something_is_mounted_in_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = tmp_path / "my state"
    folder.claim(root)
    line = f"7 1 8:1 /home {root}/hosts/worker-0/etc-work rw shared:1 - ext4 /dev/sda1 rw"
    monkeypatch.setattr(mountinfo, "read", lambda: mountinfo.parse(line.replace("my s", "my\\040s").encode()))
    with pytest.raises(folder.NotOurs, match="etc-work is a mount"):
        folder.empty(fill(root, CLUSTER_FILES))
    assert files(root) == set(CLUSTER_FILES)


@pytest.mark.parametrize(("text", "message"), [("{", "is damaged"), ('{"format": 2}', "later version")])
def test_a_mark_that_cannot_be_read_is_named(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / folder.MARK).write_text(text)
    with pytest.raises(folder.NotOurs, match=message):
        folder.empty(tmp_path)


def test_every_path_and_name_of_a_folder_give_one_cluster(tmp_path: Path) -> None:
    first = State("one", tmp_path / "a/state")
    first.make()
    first.run.mkdir(parents=True)
    (tmp_path / "link").symlink_to("a")
    for path in ("a/state", "a/../a/state", "link/state", "link/state/images/.."):
        other = State("two", tmp_path / path)
        assert (other.root, other.id) == (first.root, first.id)
        with first.lock(), pytest.raises(Busy), other.lock():
            pass
    shutil.copytree(first.root, tmp_path / "copy")
    assert State("one", tmp_path / "copy").id != first.id


@pytest.mark.parametrize("marked", [False, True])
def test_a_topology_that_the_user_has_written_stays(tmp_path: Path, marked: bool) -> None:
    root = fill(tmp_path / "state", CLUSTER_FILES)
    if marked:
        folder.claim(root)
    assert folder.empty(fill(root, ["topology.yaml"])) == ["topology.yaml"]
    (root / "topology.yaml").write_bytes(TOPOLOGY_HEADER)
    assert folder.empty(root) == []
