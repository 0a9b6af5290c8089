"""The pure parts of CSI volumes: access modes, fsGroup, refusals, and the entries in the API."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from componentbase.csi.pb import csi_pb2 as pb
from componentbase.csi.pb import registration_pb2 as rpb
from kubelet.objects.payload import VolumeError
from kubelet.volumes.csi import csinode, model
from kubelet.volumes.csi.records import Record, Records
from kubelet.volumes.csi.registration import check
from kubelet.volumes.expansion import waits_for_node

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


@pytest.mark.parametrize(
    ("policy", "of", "taken"),
    [
        (None, volume("ReadWriteOnce"), False),
        (None, volume("ReadWriteOnce", fs_type="ext4"), True),
        (None, volume("ReadWriteMany", fs_type="ext4"), False),
        ("File", volume("ReadWriteMany"), True),
        ("File", volume("ReadWriteOnce", read_only=True), False),
        ("None", volume("ReadWriteOnce", fs_type="ext4"), False),
    ],
)
def test_the_policy_decides_about_the_fs_group(policy: str | None, of: model.CsiVolume, taken: bool) -> None:
    assert model.takes_group(of, {"fsGroupPolicy": policy}) is taken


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
    assert waits_for_node({"status": status}) is waits


def test_a_damaged_record_hides_only_its_own_volume(tmp_path: Path) -> None:
    records = Records(tmp_path, "n1")
    for name in ("good", "bad"):
        records.write(records.published("uid", name), Record("d", f"handle-{name}", name, attachment="a"))
    (records.published("uid", "bad") / "vol_data.json").write_text("{")
    assert records.of_pods("uid") == [("uid", Record("d", "handle-good", "good", attachment="a"))]


def test_a_directory_with_data_is_never_removed(tmp_path: Path) -> None:
    records = Records(tmp_path, "n1")
    directory = records.published("uid", "v")
    records.write(directory, Record("d", "h", "v"))
    (directory / "mount").mkdir()
    (directory / "mount" / "data").touch()  # as if the driver had not unmounted
    with pytest.raises(OSError, match="not empty"):
        records.clear(directory)
    assert records.of_pods()
    (directory / "mount" / "data").unlink()
    for _ in range(2):
        records.clear(directory)
    assert not directory.exists()
