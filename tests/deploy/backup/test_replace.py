"""`restore` over a cluster checks the file first, and always leaves one whole cluster.

Neither it nor `backup` loses anything if a file operation fails.
"""

from __future__ import annotations

import contextlib
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.backup import archive, restore, save
from deploy.backup.archive import BackupError
from deploy.images import stored
from deploy.images.errors import LoadError
from deploy.inventory import replacement
from deploy.plan import folder, losses
from deploy.plan.state import State
from hardway.cli.app import main
from tests.deploy import filefaults
from tests.deploy.backup.oldcluster import LAST, TOPOLOGY, Old, volumes_of

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]


@pytest.fixture
def state(old: Old, tmp_path: Path) -> State:
    """A cluster that has written more since its backup."""
    made = State("lab", tmp_path / "state")
    restore.into_local_cluster(old.file, TOPOLOGY, made)
    made.exported_kubeconfig.write_text("with the user's other clusters")
    (volumes_of(made, "worker-0") / "pvc-a/later").touch()
    return made


def test_a_damaged_file_gets_no_advice_to_replace_the_cluster(
    old: Old, state: State, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "bad.tar").write_bytes(old.file.read_bytes()[:-5000])
    for options in ([], ["--replace"]):
        assert main(["--state", str(state.root), "restore", *options, str(tmp_path / "bad.tar")]) == 1
        said = capsys.readouterr().err
        assert "is damaged" in said and "replace" not in said.replace(str(tmp_path), "")
    assert main(["--state", str(state.root), "restore", str(old.file), "--workers=2"]) == 1
    assert not (state.root / "topology.yaml").exists(), "the cluster keeps its size"
    said = capsys.readouterr().err
    assert "already exists, with claim default/of-pvc-a" in said, (
        "it knows the claims of a cluster that is down"
    )
    assert f"restore --replace {old.file}`" in said and "clean" not in said
    assert (volumes_of(state, "worker-0") / "pvc-a/later").exists()
    losses.check_keys(state.root)


@pytest.mark.parametrize("turn", filefaults.ROUNDS)
def test_a_failed_file_operation_leaves_a_whole_cluster(
    old: Old, tmp_path: Path, turn: filefaults.Round
) -> None:
    def restore_into(state: State) -> None:
        smaller = replace(TOPOLOGY, hosts=TOPOLOGY.hosts[2:])
        restore.into_local_cluster(old.file, smaller, state, stop_old=contextlib.nullcontext, record=_record)

    outcomes = set()
    later = ("hosts/worker-0/later", "pki/admin.kubeconfig", "topology.yaml", folder.HANDOVER)
    for number, fault in enumerate(filefaults.in_turn(turn)):
        state = State("lab", tmp_path / str(number))
        state.make()
        for name in later:
            (state.root / name).parent.mkdir(parents=True, exist_ok=True)
            (state.root / name).write_text("old")
        with fault.in_force(BackupError, LoadError, OSError):
            restore_into(state)
        is_ready = (state.root / losses.RESTORING / losses.READY).exists()
        assert fault.is_dead or is_ready or not any(state.root.glob("restoring/new")), "half a copy stays"
        state.make()
        replacement.settle(state)
        outcomes.add(is_new := (state.root / "topology.yaml").read_text() == "new")
        place = state.root / "kept/before-restore" if is_new else state.root
        assert [(place / name).read_text() for name in later] == ["old"] * len(later), fault.site
        assert (volumes_of(state, "worker-0") / "pvc-a/data/rows").exists() is is_new, fault.site
        assert len(stored.current(state.images)) == (2 if is_new else 0), fault.site
        assert (state.root / folder.HANDOVER).exists() is not is_new, "its moves are the old cluster's"
        assert state.exported_kubeconfig.read_text() == "old", "it may have the user's other clusters"
        assert not (state.root / losses.RESTORING).exists()
    assert outcomes == {True, False}


def _record(root: Path) -> None:
    (root / "topology.yaml").write_text("new")


@pytest.mark.parametrize("turn", filefaults.ROUNDS)
def test_a_failed_file_operation_leaves_a_whole_backup(
    old: Old, tmp_path: Path, turn: filefaults.Round
) -> None:
    def members(backup: Path) -> dict[str, int]:
        content = archive.read(backup, tmp_path / "unpacked")
        return {name: (content.folder / name).stat().st_size for name in content.names}

    file, whole, hosts = tmp_path / "lab.tar", members(old.file), old.hosts(tmp_path / "hosts")
    for fault in filefaults.in_turn(turn):
        file.write_bytes(LAST)
        litter = set(tmp_path.glob(".*"))  # of a kill, until the next backup begins to write
        with fault.in_force(BackupError, OSError):
            save.save(old.source(hosts), file, (), print)
            assert file.read_bytes() != LAST
        assert file.read_bytes() == LAST or members(file) == whole, fault.site
        assert fault.is_dead or set(tmp_path.glob(".*")) <= litter, "half a copy stays"
    assert not any(tmp_path.glob(".*")) and not (old.state.root / folder.SAVING).exists()


def test_a_kill_at_any_rename_leaves_a_whole_cluster(
    old: Old, state: State, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rename, copies = Path.rename, []

    def copy_and_rename(path: Path, target: Path) -> Path:
        """A copy of the folder is what a kill at this moment would leave."""
        if path.is_dir():
            copies.append(State("lab", tmp_path / str(len(copies))))
            shutil.copytree(
                state.root, copies[-1].root, symlinks=True, ignore=shutil.ignore_patterns("member")
            )
        return rename(path, target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "rename", copy_and_rename)
        said = restore.into_local_cluster(old.file, TOPOLOGY, state, stop_old=contextlib.nullcontext)
    assert said[-1].endswith(f"{state.root}/kept/before-restore.")
    outcomes = []
    for each in (*copies, state):
        replacement.settle(each)
        [later] = each.root.glob("**/pvc-a/later")
        outcomes.append(later.relative_to(each.root).parts[0])
        assert (volumes_of(each, "worker-0") / "pvc-a/data/rows").exists()
        assert each.exported_kubeconfig.read_text() == "with the user's other clusters"
        assert not (each.root / losses.RESTORING).exists()
    assert outcomes == sorted(outcomes) and set(outcomes) == {"hosts", "kept"}


def test_a_new_name_and_size_are_saved_only_by_a_restore_that_works(old: Old, tmp_path: Path) -> None:
    words = ["--state", str(tmp_path / "new"), "--name=copy", "restore", "--controllers=1"]
    assert main([*words, str(tmp_path / "absent.tar")]) == 1
    assert not (tmp_path / "new/topology.yaml").exists()
    assert main([*words, str(old.file)]) == 0
    assert "name: copy" in (tmp_path / "new/topology.yaml").read_text()
