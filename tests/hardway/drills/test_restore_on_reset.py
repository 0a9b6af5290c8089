"""The reset of `object-was-deleted` on a member that lacks the drill's namespace. All commands are mocks."""

from __future__ import annotations

import subprocess
from pathlib import Path

from hardway.drills import catalogue
from hardway.drills.schema import load

DRILL = load(catalogue.SHIPPED / "object-was-deleted.yaml")
MOCKS = """
within() { return 1; }
systemctl() { echo systemctl "$@"; }
python() { echo python "$@"; }
lead_store() { :; }
date() { echo "$NOW"; }
"""


def reset(folder: Path, now: int) -> str:
    """Run the first step with `folder` in place of /var/lib. Returns the commands that it has called."""
    script = DRILL.reset[0].script.replace("/var/lib/", "./")
    environment = {"PATH": "/usr/bin:/bin", "NS": "drill", "NOW": str(now)}
    return subprocess.check_output(["sh", "-ec", MOCKS + script], cwd=folder, env=environment, text=True)


def test_the_member_keeps_its_data_if_an_earlier_reset_has_removed_the_backup(tmp_path: Path) -> None:
    (tmp_path / "etcd").mkdir()
    assert reset(tmp_path, 1) == ""
    assert [each.name for each in tmp_path.iterdir()] == ["etcd"]


def test_each_restore_has_a_token_of_its_own(tmp_path: Path) -> None:
    (tmp_path / "drill-backup.db").touch()
    words = (reset(tmp_path, 1) + reset(tmp_path, 2)).split()
    assert len({word for word in words if word.startswith("--initial-cluster-token=")}) == 2
