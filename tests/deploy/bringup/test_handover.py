"""The volumes of a former worker get to another, whichever request or file operation fails."""

from __future__ import annotations

import contextlib
import itertools
import json
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from deploy import topology
from deploy.access.api import Unreachable
from deploy.bringup import clusters, formerworkers, handover, journal
from deploy.bringup.formerworkers import FormerWorkers
from deploy.inventory import objects, volumes
from deploy.topology import Topology
from tests.deploy import filefaults
from tests.deploy.backup.objects import by_hand, volume
from tests.deploy.filefaults import Fault, Killed
from tests.deploy.workers import AFTER, BEFORE, Cluster, node, pod

pytestmark = pytest.mark.medium

PROVISIONED, TIED = volume("pvc-a", "worker-0"), by_hand("tied", "/mnt/tied", "worker-0")
MOVED = {"pvc-a": "worker-2", "tied": "worker-2"}


def stopped(root: Path) -> Cluster:
    """worker-0 is down. It has a database that fits only on worker-2, and a file of a deleted pod."""
    database = pod("db-0", "pvc-a", "tied", nodeSelector={"disk": "fast"})
    cluster = Cluster(root, PROVISIONED, TIED, pods=[database], nodes=[node("worker-2", disk="fast")])
    cluster.up -= {"worker-0"}
    (cluster.state.host("worker-0") / "root/mnt/orphan").write_text("orphan")
    return cluster


def up(cluster: Cluster, now: Topology = AFTER) -> None:
    former = FormerWorkers(now, cluster.state, cluster.said.append)
    former.before_the_start(BEFORE)
    former.after_the_start(cluster.api)


def contents(cluster: Cluster) -> list[str]:
    return sorted(path.read_text() for name in ("rows", "orphan") for path in cluster.state.root.rglob(name))


def die_with(fault: Fault) -> None:
    if fault.is_dead:
        raise Killed


