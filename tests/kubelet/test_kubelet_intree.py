"""NFS, iSCSI and block volumes, with fakes for the node's programs. The guest has the real ones."""

from __future__ import annotations

import asyncio
import dataclasses
import shutil
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from componentbase import mountinfo
from kubelet.base.blocking import BlockingCalls
from kubelet.pods.environment import ConfigError
from kubelet.volumes import host, mounts, states
from kubelet.volumes.claims import Backing
from kubelet.volumes.csi import model
from kubelet.volumes.expansion import pending_size
from kubelet.volumes.intree import disks, iscsi, nfs, tools
from kubelet.volumes.mounter import PodVolume
from tests.kubelet.builders import container
from tests.kubelet.claims import VOLUME, bind_claim
from tests.kubelet.disks import in_tree, pod_volume, set_up, tear_down
from tests.kubelet.mounts import in_own_mounts
from tests.kubelet.world import World

TARGET = {"targetPortal": "192.0.2.1", "iqn": "iqn.2026-01.test:a", "lun": 1}


class Programs:
    """Records each command. A login makes a session with the LUN 1, and portals in `down` refuse it."""

    def __init__(self, directory: Path) -> None:
        self.session = directory / "sessions/session3"
        self.lines: list[str] = []
        self.probed = ""
        self.down: set[str] = set()

    def __call__(self, *argv: Any, **_: Any) -> str:
        self.lines.append(" ".join(map(str, argv)))
        if "--login" in argv:
            if self.down & set(argv):
                raise tools.ToolError("iscsiadm: no route")
            (self.session / "device/target2:0:0/2:0:0:1/block/null").mkdir(parents=True, exist_ok=True)
            (self.session / "ifacename").write_text(f"{argv[argv.index('-I') + 1]}\n")
        return self.probed if argv[0] == "blkid" else ""

    def having(self, word: str) -> list[str]:
        return [line for line in self.lines if word in line]


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Programs:
    made = Programs(tmp_path)
    for module in (nfs, disks, iscsi):
        monkeypatch.setattr(module, "run", made)
    monkeypatch.setattr(iscsi, "SESSIONS", made.session.parent)
    return made


def test_nfs_gets_the_options_of_its_volume(tmp_path: Path, programs: Programs) -> None:
    backing = Backing("nfs", {"server": "files", "path": "/a b"}, "pv", ("hard, nfsvers=4.1",))
    path = asyncio.run(set_up(tmp_path, pod_volume("u", backing, read_only=True)))
    assert path == tmp_path / "pods/u/volumes/kubernetes.io~nfs/pv"
    assert programs.lines == [f"mount.nfs files:/a b {path} -o hard,nfsvers=4.1,ro,fg,retry=0"]
    (path / "data").touch()
    with pytest.raises(OSError, match="not empty"):
        asyncio.run(tear_down(tmp_path, "u"))
    assert (path / "data").exists(), "nothing in a volume is ever deleted"


@pytest.mark.parametrize(
    ("other", "name"),
    [
        ({"name": "other", "persistentVolumeClaim": {"claimName": "other"}}, "pv"),
        ({"name": "pv", "configMap": {}}, "pv"),
        ({"name": "pv", "persistentVolumeClaim": {"claimName": "data"}}, "pv"),
        ({"name": "pv", "persistentVolumeClaim": {"claimName": "other"}}, "v"),
        ({"name": "pv", "nfs": {}}, "v"),
    ],
)
def test_a_directory_has_the_name_of_its_persistent_volume_unless_that_is_taken(
    other: dict[str, Any], name: str
) -> None:
    volume = pod_volume("u", Backing("nfs", {}, "pv"))
    volume.pod["spec"]["volumes"].append(other)
    assert volume.directory_name == name
    assert PodVolume(volume.pod, "v", Backing("nfs", {})).directory_name == "v"


@pytest.mark.medium
def test_a_running_pod_keeps_its_files_when_the_next_kubelet_names_the_directory_differently(
    play: Callable[..., None],
) -> None:
    async def scenario(world: World) -> None:
        disk = await bind_claim(world, "c1")
        with mock.patch.object(PodVolume, "directory_name", "v"):  # as up to 0.10.0
            uid = (await world.pod("p", volumes=[VOLUME]))["metadata"]["uid"]
            await world.until_ready("p")
        volumes, first = world.root / "pods" / uid / "volumes/kubernetes.io~local-volume", world.running("c")
        (volumes / "v/file").write_text("kept")
        await world.restart()
        assert world.running("c") == first and not world.api.events("FailedMount")
        assert [(volumes / name / "file").read_text() for name in ("v", "pv")] == ["kept", "kept"]
        await world.api.delete_pod("p", grace=0)
        await world.api.until(lambda: world.api.pod("p") is None)
        assert not volumes.exists() and not mountinfo.mounted_below(world.root)
        assert (disk / "file").read_text() == "kept"

    in_own_mounts(lambda: play(scenario))


