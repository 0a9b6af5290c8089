"""Volumes, claims, storage classes and CSI objects that are invalid."""

from __future__ import annotations

from typing import Any

import pytest

from tests.apiserver.kinds.helpers import accepted, kind_of, made, warned, wrong, wrong_update

GROUP = "storage.k8s.io"
VOLUME, CLAIM = kind_of("", "persistentvolumes"), kind_of("", "persistentvolumeclaims")
CLASS, ATTRIBUTES = kind_of(GROUP, "storageclasses"), kind_of(GROUP, "volumeattributesclasses")
DRIVER, NODE = kind_of(GROUP, "csidrivers"), kind_of(GROUP, "csinodes")
ATTACHMENT, CAPACITY = kind_of(GROUP, "volumeattachments"), kind_of(GROUP, "csistoragecapacities")
MODES, SIZE = {"accessModes": ["ReadWriteOnce"]}, {"storage": "1Gi"}
HERE = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "a", "operator": "Exists"}]}]}}
CSI = {"driver": "d.b", "volumeHandle": "h"}


def volume(**spec: Any) -> dict[str, Any]:
    source = {} if set(spec) & {"csi", "local", "nfs", "azureFile"} else {"hostPath": {"path": "/a"}}
    return made(VOLUME, spec={**MODES, "capacity": SIZE, **source, **spec})


@pytest.mark.parametrize(
    ("obj", "expected"),
    [
        (volume(), []),
        (volume(csi=CSI), []),
        (volume(local={"path": "/a"}, nodeAffinity=HERE), []),
        (volume(accessModes=[]), ["spec.accessModes Required"]),
        (volume(accessModes=["Some"]), ["spec.accessModes NotSupported"]),
        (volume(accessModes=["ReadWriteOnce", "ReadWriteOncePod"]), ["spec.accessModes Forbidden"]),
        (volume(capacity={}), ["spec.capacity NotSupported", "spec.capacity Required"]),
        (volume(capacity={"storage": "0"}), ["spec.capacity[storage] Invalid"]),
        (volume(hostPath=None), ["spec Required"]),
        (volume(hostPath={}), ["spec.hostPath.path Required"]),
        (
            volume(hostPath={"path": "/"}, persistentVolumeReclaimPolicy="Recycle"),
            ["spec.persistentVolumeReclaimPolicy Forbidden"],
        ),
        (volume(hostPath={"path": "/a"}, csi=CSI), ["spec.csi Forbidden"]),
        (volume(persistentVolumeReclaimPolicy="Keep"), ["spec.persistentVolumeReclaimPolicy NotSupported"]),
        (volume(volumeMode="Tape"), ["spec.volumeMode NotSupported"]),
        (volume(storageClassName="A b"), ["spec.storageClassName Invalid"]),
        (volume(nodeAffinity={}), ["spec.nodeAffinity.required Required"]),
        (volume(local={"path": "/a"}), ["spec.nodeAffinity Required"]),
        (volume(local={"path": "/../a"}, nodeAffinity=HERE), ["spec.local.path Invalid"]),
        (volume(nfs={"server": "s", "path": "a"}), ["spec.nfs.path Invalid"]),
        (volume(csi={}), ["spec.csi.driver Required", "spec.csi.volumeHandle Required"]),
        (
            volume(csi={**CSI, "nodePublishSecretRef": {"name": "a"}}),
            ["spec.csi.nodePublishSecretRef.namespace Required"],
        ),
    ],
)
def test_volumes(obj: dict[str, Any], expected: list[str]) -> None:
    assert wrong(VOLUME, obj) == expected


def test_what_stays_of_a_volume() -> None:
    assert wrong_update(VOLUME, volume(storageClassName="b"), volume()) == []
    assert wrong_update(VOLUME, volume(volumeMode="Block"), volume()) == ["volumeMode Invalid"]
    moved = volume(hostPath={"path": "/b"})
    assert wrong_update(VOLUME, moved, volume()) == ["spec.persistentvolumesource Forbidden"]
    later = volume(csi={**CSI, "controllerExpandSecretRef": {"name": "a", "namespace": "b"}})
    assert wrong_update(VOLUME, later, volume(csi=CSI)) == []


