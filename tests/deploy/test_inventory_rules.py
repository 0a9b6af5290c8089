"""The rules that find volumes, their users and their places, with a near miss for each condition."""

from __future__ import annotations

from pathlib import Path, PurePosixPath
from types import SimpleNamespace
from typing import Any

import pytest

from controllers.localpath import plan as localpath
from deploy.inventory import keys, mounted, volumes, workloads
from deploy.inventory.volumes import Volume
from deploy.inventory.workloads import Workload

POD = "/registry/pods/shop/web"
CLAIM = {"name": "d", "persistentVolumeClaim": {"claimName": "data"}}
EPHEMERAL = {"name": "d", "ephemeral": {"volumeClaimTemplate": {}}}
EMPTY = {"name": "d", "emptyDir": {}}
DELETED = {"deletionTimestamp": "2026-01-01T00:00:00Z"}


def pod(spec: Any = None, status: Any = None, **metadata: Any) -> Any:
    return {
        "metadata": {"name": "web", "namespace": "shop", **metadata},
        "spec": spec or {},
        "status": status or {},
    }


def owner(kind: str, name: str = "web") -> Any:
    return [{"apiVersion": "apps/v1", "kind": kind, "name": name, "controller": True}]


def host_path(path: str = "/srv", *, key: str = "containers", kind: str = "", read_only: bool = False) -> Any:
    return {
        "volumes": [{"name": "d", "hostPath": {"path": path, "type": kind}}],
        key: [{"volumeMounts": [{"name": "d", "readOnly": read_only}]}],
    }


def persistent(phase: str = "Bound", metadata: Any = None, **spec: Any) -> Any:
    return {"metadata": {"name": "pv", **(metadata or {})}, "spec": spec, "status": {"phase": phase}}


@pytest.mark.parametrize(
    ("key", "workload", "dispensable"),
    [
        pytest.param(POD, pod(host_path()), [False], id="written"),
        pytest.param(POD, pod(host_path(key="initContainers")), [False], id="written by an init container"),
        pytest.param(POD, pod(host_path(read_only=True)), [True], id="only read"),
        pytest.param(POD, pod(host_path() | {"containers": [{}]}), [True], id="not mounted"),
        pytest.param(POD, pod(host_path(), namespace="kube-system"), [True], id="system pod"),
        pytest.param(POD, pod(host_path(), ownerReferences=owner("DaemonSet")), [True], id="DaemonSet pod"),
        pytest.param(POD, pod(host_path(), ownerReferences=owner("Job")), [False], id="Job pod"),
        pytest.param(
            "/registry/daemonsets/x", pod({"template": {"spec": host_path()}}), [True], id="DaemonSet"
        ),
        pytest.param(
            "/registry/deployments/x", pod({"template": {"spec": host_path()}}), [False], id="Deployment"
        ),
        pytest.param(POD, pod(host_path(kind="Socket")), [], id="socket"),
        pytest.param(POD, pod({"volumes": [EMPTY]}), [], id="emptyDir"),
        pytest.param(POD, pod(), [], id="no volumes"),
    ],
)
def test_a_host_path_is_dispensable_unless_an_application_writes_it(
    key: str, workload: Any, dispensable: list[bool]
) -> None:
    assert [each.is_dispensable for each in volumes.find({key: workload})] == dispensable


@pytest.mark.parametrize(("first_reads", "named"), [(True, "second"), (False, "first")])
def test_a_shared_host_path_is_named_after_its_first_writer(first_reads: bool, named: str) -> None:
    stored = {"a": pod(host_path(read_only=first_reads), name="first"), "b": pod(host_path(), name="second")}
    assert volumes.find(stored) == [Volume(f"the hostPath of shop/{named}", "/srv")]


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"local": {"path": "/a"}}, ("volume pv", "/a", "")),
        ({"hostPath": {"path": "/b"}, "claimRef": {"namespace": "n", "name": "c"}}, ("claim n/c", "/b", "")),
        ({"csi": {"driver": "ebs"}}, ("volume pv", "", "the driver ebs")),
        ({"nfs": {"path": "/a"}}, ("volume pv", "", "its server")),
    ],
)
def test_a_persistent_volume_has_a_path_or_a_provider(spec: Any, expected: Any) -> None:
    [found] = volumes.find({f"{volumes.STORED_VOLUMES}pv": persistent(**spec)})
    assert (found.title, found.path, found.provider) == expected