def test_an_iscsi_disk_is_mounted_with_its_selinux_label(tmp_path: Path, programs: Programs) -> None:
    volume = dataclasses.replace(pod_volume("u", Backing("iscsi", TARGET, "pv")), selinux_label="s0:c1,c2")
    asyncio.run(set_up(tmp_path, volume))
    assert programs.having('--options context="s0:c1,c2" /dev/null')


@pytest.mark.parametrize(
    ("probed", "kind", "options", "outcome"),
    [
        ("", "", (), "mkfs.ext4 -F -m0 /dev/null"),
        ("", "xfs", (), "mkfs.xfs /dev/null"),
        ("TYPE=xfs\n", "", ("noatime",), "mount --read-write --types xfs --options noatime /dev/null"),
        ("TYPE=ext4\n", "ext4", ("ro",), "mount --read-only --types ext4"),
    ],
)
def test_a_blank_disk_is_formatted(
    tmp_path: Path, programs: Programs, probed: str, kind: str, options: tuple[str, ...], outcome: str
) -> None:
    programs.probed = probed
    disks.mount(Path("/dev/null"), kind, options, tmp_path / "v", ())
    assert programs.lines[1].startswith(outcome)


@pytest.mark.parametrize(
    ("probed", "kind", "options", "message"),
    [
        ("", "", ("ro",), "a read-only volume is not formatted"),
        ("PTTYPE=gpt\n", "", (), "has a partition table"),
        ("TYPE=xfs\n", "ext4", (), "has xfs, not ext4"),
        ("", "d/../../x", (), "not the name of a file system"),
    ],
)
def test_other_disks_are_left_as_they_are(
    tmp_path: Path, programs: Programs, probed: str, kind: str, options: tuple[str, ...], message: str
) -> None:
    programs.probed = probed
    with pytest.raises(OSError, match=message):
        disks.mount(Path("/dev/null"), kind, options, tmp_path / "v", ())
    assert programs.lines == programs.having("blkid")


@pytest.mark.slow
@pytest.mark.needs("root", "/dev/loop-control", "mkfs.ext4")
def test_two_pods_share_a_local_disk_and_its_files_stay(tmp_path: Path) -> None:
    (tmp_path / "disk").write_bytes(bytes(8 << 20))
    device = tools.run("losetup", "--find", "--show", tmp_path / "disk").strip()
    backing = Backing("local", {"path": device}, "pv")

    async def scenario() -> None:
        writer = await set_up(tmp_path, pod_volume("one", backing, fsGroup=77))
        (writer / "file").write_text("kept")
        reader = await set_up(tmp_path, pod_volume("two", backing, read_only=True))
        assert (reader / "file").stat().st_gid == 77
        with pytest.raises(OSError, match="Read-only"):
            (reader / "new").touch()
        for uid in ("one", "two"):
            await tear_down(tmp_path, uid)
        assert not writer.exists() and not in_tree(tmp_path).reconstruct()
        assert (await set_up(tmp_path, pod_volume("three", backing)) / "file").read_text() == "kept"

    try:
        in_own_mounts(lambda: asyncio.run(scenario()))
    finally:
        tools.run("losetup", "--detach", device)


def test_a_session_lasts_until_its_last_pod_has_terminated(tmp_path: Path, programs: Programs) -> None:
    programs.down = {"192.0.2.1:3260"}
    source = {**TARGET, "portals": ["192.0.2.2:860"], "chapAuthSession": True, "secretRef": {"name": "chap"}}
    backing = Backing("iscsi", source, "pv", block=True)
    for uid in ("one", "two"):
        secret = {"node.session.auth.password": "word", "node.startup": "automatic"}
        assert asyncio.run(set_up(tmp_path, pod_volume(uid, backing), **secret)) == Path("/dev/null")
    assert [line.split()[6] for line in programs.having("--login")] == ["192.0.2.1:3260", "192.0.2.2:860"]
    assert programs.having("-n node.session.auth.password -v word") and not programs.having("automatic")
    for uid, logouts in (("one", []), ("two", ["iscsiadm -m session -r 3 --logout"])):
        asyncio.run(tear_down(tmp_path, uid))  # as after a restart of the kubelet
        assert programs.having("--logout") == logouts
    assert not any((tmp_path / "plugins/kubernetes.io/iscsi").iterdir())


def test_an_iscsi_disk_is_in_use_after_a_restart(tmp_path: Path, programs: Programs) -> None:
    asyncio.run(set_up(tmp_path, pod_volume("u", Backing("iscsi", TARGET, "pv", block=True))))
    found = in_tree(tmp_path).reconstruct()
    assert states.volumes_in_use(found) == ["kubernetes.io/iscsi/192.0.2.1:iqn.2026-01.test:a:1"]


