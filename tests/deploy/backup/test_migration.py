"""A backup of an earlier format is converted after it is unpacked, and its file stays as it is.

tests/released/test_cluster.py restores the backups that the releases have written.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from deploy.backup import archive, restore
from deploy.backup.archive import About, BackupError
from deploy.plan import losses
from deploy.plan.state import State
from tests.deploy import filefaults
from tests.deploy.backup.oldcluster import write_snapshot


def pod(namespace: str, image: str) -> bytes:
    spec = {"initContainers": [{"image": image}]}
    return json.dumps({"metadata": {"name": "a", "namespace": namespace}, "spec": spec}).encode()


VALUES = {
    "/registry/persistentvolumes/disk": b'{"metadata":{"name":"disk"},"spec":{"csi":{"driver":"disks"}}}',
    "/registry/pods/default/a": pod("default", "a.example/b:1"),
    "/registry/pods/kube-system/a": pod("kube-system", "dns"),
    "/registry/other/a": pod("default", "other"),
    "/registry/secrets/default/a": b"k8s:enc:aescbc:v1:lost:" + bytes(32),
}
VOLUME = "volume disk: its data, unless the driver disks still has it"
KEY = "a key that opens secrets/default/a"
OF_FORMAT_1 = [
    VOLUME,
    "loaded and pushed images; pods use a.example/b:1",
    "add-ons from `hardway addons add`: their objects will be removed unless you add them again",
    KEY,
]


def backup(folder: Path, about: About) -> Path:
    write_snapshot(folder / "snapshot", VALUES)
    with archive.writing(folder / "backup") as writer:
        writer.add(archive.ABOUT, about.encoded())
        writer.add(archive.SNAPSHOT, (folder / "snapshot").read_bytes())
        for name in archive.KEYS:
            writer.add(name, b"")
    return folder / "backup"


@pytest.mark.parametrize(
    ("about", "lacks"),
    [
        (About(1, "lab", {}), OF_FORMAT_1),
        (About(2, "lab", {}), [VOLUME, KEY]),
        (About(2, "lab", {}, ["volumes"]), [KEY]),
        *((About(number, "lab", {}, lacks=["listed"]), ["listed"]) for number in (3, 4, 5, archive.FORMAT)),
    ],
)
def test_each_format_lists_what_it_lacks(tmp_path: Path, about: About, lacks: list[str]) -> None:
    with restore.unpacked(backup(tmp_path, about), State("lab", tmp_path / "state")) as content:
        assert content.about == About(archive.FORMAT, "lab", {}, about.without, lacks=lacks)


@pytest.mark.slow
@pytest.mark.parametrize("first", range(len(filefaults.KINDS)))
def test_a_conversion_that_is_killed_at_any_step_can_be_repeated(tmp_path: Path, first: int) -> None:
    file = backup(tmp_path, About(1, "lab", {}))
    before, kills = file.read_bytes(), 0
    for number, fault in enumerate(filefaults.in_turn(filefaults.Round(first, is_deep=True))):
        state = State("lab", tmp_path / str(number))
        with fault.in_force(BackupError, OSError), restore.unpacked(file, state):
            pass
        kills += fault.is_dead
        with restore.unpacked(file, state) as content:
            assert content.about.lacks == OF_FORMAT_1, fault.site
        assert file.read_bytes() == before and not (state.root / losses.RESTORING).exists(), fault.site
    assert kills
