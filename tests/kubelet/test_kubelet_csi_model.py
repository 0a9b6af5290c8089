"""The pure parts of CSI volumes: access modes, fsGroup, refusals, and the entries in the API."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from componentbase import mountinfo
from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.pb import registration_pb2 as rpb
from componentbase.csi.volumes import State
from kubelet.objects.payload import VolumeError
from kubelet.volumes.csi import csinode, model
from kubelet.volumes.csi.records import Records, clear
from kubelet.volumes.csi.registration import check
from kubelet.volumes.expansion import pending_size
from kubelet.volumes.states import unidentified_name

Mode = pb.VolumeCapability.AccessMode
NODE: dict[str, Any] = {"metadata": {"name": "n1", "uid": "u", "labels": {"zone": "a"}}}


def volume(*modes: str, **more: Any) -> model.CsiVolume:
    return model.CsiVolume("d", "h", "pv", modes=modes, **more)


@pytest.mark.parametrize(
    ("requested", "finer", "mode"),
    [
        ("ReadWriteOnce", False, Mode.SINGLE_NODE_WRITER),
        ("ReadWriteOnce", True, Mode.SINGLE_NODE_MULTI_WRITER),
        ("ReadWriteOncePod", False, Mode.SINGLE_NODE_WRITER),
        ("ReadWriteOncePod", True, Mode.SINGLE_NODE_SINGLE_WRITER),
        ("ReadWriteMany", True, Mode.MULTI_NODE_MULTI_WRITER),
        ("ReadOnlyMany", False, Mode.MULTI_NODE_READER_ONLY),
    ],
)
def test_access_modes(requested: str, finer: bool, mode: int) -> None:
    assert model.access_mode(volume(requested), finer=finer) == mode


def test_a_driver_supports_the_types_of_volumes_that_it_names() -> None:
    model.check_lifecycle(volume(), {})
    with pytest.raises(VolumeError, match='volume mode "Ephemeral" not supported by driver d'):
        model.check_lifecycle(volume(inline=True), {})


def test_an_old_version_is_refused_by_name() -> None:
    with pytest.raises(ValueError, match=r"supports CSI versions 0\.3\.0, but version 1 is needed"):
        check(rpb.PluginInfo(name="p", supported_versions=["0.3.0"]))


def info(identity: str = "i-1", **segments: str) -> pb.NodeGetInfoResponse:
    return pb.NodeGetInfoResponse(node_id=identity, accessible_topology=pb.Topology(segments=segments))


def test_the_list_of_drivers_keeps_what_others_wrote() -> None:
    held = {"spec": {"drivers": [{"name": "other", "nodeID": "x"}, {"name": "old", "nodeID": "y"}]}}
    made = csinode.listed(held, {"d": info(zone="a")}, {"old"})
    assert made == [held["spec"]["drivers"][0], {"name": "d", "nodeID": "i-1", "topologyKeys": ["zone"]}]
    listed = {"spec": {"drivers": made}}
    assert csinode.renamed(listed, {"d": info(zone="a")}) == set()
    assert csinode.renamed(listed, {"d": info("i-2", zone="a")}) == {"d"}


def test_topology_labels_are_added_and_never_changed() -> None:
    patch = csinode.node_patch(NODE, {"d": info(zone="a", rack="7")}, set())["metadata"]
    assert patch == {"labels": {"rack": "7"}, "annotations": {csinode.NODE_IDS: '{"d":"i-1"}'}}
    with pytest.raises(csinode.TopologyConflict, match="'zone':'b' but existing label is 'zone':'a'"):
        csinode.node_patch(NODE, {"d": info(zone="b")}, set())


@pytest.mark.parametrize(
    ("status", "waits"),
    [
        ({}, False),
        ({"allocatedResourceStatuses": {"storage": "ControllerResizeInProgress"}}, False),
        ({"allocatedResourceStatuses": {"storage": "NodeResizePending"}}, True),
        ({"conditions": [{"type": "FileSystemResizePending", "status": "True"}]}, True),
        (
            {
                "allocatedResourceStatuses": {"storage": "NodeResizeInfeasible"},
                "conditions": [{"type": "FileSystemResizePending", "status": "True"}],
            },
            False,
        ),
    ],
)
def test_the_node_expands_only_what_the_resizer_left_to_it(status: dict[str, Any], waits: bool) -> None:
    persistent = {"spec": {"capacity": {"storage": "2Gi"}}}
    assert pending_size(persistent, {"status": status}) == ("2Gi" if waits else None)


@pytest.mark.parametrize("damage", ["", "{", "[]", "{}"])
def test_a_damaged_record_hides_only_the_name_of_its_own_disk(tmp_path: Path, damage: str) -> None:
    records = Records(tmp_path, "n1")
    for name in ("good", "bad"):
        records.write(records.published("uid", name), volume(), attached=True, finished=True)
    (records.published("uid", "bad") / "vol_data.json").write_text(damage)
    found = {target.name: disk.name for disk in records.reconstruct() for target in disk.mounts}
    assert found == {"good": volume().unique_name, "bad": unidentified_name("csi")}


@pytest.mark.parametrize(
    ("finished", "mounted", "published"),
    [(True, True, State.YES), (False, True, State.UNCERTAIN), (True, False, State.UNCERTAIN)],
)
def test_a_mount_counts_only_after_the_last_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, finished: bool, mounted: bool, published: State
) -> None:
    monkeypatch.setattr(mountinfo, "mounted_below", lambda path: [f"{path}/mount"] if mounted else [])
    records = Records(tmp_path, "n1")
    records.write(records.published("uid", "pv"), volume(), attached=True, finished=finished)
    (disk,) = records.reconstruct()
    assert [mount.published for mount in disk.mounts.values()] == [published]


def test_a_staging_record_of_the_real_kubelet_keeps_its_disk_in_use(tmp_path: Path) -> None:
    records = Records(tmp_path, "n1")
    directory = records.staged(volume().unique_name)
    directory.mkdir(parents=True)
    (directory / "vol_data.json").write_text('{"driverName":"d","volumeHandle":"h"}')
    (disk,) = records.reconstruct()
    assert (disk.name, disk.attached, disk.staged) == (volume().unique_name, State.UNCERTAIN, State.UNCERTAIN)


def test_a_directory_with_data_is_never_removed(tmp_path: Path) -> None:
    records = Records(tmp_path, "n1")
    directory = records.published("uid", "v")
    records.write(directory, volume(), attached=False, finished=True)
    (directory / "mount").mkdir()
    (directory / "mount" / "data").touch()  # as if the driver had not unmounted
    with pytest.raises(OSError, match="not empty"):
        clear(directory)
    assert records.reconstruct()
    (directory / "mount" / "data").unlink()
    for _ in range(2):
        clear(directory)
    assert not directory.exists()


def test_topology_labels_have_one_order_in_every_process() -> None:
    info = pb.NodeGetInfoResponse(accessible_topology=pb.Topology(segments=dict.fromkeys("hgfedcba", "1")))
    patch = csinode.node_patch({"metadata": {}}, {"driver": info}, ())
    assert "".join(patch["metadata"]["labels"]) == "abcdefgh"
