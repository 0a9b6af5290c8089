"""Which volumes get a pod's fsGroup, and local directories with their mounts."""

from __future__ import annotations

import asyncio
import os
import stat
from pathlib import Path
from typing import Any

import pytest

from componentbase.mountinfo import mounted_below
from kubelet.volumes import host, ownership
from kubelet.volumes.claims import Backing
from kubelet.volumes.ownership import Change
from tests.kubelet.disks import pod_volume, set_up, tear_down
from tests.kubelet.mounts import in_own_mounts

LOCAL = Backing("local", {})
FILE_POLICY = {"driver_policy": "File"}


def csi(mode: str = "ReadWriteOnce", fs_type: str = "ext4", **more: Any) -> Backing:
    return Backing("csi", {"fsType": fs_type}, volume={"spec": {"accessModes": [mode]}}, **more)


@pytest.mark.parametrize(
    ("backing", "of_pod", "facts", "changes"),
    [
        (LOCAL, {}, {}, True),
        (LOCAL, {"read_only": True}, {}, False),
        (LOCAL, {"has_started": True}, {}, False),
        (LOCAL, {}, {"other_pod_has_it": True}, False),
        (Backing("local", {}, options=("noatime, ro",)), {}, {}, False),
        (Backing("nfs", {}), {}, {}, False),
        (Backing("iscsi", {}), {}, {"other_pod_has_it": True}, True),
        (Backing("iscsi", {"readOnly": True}), {}, {}, False),
        (Backing("csi", {"fsType": "ext4"}), {}, {}, True),
        (csi(), {}, {}, True),
        (csi("ReadWriteOncePod"), {}, {}, True),
        (csi("ReadWriteMany"), {}, {}, False),
        (csi(fs_type=""), {}, {}, False),
        (csi("ReadWriteMany", ""), {}, FILE_POLICY, True),
        (csi(), {"read_only": True}, FILE_POLICY, False),
        (csi(block=True), {}, FILE_POLICY, False),
        (csi(), {}, {"driver_policy": "None"}, False),
        (csi(), {}, {"driver_applies_group": True}, False),
    ],
)
def test_which_volumes_get_the_group(backing: Backing, of_pod: Any, facts: Any, changes: bool) -> None:
    for policy in (None, "Always", "OnRootMismatch"):
        volume = pod_volume("u", backing, fsGroup=0, fsGroupChangePolicy=policy, **of_pod)
        assert ownership.decide(volume, **facts) == (
            Change(0, policy == "OnRootMismatch") if changes else None
        )
    assert ownership.decide(pod_volume("u", backing, **of_pod), **facts) is None


@pytest.mark.parametrize(
    ("claim", "read_only", "mounted_read_only"),
    [("data", False, False), ("data", True, True), ("other", False, True)],
)
def test_a_claim_is_writable_if_any_of_its_volumes_is(
    claim: str, read_only: bool, mounted_read_only: bool
) -> None:
    reader = pod_volume("u", csi(), read_only=True)
    second = {"name": "w", "persistentVolumeClaim": {"claimName": claim, "readOnly": read_only}}
    reader.pod["spec"]["volumes"].append(second)
    assert reader.read_only is mounted_read_only


def group_and_mode(path: Path) -> tuple[int, int]:
    return path.stat().st_gid, stat.S_IMODE(path.stat().st_mode)


@pytest.mark.parametrize(
    ("root_mode", "only_on_mismatch", "file_mode"),
    [(0o2775, True, 0o600), (0o2775, False, 0o660), (0o775, True, 0o660), (0o2755, True, 0o660)],
)
def test_the_root_matches_only_with_its_mode(
    tmp_path: Path, root_mode: int, only_on_mismatch: bool, file_mode: int
) -> None:
    (tmp_path / "file").touch(0o600)
    tmp_path.chmod(root_mode)
    ownership.apply(tmp_path, Change(os.getgid(), only_on_mismatch))
    assert group_and_mode(tmp_path / "file") == (os.getgid(), file_mode)


def test_a_refused_chown_is_only_logged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError

    (tmp_path / "file").touch(0o600)
    monkeypatch.setattr(os, "chown", refuse)
    ownership.apply(tmp_path, Change(77, False))
    assert group_and_mode(tmp_path / "file")[1] == 0o660 and "fsGroup not applied" in caplog.text


def test_a_local_directory_must_exist(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="does not exist"):
        asyncio.run(set_up(tmp_path, pod_volume("u", Backing("local", {"path": tmp_path / "none"}, "pv"))))


@pytest.mark.needs("root")
def test_a_local_directory_belongs_to_its_first_writer(tmp_path: Path) -> None:
    key = tmp_path / "disk" / "key"
    key.parent.mkdir()
    source = {"path": str(key.parent)}
    backing = Backing("local", source, "pv")

    async def scenario() -> None:
        path = await set_up(tmp_path, pod_volume("first", backing, fsGroup=1000))
        (path / "key").touch(0o600)
        await set_up(tmp_path, pod_volume("second", Backing("local", source, "twin"), fsGroup=2000))
        assert group_and_mode(key) == (1000, 0o600)

        path = await set_up(tmp_path, pod_volume("third", Backing("local", source, "pv", ("noexec,ro",))))
        assert os.statvfs(path).f_flag & os.ST_NOEXEC
        with pytest.raises(OSError, match="Read-only"):
            (path / "key").unlink()

        for uid in ("first", "second", "third"):
            await tear_down(tmp_path, uid)
        assert not mounted_below(tmp_path)
        await set_up(tmp_path, pod_volume("finished", backing))
        await set_up(tmp_path, pod_volume("fourth", backing, fsGroup=2000))
        assert group_and_mode(key) == (2000, 0o660)

        host.remove_tree(tmp_path / "pods")
        assert key.exists(), "a bind mount looks like a directory, but no clean-up may enter it"

    in_own_mounts(lambda: asyncio.run(scenario()))


@pytest.mark.needs("root")
def test_two_volumes_on_one_device_each_get_their_fs_group(tmp_path: Path) -> None:
    groups = {"first": 1000, "second": 2000}

    async def scenario() -> None:
        for name, group in groups.items():
            (tmp_path / name).mkdir()
            (tmp_path / name / "key").touch(0o600)
            backing = Backing("local", {"path": str(tmp_path / name)}, name)
            await set_up(tmp_path, pod_volume(name, backing, fsGroup=group))
        for name, group in groups.items():
            assert group_and_mode(tmp_path / name / "key") == (group, 0o660)

    in_own_mounts(lambda: asyncio.run(scenario()))
