"""`worker remove` on the in-memory API server. Each test ends with the pods, cordons and volumes' files."""

from __future__ import annotations

import shutil
import socket
from pathlib import Path, PurePosixPath

import pytest

from deploy.bringup import drain, journal, removal
from deploy.bringup.drain import DrainError
from deploy.bringup.drainrules import DrainOptions
from deploy.bringup.formerworkers import FormerWorkers
from deploy.bringup.recovery import Expected
from deploy.bringup.removal import Removal
from deploy.inventory import mounted
from tests.deploy.backup.objects import by_hand, volume
from tests.deploy.bringup.livecluster import NODES, PODS, TOLERATES_ALL, VOLUMES, LiveCluster
from tests.deploy.bringup.stubhosts import StubHosts
from tests.deploy.workers import AFTER, BEFORE

pytestmark = pytest.mark.slow
NOWHERE = {"disk": "none"}


def planned(cluster: LiveCluster) -> Removal:
    former = FormerWorkers(BEFORE, cluster.state, cluster.said.append)
    return Removal(former, cluster.api, "worker-0", 2.0, DrainOptions(force=True, ignore_daemonsets=True))


def with_database(cluster: LiveCluster, kind: str = "StatefulSet", **spec: object) -> None:
    for name in ("pvc-a", "pvc-b"):
        cluster.add_volume(volume(name, "worker-0"))
    cluster.add(kind, "db", "worker-0", "worker-0", claims=("pvc-a", "pvc-b"), **spec)


def counts(expected: Expected) -> dict[str, int]:
    return {workload.name: count for workload, count in expected.counts.items()}


def is_marked(cluster: LiveCluster) -> bool:
    return (cluster.state.host("worker-0") / removal.CORDONED).exists()


def test_pods_and_volumes_move_one_after_another(cluster: LiveCluster) -> None:
    with_database(cluster)
    cluster.add("ReplicaSet", "web", "worker-0", "worker-0")
    cluster.add("DaemonSet", "agent", "worker-0")
    cluster.add("Pod", "plain", "worker-0")
    cluster.add_budget("db", 1)
    (work := planned(cluster)).run()
    others = ["worker-1", "worker-2"]
    assert cluster.pods() == {"db": others, "web": ["worker-1"] * 2, "agent": ["worker-0"]}
    assert sorted(cluster.volumes().values()) == others and not journal.exists(cluster.state)
    assert (cluster.fewest_ready["db"], cluster.fewest_ready["web"]) == (1, 1)
    assert cluster.cordoned() == ["worker-0"] and is_marked(cluster)
    assert [line for line in cluster.said if "evicted" in line] == ["default/plain-0 is evicted"]
    assert counts(work.planned) == {"db": 2, "web": 2, "agent": 1}
    assert counts(work.before) == counts(work.planned) | {"plain-0": 1}
    policies = {
        each["spec"]["persistentVolumeReclaimPolicy"] for each in cluster.server.named(VOLUMES).values()
    }
    assert policies == {"Delete"}, "the volumes are retained only while they move"


def test_a_pod_that_arrives_after_the_plan_is_evicted_too(cluster: LiveCluster) -> None:
    work = planned(cluster)
    cluster.add("ReplicaSet", "late", "worker-0")
    work.run()
    assert cluster.pods() == {"late": ["worker-1"]}


def test_a_pod_that_returns_to_its_volume_is_evicted_before_the_folder_moves(cluster: LiveCluster) -> None:
    cluster.add_volume(volume("pvc-a", "worker-0"))
    cluster.add("StatefulSet", "db", "worker-0", claims=("pvc-a",), tolerations=TOLERATES_ALL)
    cluster.add("StatefulSet", "reader", "worker-0", claims=("pvc-a",))
    cluster.add("DaemonSet", "agent", "worker-0")
    work = planned(cluster)
    cluster.add("StatefulSet", "late", "worker-0", claims=("pvc-a",))
    work.run()
    cluster.step()
    assert cluster.volumes() == {"pvc-a": "worker-1"}
    assert cluster.pods() == {
        "agent": ["worker-0"],
        **{app: ["worker-1"] for app in ("db", "reader", "late")},
    }


def test_a_volume_that_a_daemon_set_uses_moves_after_the_workers_stop(cluster: LiveCluster) -> None:
    with_database(cluster)
    cluster.add("DaemonSet", "agent", "worker-0", "worker-0", claims=("pvc-a", "pvc-b"))
    (work := planned(cluster)).run()
    assert cluster.volumes() == {"pvc-a": "worker-0", "pvc-b": "worker-0"}
    assert cluster.pods()["agent"] == ["worker-0"] * 2
    assert (
        cluster.said[0]
        == "claim default/of-pvc-a: still in use, so it will be moved after the worker has stopped"
    )
    assert counts(work.planned)["db"] == 2, "its pods are expected back afterwards"
    FormerWorkers(AFTER, cluster.state, print).after_the_start(cluster.api)
    work.planned.wait(cluster.api, 5)
    assert cluster.pods() == {"db": sorted(cluster.volumes().values())}
    assert list(cluster.server.named(NODES)) == ["worker-1", "worker-2"]
    assert not cluster.state.host("worker-0").exists()


