"""The volumes of pods, their mounts and devices: what is just valid, and what is just invalid."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.helpers import warned
from tests.apiserver.kinds.podparts import POD, container, mounted, pod, volume
from tests.apiserver.kinds.writes import refused, with_metadata

ISCSI = {"targetPortal": "portal", "iqn": "iqn.2026-01.com.example:disk"}
QUOBYTE = {"registry": "a:1,b:2", "volume": "v"}
AZURE = {"diskName": "d", "diskURI": "https://example.com/d"}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}
EPHEMERAL = {"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": CLAIM}}}


@pytest.mark.parametrize(
    ("name", "source", "expected"),
    [
        ("emptyDir", {"sizeLimit": "0"}, ""),
        ("secret", {"secretName": "s", "defaultMode": -1}, "defaultMode Invalid"),
        ("secret", {"secretName": "s", "defaultMode": 0}, ""),
        ("secret", {"secretName": "s", "defaultMode": 0o777}, ""),
        ("configMap", {"name": "c", "items": [{}]}, "items[0].key Required, items[0].path Required"),
        ("configMap", {"name": "c", "items": [{"key": "k", "path": "..a"}]}, "items[0].path Invalid"),
        ("nfs", {"server": "s", "path": "/"}, ""),
        ("iscsi", ISCSI | {"lun": -1}, "lun Invalid"),
        ("iscsi", ISCSI | {"lun": 255}, ""),
        ("iscsi", ISCSI | {"lun": 256}, "lun Invalid"),
        ("iscsi", ISCSI | {"iqn": ""}, "iqn Required"),
        ("iscsi", ISCSI | {"initiatorName": "eui.0"}, "initiatorname Invalid"),
        ("iscsi", ISCSI | {"chapAuthDiscovery": True}, "secretRef Required"),
        ("iscsi", ISCSI | {"chapAuthSession": True}, "secretRef Required"),
        ("iscsi", ISCSI | {"chapAuthSession": True, "secretRef": {"name": "s"}}, ""),
        ("fc", {}, "targetWWNs Required"),
        ("fc", {"wwids": ["a"], "lun": 256}, ""),
        ("fc", {"targetWWNs": ["a"]}, "lun Required"),
        ("fc", {"targetWWNs": ["a"], "lun": 256}, "lun Invalid"),
        ("fc", {"targetWWNs": ["a"], "lun": 0, "wwids": ["a"]}, "targetWWNs Invalid"),
        ("flocker", {}, "Required"),
        ("flocker", {"datasetUUID": "a"}, ""),
        ("flocker", {"datasetName": "a/b"}, "datasetName Invalid"),
        ("flocker", {"datasetName": "a", "datasetUUID": "a"}, "Invalid"),
        ("quobyte", QUOBYTE | {"tenant": "a" * 64}, ""),
        ("quobyte", QUOBYTE | {"tenant": "a" * 65}, "tenant Required"),
        ("quobyte", QUOBYTE | {"registry": "a:1,b"}, "registry Invalid"),
        (
            "flexVolume",
            {"driver": "d", "options": {"K8s.io/a": "", "xk8s.io/a": ""}},
            "options[K8s.io/a] Invalid",
        ),
        ("azureDisk", AZURE | {"cachingMode": "Some"}, "cachingMode NotSupported"),
        ("azureDisk", AZURE | {"kind": "Managed"}, "diskURI NotSupported"),
        ("storageos", {"volumeName": "v", "secretRef": {"name": "s"}}, ""),
        ("storageos", {"volumeName": "v", "secretRef": {}}, "secretRef.name Required"),
        ("storageos", {"volumeName": "v", "volumeNamespace": "a.b"}, "volumeNamespace Invalid"),
        ("csi", {"driver": "D" * 63, "nodePublishSecretRef": {"name": "s"}}, ""),
        ("csi", {"driver": "d" * 64}, "driver TooLong"),
        ("csi", {"driver": "d", "nodePublishSecretRef": {}}, "nodePublishSecretRef.name Required"),
        ("ephemeral", {}, "volumeClaimTemplate Required"),
        ("image", {"reference": "i"}, ""),
    ],
)
def test_sources(name: str, source: Object, expected: str) -> None:
    assert refused(volume(**{name: source}), below=f"spec.volumes[0].{name}") == expected


def test_an_initiator_limits_the_volume_name_and_the_portal_to_64_characters() -> None:
    named = ISCSI | {"initiatorName": ISCSI["iqn"]}
    assert refused(volume(iscsi=named | {"targetPortal": "p" * 62})) == ""
    assert refused(volume(iscsi=named | {"targetPortal": "p" * 63})) == "volumes[0].name Invalid"
    assert refused(volume(iscsi=ISCSI | {"targetPortal": "p" * 63})) == ""


def claimed(name: str) -> Object:
    return {"name": "w", "persistentVolumeClaim": {"claimName": name}}


@pytest.mark.parametrize(
    ("name", "volumes", "expected"),
    [
        ("p" * 251, [EPHEMERAL], ""),
        ("p" * 252, [claimed("c"), EPHEMERAL], "[1].name Invalid"),
        ("p", [claimed("p-v"), EPHEMERAL], "[0].persistentVolumeClaim.claimName Invalid"),
        ("p", [claimed("p-w"), EPHEMERAL], ""),
    ],
)
def test_an_ephemeral_claim_is_named_after_pod_and_volume(
    name: str, volumes: list[Object], expected: str
) -> None:
    assert refused(with_metadata(pod(volumes=volumes), name=name), below="spec.volumes") == expected


LABELS = {"fieldRef": {"fieldPath": "metadata.labels"}}
CPU = {"resourceFieldRef": {"resource": "limits.cpu", "containerName": "c"}}


@pytest.mark.parametrize(
    ("item", "expected"),
    [
        (LABELS, ""),
        (CPU, ""),
        ({}, "Required"),
        (LABELS | CPU, "Invalid"),
        ({"fieldRef": {"fieldPath": "spec.nodeName"}}, "fieldRef.fieldPath NotSupported"),
        ({"resourceFieldRef": {"resource": "limits.cpu"}}, "resourceFieldRef.containerName Required"),
    ],
)
def test_files_of_the_downward_api(item: Object, expected: str) -> None:
    given = volume(downwardAPI={"items": [{"path": "p", **item}]})
    assert refused(given, below="spec.volumes[0].downwardAPI") == expected


def projected(*sources: Object) -> Object:
    return pod(serviceAccountName="a", volumes=[{"name": "v", "projected": {"sources": list(sources)}}])


def token(seconds: int) -> Object:
    return {"serviceAccountToken": {"path": "p", "expirationSeconds": seconds}}


def bundle(**members: Any) -> Object:
    return {"clusterTrustBundle": {"path": "p", **members}}


def certificate(signer: str = "a.b/c", **members: Any) -> Object:
    return {"podCertificate": {"signerName": signer, "keyType": "ED25519", "keyPath": "p", **members}}


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (token(599), "expirationSeconds Invalid"),
        (token(600), ""),
        (token(2**32), ""),
        (token(2**32 + 1), "expirationSeconds Invalid"),
        (
            {"secret": {"items": [{"key": "k"}] * 2}},
            "items[0].path Required, items[1].path Required, name Required",
        ),
        (bundle(), "Required"),
        (bundle(name="a.b:c:d"), ""),
        (bundle(name=""), "name Invalid, name Required"),
        (bundle(name="a", path=""), "path Required"),
        (bundle(name="a", labelSelector={}), "labelSelector Invalid"),
        (bundle(name="a", signerName="a.b/c"), "Invalid"),
        (bundle(signerName="a.b/c"), ""),
        (bundle(signerName=""), "signerName Required"),
        (bundle(signerName="a/c"), "signerName Invalid"),
        (bundle(signerName="a.b/c/d"), "signerName Invalid"),
        (bundle(signerName="a" * 64 + ".b/c"), "signerName Invalid"),
        (certificate(keyType="RSA2048"), "keyType NotSupported"),
        (certificate(keyPath=""), "Required"),
        (certificate(maxExpirationSeconds=3599), "maxExpirationSeconds Invalid"),
        (certificate(maxExpirationSeconds=3600), ""),
        (certificate(maxExpirationSeconds=91 * 86400), ""),
        (certificate(maxExpirationSeconds=91 * 86400 + 1), "maxExpirationSeconds Invalid"),
    ],
)
def test_projected_sources(source: Object, expected: str) -> None:
    (name,) = source
    assert refused(projected(source), below=f"spec.volumes[0].projected.sources[0].{name}") == expected


@pytest.mark.parametrize(
    ("sources", "expected"),
    [
        ([bundle(name="a"), certificate()], "Invalid"),
        ([bundle(name="a", path="q"), certificate()], ""),
        ([certificate(certificateChainPath="p")], "Invalid"),
        ([bundle(name="a", path="q") | certificate()], "sources[0] Forbidden"),
    ],
)
def test_projected_sources_share_no_path_and_no_entry(sources: list[Object], expected: str) -> None:
    assert refused(projected(*sources), below="spec.volumes[0].projected") == expected


RECURSIVE = {"readOnly": True, "recursiveReadOnly": "IfPossible"}


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        ({"subPath": "a..b"}, ""),
        ({"subPathExpr": "/a"}, "subPathExpr Invalid"),
        ({"mountPropagation": "Both"}, "mountPropagation NotSupported"),
        ({"recursiveReadOnly": "Disabled"}, ""),
        ({"recursiveReadOnly": "Some"}, "recursiveReadOnly NotSupported"),
        (RECURSIVE | {"mountPropagation": "None"}, ""),
        (RECURSIVE | {"mountPropagation": "HostToContainer"}, "recursiveReadOnly Forbidden"),
    ],
)
def test_mounts(mount: Object, expected: str) -> None:
    assert refused(mounted(mountPath="/a", **mount), below="spec.containers[0].volumeMounts") == expected


@pytest.mark.parametrize(
    ("devices", "mounts", "expected"),
    [
        ([("v", "/a"), ("w", "/b")], [], ""),
        ([("v", "/a"), ("v", "/b")], [], "volumeDevices[1].name Invalid"),
        ([("v", "/a"), ("w", "/a")], [], "volumeDevices[1].devicePath Invalid"),
        ([("v", "/a/..")], [], "volumeDevices[0].devicePath Invalid"),
        ([("x", "")], [], "volumeDevices[0].devicePath Required, volumeDevices[0].name NotFound"),
        ([("v", "/a")], [("w", "/b")], ""),
        ([("v", "/a")], [("v", "/b")], "volumeDevices[0].name Invalid, volumeMounts[0].name Invalid"),
        (
            [("v", "/a")],
            [("w", "/a")],
            "volumeDevices[0].devicePath Invalid, volumeMounts[0].mountPath Invalid",
        ),
    ],
)
def test_devices(devices: list[tuple[str, str]], mounts: list[tuple[str, str]], expected: str) -> None:
    user = container(
        volumeDevices=[{"name": name, "devicePath": path} for name, path in devices],
        volumeMounts=[{"name": name, "mountPath": path} for name, path in mounts],
    )
    assert refused(pod(user, volumes=[EPHEMERAL, claimed("c")]), below="spec.containers[0]") == expected


@pytest.mark.parametrize(
    ("sources", "warnings"),
    [
        ([token(600), bundle(name="a", path="p/q")], 1),
        ([certificate(keyPath="p/q"), token(600)], 1),
        ([token(600), bundle(name="a", path="pq")], 0),
    ],
)
def test_a_file_below_another_file_gets_a_warning(sources: list[Object], warnings: int) -> None:
    assert ["overlapping paths" in text for text in warned(POD, projected(*sources))] == [True] * warnings
