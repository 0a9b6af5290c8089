"""A state folder of an earlier release opens without a write, and its migration may be killed at any step.

tests/released/test_state.py opens the folders that the releases' own code writes.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from deploy import migration, topology
from deploy.bringup import clusters, journal
from deploy.bringup.journal import Move
from deploy.inventory import volumes
from deploy.plan import folder
from deploy.plan.folder import HANDOVER, MARK, NotOurs
from deploy.plan.state import State
from tests.deploy import filefaults
from tests.deploy.backup.objects import volume

pytestmark = pytest.mark.medium

HOST = "hosts/worker-0"
MOVES = {name: Move.of(volume(name, "old"), "old", "worker-0", name, name) for name in ("moved", "waiting")}
MOVES_OF_FORMAT_1 = [
    {"source": move.source, "target": move.target, "folder": move.folder, "volume": move.volume}
    for move in MOVES.values()
]
USERS_FILES = {"notes": "mine", "images/holiday.jpg": "mine"}
UNCHANGED = {
    **USERS_FILES,
    f"{HOST}/etc-work/work": "",
    f"{HOST}/moved/rows": "rows",
    f"{HOST}/copies/opt/cni/bin/upper/plugin": "plugin",
    f"{HOST}/copies/opt/cni/bin/work/work": "",
    f"{HOST}/copies/root/.docker/work/work": "",
    f"{HOST}/copies/home/a/.docker/work/work": "",
    "topology.yaml": "# Written by `hardway`; all commands read it.\nname: first\nname: shop\n",
}
BEFORE = UNCHANGED | {f"{HOST}/copies/{home}/.docker/upper/config": home for home in ("root", "home/a")}
AFTER = UNCHANGED | {f"{HOST}/root/{home}/.docker/config": home for home in ("root", "home/a")}


def make(root: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def content(root: Path) -> dict[str, str]:
    return {str(path.relative_to(root)): path.read_text() for path in root.rglob("*") if path.is_file()}


def test_reading_converts_in_memory_and_writes_nothing(tmp_path: Path) -> None:
    files = BEFORE | {HANDOVER: json.dumps({"format": 1, "moves": MOVES_OF_FORMAT_1})}
    root = make(tmp_path, files)
    assert folder.is_state(root) and "images/holiday.jpg" in folder.examine(root).foreign
    assert topology.load(root / clusters.KEPT).name == "shop"
    moved, waiting = journal.read(State("shop", root))
    assert waiting == MOVES["waiting"] and volumes.host_of(waiting.before) == "old"
    assert (moved.is_committed, moved.folder, moved.volume) == (True, "", MOVES["moved"].volume)
    assert content(root) == files


@pytest.mark.parametrize("first", range(len(filefaults.KINDS)))
def test_the_next_start_completes_a_migration_that_was_killed_at_any_step(tmp_path: Path, first: int) -> None:
    def start(root: Path) -> None:
        folder.claim(root)
        migration.stopped_host(root / HOST)

    kills = 0
    for number, fault in enumerate(filefaults.in_turn(filefaults.Round(first, is_deep=True))):
        root = make(tmp_path / str(number), BEFORE)
        with fault.in_force(OSError, NotOurs):
            start(root)
        kills += fault.is_dead
        start(root)
        assert {name: text for name, text in content(root).items() if MARK not in name} == AFTER, fault.site
        assert json.loads((root / MARK).read_text())["foreign"] == ["images/holiday.jpg"], fault.site
        folder.empty(root)
        assert {name: text for name, text in content(root).items() if MARK not in name} == USERS_FILES
    assert kills


def test_a_folder_is_not_moved_over_other_files_or_through_a_link(tmp_path: Path) -> None:
    root = make(tmp_path / "state", BEFORE | {f"{HOST}/root/root/.docker/config": "newer"})
    (tmp_path / "outside").mkdir()
    (root / HOST / "root/home").symlink_to(tmp_path / "outside")
    before = content(root)
    migration.stopped_host(root / HOST)
    assert content(root) == before and not any((tmp_path / "outside").iterdir())


def test_the_files_of_a_later_version_are_refused_and_left_unchanged(tmp_path: Path) -> None:
    files = BEFORE | {MARK: '{"format": 2}', HANDOVER: '{"format": 3}'}
    state = State("shop", make(tmp_path, files))
    for act in (state.make, lambda: folder.empty(state.root), lambda: journal.read(state)):
        with pytest.raises(ValueError, match="later version"):
            act()
    assert content(tmp_path) == files