def test_a_replica_that_fits_only_without_the_node_is_not_awaited(cluster: LiveCluster) -> None:
    cluster.add("ReplicaSet", "web", "worker-0", "worker-0")
    cluster.waiting["web"] = "2 node(s) didn't match pod topology spread constraints"
    (work := planned(cluster)).run()
    assert "worker-0" not in cluster.pods()["web"] and counts(work.planned) == {"web": 2}
    assert cluster.said == ["default/web-0 is evicted", "default/web-1 is evicted"]


def test_the_message_of_another_workloads_pod_excuses_no_replica(cluster: LiveCluster) -> None:
    cluster.add("ReplicaSet", "other", "worker-1")
    cluster.add("ReplicaSet", "web", "worker-0", "worker-0")
    cluster.waiting |= {"other": "didn't match pod affinity rules", "web": "Insufficient cpu"}
    cluster.server.call("DELETE", f"{PODS}/other-0")
    with pytest.raises(
        DrainError,
        match=r"replacement for pod default/web-0\. The worker was not removed, and is schedulable",
    ):
        planned(cluster).run()
    assert cluster.pods()["web"] == ["(unready)", "worker-0"]
    assert cluster.cordoned() == [] and not is_marked(cluster)


@pytest.mark.parametrize("kind", ["StatefulSet", "ReplicaSet"])
def test_a_pod_with_a_volume_that_does_not_recover_is_not_awaited_again(
    cluster: LiveCluster, kind: str
) -> None:
    with_database(cluster, kind)
    cluster.add("StatefulSet", "cache", "worker-0", "worker-1")
    cluster.broken |= {"db", "cache"}
    (work := planned(cluster)).run()
    assert cluster.pods()["db"] == ["worker-1(unready)", "worker-2(unready)"]
    assert counts(work.planned) == {"cache": 1} and sorted(cluster.volumes().values()) == [
        "worker-1",
        "worker-2",
    ]
    assert not any(line.endswith("has moved") for line in cluster.said)


def test_a_pod_that_was_not_ready_needs_no_replacement(cluster: LiveCluster) -> None:
    cluster.add("ReplicaSet", "web", "worker-0", "worker-1", nodeSelector=NOWHERE)
    unready = {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}
    cluster.server.call("PATCH", f"{PODS}/web-0/status", unready)
    cluster.add("ReplicaSet", "www", "worker-0", "worker-1")
    cluster.server.call("PATCH", f"{PODS}/www-0/status", unready)
    planned(cluster).run()
    assert sorted(cluster.said) == ["default/web-0 is evicted", "default/www-0 is evicted"]
    assert not any("worker-0" in node for nodes in cluster.pods().values() for node in nodes)


@pytest.mark.parametrize(
    ("failing", "is_applied"),
    [
        (f"PATCH {NODES}", True),
        (f"PATCH {VOLUMES}/loose", True),
        (f"DELETE {VOLUMES}", False),
        (f"DELETE {VOLUMES}", True),
    ],
)
def test_after_a_lost_request_the_pod_runs_where_its_data_is(
    cluster: LiveCluster, failing: str, is_applied: bool
) -> None:
    cluster.add_volume(by_hand("loose", "/var/lib/loose"))
    cluster.add("StatefulSet", "db", "worker-0", claims=("loose",))
    work = planned(cluster)
    cluster.server.fail(failing, is_applied=is_applied)
    with pytest.raises(
        DrainError, match=r"connection was lost\. The worker was not removed, and is schedulable again"
    ):
        work.run()
    work.before.wait(cluster.api, 10)
    assert cluster.pods() == {"db": ["worker-0"]} and cluster.volumes()["loose"] in ("", "worker-0")
    assert cluster.cordoned() == [] and not is_marked(cluster) and not journal.exists(cluster.state)


def test_a_second_removal_finishes_the_move_of_the_first(cluster: LiveCluster) -> None:
    cluster.add_volume(volume("pvc-a", "worker-0"))
    cluster.add("StatefulSet", "db", "worker-0", claims=("pvc-a",))
    work = planned(cluster)
    cluster.server.fail(f"POST {VOLUMES}")
    with pytest.raises(DrainError):
        work.run()
    assert cluster.server.named(VOLUMES) == {} and journal.exists(cluster.state)
    assert list(planned(cluster).describe()) == []
    work.before.wait(cluster.api, 10)
    assert cluster.volumes() == {"pvc-a": "worker-1"} and cluster.pods() == {"db": ["worker-1"]}


def fail_a_removal(cluster: LiveCluster) -> str:
    cluster.add("ReplicaSet", "web", "worker-0")
    cluster.add_budget("web", 1)
    with pytest.raises(DrainError, match="budget default/web forbids it") as raised:
        planned(cluster).run()
    assert cluster.pods() == {"web": ["worker-0"]} and not is_marked(cluster)
    return str(raised.value)


