"""A state folder without a mark is known by its content. `clean` keeps all that may be the user's."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from componentbase import linux
from deploy import TOPOLOGY_HEADER
from deploy.plan import folder
from deploy.plan.folder import MARK, NotOurs

KEYS = ("etcd-ca-key.pem", "front-proxy-ca-key.pem", "admin-inside.kubeconfig", "encryption-config.yaml")
HOST = "hosts/worker-0/etc-work/"


def make(root: Path, *entries: str) -> Path:
    """An entry is a folder/, a link@, a file, or a file=content."""
    for entry in entries:
        name, _, text = entry.partition("=")
        (path := root / name.rstrip("@")).parent.mkdir(parents=True, exist_ok=True)
        if name.endswith("/"):
            path.mkdir()
        elif name.endswith("@"):
            path.symlink_to(root.parent)
        else:
            path.write_text(text)
    return root


@pytest.mark.parametrize(
    ("entry", "foreign"),
    [
        ("hardway-applied.yaml", ""),
        ("hardway-applied.yaml@", "hardway-applied.yaml"),
        ("images@", "images"),
        ("images=text", "images"),
        ("images/basic.tar.part", ""),
        ("images/basic.tar@", "images/basic.tar"),
        ("images/holiday.jpg", "images/holiday.jpg"),
        ("images/holiday/kubelet.kubeconfig", "images/holiday"),
        ("hosts/controller-0/var-lib/etcd/member/", ""),
        ("hosts/mine/notes", "hosts/mine"),
        ("pki/ca.pem", ""),
        ("pki/worker-0/kubelet.kubeconfig", ""),
        ("pki/mine/ca.pem", "pki/mine"),
        ("lock", ""),
        ("lock=mine", "lock"),
        ("lock/", "lock"),
        (f"topology.new={TOPOLOGY_HEADER.decode()}", ""),
        ("topology.new=name: mine", "topology.new"),
        ("topology.new/", "topology.new"),
        ("kept/mine", "kept"),
    ],
)
def test_among_the_users_files_only_what_a_release_surely_made_is_removed(
    tmp_path: Path, entry: str, foreign: str
) -> None:
    root = make(tmp_path / "state", HOST, "notes", entry)
    assert folder.examine(root).foreign == ((foreign,) if foreign else ())
    assert folder.empty(root) == sorted({"notes", foreign.partition("/")[0]} - {""})
    assert (root / foreign).exists() and not (root / HOST).exists()


@pytest.mark.parametrize(
    ("entries", "foreign"),
    [
        ([HOST, "pki/mine.pem"], ()),
        ([HOST, "pki/mine.pem", "images/holiday.jpg"], ("images/holiday.jpg", "pki/mine.pem")),
        ([HOST, "hosts/mine/"], ("hosts/mine",)),
        ([f"pki/{name}" for name in KEYS], ()),
        ([f"pki/{name}" for name in KEYS[1:]], None),
        (["images/basic.tar", "lost+found/"], ()),
        (["images/basic.tar", "notes"], None),
        (["images/holiday.jpg"], None),
    ],
)
def test_a_folder_without_a_mark_is_taken_only_with_signs_of_a_cluster(
    tmp_path: Path, entries: list[str], foreign: tuple[str, ...] | None
) -> None:
    assert folder.is_state(make(tmp_path, *entries)) is (foreign is not None)
    if foreign is not None:
        assert folder.examine(tmp_path).foreign == foreign


@pytest.mark.parametrize(("names", "shown"), [("abc", r"\(a, b, c\)"), ("abcd", r"\(a, b, c, \.\.\.\)")])
def test_a_refusal_lists_three_entries(tmp_path: Path, names: str, shown: str) -> None:
    with pytest.raises(NotOurs, match=shown):
        folder.claim(make(tmp_path, *names))
    with pytest.raises(NotOurs, match="is a file"):
        folder.claim(tmp_path / "a")


def test_what_an_interrupted_write_has_left_is_ours(tmp_path: Path) -> None:
    root = make(tmp_path / "state", f".{MARK}.tmp")
    folder.claim(root, machines=True)
    inode = (root / MARK).stat().st_ino
    folder.claim(root)
    assert (root / MARK).stat().st_ino == inode and folder.examine(root).machines
    assert folder.empty(make(root, "notes")) == ["notes"]
    assert sorted(path.name for path in root.iterdir()) == [MARK, "notes"]
    assert not json.loads((root / MARK).read_text())["machines"]
    assert folder.empty(tmp_path / "absent") == [] and not folder.is_state(tmp_path / "absent")


@pytest.mark.needs("root")
@pytest.mark.usefixtures("machine")
def test_a_state_folder_that_is_a_disk_of_its_own_is_only_emptied() -> None:
    folder.claim(root := Path("/run/state"))
    linux.bind(root, root)
    assert folder.empty(make(root, HOST)) == [] and list(root.iterdir()) == []
