"""Deployments, StatefulSets and DaemonSets with kubectl. tests/real/control has the controllers' rules."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest

from apimachinery.objects import Object
from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.manifests import manifest, workload
from tests.e2e.space import Space, space

pytestmark = [groups.WORKLOADS, pytest.mark.minutes(2)]
CLAIM = {
    "metadata": {"name": "data"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
}


@pytest.fixture(scope="module")
def here(cluster: Cluster) -> Iterator[Space]:
    with space(cluster, "workloads") as made:
        yield made


def env_of(pods: list[Object]) -> set[str]:
    """The value of the variable V in every pod."""
    return {e["value"] for p in pods for e in p["spec"]["containers"][0].get("env", []) if e["name"] == "V"}


def revisions(here: Space, name: str) -> list[int]:
    text = here.kubectl("rollout", "history", f"deployment/{name}")
    return [int(found) for found in re.findall(r"^(\d+) ", text, re.M)]


def start_deployment(here: Space, name: str) -> None:
    here.apply(workload("Deployment", name, replicas=2))
    here.rolled_out(f"deployment/{name}")


def test_a_paused_deployment_collects_changes_and_rolls_once(here: Space) -> None:
    start_deployment(here, "web")
    here.kubectl("rollout", "pause", "deployment/web")
    here.kubectl("set", "env", "deployment/web", "V=1")
    here.kubectl("set", "env", "deployment/web", "V=2")
    assert env_of(here.living("web")) == set() and revisions(here, "web") == [1]
    here.kubectl("rollout", "resume", "deployment/web")
    here.rolled_out("deployment/web")
    eventually("the new pods alone", lambda: env_of(here.living("web")) == {"2"})
    assert revisions(here, "web") == [1, 2]


def test_restart_and_undo_to_a_revision(here: Space) -> None:
    start_deployment(here, "undone")
    here.kubectl("set", "env", "deployment/undone", "V=2")
    here.rolled_out("deployment/undone")
    before = {pod["metadata"]["uid"] for pod in here.living("undone")}
    here.kubectl("rollout", "restart", "deployment/undone")
    here.rolled_out("deployment/undone")
    eventually("other pods", lambda: not before & {pod["metadata"]["uid"] for pod in here.living("undone")})
    assert "V=2" in re.sub(
        r"V:\s+2", "V=2", here.kubectl("rollout", "history", "deployment/undone", "--revision=2")
    )
    here.kubectl("rollout", "undo", "deployment/undone", "--to-revision=1")
    here.rolled_out("deployment/undone")
    eventually("the first template", lambda: env_of(here.living("undone")) == set())
    assert revisions(here, "undone") == [2, 3, 4]


def test_scaling_on_condition_and_waiting(here: Space) -> None:
    start_deployment(here, "scaled")
    here.kubectl("scale", "deployment/scaled", "--current-replicas=2", "--replicas=4")
    here.wait("jsonpath={.status.availableReplicas}=4", "deployment/scaled")
    text = here.kubectl("scale", "deployment/scaled", "--current-replicas=2", "--replicas=1", code=1)
    assert "Expected replicas to be 2, was 4" in text
    here.kubectl("scale", "deployment/scaled", "--replicas=0")
    here.wait("delete", "pod", "-l", "app=scaled")
    here.wait("condition=Available", "deployment/scaled")


def test_a_rollout_that_makes_no_progress_says_so(here: Space) -> None:
    never = {"container": {"readinessProbe": {"exec": {"command": ["false"]}}}}
    here.apply(workload("Deployment", "stuck", pod=never, progressDeadlineSeconds=3))
    text = here.kubectl("rollout", "status", "deployment/stuck", "--timeout=60s", code=1)
    assert 'deployment "stuck" exceeded its progress deadline' in text
    conditions = {c["type"]: c["reason"] for c in here.get("deployment", "stuck")["status"]["conditions"]}
    assert conditions["Progressing"] == "ProgressDeadlineExceeded"
    here.kubectl("delete", "deployment", "stuck")


# -- StatefulSets --------------------------------------------------------------------------------------------


def stateful(name: str, **spec: Any) -> str:
    mounts = {"container": {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}}
    script = "[ -e /data/who ] || hostname > /data/who; exec sleep 3600"
    return workload(
        "StatefulSet", name, script, pod=mounts, serviceName=name, volumeClaimTemplates=[CLAIM], **spec
    )


def headless(name: str) -> str:
    spec = {"clusterIP": "None", "selector": {"app": name}, "ports": [{"port": 80}]}
    return manifest("v1", "Service", name, spec=spec)


def start_statefulset(here: Space, name: str, replicas: int = 2) -> None:
    here.apply(headless(name), stateful(name, replicas=replicas))
    here.rolled_out(f"statefulset/{name}")


def made_at(here: Space, name: str) -> str:
    return str(here.get("pod", name)["metadata"]["creationTimestamp"])


@pytest.mark.ci
def test_a_statefulset_comes_in_order_with_volumes_of_its_own(here: Space) -> None:
    start_statefulset(here, "db")
    assert made_at(here, "db-0") <= made_at(here, "db-1")
    assert here.kubectl("exec", "db-1", "--", "cat", "/data/who").strip() == "db-1"
    claims = here.items("pvc", "-l", "app=db")
    assert {c["status"]["phase"] for c in claims} == {"Bound"} and len(claims) == 2
    assert {c["spec"]["storageClassName"] for c in claims} == {"local-path"}
    assert "LocalVolume" in here.cluster.kubectl("describe", "pv", claims[0]["spec"]["volumeName"])


def test_a_member_that_comes_back_finds_its_data(here: Space) -> None:
    start_statefulset(here, "back")
    node = here.get("pod", "back-1")["spec"]["nodeName"]
    here.kubectl("exec", "back-1", "--", "sh", "-c", "echo kept > /data/note")
    here.kubectl("delete", "pod", "back-1", "--now")
    here.rolled_out("statefulset/back")
    eventually(
        "back-1 again", lambda: here.kubectl("exec", "back-1", "--", "cat", "/data/note").strip() == "kept"
    )
    assert here.get("pod", "back-1")["spec"]["nodeName"] == node


def test_a_claim_that_asks_for_more_gets_it(here: Space) -> None:
    start_statefulset(here, "grown", replicas=1)
    more = '{"spec":{"resources":{"requests":{"storage":"3Mi"}}}}'
    here.kubectl("patch", "pvc", "data-grown-0", "-p", more)
    here.wait("jsonpath={.status.capacity.storage}=3Mi", "pvc/data-grown-0")
    volume = here.get("pvc", "data-grown-0")["spec"]["volumeName"]
    assert here.cluster.get("pv", volume)["spec"]["capacity"] == {"storage": "3Mi"}
    eventually("the event", lambda: "ExternalExpanding" in here.reasons("data-grown-0"))


def test_claims_are_kept_or_deleted_as_told(here: Space) -> None:
    def claims() -> list[str]:
        return here.names("pvc", "-l", "app=told")

    def volumes() -> list[Object]:
        return [pv for pv in here.volumes() if pv["spec"]["claimRef"]["name"].startswith("data-told-")]

    start_statefulset(here, "told")
    here.kubectl("exec", "told-1", "--", "sh", "-c", "echo kept > /data/note")
    here.kubectl("scale", "statefulset/told", "--replicas=1")
    here.wait("delete", "pod/told-1")
    assert claims() == ["data-told-0", "data-told-1"]
    here.kubectl("scale", "statefulset/told", "--replicas=2")
    here.rolled_out("statefulset/told")
    assert here.kubectl("exec", "told-1", "--", "cat", "/data/note").strip() == "kept"
    policy = (
        '{"spec":{"persistentVolumeClaimRetentionPolicy":{"whenDeleted":"Delete","whenScaled":"Delete"}}}'
    )
    here.kubectl("patch", "statefulset", "told", "-p", policy)
    here.kubectl("scale", "statefulset/told", "--replicas=1")
    eventually("the claim of the member that is gone is gone", lambda: claims() == ["data-told-0"])
    here.kubectl("delete", "statefulset", "told")
    eventually("no claims", lambda: claims() == [])
    eventually("no volumes", lambda: volumes() == [])


# -- DaemonSets --------------------------------------------------------------------------------------------


@pytest.mark.ci
def test_a_daemonset_is_on_every_node_and_rolls(here: Space) -> None:
    here.apply(workload("DaemonSet", "agent"))
    here.rolled_out("daemonset/agent")
    nodes = sorted(pod["spec"]["nodeName"] for pod in here.living("agent"))
    assert nodes == ["worker-0", "worker-1", "worker-2"]
    here.kubectl("set", "env", "daemonset/agent", "V=1")
    here.rolled_out("daemonset/agent")
    assert env_of(here.living("agent")) == {"1"}
    here.kubectl("rollout", "undo", "daemonset/agent")
    here.rolled_out("daemonset/agent")
    eventually("the first template", lambda: env_of(here.living("agent")) == set())
