"""The levels of a test cluster that run controllers and simulated nodes."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

import pytest
from kubernetes.client import CoreV1Api
from kubernetes.stream import stream

from apimachinery.objects import Object
from hardway.testing import Cluster, Namespace, clients, eventually, start
from hardway.testing.controlplane.existing import Existing
from tests.hardway.crd import CRD

pytestmark = [pytest.mark.medium, pytest.mark.timeout(300)]

PODS = {"containers": [{"name": "main", "image": "any"}]}
HOUR = 3600.0


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    running = start("nodes")
    eventually(lambda: len(running.api.get("/api/v1/nodes")["items"]) == 3, 60)
    yield running
    running.close()


@pytest.fixture
def namespace(cluster: Cluster) -> Iterator[Namespace]:
    made = cluster.namespace()
    yield made
    made.delete()


def deployment(replicas: int) -> Object:
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": PODS}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


def test_a_deployment_runs_pods_and_takes_them_along(namespace: Namespace) -> None:
    namespace.apply(deployment(3))
    eventually(
        lambda: namespace.get("apps/v1", "Deployment", "web").get("status", {}).get("availableReplicas") == 3,
        60,
    )
    namespace.api.delete(f"/apis/apps/v1/namespaces/{namespace.name}/deployments/web")
    eventually(lambda: not namespace.list("v1", "Pod") and not namespace.list("apps/v1", "ReplicaSet"), 60)


def test_the_garbage_of_a_new_kind_is_collected_at_once(namespace: Namespace) -> None:
    """Also if the preferred version of its group does not have the kind. Discovery's period is 30 s."""
    older = CRD.replace("idget", "hisk").replace("name: v1", "name: v1alpha1")
    whisk = {"apiVersion": "example.com/v1alpha1", "kind": "Whisk"}
    *_, owner = namespace.apply([CRD, older, {**whisk, "metadata": {"name": "a"}}])
    reference = {**whisk, "name": "a", "uid": owner["metadata"]["uid"]}
    owned = namespace.create({**whisk, "metadata": {"name": "b", "ownerReferences": [reference]}})
    namespace.delete(owner)
    namespace.wait_gone(owned, seconds=15)


def pod(name: str, **more: object) -> Object:
    spec = {**PODS, "initContainers": [{"name": "first", "image": "any"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, **more}, "spec": spec}


def state_of(namespace: Namespace, name: str) -> str:
    """The phase of a pod, or the reason why its container waits, and its readiness."""
    status = namespace.get("v1", "Pod", name)["status"]
    (main,) = status.get("containerStatuses") or [{"state": {}, "ready": False}]
    waiting = main["state"].get("waiting") or {}
    return f"{status.get('reason') or waiting.get('reason') or status['phase']} {main['ready']}"


def test_a_test_decides_what_pods_do(cluster: Cluster, namespace: Namespace) -> None:
    steps: list[tuple[dict[str, Any], str]] = [
        ({"run": None}, "Running True"),
        ({"ready": False}, "Running False"),
        ({"ready": None}, "Running True"),
        ({"exit": 1}, "CrashLoopBackOff False"),
        ({"exit": None}, "Running True"),
        ({"evict": "The node was low on resource: memory."}, "Evicted False"),
    ]
    namespace.simulate(run=False)
    namespace.apply(pod("a"))
    eventually(lambda: state_of(namespace, "a") == "PodInitializing False")
    for given, expected in steps:
        if "run" in given:
            namespace.simulate(**given)
        else:
            namespace.simulate("a", **given)
        if given == {"exit": None}:
            cluster.put_forward(60)  # the back-off
        eventually(lambda expected=expected: state_of(namespace, "a") == expected)


def test_containers_take_their_time(cluster: Cluster, namespace: Namespace) -> None:
    namespace.simulate(container="first", run_seconds=100)
    namespace.apply(pod("a"))
    eventually(lambda: state_of(namespace, "a") == "PodInitializing False")
    eventually(
        lambda: "running" in namespace.get("v1", "Pod", "a")["status"]["initContainerStatuses"][0]["state"]
    )
    cluster.put_forward(100)
    eventually(lambda: state_of(namespace, "a") == "Running True")


def test_later_pods_also_follow_their_namespace(namespace: Namespace) -> None:
    namespace.simulate(pull="manifest unknown")
    namespace.apply(pod("a"))
    eventually(lambda: "manifest unknown" in str(namespace.get("v1", "Pod", "a")["status"]))
    namespace.simulate(pull=None)
    namespace.simulate(container="main", ready=False)
    namespace.apply(pod("b", annotations={"simulate.hardway.dev/redy": "true"}))
    for name in ("a", "b"):
        eventually(lambda name=name: state_of(namespace, name) == "Running False")
    (fault,) = eventually(
        lambda: [each for each in namespace.list("v1", "Event") if each["reason"] == "NotSimulated"]
    )
    assert "simulate.hardway.dev/redy" in fault["message"]


def test_logs_and_exec_reach_any_client(namespace: Namespace) -> None:
    namespace.simulate(
        logs="started\n", exec={"cat /version": "1.2", "backup *": {"stderr": "full", "code": 3}}
    )
    namespace.apply(pod("a"))
    eventually(lambda: state_of(namespace, "a") == "Running True")
    with clients.kubernetes(namespace) as client:
        core = CoreV1Api(client)
        assert core.read_namespaced_pod_log("a", namespace.name, container="main") == "started\n"
        namespace.simulate("a", logs="started\nserving\n")
        eventually(lambda: core.read_namespaced_pod_log("a", namespace.name, tail_lines=1) == "serving\n")

        def run(*command: str) -> tuple[str, str, int]:
            response = stream(
                core.connect_get_namespaced_pod_exec,
                "a",
                namespace.name,
                container="main",
                command=list(command),
                stdout=True,
                stderr=True,
                stdin=False,
                _preload_content=False,
            )
            response.run_forever(timeout=30)
            response.sock.shutdown()  # the package leaves it open
            return response.read_stdout(), response.read_stderr(), response.returncode

        assert run("cat", "/version") == ("1.2", "", 0)
        assert run("backup", "all") == ("", "full", 3)
        assert run("ls")[2] == 127


def test_pods_are_simulated_at_one_level_only(namespace: Namespace) -> None:
    with pytest.raises(ValueError, match="name of a pod"):
        namespace.simulate(evict="memory")
    with pytest.raises(ValueError, match="whole pod"):
        namespace.simulate(container="main", run=False)
    namespace.level = "api"
    with pytest.raises(ValueError, match="level api"):
        namespace.simulate(ready=False)


def test_a_cluster_that_exists_is_used_in_the_same_way(cluster: Cluster) -> None:
    existing = Cluster(Existing(cluster.kubeconfig))
    namespace = existing.namespace()
    namespace.apply(pod("a"))
    eventually(lambda: state_of(namespace, "a") == "Running True")
    for refused in (lambda: namespace.simulate(ready=False), lambda: existing.put_forward(1)):
        with pytest.raises(ValueError, match="existing"):
            refused()
    namespace.delete()
    existing.wait_gone()
    existing.close()
    assert not existing.folder.exists()
    assert cluster.api.get("/api/v1/namespaces/default")


def test_a_day_of_a_cronjob(cluster: Cluster, namespace: Namespace) -> None:
    command = {"name": "main", "image": "any", "command": ["exit", "0"]}
    pod = {"spec": {"containers": [command], "restartPolicy": "Never"}}
    job = {"spec": {"template": pod}}
    spec = {"schedule": "0 */6 * * *", "jobTemplate": job, "successfulJobsHistoryLimit": 4}
    namespace.apply(
        {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "backup"}, "spec": spec}
    )

    def done() -> int:
        return sum("completionTime" in each.get("status", {}) for each in namespace.list("batch/v1", "Job"))

    for run in range(1, 5):
        cluster.put_forward(6 * HOUR)
        eventually(lambda run=run: done() == run, 60)


