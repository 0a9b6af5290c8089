"""Data sources and resizes of claims, and updates of PersistentVolumes and CSIDrivers."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from componentbase import features
from tests.apiserver.kinds.helpers import kind_of, made
from tests.apiserver.kinds.writes import refused, with_metadata, write

VOLUME, CLAIM = kind_of("", "persistentvolumes"), kind_of("", "persistentvolumeclaims")
MODES = {"accessModes": ["ReadWriteOncePod"]}
CLONE = {"kind": "PersistentVolumeClaim", "name": "a"}
CUSTOM = {"apiGroup": "example.com", "kind": "Backup", "name": "a"}
ATTRIBUTES = "volumeAttributesClassName"


def claim(size: int = 5, **spec: Any) -> Object:
    return made(CLAIM, spec={**MODES, "resources": {"requests": {"storage": str(size)}}, **spec})


def bound(given: Object, capacity: int = 5, **status: Any) -> Object:
    return given | {"status": {"phase": "Bound", "capacity": {"storage": str(capacity)}, **status}}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (claim(0), "resources[storage] Invalid"),
        (claim(accessModes=["ReadWriteOncePod", "ReadOnlyMany"]), "accessModes Forbidden"),
        (claim(dataSourceRef=CUSTOM), ""),
        (claim(dataSourceRef=CLONE | {"kind": "Pod"}), "dataSource Invalid, dataSourceRef Invalid"),
        (claim(dataSource=CLONE | {"name": ""}), "dataSource.name Required, dataSourceRef.name Required"),
        (claim(dataSource=CLONE, dataSourceRef=CLONE), ""),
        (claim(dataSource=CLONE, dataSourceRef=CLONE | {"name": "b"}), "Invalid"),
    ],
)
def test_new_claims(given: Object, expected: str) -> None:
    assert refused(given) == expected


@pytest.mark.parametrize(
    ("source", "namespace", "expected"),
    [
        (None, "other", ""),
        (None, "a.b", "dataSourceRef.namespace Invalid"),
        (CLONE, "other", "Invalid"),
    ],
)
def test_a_data_source_in_another_namespace(source: Object | None, namespace: str, expected: str) -> None:
    with features.configured(["CrossNamespaceVolumeDataSource=true"]):
        assert refused(claim(dataSource=source, dataSourceRef=CLONE | {"namespace": namespace})) == expected


FAST, SLOW = claim(volumeAttributesClassName="fast"), claim(volumeAttributesClassName="slow")
ANNOTATED = with_metadata(claim(), annotations={"volume.beta.kubernetes.io/storage-class": "a"})


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (claim(5), claim(6), "Forbidden"),
        (bound(claim(5), capacity=9), claim(5), ""),
        (bound(claim(9), capacity=5), claim(6), ""),
        (bound(claim(9), capacity=5), claim(5), "resources.requests.storage Forbidden"),
        (claim(dataSourceRef=CUSTOM), claim(dataSource=CUSTOM), ""),
        (ANNOTATED, ANNOTATED | {"spec": claim(storageClassName="b")["spec"]}, "Forbidden"),
        (FAST, SLOW, "Forbidden"),
        (bound(FAST), claim(), ""),
        (bound(FAST, currentVolumeAttributesClassName="fast"), SLOW, ""),
        (bound(FAST, currentVolumeAttributesClassName="fast"), claim(), f"{ATTRIBUTES} Forbidden"),
        (bound(claim(), currentVolumeAttributesClassName="fast"), claim(6), ""),
    ],
)
def test_updates_of_claims(old: Object, new: Object, expected: str) -> None:
    assert refused(new, old) == expected


def persistent(**spec: Any) -> Object:
    return made(VOLUME, spec={**MODES, "capacity": {"storage": "1"}, **spec})


def csi(secret: str = "a", **spec: Any) -> Object:
    reference = {"name": secret, "namespace": "n"}
    return persistent(
        csi={"driver": "d", "volumeHandle": "h", "controllerExpandSecretRef": reference}, **spec
    )


def on_nodes(label: str) -> Object:
    term = {"matchExpressions": [{"key": label, "operator": "Exists"}]}
    return csi(nodeAffinity={"required": {"nodeSelectorTerms": [term]}})


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (None, persistent(hostPath={"path": "/"}), ""),
        (None, persistent(hostPath={"path": "/a"}, persistentVolumeReclaimPolicy="Recycle"), ""),
        (None, persistent(azureFile={"secretName": "a", "shareName": "b"}), ""),
        (None, persistent(glusterfs={"endpoints": "a", "path": "b"}), ""),
        (None, csi(volumeAttributesClassName=""), f"{ATTRIBUTES} Required"),
        (csi(volumeAttributesClassName="a"), csi(volumeAttributesClassName="b"), ""),
        (csi(volumeAttributesClassName="a"), csi(), f"{ATTRIBUTES} Forbidden"),
        (csi(secret="a"), csi(secret="b"), "persistentvolumesource Forbidden"),
        (csi(), on_nodes("a"), ""),
        (on_nodes("a"), on_nodes("b"), "nodeAffinity Invalid"),
    ],
)
def test_volumes(old: Object | None, new: Object, expected: str) -> None:
    assert refused(new, old) == expected


def driver(**spec: Any) -> Object:
    return made(kind_of("storage.k8s.io", "csidrivers"), spec=spec)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (driver(nodeAllocatableUpdatePeriodSeconds=10), ""),
        (driver(tokenRequests=[{"expirationSeconds": 600}]), ""),
        (driver(tokenRequests=[{"expirationSeconds": 2**32}]), ""),
        (driver(tokenRequests=[{"expirationSeconds": 2**32 + 1}]), "expirationSeconds Invalid"),
    ],
)
def test_periods_of_drivers(given: Object, expected: str) -> None:
    assert refused(given, below="spec.tokenRequests[0]") == expected


@pytest.mark.parametrize(("republish", "generation"), [(False, 5), (True, 6)])
def test_a_new_spec_is_a_new_generation_of_a_driver(republish: bool, generation: int) -> None:
    old = with_metadata(driver(), generation=5)
    stored, _ = write(old | {"spec": {"requiresRepublish": republish}}, old)
    assert stored["metadata"]["generation"] == generation
