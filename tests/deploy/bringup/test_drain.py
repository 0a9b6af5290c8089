"""A drain cordons a node and moves its pods, one after another. Each test ends with the API's objects."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import interruptions
from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.access.api import APIError, Unreachable
from deploy.bringup import drain, drainrules
from deploy.bringup.drain import Drain, DrainError
from deploy.bringup.drainrules import DrainOptions
from deploy.inventory.workloads import MIRROR
from tests.deploy.backup.objects import volume
from tests.deploy.bringup.livecluster import APPS, NODES, PODS, TOLERATES_ALL, LiveCluster

pytestmark = pytest.mark.medium
EVICTION = f"POST {PODS}/web-0/eviction"


def run(cluster: LiveCluster, **options: Any) -> None:
    allowed = DrainOptions(ignore_daemonsets=True, **options)
    Drain(cluster.api, "worker-0", 2.0, cluster.said.append, allowed).run()


def test_pods_move_one_after_another_and_those_of_the_node_stay(cluster: LiveCluster) -> None:
    cluster.add("ReplicaSet", "web", "worker-0", "worker-0", "worker-2")
    cluster.add("DaemonSet", "agent", "worker-0")
    for app in ("plain", "done"):
        cluster.add("Pod", app, "worker-0")
    cluster.server.call("PATCH", f"{PODS}/done-0/status", {"status": {"phase": "Succeeded"}})
    mirror = {"name": "static", "labels": {"app": "static"}, "annotations": {MIRROR: "x"}}
    spec = {"nodeName": "worker-0", "containers": [{"name": "c", "image": "c"}]}
    cluster.server.create(PODS, {"metadata": mirror, "spec": spec})
    run(cluster, force=True)
    assert cluster.pods() == {
        "web": ["worker-1", "worker-1", "worker-2"],
        **{app: ["worker-0"] for app in ("agent", "done", "static")},
    }
    assert cluster.cordoned() == ["worker-0"] and cluster.fewest_ready["web"] == 2
    assert cluster.said == [
        "default/plain-0 is evicted",
        "default/web-0 has moved",
        "default/web-1 has moved",
    ]


def test_a_pod_that_arrives_with_the_cordon_is_not_evicted(
    cluster: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.add("ReplicaSet", "web", "worker-0")
    monkeypatch.setattr(Drain, "cordon", lambda _: cluster.add("Pod", "late", "worker-0"))
    with pytest.raises(DrainError, match="default/late-0 has no controller"):
        run(cluster)
    assert cluster.pods() == {"web": ["worker-0"], "late": ["worker-0"]}


def test_the_options_override_a_budget_a_grace_period_and_a_pod_that_never_ends(
    cluster: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.add("StatefulSet", "db", "worker-0")
    cluster.add_budget("db", 1)
    cluster.stuck.add("db")
    with pytest.raises(DrainError, match="db-0 to terminate"):
        run(cluster, disable_eviction=True, grace_period=7)
    metadata = cluster.server.call("GET", f"{PODS}/db-0")["metadata"]
    assert metadata["deletionGracePeriodSeconds"] == 7
    monkeypatch.setattr(drain.time, "time", lambda: o.parse_time(metadata["deletionTimestamp"]) + 60)
    with pytest.raises(DrainError, match="db-0 to terminate"):
        run(cluster, skip_wait_for_delete_timeout=61)
    run(cluster, skip_wait_for_delete_timeout=59)


def test_a_pod_whose_volume_is_on_the_node_is_evicted_and_not_awaited(cluster: LiveCluster) -> None:
    cluster.add_volume(volume("pvc-a", "worker-0"))
    cluster.add_volume(volume("pvc-b", "worker-0"))
    cluster.add("ReplicaSet", "db", "worker-0", claims=("pvc-a",))
    cluster.add("DaemonSet", "agent", "worker-0", claims=("pvc-b",))
    run(cluster)
    cluster.step()
    assert cluster.pods() == {"db": ["(unready)"], "agent": ["worker-0"]}
    assert cluster.said == ["default/db-0 is evicted; its volume is on worker-0"]


def test_a_pod_with_a_volume_of_another_node_is_awaited(cluster: LiveCluster) -> None:
    for name, host in (("pvc-a", "worker-0"), ("pvc-b", "worker-1"), ("pvc-c", "worker-0")):
        cluster.add_volume(volume(name, host))
    cluster.add("ReplicaSet", "web", "worker-0", claims=("pvc-b",))
    cluster.add("ReplicaSet", "db", "worker-0", claims=("pvc-a",))
    run(cluster)
    assert cluster.pods() == {"web": ["worker-1"], "db": ["(unready)"]}


def test_a_pod_with_a_tied_volume_that_comes_back_is_left_alone(cluster: LiveCluster) -> None:
    cluster.add_volume(volume("pvc-a", "worker-0"))
    cluster.add("ReplicaSet", "db", "worker-0", claims=("pvc-a",), tolerations=TOLERATES_ALL)
    cluster.add("ReplicaSet", "web", "worker-0")
    run(cluster)
    assert cluster.pods() == {"db": ["worker-0"], "web": ["worker-1"]}
    assert sum("/db-" in each for each in cluster.server.writes) == 1


def test_a_pod_that_tolerates_the_cordon_does_not_hold_the_drain_for_ever(cluster: LiveCluster) -> None:
    cluster.add("ReplicaSet", "web", "worker-0", tolerations=TOLERATES_ALL)
    run(cluster)
    assert cluster.pods() == {"web": ["worker-0"]}
    assert sum(each.endswith("/eviction") for each in cluster.server.writes) == drain.ROUNDS


def test_a_new_pod_with_the_same_name_is_not_evicted_again(cluster: LiveCluster) -> None:
    cluster.add("StatefulSet", "web", "worker-0")
    pod = cluster.server.call("GET", f"{PODS}/web-0")
    cluster.server.call("DELETE", f"{PODS}/web-0")
    for _ in range(4):
        cluster.step()
    Drain(cluster.api, "worker-0", 2.0, print).evict(pod)
    assert cluster.pods() == {"web": ["worker-0"]} and cluster.server.writes == []


def test_a_replica_set_that_is_deleted_meanwhile_is_not_awaited(cluster: LiveCluster) -> None:
    cluster.add("ReplicaSet", "web", "worker-0")
    cluster.server.call("DELETE", f"{APPS}/replicasets/web")
    cluster.waiting["web"] = "no room"
    run(cluster)
    assert "worker-0" not in cluster.pods().get("web", ())


@pytest.mark.parametrize(
    ("obstacle", "words", "pods"),
    [
        (
            "budget",
            "web-0 cannot be evicted, since the disruption budget default/web forbids it;",
            "worker-0",
        ),
        ("throttling", "web-0 cannot be evicted;", "worker-0"),
        ("stuck", "web-0 to terminate;", "worker-0(terminating)"),
        ("broken", "waiting for a replacement for pod default/web-0;", "worker-1(unready)"),
    ],
)
def test_a_drain_that_cannot_finish_leaves_the_other_pods(
    cluster: LiveCluster, obstacle: str, words: str, pods: str
) -> None:
    cluster.add("ReplicaSet", "web", "worker-0")
    cluster.add("ReplicaSet", "www", "worker-0")
    cluster.add_budget("www", 0)
    if obstacle == "budget":
        cluster.add_budget("web", 1)
    elif obstacle == "throttling":
        cluster.server.fail(EVICTION, 429, times=100)
    else:
        getattr(cluster, obstacle).add("web")
    with pytest.raises(DrainError, match=f"{words} the node stays.*`kubectl uncordon worker-0`"):
        run(cluster)
    assert cluster.pods() == {"web": [pods], "www": ["worker-0"]} and cluster.cordoned() == ["worker-0"]


@pytest.mark.parametrize(
    ("failing", "code", "is_applied"),
    [(EVICTION, 0, False), (EVICTION, 0, True), (EVICTION, 429, False), (EVICTION, 404, True)],
)
def test_a_drain_continues_after_a_passing_failure(
    cluster: LiveCluster, failing: str, code: int, is_applied: bool
) -> None:
    cluster.add("ReplicaSet", "web", "worker-0")
    cluster.server.fail(failing, code, is_applied=is_applied)
    run(cluster)
    assert cluster.pods() == {"web": ["worker-1"]}


@pytest.mark.parametrize(
    ("failing", "code"),
    [(EVICTION, 500), (EVICTION, 0), (f"GET {PODS}/web-0", 403), (f"GET {APPS}/replicasets", 500)],
)
def test_a_lasting_failure_of_the_api_says_that_the_node_is_cordoned(
    cluster: LiveCluster, failing: str, code: int
) -> None:
    cluster.add("ReplicaSet", "web", "worker-0")
    cluster.server.fail(failing, code, times=100)
    cause = "the test's fault" if code else "the connection was lost"
    with pytest.raises(DrainError, match=f"{cause}; the node stays.*`kubectl uncordon worker-0`"):
        run(cluster)
    assert cluster.cordoned() == ["worker-0"]


@pytest.mark.parametrize(
    ("namespace", "labels", "is_covered"),
    [("a", {"app": "x"}, True), ("b", {"app": "x"}, False), ("a", {}, False)],
)
def test_a_budget_covers_the_selected_pods_of_its_namespace(
    namespace: str, labels: Object, is_covered: bool
) -> None:
    budget = {"metadata": {"namespace": "a"}, "spec": {"selector": {"matchLabels": {"app": "x"}}}}
    assert drainrules.covers(budget, {"metadata": {"namespace": namespace, "labels": labels}}) is is_covered


def test_a_node_is_forgotten_with_its_pods_only(cluster: LiveCluster) -> None:
    cluster.add("DaemonSet", "agent", "worker-0", "worker-0", "worker-1")
    cluster.server.fail(f"DELETE {PODS}/agent-0", 404, is_applied=True)
    for _ in range(2):  # an interrupted command repeats it
        drain.forget_with_pods(cluster.api, "worker-0")
        drain.uncordon(cluster.api, "worker-0")
        assert list(cluster.server.named(NODES)) == ["worker-1", "worker-2"]
        assert cluster.pods() == {"agent": ["worker-1"]}
    cluster.server.fail("DELETE", 403)
    with pytest.raises(APIError):
        drain.forget(cluster.api, "worker-1")


def test_a_patch_of_a_node_is_made_again_after_a_conflict(cluster: LiveCluster) -> None:
    def add_taint(node: Object) -> Object:
        if not node["spec"].get("taints"):
            theirs = {"spec": {"taints": [{"key": "theirs", "effect": "NoSchedule"}]}}
            cluster.server.call("PATCH", f"{NODES}/worker-0", theirs)
        taints = [*node["spec"].get("taints", ()), {"key": "ours", "effect": "NoSchedule"}]
        return {"metadata": {}, "spec": {"taints": taints}}

    drain.patch_node(cluster.api, "worker-0", add_taint)
    taints = cluster.server.find(f"{NODES}/worker-0")["spec"]["taints"]
    assert [each["key"] for each in taints] == ["theirs", "ours"]
    for code, times, error in ((409, drain.CONFLICTS, APIError), (500, 1, APIError), (0, 1, Unreachable)):
        cluster.server.fail("PATCH", code, times=times)
        with pytest.raises(error):
            drain.patch_node(cluster.api, "worker-0", lambda node: {"metadata": {}})


@pytest.mark.parametrize(("policy", "is_marked"), [("Never", True), ("OnFailure", True), ("Always", False)])
def test_a_pod_that_could_succeed_is_marked_before_its_eviction(
    cluster: LiveCluster, policy: str, is_marked: bool
) -> None:
    cluster.add("Pod", "web", "worker-0", restartPolicy=policy)
    cluster.server.fail(EVICTION, 500)
    with pytest.raises(DrainError):
        run(cluster, force=True)
    assert (interruptions.DRAINED in o.annotations_of(cluster.api.get(f"{PODS}/web-0"))) is is_marked
