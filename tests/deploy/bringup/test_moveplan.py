"""`worker remove` plans with the scheduler's filters, and refuses a plan that cannot be carried out."""

from __future__ import annotations

import itertools
import re
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery.objects import Object
from deploy.bringup import moveplan
from deploy.bringup.drain import DrainError
from deploy.bringup.drainrules import DrainOptions
from deploy.bringup.formerworkers import FormerWorkers
from deploy.bringup.removal import Removal
from deploy.inventory import objects
from deploy.topology import Share
from tests.deploy.backup.objects import by_hand, volume
from tests.deploy.workers import BEFORE, HOSTNAME, Cluster, budget, node, pod
from tests.support.privatemachine import PrivateMachine

pytestmark = pytest.mark.medium

A, B = volume("pvc-a", "worker-0"), volume("pvc-b", "worker-0")
ON_OVERLAY = by_hand("tied", "/mnt/tied", "worker-0")
FAST = {"disk": "fast"}


def affinity(kind: str, app: str) -> Object:
    term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": app}}}
    return {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}


def planned(cluster: Cluster) -> Removal:
    former = FormerWorkers(BEFORE, cluster.state, cluster.said.append)
    return Removal(former, cluster.api, "worker-0", 0, DrainOptions(force=True, ignore_daemonsets=True))


APART = affinity("podAntiAffinity", "db")
FULL = [pod(f"big-{number}", on=f"worker-{number}", cpu="2") for number in (1, 2)]


@pytest.mark.parametrize(
    ("pods", "ends"),
    [
        ([pod("db-0", "pvc-a", "pvc-b", nodeSelector=FAST)], ["to worker-2"]),
        ([pod("db-0", "pvc-a", "pvc-b", affinity=APART), pod("db-1", on="worker-1")], ["to worker-2"]),
        ([pod("db-0", "pvc-a", "pvc-b", cpu="1"), FULL[0]], ["to worker-2"]),
        (
            [pod("db-0", "pvc-a", "pvc-b", cpu="1"), *FULL],
            ["worker-2: Insufficient cpu); the data will not be moved"],
        ),
        ([pod("db-0", "pvc-a", "pvc-b", cpu="1", priority=9), *FULL], ["to worker-1"]),
        # The first takes the room, so the second must not count on it.
        (
            [pod("db-0", "pvc-a", cpu="2"), pod("db-1", "pvc-b", cpu="2"), FULL[0]],
            ["to worker-2", "will not be moved"],
        ),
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
            "would be down at the same time, which violates the disruption budget default/db",
        ),
        ([pod("web-0", kind="ReplicaSet", nodeSelector=FAST)], "pod default/web-0 could not be replaced"),
    ],
)
def test_a_drain_that_cannot_finish_does_not_begin(tmp_path: Path, pods: list[Object], words: str) -> None:
    cluster = Cluster(tmp_path, A, pods=pods, poddisruptionbudgets=[budget("db", 1, of=2)])
    with pytest.raises(DrainError, match=words):
        planned(cluster).run()
    assert cluster.writes == []


def test_a_copy_without_room_does_not_begin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(moveplan, "RESERVE", 10**18)
    cluster = Cluster(tmp_path, A, ON_OVERLAY, pods=[pod("db-0", "tied"), pod("www-0", "pvc-a")])
    assert next(planned(cluster).describe()).endswith("of-pvc-a: to worker-1"), "a rename needs no room"
    with pytest.raises(DrainError, match=r"of-tied: the copy needs 1000000000000 MB of disk, but only [1-9]"):
        planned(cluster).run()
    assert cluster.writes == []


def test_a_pod_that_fits_nowhere_is_named_and_not_awaited(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, A, pods=[pod("db-0", "pvc-a", nodeSelector=FAST), pod("db-1", on="worker-1")])
    (work := planned(cluster)).run()
    assert cluster.said == ["default/db-0 is evicted"] and cluster.hosts() == {"pvc-a": "worker-0"}
    [(workload, *counts)] = work.before.shortfalls(cluster.api)
    assert (str(workload), counts) == ("StatefulSet default/db", [1, 2, False])
    assert work.planned.shortfalls(cluster.api) == []


def touch(cluster: Cluster, host: str, name: str) -> None:
    (cluster.state.host(host) / name).parent.mkdir(parents=True, exist_ok=True)
    (cluster.state.host(host) / name).touch()


def plan_of(cluster: Cluster) -> str:
    return "\n".join(planned(cluster).describe())


def with_host_path(name: str, path: str, *used: str, **options: Any) -> Object:
    made = pod(name, *used, **options)
    made["spec"]["volumes"].append({"name": "h", "hostPath": {"path": path}})
    made["spec"]["containers"][0]["volumeMounts"] = [{"name": "h"}]
    return made