@pytest.mark.parametrize("block", [True, False])
def test_a_session_without_a_record_is_closed_too(tmp_path: Path, programs: Programs, block: bool) -> None:
    asyncio.run(set_up(tmp_path, pod_volume("u", Backing("iscsi", TARGET, "pv", block=block))))
    shutil.rmtree(tmp_path / "pods/u/plugins")  # as 0.5.0 leaves it
    assert [disk.name for disk in in_tree(tmp_path).reconstruct()] == [states.unidentified_name("iscsi")]
    asyncio.run(tear_down(tmp_path, "u"))
    assert programs.having("--logout") and not in_tree(tmp_path).reconstruct()


def test_a_node_of_the_same_name_in_another_cluster_has_its_own_session(
    tmp_path: Path, programs: Programs
) -> None:
    clusters = [tmp_path / cluster for cluster in ("one", "two")]
    for cluster in clusters:
        asyncio.run(set_up(cluster, pod_volume("u", Backing("iscsi", TARGET, "pv", block=True))))
    assert len(set(programs.having("--login"))) == 2
    asyncio.run(tear_down(clusters[0], "u"))
    assert not programs.having("--logout"), "the one session here is that of the second cluster"


def test_a_mount_is_found_below_a_root_that_is_a_link(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = tmp_path / "disk/pod/sub path/data"
    data.parent.mkdir(parents=True)
    data.touch()
    (tmp_path / "root").symlink_to("disk")
    (tmp_path / "table").write_text(f"1 0 0:9 /sub {tmp_path}/disk/pod/sub\\040path rw - nfs4 files:/ rw\n")
    monkeypatch.setattr(mountinfo, "MOUNTS", tmp_path / "table")
    monkeypatch.setattr(host, "unmount", lambda path: None)
    assert tools.is_mounted(tmp_path / "root/pod/sub path")
    with pytest.raises(OSError, match="still mounted"):
        host.remove_tree(tmp_path / "root/pod")
    assert data.exists()


@pytest.mark.parametrize(
    "bad", [{"iqn": "iqn.2026-01.test:../../x"}, {"portals": ["-o"]}, {"iscsiInterface": "bnx2i"}]
)
def test_a_target_that_cannot_be_named_is_refused(tmp_path: Path, programs: Programs, bad: Any) -> None:
    with pytest.raises(OSError, match=r"is no address or name|is not supported"):
        iscsi.connect({**TARGET, **bad}, {}, tmp_path / "iface/uid")
    assert not programs.lines


def test_a_missing_helper_is_named_in_an_event(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(world: World) -> None:
        monkeypatch.setenv("PATH", str(world.root))
        mounting = {"name": "c", "image": "busybox:1.36", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
        volume = {"name": "v", "nfs": {"server": "localhost", "path": "/"}}
        await world.pod("p", volumes=[volume], containers=[mounting])
        await world.api.until(lambda: world.api.events("FailedMount"))
        (event,) = world.api.events("FailedMount")
        assert "mount.nfs is not on this node; Debian's package nfs-common" in event["message"]

    play(scenario)


def test_a_call_that_hangs_takes_one_thread_and_holds_up_no_other() -> None:
    free, begun = threading.Event(), []

    def hang() -> None:
        begun.append(True)
        free.wait(60)

    async def scenario() -> None:
        blocking = BlockingCalls(0.05)
        for _ in range(20):
            with pytest.raises(TimeoutError, match="usage: no result"):
                await blocking.call("pod", "usage", hang)
        assert blocking.is_busy("pod") and not blocking.is_busy("other")
        assert await asyncio.to_thread(int) == 0

    try:
        asyncio.run(scenario())
    finally:
        free.set()
    assert len(begun) <= 1


def test_raw_volumes_become_devices() -> None:
    given = mounts.PodVolumes({"raw": Path("/r"), "files": Path("/f")}, read_only={"raw"}, block={"raw"})
    (device,) = mounts.devices(container(volumeDevices=[{"name": "raw", "devicePath": "/dev/x"}]), given)
    assert (device.container_path, device.host_path, device.permissions) == ("/dev/x", "/r", "r")
    with pytest.raises(ConfigError, match="volume files has volumeMode Filesystem"):
        mounts.devices(container(volumeDevices=[{"name": "files", "devicePath": "/dev/x"}]), given)
    with pytest.raises(ConfigError, match="volume raw has volumeMode Block"):
        mounts.mounts(
            container(volumeMounts=[{"name": "raw", "mountPath": "/m"}]), given, {}, lambda v, *_: v
        )


def test_a_driver_is_requested_a_raw_volume() -> None:
    spec = {"volumeMode": "Block", "csi": {"driver": "d", "volumeHandle": "h", "fsType": "ext4"}}
    volume = model.persistent({"metadata": {"name": "pv"}, "spec": spec})
    assert model.capability(volume, (), 7).WhichOneof("access_type") == "block"


@pytest.mark.parametrize(("size", "grown"), [("2Gi", True), ("1024Mi", False), ("1Mi", False)])
def test_a_local_volume_has_grown_when_its_capacity_has(size: str, grown: bool) -> None:
    claim = {"status": {"capacity": {"storage": "1Gi"}}}
    assert pending_size({"spec": {"capacity": {"storage": size}}}, claim) == (size if grown else None)