def test_since_when_a_volume_is_in_its_phase() -> None:
    old = accepted(VOLUME, volume())
    VOLUME.strategy.stamp(old, None, "then")
    assert old["status"] == {"phase": "Pending", "lastPhaseTransitionTime": "then"}
    same, bound = {**old, "status": dict(old["status"])}, {**old, "status": {"phase": "Bound"}}
    VOLUME.strategy.stamp(same, old, "now")
    VOLUME.strategy.stamp(bound, old, "now")
    assert same["status"] == old["status"] and bound["status"]["lastPhaseTransitionTime"] == "now"


def claim(**spec: Any) -> dict[str, Any]:
    return made(CLAIM, spec={**MODES, "resources": {"requests": SIZE}, **spec})


PVC, OTHER = {"kind": "PersistentVolumeClaim", "name": "x"}, {"apiGroup": "a.b", "kind": "X", "name": "x"}


@pytest.mark.parametrize(
    ("given", "source", "reference"),
    [
        ({"dataSource": PVC}, PVC, PVC),
        ({"dataSourceRef": OTHER}, OTHER, OTHER),
        ({"dataSource": OTHER}, None, None),
        ({"dataSourceRef": {**PVC, "namespace": "n"}}, None, None),
    ],
)
def test_the_source_of_data_is_written_twice(given: dict[str, Any], source: Any, reference: Any) -> None:
    spec = accepted(CLAIM, claim(**given))["spec"]
    assert (spec.get("dataSource"), spec.get("dataSourceRef")) == (source, reference)


def test_changes_of_claims() -> None:
    bound = {**claim(), "status": {"phase": "Bound", "capacity": SIZE}}
    rules = CLAIM.strategy.update_causes
    for size, expected in (("2Gi", []), ("512Mi", ["spec.resources.requests.storage"])):
        new = accepted(CLAIM, claim(resources={"requests": {"storage": size}}))
        old = {**accepted(CLAIM, bound), "status": bound["status"]}
        assert [cause.field for cause in rules(new, old)] == expected
    assert wrong_update(CLAIM, claim(volumeName="v"), claim()) == []
    assert wrong_update(CLAIM, claim(accessModes=["ReadOnlyMany"]), claim()) == ["spec Forbidden"]


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({"allocatedResourceStatuses": {"storage": "NodeResizePending"}}, []),
        ({"allocatedResourceStatuses": {"storage": "X"}}, ["status.allocatedResourceStatuses NotSupported"]),
        ({"capacity": {"storage": "-1"}}, ["status.capacity[storage] Invalid"]),
        ({"allocatedResources": {"disk": "1"}}, ["status.allocatedResources NotSupported"]),
    ],
)
def test_status_of_claims(status: dict[str, Any], expected: list[str]) -> None:
    assert wrong_update(CLAIM, {**claim(), "status": status}, claim(), status=True) == expected


def term(*values: str, key: str = "a") -> dict[str, Any]:
    return {"matchLabelExpressions": [{"key": key, "values": list(values)}]}


AT = "allowedTopologies[0].matchLabelExpressions"


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ({}, []),
        ({"provisioner": ""}, ["provisioner Required"]),
        ({"parameters": {"": "b"}}, ["parameters Invalid"]),
        ({"reclaimPolicy": "Recycle"}, ["reclaimPolicy NotSupported"]),
        ({"volumeBindingMode": "Later"}, ["volumeBindingMode NotSupported"]),
        ({"allowedTopologies": [{}]}, [f"{AT} Duplicate"]),
        ({"allowedTopologies": [term("b", "b")]}, [f"{AT}[0].values[1] Duplicate"]),
        ({"allowedTopologies": [term(key="a b")]}, [f"{AT}[0].key Invalid", f"{AT}[0].values Required"]),
    ],
)
def test_storage_classes(members: dict[str, Any], expected: list[str]) -> None:
    assert wrong(CLASS, made(CLASS, **{"provisioner": "a.b/c", **members})) == expected