def changed(obj: Object, part: str, **fields: object) -> Object:
    return obj | {part: obj.get(part, {}) | fields}


LOOSE, TIED = by_hand("loose", "/var/lib/loose"), by_hand("tied", "/var/lib/tied", "worker-0")
UNCLAIMED = changed(TIED, "spec", claimRef=None)
IN_A_ZONE = {
    "required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "zone", "operator": "Exists"}]}]}
}
GETS_TIED = "\nclaim default/of-loose: its PersistentVolume will be pinned so that its pods follow it"
STAYS_BEHIND = "warning: {}: its data in /var/lib/loose will not follow its pods"
DB, ONLY_TIED = "pod default/db-0, claim default/of-tied: ", "claim default/of-tied: to worker-1"
DONE, GOING = {"phase": "Succeeded"}, {"deletionTimestamp": "now"}


@pytest.mark.parametrize(
    ("persistent", "pods", "plan"),
    [
        ([], [pod("web-0"), pod("agent-0", kind="DaemonSet")], "pod default/web-0: fits on worker-1"),
        (
            [],
            [pod("one", kind="")],
            "warning: pod default/one: it has no controller, so nothing will replace it",
        ),
        ([TIED], [pod("db-0", "tied", kind="")], f"replace it\n{DB}to worker-1"),
        (
            [],
            [pod("db-0", nodeSelector=FAST)],
            "worker-2: node(s) didn't match Pod's node affinity/selector)",
        ),
        # Only pods that run or wait count as the users of a volume.
        ([TIED], [changed(pod("db-0", "tied", nodeSelector=FAST), "status", **DONE)], ONLY_TIED),
        ([TIED], [pod("db-0", "tied", kind="DaemonSet", nodeSelector=FAST)], ONLY_TIED),
        (
            [TIED],
            [changed(pod("db-0", "tied"), "metadata", **GOING)],
            f"{ONLY_TIED}\npod default/db-0: fits on worker-1",
        ),
        ([TIED], [pod("db-0", "tied", on="", nodeSelector={HOSTNAME: "worker-2"})], "of-tied: to worker-2"),
        ([changed(TIED, "metadata", **GOING)], [], ""),
        ([by_hand("far", "/var/lib/far", "worker-1")], [], ""),
        ([by_hand("node", "/var/lib/kubelet/a", "worker-0")], [], ""),
        ([by_hand("tied", "/tmp/tied", "worker-0")], [], ONLY_TIED),
        # A volume without a node affinity moves if the folder of its claim is on this worker.
        ([LOOSE], [pod("db-0", "loose")], f"of-loose: to worker-1{GETS_TIED}"),
        ([LOOSE], [pod("db-0", "loose", on="")], f"of-loose: to worker-1{GETS_TIED}"),
        ([LOOSE], [pod("db-0", on="worker-1")], f"of-loose: to worker-1{GETS_TIED}"),
        ([LOOSE], [pod("db-0", "loose", on="worker-1")], STAYS_BEHIND.format("claim default/of-loose")),
        ([changed(LOOSE, "spec", claimRef=None)], [], STAYS_BEHIND.format("volume loose")),
        ([changed(LOOSE, "spec", nodeAffinity=IN_A_ZONE)], [], STAYS_BEHIND.format("claim default/of-loose")),
        # Volumes that share a pod or a folder stay together.
        (
            [TIED, by_hand("in", "/var/lib/tied/in", "worker-0")],
            [],
            "of-in, claim default/of-tied: to worker-1",
        ),
        (
            [TIED, A],
            [pod("db-0", "tied"), pod("www-0", "pvc-a", "tied")],
            "db-0, claim default/of-pvc-a, claim default/of-tied: to worker-1",
        ),
    ],
)
def test_what_moves(tmp_path: Path, persistent: list[Object], pods: list[Object], plan: str) -> None:
    found = plan_of(Cluster(tmp_path, *persistent, pods=pods))
    assert found.endswith(plan) and found.count("\n") == plan.count("\n") and bool(found) is bool(plan), found
    assert len(names := re.findall(r"pod default/\S+,", found)) == len(set(names))


def test_a_volume_without_files_on_this_worker_is_not_planned(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, LOOSE, pods=[pod("db-0", "loose")])
    cluster.volumes["remote"] = {
        "metadata": {"name": "remote"},
        "spec": {"nfs": {}, **TIED["spec"], "hostPath": None},
    }
    shutil.rmtree(cluster.rows("loose").parent)
    assert plan_of(cluster) == "pod default/db-0: fits on worker-1"


