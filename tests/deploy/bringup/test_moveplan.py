"""`worker remove` plans with the scheduler's filters, moves pod after pod, and observes the result."""

from __future__ import annotations

from pathlib import Path, PurePosixPath

import pytest

from apimachinery.objects import Object
from componentbase.mountinfo import Mount
from deploy.bringup import drain, handover, moveplan, recovery, removal
from deploy.bringup.drain import DrainError
from deploy.bringup.formerworkers import FormerWorkers
from deploy.bringup.removal import Removal
from deploy.inventory import mounted
from tests.deploy.backup.objects import by_hand, volume
from tests.deploy.workers import AFTER, BEFORE, HOSTNAME, Cluster, budget, node, pod

A, B = volume("pvc-a", "worker-0"), volume("pvc-b", "worker-0")
ON_OVERLAY = by_hand("tied", "/mnt/tied", "worker-0")
FAST = {"disk": "fast"}


def affinity(kind: str, app: str) -> Object:
    term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": app}}}
    return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


def planned(cluster: Cluster) -> Removal:
    return Removal(
        FormerWorkers(BEFORE, cluster.state, cluster.said.append), cluster.api, "worker-0", timeout=0
    )


APART = affinity("podAntiAffinity", "db")
FULL = [pod(f"big-{number}", on=f"worker-{number}", cpu="2") for number in (1, 2)]


@pytest.mark.parametrize(
    ("pods", "ends"),
    [
        ([pod("db-0", "pvc-a", "pvc-b", nodeSelector=FAST)], ["to worker-2"]),
        ([pod("db-0", "pvc-a", "pvc-b", affinity=APART), pod("db-1", on="worker-1")], ["to worker-2"]),
        ([pod("db-0", "pvc-a", "pvc-b", cpu="1"), FULL[0]], ["to worker-2"]),
        ([pod("db-0", "pvc-a", "pvc-b", cpu="1"), *FULL], ["worker-2: Insufficient cpu); the data stays"]),
        ([pod("db-0", "pvc-a", "pvc-b", cpu="1", priority=9), *FULL], ["to worker-1"]),
        # The first takes the room, so the second must not count on it.
        ([pod("db-0", "pvc-a", cpu="2"), pod("db-1", "pvc-b", cpu="2"), FULL[0]], ["to worker-2", "stays"]),
        (
            [
                pod("web-0", "pvc-a", affinity=affinity("podAffinity", "db")),
                pod("db-0", "pvc-b", nodeSelector=FAST),
            ],
            ["of-pvc-b: to worker-2", "of-pvc-a: to worker-2"],
        ),
        ([pod("db-0", "pvc-a", "pvc-b"), pod("plain", kind="")], ["to worker-1", "nothing will replace it"]),
    ],
)
def test_the_plan(tmp_path: Path, pods: list[Object], ends: list[str]) -> None:
    cluster = Cluster(tmp_path, A, B, pods=pods, nodes=[node("worker-2", **FAST)])
    lines = list(planned(cluster).describe())
    assert [line[-len(end) :] for line, end in zip(lines, ends, strict=True)] == ends
    assert cluster.writes == []


def test_a_workload_without_pods_counts_too(tmp_path: Path) -> None:
    spec = {"template": pod("x", nodeSelector=FAST), "volumeClaimTemplates": [{"metadata": {"name": "of"}}]}
    scaled_down = {"metadata": {"name": "pvc", "namespace": "default"}, "spec": spec}
    cluster = Cluster(
        tmp_path, volume("pvc-3", "worker-0"), statefulsets=[scaled_down], nodes=[node("worker-2", **FAST)]
    )
    assert list(planned(cluster).describe()) == ["claim default/of-pvc-3: to worker-2"]


@pytest.mark.parametrize("spec", [{}, {"tolerations": [{"operator": "Exists"}]}])
def test_replicas_move_one_after_another_within_their_budget(tmp_path: Path, spec: Object) -> None:
    pods = [pod("db-0", "pvc-a", **spec), pod("db-1", "pvc-b", **spec)]
    cluster = Cluster(tmp_path, A, B, pods=pods, poddisruptionbudgets=[budget("db", 1, of=2)])
    (work := planned(cluster)).run()
    assert cluster.hosts() == {"pvc-a": "worker-1", "pvc-b": "worker-2"}
    assert cluster.said[1::2] == ["default/db-0 has moved", "default/db-1 has moved"]
    assert work.before.shortfalls(cluster.api) == []


def test_a_claim_without_a_node_affinity_keeps_its_data(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, by_hand("loose", "/var/lib/loose"), pods=[pod("db-0", "loose")])
    planned(cluster).run()
    assert cluster.hosts() == {"loose": "worker-1"} and cluster.pods["db-0"]["spec"]["nodeName"] == "worker-1"