@pytest.fixture(autouse=True)
def _without_the_machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The real `sync` would wait for the writes of all other tests."""
    (tmp_path / "sync").symlink_to(str(shutil.which("true")))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")


def test_a_handover_goes_on_after_any_request(tmp_path: Path) -> None:
    def fail_after(cluster: Cluster, writes: int) -> None:
        if len(cluster.writes) == writes:
            raise Unreachable("killed")

    for writes in itertools.count():
        cluster = stopped(tmp_path / str(writes))
        cluster.before_a_write = partial(fail_after, cluster, writes)
        with contextlib.suppress(Unreachable):
            up(cluster)
        was_killed, cluster.before_a_write = len(cluster.writes) == writes, lambda: None
        up(cluster)
        assert cluster.hosts() == MOVED
        assert cluster.volumes["pvc-a"]["spec"] == volume("pvc-a", "worker-2")["spec"]
        assert cluster.said[-1].endswith(f"written on worker-0 are in {cluster.state.root}/kept/worker-0")
        if not was_killed:
            assert writes > 8
            break


@pytest.mark.parametrize("turn", filefaults.ROUNDS)
def test_a_handover_goes_on_after_any_file_operation(tmp_path: Path, turn: filefaults.Round) -> None:
    for number, fault in enumerate(filefaults.in_turn(turn)):
        cluster = stopped(tmp_path / str(number))
        cluster.before_a_write = partial(die_with, fault)
        with fault.in_force(OSError):
            up(cluster)
        whole = {"orphan", "pvc-a", "tied"}
        assert whole <= set(contents(cluster)), fault.site
        assert fault.is_dead or whole == set(contents(cluster)), "half a copy stays"
        cluster.before_a_write = lambda: None
        up(cluster)
        assert cluster.hosts() == MOVED and contents(cluster) == sorted(whole), fault.site
        assert cluster.pods["db-0"]["spec"]["nodeName"] == "worker-2"
        assert sorted(path.name for path in cluster.state.root.iterdir()) == ["hosts", "kept"]


def killed(cluster: Cluster, *, is_committed: bool) -> None:
    """Leave what a command leaves that is killed after it has copied, before or after its commit."""
    [group] = FormerWorkers(AFTER, cluster.state, print).plan(
        objects.from_api(cluster.api, objects.FOR_PLACEMENT), "worker-0"
    )
    journal.write(cluster.state, [replace(move, is_committed=is_committed) for move in group.moves])
    shutil.copytree(cluster.rows("tied").parent, cluster.state.host("worker-2") / "root/mnt/.tied.handover")
    cluster.volumes.clear()
    cluster.up.clear()


def test_a_worker_that_comes_back_during_a_copy_keeps_its_volumes(tmp_path: Path) -> None:
    cluster = stopped(tmp_path)
    killed(cluster, is_committed=False)
    assert FormerWorkers(BEFORE, cluster.state, print).has_work()
    up(cluster, BEFORE)
    assert cluster.hosts() == dict.fromkeys(MOVED, "worker-0")
    assert cluster.volumes["pvc-a"]["spec"] == PROVISIONED["spec"]
    assert not any(tmp_path.rglob("*handover*")) and cluster.said == []
    assert not FormerWorkers(BEFORE, cluster.state, print).has_work()


@pytest.mark.parametrize("is_committed", [False, True])
def test_only_a_copy_that_is_not_committed_is_dropped(tmp_path: Path, is_committed: bool) -> None:
    killed(cluster := stopped(tmp_path), is_committed=is_committed)
    handover.Handover(cluster.state, print).drop_unfinished_copies()
    assert contents(cluster).count("tied") == 1 + is_committed


@pytest.mark.parametrize("old", ["is left", "is half removed", "is removed"])
def test_a_copy_that_is_in_place_counts(tmp_path: Path, old: str) -> None:
    cluster = stopped(tmp_path)
    source, target = cluster.rows("tied"), cluster.state.host("worker-2") / "root/mnt"
    killed(cluster, is_committed=True)
    (target / ".tied.handover").rename(target / "tied")
    if old != "is left":
        source.unlink()
    if old == "is removed":
        source.parent.rmdir()
    handover.Handover(cluster.state, print).finish(cluster.api)
    assert cluster.hosts() == MOVED and not source.parent.exists()


def test_a_new_move_first_finishes_the_one_in_the_journal(tmp_path: Path) -> None:
    killed(cluster := stopped(tmp_path), is_committed=True)
    assert handover.Handover(cluster.state, print).move(cluster.api, [])
    assert cluster.hosts() == MOVED


def test_a_volume_that_is_one_file_moves(tmp_path: Path) -> None:
    cluster = stopped(tmp_path)
    cluster.volumes["tied"]["spec"]["hostPath"]["path"] = "/mnt/tied/rows"
    up(cluster)
    assert (cluster.state.host("worker-2") / "root/mnt/tied/rows").read_text() == "tied"
    assert contents(cluster).count("tied") == 1


def test_a_journal_of_a_later_version_is_refused(tmp_path: Path) -> None:
    cluster = stopped(tmp_path)
    (tmp_path / "handover.json").write_text(json.dumps({"format": 3, "moves": []}))
    with pytest.raises(ValueError, match="by a later version"):
        up(cluster)
    assert cluster.hosts() == dict.fromkeys(MOVED, "worker-0")


def test_a_copy_that_was_removed_by_hand_is_made_again(tmp_path: Path) -> None:
    cluster = stopped(tmp_path)
    killed(cluster, is_committed=True)
    shutil.rmtree(cluster.state.host("worker-2") / "root/mnt/.tied.handover")
    up(cluster)
    assert cluster.hosts() == MOVED


def test_a_file_whose_committed_copy_was_removed_stays_where_it_is(tmp_path: Path) -> None:
    cluster, folder = stopped(tmp_path), "root/mnt/tied/rows"
    move = journal.Move.of(TIED, "worker-0", "worker-2", folder, folder)
    journal.write(cluster.state, [replace(move, is_committed=True)])
    handover.Handover(cluster.state, print).finish(cluster.api)
    assert cluster.hosts() == dict.fromkeys(MOVED, "worker-0")


def test_a_journal_of_format_1_is_finished(tmp_path: Path) -> None:
    cluster = stopped(tmp_path)
    source, target = map(cluster.state.host, ("worker-0", "worker-2"))
    (source / "var-lib").rename(target / "var-lib")
    (target / "root/mnt/.tied.handover/half").mkdir(parents=True)
    del cluster.volumes["pvc-a"]
    moves = [
        {
            "source": "worker-0",
            "target": "worker-2",
            "folder": folder,
            "volume": volumes.moved(each, "worker-2"),
        }
        for folder, each in (("var-lib/local-path/pvc-a", PROVISIONED), ("root/mnt/tied", TIED))
    ]
    (tmp_path / "handover.json").write_text(json.dumps({"format": 1, "moves": moves}))
    up(cluster)
    assert cluster.hosts() == MOVED and not journal.exists(cluster.state) and not any(target.rglob("half"))


def test_an_empty_folder_is_no_obstacle_and_another_is_not_overwritten(tmp_path: Path) -> None:
    for name, path in (("root/mnt/tied", "/mnt/tied"), ("root/mnt/tied/theirs", "/mnt/tied-worker-0")):
        cluster = stopped(tmp_path / Path(name).name)
        (cluster.state.host("worker-2") / name).mkdir(parents=True)
        up(cluster)
        assert cluster.hosts() == MOVED and cluster.volumes["tied"]["spec"]["hostPath"]["path"] == path
        assert (cluster.state.host("worker-2") / name).exists()


def test_two_volumes_never_get_the_same_folder(tmp_path: Path) -> None:
    cluster = stopped(tmp_path)
    cluster.volumes["spare"] = by_hand("spare", "/mnt/tied", "worker-2")
    up(cluster)
    assert cluster.rows("tied").read_text() == "tied" and not cluster.rows("spare").exists()


def test_a_volume_inside_another_moves_with_it(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, by_hand("inner", "/mnt/tied/inner", "worker-0"), TIED)
    up(cluster)
    assert cluster.hosts() == {"inner": "worker-1", "tied": "worker-1"}


def test_a_volume_waits_until_a_worker_fits(tmp_path: Path) -> None:
    cluster = stopped(tmp_path)
    cluster.nodes["worker-2"] = node("worker-2")
    (cluster.state.host("worker-0") / "var-lib/containerd").mkdir()
    up(cluster)
    assert cluster.hosts() == dict.fromkeys(MOVED, "worker-0")
    assert "no worker fits (worker-1: node(s) didn't match Pod's node affinity" in cluster.said[0]
    assert not any(tmp_path.rglob("containerd")) and not (tmp_path / "kept").exists()
    assert cluster.said[-1].endswith(f"The data is in {cluster.rows('pvc-a').parent}")
    cluster.nodes["worker-2"] = node("worker-2", disk="fast")
    up(cluster)
    assert cluster.hosts() == MOVED


@pytest.mark.parametrize("turn", filefaults.ROUNDS)
def test_a_renamed_worker_keeps_its_folder_and_its_labels(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, turn: filefaults.Round
) -> None:
    document = clusters.read(clusters.DEFAULT)
    next(host for host in document["hosts"] if host["name"] == "worker-0")["name"] = "renamed"
    now, taint = topology.parse(document), {"key": "databases", "effect": "NoSchedule"}
    monkeypatch.setattr(objects, "from_members", lambda *_: {objects.NODES + "worker-0": old})
    old = node("worker-0", disk="fast")
    old["spec"]["taints"] = [taint, {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}]
    for number, fault in enumerate(filefaults.in_turn(turn)):
        cluster = stopped(tmp_path / str(number))
        del cluster.nodes["worker-0"]  # as the cloud controller does
        cluster.nodes["renamed"], cluster.before_a_write = node("renamed"), partial(die_with, fault)
        with fault.in_force(OSError):
            up(cluster, now)
        cluster.before_a_write = lambda: None
        up(cluster, now)
        assert cluster.hosts() == dict.fromkeys(MOVED, "renamed"), fault.site
        assert (cluster.state.host("renamed") / "root/mnt/orphan").exists()
        assert (
            cluster.nodes["renamed"]["metadata"]["labels"]
            == node("renamed", disk="fast")["metadata"]["labels"]
        )
        assert cluster.nodes["renamed"]["spec"] == {"taints": [taint]}
        assert not formerworkers.is_unfinished(cluster.state) and not cluster.state.host("worker-0").exists()


@pytest.mark.parametrize(("selector", "worker"), [({}, "worker-1"), ({"disk": "none"}, "worker-0")])
def test_a_claim_without_a_node_affinity_is_tied_before_its_pod_can_be_replaced(
    tmp_path: Path, selector: dict[str, str], worker: str
) -> None:
    database = pod("db-0", "loose", nodeSelector=selector)
    cluster = Cluster(tmp_path, by_hand("loose", "/var/lib/loose"), pods=[database])
    cluster.up -= {"worker-0"}
    FormerWorkers(AFTER, cluster.state, print).tie_volumes(cluster.api)
    assert cluster.hosts() == {"loose": "worker-0"}
    up(cluster)
    assert cluster.hosts() == {"loose": worker}
    assert (cluster.state.host(worker) / "var-lib/loose/rows").exists()