def test_the_host_path_of_a_pod_is_named_unless_it_is_an_agents(tmp_path: Path) -> None:
    pods = [
        with_host_path("db-0", "/var/lib/loose"),
        with_host_path("agent-0", "/var/lib/a", kind="DaemonSet"),
    ]
    cluster = Cluster(tmp_path, pods=pods)
    for name in ("loose", "a"):
        touch(cluster, "worker-0", f"var-lib/{name}/file")
    assert plan_of(cluster).splitlines()[1:] == [STAYS_BEHIND.format("the hostPath of default/db-0")]


def test_a_host_path_inside_a_volume_of_its_pod_moves_with_it(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, TIED, pods=[with_host_path("db-0", "/var/lib/tied/rows")])
    assert plan_of(cluster) == f"{DB}to worker-1"


def test_an_unused_claim_stays_if_another_worker_has_data_for_it_too(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, LOOSE)
    touch(cluster, "worker-2", "var-lib/loose/theirs")
    assert plan_of(cluster) == STAYS_BEHIND.format("claim default/of-loose")


def occupy(cluster: Cluster, worker: str, how: str) -> None:
    """Let a worker use the path /var/lib/tied for something else."""
    place = cluster.state.host(worker) / "var-lib/tied"
    place.parent.mkdir(exist_ok=True)
    if how == "files":
        touch(cluster, worker, "var-lib/tied/theirs")
    elif how == "a file":
        place.touch()
    elif how == "a link":
        place.symlink_to("/var/lib/elsewhere")
    elif how == "a pod":
        cluster.pods[f"on-{worker}"] = with_host_path(f"on-{worker}", "/var/lib/tied", on=worker)
    elif how in ("a volume", "another volume"):
        path = "/var/lib/tied/in" if how == "a volume" else "/var/lib/other"
        cluster.volumes[f"on-{worker}"] = by_hand(f"on-{worker}", path, worker)
    else:
        place.mkdir()


@pytest.mark.parametrize("how", ["files", "a file", "a link", "a pod", "a volume"])
def test_a_volume_gets_a_free_path(tmp_path: Path, how: str) -> None:
    cluster = Cluster(tmp_path, TIED)
    occupy(cluster, "worker-1", how)
    occupy(cluster, "worker-2", "another volume")
    occupy(cluster, "worker-2", "an empty folder")
    assert plan_of(cluster).startswith("claim default/of-tied: to worker-2")
    (cluster.state.host("worker-2") / "var-lib/tied").rmdir()
    occupy(cluster, "worker-2", how)
    assert "is in use there, so its path becomes /var/lib/tied-worker-0" in plan_of(cluster)


@pytest.mark.parametrize(
    ("persistent", "pods", "taken"),
    [
        (UNCLAIMED, [], ["tied/a"]),  # a claim is how its user finds the new path
        (TIED, [with_host_path("db-0", "/var/lib/tied", "tied")], ["tied/a"]),
        (TIED, [], ["tied/a", "tied-worker-0/a"]),
        (A, [], ["local-path/pvc-a/a"]),  # the provisioner would not find it
    ],
)
def test_a_volume_whose_path_cannot_change_stays(
    tmp_path: Path, persistent: Object, pods: list[Object], taken: list[str]
) -> None:
    cluster = Cluster(tmp_path, persistent, pods=pods)
    for worker, name in itertools.product(("worker-1", "worker-2"), taken):
        touch(cluster, worker, f"var-lib/{name}")
    assert re.fullmatch(
        r"warning: .*\(worker-1: its \S+ is in use; worker-2: .*; the data will not be moved",
        plan_of(cluster),
    )


def test_a_path_that_has_files_of_the_machine_is_in_use_everywhere(tmp_path: Path) -> None:
    assert "worker-1: its /usr/bin is in use" in plan_of(
        Cluster(tmp_path, by_hand("bin", "/usr/bin", "worker-0"))
    )
    on_the_machine = by_hand("tied", "/var/lib/dpkg", "worker-0")  # a host's /var/lib is its own
    assert plan_of(Cluster(tmp_path / "other", on_the_machine)) == ONLY_TIED


@pytest.mark.parametrize(
    ("path", "has_files", "is_free"),
    [
        ("/mnt/tied", True, True),
        ("/usr/local/share/tied", False, True),
        ("/usr/local/share/tied", True, False),
    ],
)
def test_only_files_of_the_machine_that_hosts_see_are_an_obstacle(
    machine: PrivateMachine, path: str, has_files: bool, is_free: bool
) -> None:
    machine.empty(Path(path).parent)
    Path(path, "of-the-machine" * has_files).mkdir(parents=True)
    assert (plan_of(Cluster(machine.folder, by_hand("tied", path, "worker-0"))) == ONLY_TIED) is is_free


