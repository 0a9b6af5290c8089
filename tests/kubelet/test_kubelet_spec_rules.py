"""Tables for what a pod's spec refers to, and for static pods, which may refer to no API object."""

from __future__ import annotations

import json
from typing import Any

import pytest

from kubelet.linux.atomicwriter import File
from kubelet.objects import payload
from kubelet.pods import spec, static
from kubelet.pods.environment import file_references, references
from tests.kubelet.builders import container, pod


def variable(kind: str, **reference: str) -> dict[str, Any]:
    return {"name": kind, "valueFrom": {kind: {"key": "key", **reference}}}


FROM_FILE = container(
    "from-file", env=[{"name": "PLAIN"}, variable("fileKeyRef", volumeName="settings", path="env")]
)
SPEC = pod(
    container("raw", volumeDevices=[{"name": "disk"}]),
    FROM_FILE,
    init=(container("init", envFrom=[{"configMapRef": {"name": "a"}}, {"secretRef": {"name": "b"}}]),),
    ephemeralContainers=[
        container("debug", env=[variable("configMapKeyRef", name="c"), variable("secretKeyRef", name="d")])
    ],
    volumes=[{"name": "settings"}, {"name": "unused"}, {"name": "disk"}],
)["spec"]


def test_the_references_of_all_kinds_of_containers_count() -> None:
    assert references(SPEC) == ({"a", "c"}, {"b", "d"})
    assert file_references(FROM_FILE) == {("settings", "env")}
    assert [volume["name"] for volume in spec.used_volumes(SPEC)] == ["settings", "disk"]


def test_a_container_is_found_among_others() -> None:
    assert spec.find_container(SPEC, "from-file") == FROM_FILE
    assert spec.field_path(SPEC, "from-file") == "spec.containers{from-file}"
    with pytest.raises(KeyError):
        spec.find_container(SPEC, "absent")


@pytest.mark.parametrize("field", ["subPath", "subPathExpr"])
def test_a_mount_below_a_sub_path_is_not_at_the_top_of_the_volume(field: str) -> None:
    mounts = [{"name": "outer", "mountPath": "/a", field: "part"}, {"name": "inner", "mountPath": "/a/b"}]
    assert "b" not in spec.mount_points_in(pod(container(volumeMounts=mounts))["spec"], "outer")


@pytest.mark.parametrize(("users", "mode"), [((0, 0), 0o600), ((1, 2), 0o644)])
def test_a_token_is_private_only_if_all_containers_have_one_user(users: Any, mode: int) -> None:
    made = pod(*(container(securityContext={"runAsUser": user}) for user in users))
    volume = {"projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}
    material = payload.Material(tokens=dict.fromkeys(payload.needs(volume).tokens, "text"))
    assert payload.files(made, volume, material)["token"].mode == mode


def test_a_limit_becomes_a_file_without_any_api_object() -> None:
    item = {"path": "limit", "resourceFieldRef": {"containerName": "c", "resource": "limits.memory"}}
    made, volume = pod(container(resources={"limits": {"memory": "1Ki"}})), {"downwardAPI": {"items": [item]}}
    assert payload.needs(volume) == payload.Needs()
    assert payload.files(made, volume, payload.Material()) == {"limit": File(b"1024", 0o644)}


def static_pod(manifest: Any) -> Any:
    return static.static_pod(json.dumps(manifest).encode(), "pod.json", "worker-0")[0]


def with_volume(**source: Any) -> Any:
    return pod(volumes=[{"name": "a", **source}])


def with_projection(**source: Any) -> Any:
    return with_volume(projected={"sources": [{"downwardAPI": {}}, source]})


ISCSI = {"targetPortal": "192.0.2.1", "iqn": "iqn.2026-01.com.example:a", "lun": 0}


@pytest.mark.parametrize(
    "source",
    [
        {},
        {"hostPath": {"path": "/a"}},
        {"image": {"reference": "a"}},
        {"nfs": {"server": "a", "path": "/a"}},
        {"iscsi": ISCSI},
        {"projected": {"sources": [{"downwardAPI": {}}]}},
    ],
)
def test_a_static_pod_may_have_volumes_that_need_no_api_object(source: dict[str, Any]) -> None:
    (volume,) = static_pod(with_volume(**source))["spec"]["volumes"]
    assert volume.keys() == {"name", *(source or ["emptyDir"])}


@pytest.mark.parametrize(
    ("manifest", "message"),
    [
        ([pod()], "expected a Pod"),
        (pod() | {"metadata": {}}, "name is required"),
        (pod(imagePullSecrets=[{"name": "a"}]), "may not refer"),
        (pod(container(envFrom=[{"configMapRef": {"name": "a"}}])), "may not refer"),
        (pod(init=(container("init", env=[variable("secretKeyRef", name="a")]),)), "may not refer"),
        (pod(serviceAccountName="a"), "may not refer"),
        (pod(serviceAccount="a"), "may not refer"),
        (pod(resourceClaims=[{"name": "a", "resourceClaimName": "b"}]), "refer to a ResourceClaim"),
        (with_projection(configMap={}), "refer to a configMap"),
        (with_projection(clusterTrustBundle={"name": "a", "path": "b"}), "refer to a clusterTrustBundle"),
        (with_projection(podCertificate={"signerName": "a.io/b"}), "refer to a podCertificate"),
        (with_projection(serviceAccountToken={"path": "a"}), "refer to a serviceAccountToken"),
        (with_volume(csi={"driver": "example.com"}), r"refer to a CSIDriver \(volume a\)"),
        (with_volume(glusterfs={"endpoints": "a", "path": "b"}), "refer to Endpoints"),
        (with_volume(azureFile={"secretName": "a", "shareName": "b"}), "refer to a secret"),
        (with_volume(persistentVolumeClaim={"claimName": "a"}), "refer to a persistentVolumeClaim"),
        (with_volume(ephemeral={}), "refer to a persistentVolumeClaim"),
        (with_volume(iscsi=ISCSI | {"secretRef": {"name": "a"}}), "refer to a secret"),
    ],
)
def test_a_static_pod_must_be_complete_in_itself(manifest: Any, message: str) -> None:
    with pytest.raises(static.ManifestError, match=message):
        static_pod(manifest)


def test_a_mirror_pod_is_outdated_by_a_new_manifest_or_its_deletion() -> None:
    original, edited = static_pod(pod()), static_pod(pod(volumes=[{"name": "scratch", "emptyDir": {}}]))
    mirror = static.mirror_of(original, {"metadata": {"name": "worker-0", "uid": "node"}})
    assert (static.mirrors(mirror, original), static.mirrors(mirror, edited)) == (True, False)
    mirror["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    assert not static.mirrors(mirror, original)