@pytest.mark.parametrize("source", ["local", "hostPath"])
@pytest.mark.parametrize(("given", "path"), [("", "/old"), ("/new", "/new")])
def test_a_moved_volume_changes_its_path_only_on_request(source: str, given: str, path: str) -> None:
    before = persistent(**{source: {"path": "/old"}})
    after = volumes.moved(before, "worker-1", given)
    assert after["spec"] == {source: {"path": path}, "nodeAffinity": localpath.affinity("worker-1")}
    assert (volumes.host_of(before), volumes.host_of(after)) == ("", "worker-1")


@pytest.mark.parametrize(
    ("listed", "claims"),
    [([CLAIM], {"shop/data"}), ([EPHEMERAL], {"shop/web-d"}), ([EMPTY], set()), (None, set())],
)
def test_the_claims_of_a_pod_include_its_ephemeral_volumes(listed: Any, claims: set[str]) -> None:
    assert volumes.claims_of(pod({"volumes": listed})) == claims


@pytest.mark.parametrize(
    ("volume", "listed", "expected"),
    [
        (persistent("Released", persistentVolumeReclaimPolicy="Delete"), None, True),
        (persistent("Released", persistentVolumeReclaimPolicy="Retain"), None, False),
        (persistent("Bound", persistentVolumeReclaimPolicy="Delete"), None, False),
        (persistent(metadata=DELETED), None, True),
        (persistent(claimRef={"namespace": "shop", "name": "web-d"}), [EPHEMERAL], True),
        (persistent(claimRef={"namespace": "shop", "name": "web-d"}), [EMPTY], False),
    ],
)
def test_a_volume_is_about_to_go_if_deleted_reclaimed_or_ephemeral(
    volume: Any, listed: Any, expected: bool
) -> None:
    assert volumes.will_be_deleted(volume, [pod({"volumes": listed})]) is expected


@pytest.mark.parametrize(
    ("spec", "path", "expected"),
    [
        pytest.param(host_path("/srv/a/b", read_only=True), "/srv/a", True, id="reads a part"),
        pytest.param(host_path("/srv"), "/srv/a", True, id="writes above"),
        pytest.param(host_path("/srv", read_only=True), "/srv/a", False, id="reads above"),
        pytest.param(host_path("/srv/b"), "/srv/a", False, id="writes beside"),
        pytest.param(host_path("/"), "/srv/a", False, id="sees the whole host"),
        pytest.param({"volumes": [CLAIM]}, "/srv/a", True, id="has the claim"),
    ],
)
def test_a_pod_uses_a_volume_by_its_claim_or_by_a_host_path(spec: Any, path: str, expected: bool) -> None:
    volume = Volume("", path, persistent=persistent(claimRef={"namespace": "shop", "name": "data"}))
    assert volumes.uses(pod(spec), volume) is expected


TEMPLATE = {"template": {"spec": {"volumes": [CLAIM]}}}
STATEFUL = {"template": {"spec": {}}, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]}


@pytest.mark.parametrize(
    ("resource", "spec", "claim", "names"),
    [
        ("deployments", TEMPLATE, "data", ["web"]),
        ("deployments", TEMPLATE, "other", []),
        ("daemonsets", TEMPLATE, "data", []),
        ("cronjobs", {"jobTemplate": {"spec": TEMPLATE}}, "data", ["web"]),
        ("statefulsets", STATEFUL, "data-web-3", ["web-3"]),
        ("pods", {"volumes": [CLAIM]}, "data", []),
    ],
)
def test_future_users_are_the_pods_that_workloads_would_create(
    resource: str, spec: Any, claim: str, names: list[str]
) -> None:
    volume = Volume("", persistent=persistent(claimRef={"namespace": "shop", "name": claim}))
    found = volumes.future_users({f"/registry/{resource}/shop/web": pod(spec)}, volume)
    assert [each["metadata"]["name"] for each in found] == names