def test_classes_of_attributes() -> None:
    good = made(ATTRIBUTES, driverName="a.b", parameters={"a": "b"})
    assert wrong(ATTRIBUTES, good) == []
    assert wrong(ATTRIBUTES, made(ATTRIBUTES)) == ["driverName Required", "parameters Required"]
    assert wrong_update(ATTRIBUTES, {**good, "parameters": {"a": "c"}}, good) == ["parameters Forbidden"]


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, []),
        ({"fsGroupPolicy": "X"}, ["spec.fsGroupPolicy NotSupported"]),
        ({"volumeLifecycleModes": ["X"]}, ["spec.volumeLifecycleModes NotSupported"]),
        ({"nodeAllocatableUpdatePeriodSeconds": 9}, ["spec.nodeAllocatableUpdatePeriodSeconds Invalid"]),
        ({"serviceAccountTokenInSecrets": True}, ["spec.serviceAccountTokenInSecrets Invalid"]),
        ({"tokenRequests": [{"audience": "a"}] * 2}, ["spec.tokenRequests[1].audience Duplicate"]),
        (
            {"tokenRequests": [{"audience": "a", "expirationSeconds": 599}]},
            ["spec.tokenRequests[0].expirationSeconds Invalid"],
        ),
    ],
)
def test_drivers(spec: dict[str, Any], expected: list[str]) -> None:
    assert wrong(DRIVER, made(DRIVER, spec=spec)) == expected


def test_drivers_of_a_node() -> None:
    def node(**change: Any) -> dict[str, Any]:
        return made(NODE, spec={"drivers": [{"name": "a.b", "nodeID": "n", **change}]})

    path = "spec.drivers[0]"
    assert wrong(NODE, node(topologyKeys=["a", "a"])) == [f"{path} Duplicate"]
    assert wrong(NODE, node(nodeID="x" * 257)) == [f"{path}.nodeID Invalid"]
    assert wrong(NODE, node(allocatable={"count": -1})) == [f"{path}.allocatable.count Invalid"]
    assert wrong_update(NODE, node(allocatable={"count": 5}), node()) == []
    assert wrong_update(NODE, node(nodeID="m"), node()) == ["spec.drivers Invalid"]


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ({"persistentVolumeName": "a"}, []),
        ({}, ["spec.source Required"]),
        ({"persistentVolumeName": "a", "inlineVolumeSpec": {}}, ["spec.source Forbidden"]),
        ({"inlineVolumeSpec": {**MODES, "csi": CSI}}, []),
        (
            {"inlineVolumeSpec": {**MODES, "csi": CSI, "capacity": SIZE}},
            ["spec.source.inlineVolumeSpec.capacity Forbidden"],
        ),
    ],
)
def test_attachments(source: dict[str, Any], expected: list[str]) -> None:
    obj = made(ATTACHMENT, spec={"attacher": "a.b", "nodeName": "n", "source": source})
    assert wrong(ATTACHMENT, obj) == expected


def test_capacities() -> None:
    assert wrong(CAPACITY, made(CAPACITY, storageClassName="a", maximumVolumeSize="-1")) == []
    assert wrong(CAPACITY, made(CAPACITY, capacity="-1")) == ["capacity Invalid", "storageClassName Invalid"]


def test_warnings() -> None:
    assert warned(VOLUME, volume()) == warned(CLAIM, claim()) == []
    assert (
        len(warned(VOLUME, volume(persistentVolumeReclaimPolicy="Recycle", capacity={"storage": "1500m"})))
        == 1
    )
    old = claim()
    old["metadata"]["annotations"] = {"volume.beta.kubernetes.io/storage-class": "x"}
    assert 'use "storageClassName" attribute instead' in warned(CLAIM, old)[0]
    assert "is unset" in warned(DRIVER, made(DRIVER, spec={"tokenRequests": [{"audience": "a"}]}))[0]