def test_a_volume_in_a_shared_folder_moves_without_its_files(tmp_path: Path) -> None:
    cluster, shared = (
        Cluster(tmp_path, ON_OVERLAY),
        replace(BEFORE, shares=(Share(tmp_path / "site", "/mnt"),)),
    )
    stored = objects.from_api(cluster.api, objects.FOR_PLACEMENT)
    [group] = FormerWorkers(shared, cluster.state, print).plan(stored, "worker-0")
    assert [(move.target, move.folder) for move in group.moves] == [("worker-1", "")]


def test_a_file_does_not_replace_an_empty_folder(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, TIED)
    shutil.rmtree(cluster.rows("tied").parent)
    occupy(cluster, "worker-0", "a file")
    occupy(cluster, "worker-1", "an empty folder")
    assert plan_of(cluster) == "claim default/of-tied: to worker-2"


@pytest.mark.parametrize("how", ["files", "a link"])
def test_a_volume_without_files_does_not_get_another_folder(tmp_path: Path, how: str) -> None:
    cluster = Cluster(tmp_path, TIED)
    shutil.rmtree(cluster.rows("tied").parent)
    occupy(cluster, "worker-1", how)
    assert plan_of(cluster) == "claim default/of-tied: to worker-2"


@pytest.mark.parametrize(
    ("spec", "worker"),
    [
        ({"unschedulable": True}, "worker-2"),
        (
            {"taints": [{"key": "a", "effect": "NoSchedule"}, {"key": "b", "effect": "PreferNoSchedule"}]},
            "worker-2",
        ),
        ({"taints": [{"key": "b", "effect": "PreferNoSchedule"}]}, "worker-1"),
    ],
)
def test_a_volume_without_pods_avoids_a_closed_worker(tmp_path: Path, spec: Object, worker: str) -> None:
    cluster = Cluster(tmp_path, TIED, nodes=[node("worker-1") | {"spec": spec}])
    assert plan_of(cluster) == f"claim default/of-tied: to {worker}"


def test_only_a_pod_without_volumes_may_go_to_a_node_that_is_no_worker(tmp_path: Path) -> None:
    pods = [pod("db-0", "tied", nodeSelector=FAST), pod("web-0", nodeSelector=FAST)]
    lines = plan_of(Cluster(tmp_path, TIED, pods=pods, nodes=[node("simulated", **FAST)])).splitlines()
    assert lines[0] == "pod default/web-0: fits on simulated" and lines[1].endswith(
        "the data will not be moved"
    )


def test_the_group_with_the_least_choice_is_placed_first(tmp_path: Path) -> None:
    pods = [
        pod("any-0", "pvc-a", cpu="2"),
        pod("db-0", "pvc-b", cpu="2", nodeSelector={HOSTNAME: "worker-1"}),
    ]
    lines = plan_of(Cluster(tmp_path, A, B, pods=pods)).splitlines()
    assert [line.partition("/of-")[2] for line in lines] == ["pvc-b: to worker-1", "pvc-a: to worker-2"]


NOWHERE = {"nodeSelector": FAST}


@pytest.mark.parametrize(
    ("pods", "status", "is_refused"),
    [
        ([pod("db-0", "pvc-a"), pod("db-1", "pvc-a")], {"desiredHealthy": 0}, False),
        ([pod("db-0", "pvc-a"), pod("db-1", "pvc-a")], {"observedGeneration": 0}, False),
        ([pod("db-0", "pvc-a"), pod("www-0", "pvc-a")], {}, False),
        ([pod("db-0", **NOWHERE), pod("db-1", **NOWHERE)], {}, True),  # the first is still down
        ([pod("db-0", kind=""), pod("db-1")], {}, True),
        ([pod("db-0"), pod("db-1")], {}, False),
        ([pod("db-0", "pvc-a", kind="ReplicaSet", **NOWHERE)], {}, False),  # its volume excuses it
        ([pod("web-0", "pvc-b", kind="ReplicaSet", **NOWHERE)], {}, True),
    ],
)
def test_the_pods_that_would_be_down_together(
    tmp_path: Path, pods: list[Object], status: Object, is_refused: bool
) -> None:
    budgets = [changed(budget("db", 1, of=2), "status", **status)]
    cluster = Cluster(tmp_path, A, volume("pvc-b", "worker-1"), pods=pods, poddisruptionbudgets=budgets)
    cluster.before_a_write = Mock(side_effect=KeyboardInterrupt)
    with pytest.raises(DrainError if is_refused else KeyboardInterrupt):
        planned(cluster).run()