@pytest.mark.parametrize(("names", "more"), [("abcdefgh", ""), ("abcdefghi", " and 1 more")])
def test_a_message_lists_eight_names(names: str, more: str) -> None:
    assert volumes.format_names(list(names)) == f"a, b, c, d, e, f, g, h{more}"


@pytest.mark.parametrize(
    ("kind", "name", "title"),
    [
        ("ReplicaSet", "web-abc", "Deployment shop/web"),
        ("ReplicaSet", "web", "ReplicaSet shop/web"),
        ("StatefulSet", "web-abc", "StatefulSet shop/web-abc"),
    ],
)
def test_only_a_replica_set_with_the_hash_belongs_to_a_deployment(kind: str, name: str, title: str) -> None:
    assert (
        str(workloads.of(pod(ownerReferences=owner(kind, name), labels={"pod-template-hash": "abc"})))
        == title
    )


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (pod(), True),
        (pod(ownerReferences=owner("Job")), True),
        (pod(ownerReferences=owner("Job") + owner("DaemonSet")), False),
        (pod(status={"phase": "Failed"}), False),
        (pod(annotations={workloads.MIRROR: "x"}), False),
    ],
)
def test_a_drain_leaves_daemon_set_pods_mirror_pods_and_terminated_pods(given: Any, expected: bool) -> None:
    assert workloads.is_evictable(given) is expected


def test_only_live_ready_pods_of_lasting_workloads_are_counted() -> None:
    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    pods = [
        pod(status=ready | {"containerStatuses": [{"containerID": "live"}, {}]}),
        pod(status=ready | {"containerStatuses": [{"containerID": "dead"}]}),
        pod(status=ready, **DELETED),
        pod(status=ready, ownerReferences=owner("Job")),
        pod(),
    ]
    assert workloads.ready_counts(pods, {"dead"}) == {Workload("v1", "Pod", "shop", "web"): 1}


def mount(device: int, root: str, place: str) -> Any:
    return SimpleNamespace(device=device, root=Path(root), place=Path(place))


@pytest.mark.parametrize(
    ("in_container", "expected"),
    [
        pytest.param(mount(3, "/new/data", "/mnt"), True, id="the folder"),
        pytest.param(mount(3, "/new/data/part", "/mnt"), True, id="a part"),
        pytest.param(mount(4, "/new/data", "/mnt"), False, id="another device"),
        pytest.param(mount(3, "/new/other", "/mnt"), False, id="another folder"),
        pytest.param(mount(2, "/old/data", "/mnt"), False, id="a covered mount"),
        pytest.param(mount(3, "/new/data", "/var/lib/kubelet/pods/x"), False, id="a storage driver"),
    ],
)
def test_a_mount_shows_a_path_only_on_the_same_device_and_folder(in_container: Any, expected: bool) -> None:
    of_host = [
        mount(1, "/", "/"),
        mount(2, "/old", "/srv"),
        mount(3, "/new", "/srv"),
        mount(5, "/", "/a/b/c"),
    ]
    assert mounted.shows(in_container, PurePosixPath("/srv/data"), of_host) is expected


@pytest.mark.parametrize(
    ("line", "values"),
    [("--dir=a --dir b", ["a", "b"]), ("--dirs=a b", []), ("--dir= b", []), ("x --dir", [])],
)
def test_a_flag_has_its_value_after_an_equals_sign_or_in_the_next_word(line: str, values: list[str]) -> None:
    assert keys.flag_values(line.split(), "dir") == values
