"""What volumes and claims refer to: classes, sources, Secrets and the labels of nodes."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import cells, kind_of, made, warned
from tests.apiserver.kinds.writes import refused, with_metadata

VOLUME, CLAIM = kind_of("", "persistentvolumes"), kind_of("", "persistentvolumeclaims")
SIZE = {"storage": "1Gi"}
CSI = {"driver": "a", "volumeHandle": "a"}
CUSTOM = {"apiGroup": "example.com", "kind": "Backup", "name": "a"}
BOUND = {"status": {"phase": "Bound"}}
BETA_ZONE, ZONE = "failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"
CLASS = "volume.beta.kubernetes.io/storage-class"
MOUNT = "volume.beta.kubernetes.io/mount-options"


def claim(beta_class: str = "", **spec: Any) -> Object:
    plain = made(CLAIM, spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": SIZE}, **spec})
    return with_metadata(plain, annotations={CLASS: beta_class}) if beta_class else plain


def volume(**spec: Any) -> Object:
    return made(VOLUME, spec={"accessModes": ["ReadWriteOnce"], "capacity": SIZE, **spec})


def in_zone(key: str, zone: str = "a") -> Object:
    term = {"matchExpressions": [{"key": key, "operator": "In", "values": [zone]}]}
    return volume(csi=CSI, nodeAffinity={"required": {"nodeSelectorTerms": [term]}})


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (claim("a"), claim(storageClassName="a"), ""),
        (claim("a"), claim("a", storageClassName="a"), ""),
        (claim("a"), claim("a", storageClassName="b"), "Forbidden"),
        (claim("a"), claim("b"), f"metadata.annotations.{CLASS} Invalid"),
        (claim("a"), claim(), f"metadata.annotations.{CLASS} Invalid"),
        (claim(), claim(resources={"requests": {"storage": "1073741824"}}), ""),
        (claim() | BOUND, claim(resources={"requests": SIZE, "limits": SIZE}), "Forbidden"),
        (None, claim(dataSource=CUSTOM, dataSourceRef=CUSTOM), ""),
        (None, claim(dataSource=CUSTOM, dataSourceRef=CUSTOM | {"name": "b"}), "Invalid"),
        (in_zone(BETA_ZONE), in_zone(ZONE), ""),
        (in_zone(BETA_ZONE), in_zone(ZONE, "b"), "nodeAffinity Invalid"),
        (in_zone(ZONE), in_zone(BETA_ZONE), "nodeAffinity Invalid"),
        (None, volume(hostPath={"path": "/a"}, volumeAttributesClassName="a"), "csi Required"),
        (
            None,
            volume(csi=CSI | {"nodeExpandSecretRef": {"name": "A", "namespace": "a.b"}}),
            "csi.nodeExpandSecretRef.name Invalid, csi.nodeExpandSecretRef.namespace Invalid",
        ),
        (None, with_metadata(volume(nfs={"server": "a", "path": "/"}), annotations={MOUNT: "ro"}), ""),
        (
            None,
            with_metadata(volume(csi=CSI), annotations={MOUNT: "ro"}),
            f"metadata.annotations.{MOUNT} Forbidden",
        ),
    ],
)
def test_rules(old: Object | None, new: Object, expected: str) -> None:
    assert refused(new, old) == expected


@pytest.mark.parametrize(("name", "expected"), [("example.com/a", ""), ("kubernetes.io/a", "NotSupported")])
def test_only_a_driver_names_other_resources(name: str, expected: str) -> None:
    new = claim() | {"status": {"allocatedResources": {name: "1"}}}
    assert refused(new, claim(), below="status.allocatedResources", status=True) == expected


def test_a_beta_label_gets_a_warning() -> None:
    assert ZONE in warned(VOLUME, in_zone(BETA_ZONE))[0]


def test_a_claim_that_waits_for_its_volume_has_no_capacity() -> None:
    assert [cells(CLAIM, each)["Capacity"] for each in (claim(), claim(volumeName="a"))] == ["", "0"]