def test_a_failed_removal_keeps_the_users_cordon(cluster: LiveCluster) -> None:
    drain.Drain(cluster.api, "worker-0", 0, print).cordon()
    assert fail_a_removal(cluster).endswith("until you run `kubectl uncordon worker-0`")
    assert cluster.cordoned() == ["worker-0"]


def test_a_failed_removal_lifts_the_cordon_of_an_interrupted_one(cluster: LiveCluster) -> None:
    planned(cluster).run()
    fail_a_removal(cluster)
    assert cluster.cordoned() == []


def test_a_failed_removal_lifts_its_cordon_from_a_machine(cluster: LiveCluster) -> None:
    shutil.rmtree(cluster.state.root / "hosts")
    fail_a_removal(cluster)
    assert cluster.cordoned() == [] and not (cluster.state.root / "hosts").exists()


def test_up_lifts_only_the_cordon_of_an_interrupted_removal(cluster: LiveCluster) -> None:
    work = planned(cluster)
    drain.Drain(cluster.api, "worker-1", 0, print).cordon()
    cluster.server.fail("PATCH", times=1, is_applied=True)
    cluster.server.fail("PATCH")
    with pytest.raises(DrainError, match="remains cordoned until you run `kubectl uncordon worker-0`"):
        work.run()
    assert cluster.cordoned() == ["worker-0", "worker-1"]
    removal.reopen(BEFORE, cluster.state, cluster.api, cluster.said.append)
    assert cluster.cordoned() == ["worker-1"] and not is_marked(cluster)
    assert cluster.said == ["worker-0: its removal did not finish, so it was uncordoned"]


def test_a_folder_on_an_overlay_is_copied_through_the_running_target(
    cluster: LiveCluster, hosts: StubHosts
) -> None:
    cluster.add_volume(by_hand("tied", "/mnt/tied", "worker-0"))
    hosts.start(BEFORE, "worker-0", "worker-2")
    planned(cluster).run()
    assert (hosts.tree("worker-2") / "mnt/tied/rows").read_text() == "tied", "worker-1 is down"
    assert [path.name for path in (hosts.tree("worker-2") / "mnt").iterdir()] == ["tied"]
    assert list(cluster.state.root.rglob("rows")) == []


def test_after_a_failed_copy_the_pod_runs_where_it_was(
    cluster: LiveCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cp").write_text('#!/bin/sh\nmkdir "$4"; echo "No space left on device" >&2; exit 1\n')
    (tmp_path / "cp").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    cluster.add_volume(volume("pvc-a", "worker-0"))
    cluster.add_volume(by_hand("tied", "/mnt/tied", "worker-0"))
    cluster.add("StatefulSet", "db", "worker-0", claims=("pvc-a", "tied"))
    with pytest.raises(
        DrainError, match="tied cannot be copied, so it was left in place: No space left on device"
    ):
        (work := planned(cluster)).run()
    work.before.wait(cluster.api, 10)
    assert cluster.volumes() == {"pvc-a": "worker-0", "tied": "worker-0"} and cluster.pods() == {
        "db": ["worker-0"]
    }
    assert not any(cluster.state.root.rglob("*handover*"))


def test_a_folder_does_not_move_under_a_container_that_outlives_its_pod(
    cluster: LiveCluster, hosts: StubHosts
) -> None:
    with_database(cluster)
    hosts.start(BEFORE, "worker-0")
    hosts.control("worker-0").call("container", path="/var/lib/local-path/pvc-b")
    planned(cluster).run()
    assert cluster.volumes() == {"pvc-a": "worker-1", "pvc-b": "worker-0"}
    former = FormerWorkers(AFTER, cluster.state, print)
    former.after_the_start(cluster.api)
    assert cluster.volumes()["pvc-b"] == "worker-0" and "worker-0" in cluster.server.named(NODES), (
        "it is still up"
    )
    drain.stop_host(cluster.state, "worker-0")
    former.after_the_start(cluster.api)
    assert cluster.volumes() == {"pvc-a": "worker-1", "pvc-b": "worker-2"}


def test_a_worker_whose_supervisor_does_not_respond_is_not_taken_for_down(cluster: LiveCluster) -> None:
    cluster.add_volume(volume("pvc-a", "worker-0"))
    cluster.state.run.mkdir()
    with socket.socket(socket.AF_UNIX) as frozen, socket.socket(socket.AF_UNIX) as waiting:
        frozen.bind(str(cluster.state.socket("worker-0")))
        frozen.listen(0)
        waiting.connect(frozen.getsockname())  # now its queue is full
        cluster.server.on_sleep = lambda: None
        assert mounted.is_in_use(cluster.state, "worker-0", [PurePosixPath("/var/lib/local-path")])
        FormerWorkers(AFTER, cluster.state, print).after_the_start(cluster.api)
    assert cluster.volumes() == {"pvc-a": "worker-0"} and "worker-0" in cluster.server.named(NODES)
