"""A restore on machines. Here, each machine is a folder, and its commands run in a shell of this one."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from deploy.access.goals import Reporter
from deploy.backup import volumes
from deploy.images import stored
from deploy.machines import backup, ssh
from deploy.machines.up import Up
from deploy.plan import folder
from deploy.plan.state import State
from deploy.topology import Host
from tests.deploy.backup.oldcluster import TOPOLOGY, Old

pytestmark = pytest.mark.needs("root", "etcdctl")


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
    said = backup.restore_on_machines(Up(TOPOLOGY, state, Reporter()), old.file)
    assert [path.name for path in older.iterdir()] == ["data"]
    [kept] = (tmp_path / "worker-0").glob("local-path-replaced/*/pvc-a/later")
    assert kept.read_text() == "after the backup"
    assert (tmp_path / "worker-2/local-path/pvc-b/data/rows").read_text() == "rows of pvc-b"
    assert (tmp_path / "controller-1/etcd/member/db").is_file()
    assert len(stored.current(state.images)) == 2
    assert backup.source(TOPOLOGY, state, with_volumes=False).addons == {"mine.yaml": b"kind: List"}
    assert folder.examine(state.root).machines, "`clean` without the topology would lose their keys"
    assert said[0].endswith("`hardway up` starts it.")
