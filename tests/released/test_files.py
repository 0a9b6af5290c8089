"""Today's code reads the files that a release's own code writes. These tests need no cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy import topology
from deploy.backup import archive
from deploy.bringup import clusters
from deploy.hosts.edits import Edits
from deploy.plan import folder
from deploy.plan.state import State
from hardway.drills import catalogue, schema
from hardway.drills.records import Current, Records
from tests.released.version import Version

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", ["a82b17a9"], indirect=True)]
BEGINNING = "import sys; from pathlib import Path; root = Path(sys.argv[1])\n"
BACKUP = """
from deploy.backup import archive
with archive.writing(root / "backup.tar") as writer:
    writer.add(archive.ABOUT, archive.About(archive.FORMAT, "shop", {}, without=["images"]).encoded())
    for name in (*archive.KEYS, archive.SNAPSHOT, "volumes/worker-0.tar"):
        writer.add(name, name.encode())
    writer.add(archive.ADDONS, archive.encoded_addons({"mine.yaml": b"kind: List"}))
"""
KEPT_TOPOLOGY = """
from deploy.bringup import clusters
clusters.write(root, clusters.read(clusters.DEFAULT) | {"kubelet": {"maxPods": 9}})
"""
WRITTEN_FILES = """
from deploy.hosts.edits import Edits
files = {"/etc/kept.yaml": (b"ours", 0o644), "/etc/edited.yaml": (b"ours", 0o644)}
for path, (content, _) in (files | Edits(root).record(files)).items():
    Edits(root).place(path).parent.mkdir(parents=True, exist_ok=True)
    Edits(root).place(path).write_bytes(content)
"""
DRILL = """
from deploy.drills import catalogue
from deploy.drills.records import Current, Records
from deploy.plan.state import State
records, current = Records(State("lab", root)), Current("pod-crashes", "drill-1", "worker-0", False, True, 2)
records.begin(current, catalogue.find(current.name), {"hosts": {}, "node": {"kind": "Node"}})
records.save(current)
"""


def write(release: Version, script: str, root: Path) -> None:
    release.output("-c", BEGINNING + script, str(root))


def test_its_backup_opens(release: Version, tmp_path: Path) -> None:
    write(release, BACKUP, tmp_path)
    content = archive.read(tmp_path / "backup.tar", tmp_path / "unpacked")
    assert content.about == archive.About(2, "shop", {}, without=["images"])
    assert content.snapshot.read_text() == "snapshot.db"
    assert [path.name for path in content.below(archive.VOLUMES)] == ["worker-0.tar"]
    assert content.addons == {"mine.yaml": b"kind: List"}


def test_its_state_directory_and_kept_topology_are_found(release: Version, tmp_path: Path) -> None:
    write(release, KEPT_TOPOLOGY, tmp_path)
    kept = clusters.find(None, None, tmp_path)
    assert kept.parent == tmp_path and "in format 2" in kept.read_text()
    assert topology.load(kept).kubelet == {"maxPods": 9}
    assert (tmp_path / folder.MARK).exists() and folder.examine(tmp_path).foreign == ()


def test_its_record_of_written_files_shows_edits(release: Version, tmp_path: Path) -> None:
    write(release, WRITTEN_FILES, tmp_path)
    (tmp_path / "etc/edited.yaml").write_text("the user's")
    assert Edits(tmp_path).edited() == ["/etc/edited.yaml"]


def test_its_running_drill_and_progress_are_read(release: Version, tmp_path: Path) -> None:
    write(release, DRILL, tmp_path)
    records, current = (
        Records(State("lab", tmp_path)),
        Current("pod-crashes", "drill-1", "worker-0", False, True, 2),
    )
    assert records.current() == current
    assert records.drill(current).solve
    assert records.before() == {"hosts": {}, "node": {"kind": "Node"}}
    assert records.progress() == {"pod-crashes": {"result": "tried", "hints": 2}}


def test_its_drills_are_read_and_keep_their_names(release: Version) -> None:
    names = {schema.load(path).name for path in release.tree.glob("deploy/drills/shipped/*.yaml")}
    assert names and names <= catalogue.files().keys()