@pytest.mark.slow
def test_a_jump_ends_a_pods_deadline_and_is_no_outage(cluster: Cluster, namespace: Namespace) -> None:
    spec = {**PODS, "restartPolicy": "Never", "activeDeadlineSeconds": 600}
    pod = namespace.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": spec})
    namespace.wait_for(pod, "Ready")
    job = {"parallelism": 8, "template": {"spec": {**PODS, "restartPolicy": "Never"}}}
    busy = namespace.create({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "b"}, "spec": job})
    for seconds in (HOUR, 60, 45, 5, 600) * 4:
        cluster.put_forward(seconds)
    namespace.wait_for(pod, {"status": {"reason": "DeadlineExceeded"}})
    namespace.wait_for(busy, {"status": {"ready": 8}})
    assert "FailedCreate" not in {event["reason"] for event in namespace.list("v1", "Event")}
    assert cluster.api.get("/api/v1/events?fieldSelector=reason=NodeNotReady")["items"] == []
    with pytest.raises(ValueError, match="only moves forward"):
        cluster.put_forward(-1)


def test_objects_follow_the_clock(cluster: Cluster, namespace: Namespace) -> None:
    """A CronJob that is made after hours have passed does not catch up on them."""

    def created(name: str) -> datetime:
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        return datetime.fromisoformat(namespace.apply(config)[0]["metadata"]["creationTimestamp"])

    before = created("before")
    cluster.put_forward(24 * HOUR)
    assert created("after") - before >= timedelta(hours=24)
    job = {"spec": {"template": {"spec": {**PODS, "restartPolicy": "Never"}}}}
    spec = {"schedule": "0 * * * *", "jobTemplate": job}
    (hourly,) = namespace.apply(
        {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "hourly"}, "spec": spec}
    )
    cluster.put_forward(HOUR)
    (run,) = eventually(lambda: namespace.list("batch/v1", "Job"))
    due = run["metadata"]["annotations"]["batch.kubernetes.io/cronjob-scheduled-timestamp"]
    assert datetime.fromisoformat(due) > datetime.fromisoformat(hourly["metadata"]["creationTimestamp"])
    token = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
    path = f"/api/v1/namespaces/{namespace.name}/serviceaccounts/default/token"
    issued = namespace.api.create(path, token)["status"]["token"]
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": issued}}
    assert namespace.api.create("/apis/authentication.k8s.io/v1/tokenreviews", review)["status"][
        "authenticated"
    ]
