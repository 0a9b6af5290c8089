"""The inventory reads API objects to find the workload of a pod and the pods that use a volume."""

from __future__ import annotations

import json
from pathlib import PurePosixPath

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.inventory import keys, objects, places, volumes, workloads
from tests.deploy.backup.objects import by_hand, volume
from tests.deploy.workers import pod


def changed(obj: Object, part: str, **fields: object) -> Object:
    return obj | {part: obj.get(part, {}) | fields}


def owned_by(kind: str, name: str) -> Object:
    owner = {"apiVersion": "apps/v1", "kind": kind, "name": name, "controller": True}
    return changed(pod("a"), "metadata", ownerReferences=[owner], labels={"pod-template-hash": "5f"})


@pytest.mark.parametrize(
    ("given", "workload"),
    [
        (pod("plain", kind=""), "Pod default/plain"),
        (owned_by("ReplicaSet", "web-5f"), "Deployment default/web"),
        (owned_by("ReplicaSet", "web"), "ReplicaSet default/web"),
        (owned_by("StatefulSet", "db-5f"), "StatefulSet default/db-5f"),
    ],
)
def test_the_workload_of_a_pod(given: Object, workload: str) -> None:
    assert str(workloads.of(given)) == workload


def test_only_ready_pods_that_are_meant_to_go_on_are_counted() -> None:
    stale = changed(pod("db-1"), "status", containerStatuses=[{"containerID": "dead"}, {}])
    others = [pod("job-0", kind="Job"), pod("static", kind="Node"), pod("db-2") | {"status": {}}]
    going = changed(pod("db-3"), "metadata", deletionTimestamp="now")
    counts = workloads.ready_counts([pod("db-0"), stale, going, *others], {"dead"})
    assert {each.name: count for each, count in counts.items()} == {"db": 1}


OURS = volume("pvc-a", "w0")


@pytest.mark.parametrize(
    ("given", "is_provisioned"),
    [
        (OURS, True),
        (changed(OURS, "spec", local={"path": "/mnt/pvc-a"}), False),
        (changed(OURS, "spec", nodeAffinity=None), False),
        (changed(OURS, "metadata", annotations={}), False),
        (
            changed(changed(OURS, "metadata", name="a"), "spec", local={"path": "/var/lib/local-path/a"}),
            False,
        ),
    ],
)
def test_a_volume_of_the_default_class(given: Object, is_provisioned: bool) -> None:
    assert volumes.is_provisioned(given) is is_provisioned


@pytest.mark.parametrize(
    ("phase", "policy", "goes"),
    [("Released", "Delete", True), ("Released", "Retain", False), ("Bound", "Delete", False)],
)
def test_a_released_volume_goes_unless_it_is_retained(phase: str, policy: str, goes: bool) -> None:
    given = changed(OURS, "spec", persistentVolumeReclaimPolicy=policy) | {"status": {"phase": phase}}
    assert volumes.will_be_deleted(given, []) is goes


def mounting(path: str, kind: str = "StatefulSet", namespace: str = "default", **source: str) -> Object:
    spec = {"volumes": [{"name": "h", "hostPath": {"path": path, **source}}]}
    made = changed(pod("a", kind=kind), "metadata", namespace=namespace)
    return made | {"spec": spec | {"initContainers": [{"volumeMounts": [{"name": "h"}]}]}}


@pytest.mark.parametrize(
    ("given", "path", "mounts"),
    [
        (mounting("/mnt/rows/part", "DaemonSet"), "/mnt/rows", True),
        (mounting("/mnt"), "/mnt/rows", True),
        (mounting("/mnt", "DaemonSet"), "/mnt/rows", False),
        (mounting("/mnt", namespace="kube-system"), "/mnt/rows", False),
        (mounting("/mnt/other"), "/mnt/rows", False),
        (mounting("/mnt/rows/socket", type="Socket"), "/mnt/rows", False),
        (mounting("/var/lib/local-path"), "/var/lib/local-path/pvc-a", False),  # the provisioner's helper
    ],
)
def test_whether_a_pod_has_the_files_of_a_path(given: Object, path: str, mounts: bool) -> None:
    assert volumes.mounts(given, path) is mounts


def test_the_pods_that_workloads_would_make_for_a_claim() -> None:
    def workload(name: str, claim: str) -> Object:
        return {"metadata": {"name": name, "namespace": "default"}, "spec": {"template": pod("x", claim)}}

    nightly = workload("nightly", "rows")
    stored = {
        "/registry/deployments/web": workload("web", "rows"),
        "/registry/deployments/other": workload("other", "other"),
        "/registry/daemonsets/agent": workload("agent", "rows"),
        "/registry/cronjobs/nightly": nightly | {"spec": {"jobTemplate": nightly}},
    }
    [found] = volumes.find({volumes.STORED_VOLUMES: by_hand("rows", "/mnt/rows")})
    assert [o.name(each) for each in volumes.future_users(stored, found)] == ["web", "nightly"]


@pytest.mark.parametrize(("count", "end"), [(8, "6, 7"), (9, "6, 7 and 1 more")])
def test_a_message_has_the_first_of_many_names(count: int, end: str) -> None:
    assert volumes.format_names([str(number) for number in range(count)]).endswith(end)


def test_a_stored_value_that_cannot_be_read_is_left_out() -> None:
    values = {
        "pods/a": b'{"a": 1}',
        "pods/torn": b'{"a',
        "pods/locked": b"k8s:enc:aescbc:v1:a:",
        "secrets/a": b"{}",
    }
    stored = objects.decoded({f"/registry/{key}": value for key, value in values.items()}, keys.Keyring(b""))
    assert json.dumps(stored) == '{"/registry/pods/a": {"a": 1}}'


def test_the_values_of_a_flag() -> None:
    assert keys.flag_values(["--a=1", "--ab=2", "--a", "3", "--a=", "4", "--a"], "a") == ["1", "3"]


@pytest.mark.parametrize("path", ["/var/lib/a", "/var/log/a", "/etc/a", "/var/a"])
def test_a_folder_leads_back_to_its_path(path: str) -> None:
    assert places.path_of(places.folder_of(path)) == PurePosixPath(path)
