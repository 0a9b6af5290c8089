"""A restore on machines. Here, each machine is a folder, and its commands run in a shell of this one."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.access.goals import Reporter
from deploy.addons.folders import changes
from deploy.backup import archive, files, volumes
from deploy.images import stored
from deploy.inventory.folders import Inventory
from deploy.machines import backup, ssh
from deploy.machines.up import Up
from deploy.plan import folder
from deploy.plan.state import State
from deploy.topology import Host, Topology, UnitOverride
from tests.deploy.backup.oldcluster import TOPOLOGY, Old, ShellHost

pytestmark = pytest.mark.needs("root")


def with_flags(*names: str) -> Topology:
    return replace(
        TOPOLOGY, units={"apiserver": UnitOverride(flags={name: f"/var/lib/{name}" for name in names})}
    )


def with_files(old: Old, scratch: Path) -> Path:
    """The old cluster's backup, with two files that flags have named on a machine."""
    content = archive.read(old.file, scratch / "unpacked")
    inventory = Inventory(with_flags("tokens.csv", "other"), old.state, [])
    with archive.writing(scratch / "backup.tar") as writer:
        for name in content.names[:-1]:
            writer.add(name, (content.folder / name).read_bytes())
        host = TOPOLOGY.host("controller-1")
        machine = ShellHost(host.name, scratch / "machine")
        for name in ("tokens.csv", "other"):
            machine.write(f"/var/lib/{name}", name)
        files.save(host, machine, inventory, writer)
    return scratch / "backup.tar"


def test_machines_get_their_parts_and_keep_older_volumes(
    old: Old, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def command_line(host: Host, command: str) -> list[str]:
        return ["sh", "-c", re.sub("/var/lib/", f"{tmp_path}/{host.name}/", command)]

    monkeypatch.setattr(ssh, "command_line", command_line)
    monkeypatch.setattr(backup, "ask", lambda *_: "")
    monkeypatch.setattr(Up, "examine", lambda _: None)
    older = tmp_path / "worker-0" / Path(volumes.DIRECTORY).name / "pvc-a"
    older.mkdir(parents=True)
    (older / "later").write_text("after the backup")
    state = State("lab", tmp_path / "state")
    file = with_files(old, tmp_path)
    said = backup.restore_on_machines(Up(with_flags("tokens.csv"), state, Reporter()), file)
    assert (tmp_path / "controller-1/tokens.csv").read_text() == "tokens.csv"
    assert not (tmp_path / "controller-1/other").exists(), "only the user's topology chooses a path there"
    assert (state.root / "kept/controller-1/var-lib/other").read_text() == "other"
    assert [path.name for path in older.iterdir()] == ["data"]
    [kept] = (tmp_path / "worker-0").glob("local-path-replaced/*/pvc-a/later")
    assert kept.read_text() == "after the backup"
    assert (tmp_path / "worker-2/local-path/pvc-b/data/rows").read_text() == "rows of pvc-b"
    assert (tmp_path / "controller-1/etcd/member/db").is_file()
    assert len(stored.current(state.images)) == 2
    assert changes(state) == {"mine.yaml": b"kind: List"}
    assert folder.examine(state.root).machines, "`clean` without the topology would lose their keys"
    assert said[0].endswith("Run `hardway up` to start the cluster.")