@pytest.mark.parametrize(
    ("pods", "words"),
    [
        (
            [pod("db-0", "pvc-a"), pod("db-1", "pvc-a")],
            "would be down together, against the budget default/db",
        ),
        ([pod("web-0", kind="ReplicaSet", nodeSelector=FAST)], "nothing could replace pod default/web-0"),
    ],
)
def test_a_drain_that_cannot_finish_does_not_begin(tmp_path: Path, pods: list[Object], words: str) -> None:
    cluster = Cluster(tmp_path, A, pods=pods, poddisruptionbudgets=[budget("db", 1, of=2)])
    with pytest.raises(DrainError, match=words):
        planned(cluster).run()
    assert cluster.writes == []


def test_a_copy_without_room_does_not_begin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(moveplan, "RESERVE", 10**18)
    cluster = Cluster(tmp_path, ON_OVERLAY, pods=[pod("db-0", "tied")])
    with pytest.raises(DrainError, match=r"of-tied: the copy needs \d+ MB of disk"):
        planned(cluster).run()
    assert cluster.writes == []


def test_a_budget_that_blocks_is_named(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, A, pods=[pod("db-0", "pvc-a")], poddisruptionbudgets=[budget("db", 1, of=1)])
    drain.Drain(cluster.api, "worker-0", 0, print).cordon()
    with pytest.raises(DrainError, match=r"budget default/db forbids it.*`kubectl uncordon worker-0`"):
        planned(cluster).run()
    assert cluster.nodes["worker-0"]["spec"]["unschedulable"], "the cordon is the user's"


@pytest.mark.parametrize("error", [OSError("full"), KeyboardInterrupt()])
def test_after_a_failed_copy_the_pod_runs_where_it_was(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: BaseException
) -> None:
    def fail(old: Path, new: Path) -> None:
        new.mkdir(parents=True)
        raise error

    monkeypatch.setattr(handover, "_copy", fail)
    cluster = Cluster(tmp_path, A, ON_OVERLAY, pods=[pod("db-0", "pvc-a", "tied")])
    with pytest.raises((DrainError, KeyboardInterrupt)):
        planned(cluster).run()
    if isinstance(error, KeyboardInterrupt):
        removal.reopen(BEFORE, cluster.state, cluster.api, print)  # as `up` does
    assert set(cluster.hosts().values()) == {cluster.pods["db-0"]["spec"]["nodeName"]} == {"worker-0"}
    assert not any(tmp_path.rglob("*handover*"))


@pytest.mark.parametrize("kind", ["DaemonSet", "StatefulSet"])
def test_nothing_moves_under_a_running_container(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(mounted, "by_a_container", lambda *_: kind == "StatefulSet")  # it outlives its pod
    cluster = Cluster(tmp_path, A, pods=[pod("db-0", "pvc-a", kind=kind)])
    planned(cluster).run()
    assert cluster.hosts() == {"pvc-a": "worker-0"}
    cluster.up -= {"worker-0"}
    FormerWorkers(AFTER, cluster.state, print).after_the_start(cluster.api)
    assert cluster.hosts() == {"pvc-a": "worker-1"}


@pytest.mark.parametrize(
    ("root", "place", "is_shown"),
    [
        ("/state/var-lib/rows/part", "/data", True),
        ("/state/var-lib/rows-2", "/data", False),
        ("/state/var-lib/rows", "/host/var/lib/kubelet/pods/1", False),
    ],
)
def test_a_mount_of_a_container(root: str, place: str, is_shown: bool) -> None:
    def mount(root: str, place: str) -> Mount:
        return Mount(0, 0, "8:1", Path(root), Path(place), "ext4", True)

    host = [mount("/", "/"), mount("/state/var-lib", "/var/lib")]
    assert mounted.shows(mount(root, place), PurePosixPath("/var/lib/rows"), host) is is_shown


def test_a_pod_that_fits_nowhere_is_named_and_not_awaited(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, A, pods=[pod("db-0", "pvc-a", nodeSelector=FAST), pod("db-1", on="worker-1")])
    (work := planned(cluster)).run()
    assert cluster.said == ["default/db-0 is evicted"] and cluster.hosts() == {"pvc-a": "worker-0"}
    [(workload, *counts)] = work.before.shortfalls(cluster.api)
    assert (str(workload), counts) == ("StatefulSet default/db", [1, 2])
    assert work.planned.shortfalls(cluster.api) == []


def test_the_status_in_a_backup_does_not_count_as_ready(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, pods=[pod("db-0"), pod("batch-0", kind="Job")])
    for name, each in cluster.pods.items():
        each["status"]["containerStatuses"] = [{"containerID": name}]
    recovery.expect_after_restore(cluster.state, list(cluster.pods.values()))
    expected = recovery.after_restore(cluster.state)
    assert expected and [each.workload.name for each in expected.shortfalls(cluster.api)] == ["db"]
    cluster.pods["db-0"]["status"]["containerStatuses"] = [{"containerID": "new"}]
    assert expected.shortfalls(cluster.api) == []
    recovery.forget_restore(cluster.state)
    assert recovery.after_restore(cluster.state) is None
