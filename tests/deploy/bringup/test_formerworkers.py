"""The folder of a worker that has left the topology, or has another name there, loses no data."""

from __future__ import annotations

import collections
import json
import re
import shutil
from pathlib import Path

import pytest

from apimachinery.objects import Object
from deploy import addons, topology
from deploy.bringup import clusters, drainrules, formerworkers, journal, renaming
from deploy.bringup.drainrules import DrainOptions
from deploy.bringup.formerworkers import FormerWorkers
from deploy.bringup.handover import Handover
from deploy.bringup.journal import Move
from deploy.hosts import files
from deploy.hosts.edits import SET_ASIDE
from deploy.images import stored
from deploy.images.cleanup import Workers
from deploy.images.load import Loader
from deploy.inventory import objects
from deploy.plan import configs, sizes
from deploy.plan.state import State
from deploy.topology import Host, Topology
from tests.deploy import archives
from tests.deploy.backup.objects import by_hand, volume
from tests.deploy.bringup.livecluster import NODES, VOLUMES, LiveCluster
from tests.deploy.bringup.stubhosts import TemporaryState
from tests.deploy.workers import AFTER, BEFORE

pytestmark = pytest.mark.medium
DEFAULT = clusters.read(clusters.DEFAULT)


def renamed(**names: str) -> Topology:
    hosts = [
        host | {"name": names.get(host["name"].replace("-", "_"), host["name"])} for host in DEFAULT["hosts"]
    ]
    return topology.parse(DEFAULT | {"hosts": hosts})


def write(base: Path, *names: str) -> None:
    for name in names:
        (base / name).parent.mkdir(parents=True, exist_ok=True)
        (base / name).write_text(name)


def below(base: Path) -> list[str]:
    return sorted(str(path.relative_to(base)) for path in base.rglob("*") if path.is_file())


@pytest.fixture
def running(cluster: LiveCluster, state: TemporaryState) -> LiveCluster:
    """A cluster whose API the commands find by its state folder."""
    shutil.rmtree(state.root)
    state.with_keys()
    for host in BEFORE.nodes:
        (state.host(host.name) / "etc-work").mkdir(parents=True)
    state.run.mkdir()
    state.router_netns.touch()
    return cluster


def mounting(cluster: LiveCluster, app: str, path: str, kind: str = "StatefulSet") -> None:
    container = {"volumeMounts": [{"name": "h", "mountPath": "/h"}]}
    cluster.add(
        kind, app, "worker-0", volumes=[{"name": "h", "hostPath": {"path": path}}], container=container
    )


@pytest.mark.parametrize(
    ("successor", "has_started", "workers", "moved"),
    [
        ("worker-1", False, 2, ["plain"]),
        ("worker-1", False, 1, ["loose", "plain"]),  # no other worker could get the claim's pod
        ("worker-1", True, 2, []),
        ("worker-9", False, 2, []),
        ("", False, 2, []),
    ],
)
def test_a_new_worker_gets_the_host_paths_of_its_predecessor_before_it_starts(
    running: LiveCluster, successor: str, has_started: bool, workers: int, moved: list[str]
) -> None:
    state, target = running.state, running.state.host("worker-1")
    running.add_volume(by_hand("loose", "/var/lib/loose"))
    running.add_volume(by_hand("tied", "/var/lib/outer/tied", "worker-0"))
    for app, path in (("plain", "plain"), ("taken", "taken"), ("outer", "outer"), ("inner", "outer/tied/in")):
        mounting(running, app, f"/var/lib/{path}")
        write(state.host("worker-0"), f"var-lib/{path}/rows")
    mounting(running, "agent", "/var/lib/agent", "DaemonSet")
    write(state.host("worker-0"), "var-lib/agent/rows")
    write(target, "var-lib/taken/theirs")
    if not has_started:
        (target / "etc-work").rmdir()
    if successor:
        formerworkers.name_successor(state, "worker-0", successor)
    document = sizes.without_worker(DEFAULT, "worker-0")
    now = topology.parse(document if workers == 2 else sizes.without_worker(document, "worker-2"))
    FormerWorkers(now, state, running.said.append).before_the_start(None)
    assert below(target / "var-lib") == [*(f"{name}/rows" for name in moved), "taken/theirs"]
    assert len(running.said) == len(moved) and not state.host("worker-9").exists()


def test_a_host_path_does_not_move_through_a_link_of_the_new_worker(running: LiveCluster) -> None:
    state, target = running.state, running.state.host("worker-1")
    mounting(running, "db", "/var/lib/outer/db")
    write(state.host("worker-0"), "var-lib/outer/db/rows")
    (target / "etc-work").rename(target / "var-lib")
    (elsewhere := state.root.with_name("elsewhere")).mkdir()
    (target / "var-lib/outer").symlink_to(elsewhere)
    formerworkers.name_successor(state, "worker-0", "worker-1")
    FormerWorkers(AFTER, state, running.said.append).before_the_start(None)
    assert (below(elsewhere), running.said) == ([], [])
    assert below(state.host("worker-0") / "var-lib") == ["outer/db/rows"]


def test_volumes_prefer_the_successor_and_other_data_is_kept(running: LiveCluster) -> None:
    state = running.state
    running.add_volume(volume("pvc-a", "worker-0"))
    mounting(running, "db", "/var/lib/db")
    mounting(running, "agent", "/var/lib/agent", "DaemonSet")
    write(state.host("worker-0"), "var-lib/db/rows", "var-lib/agent/rows")
    formerworkers.name_successor(state, "worker-0", "worker-2")
    FormerWorkers(AFTER, state, running.said.append).after_the_start(running.api)
    assert running.volumes() == {"pvc-a": "worker-2"} and running.pods() == {}
    assert below(state.root / "kept") == [f"worker-0/var-lib/{name}/rows" for name in ("agent", "db")]
    assert running.said[1:] == [
        "warning: the hostPath of default/db: its data from worker-0 was not moved to another worker. "
        f"The data is in {state.root}/kept/worker-0/var-lib/db"
    ]


def test_a_worker_without_data_leaves_nothing(running: LiveCluster) -> None:
    FormerWorkers(AFTER, running.state, running.said.append).after_the_start(running.api)
    assert running.said == [] and not any(running.state.root.rglob("worker-0/etc-work"))
    assert list(running.server.named(NODES)) == ["worker-1", "worker-2"]


# -- a new name --------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("old", "pairs"),
    [
        ({"a": "2", "b": "1"}, {"a": "y", "b": "x"}),
        ({"a": "9", "b": "1", "c": "8"}, {"a": "y", "b": "x"}),
        ({"a": ""}, {"a": "x"}),
    ],
)
def test_a_new_worker_succeeds_the_one_with_its_address_or_else_the_next(
    old: dict[str, str], pairs: dict[str, str]
) -> None:
    assert renaming.pairs(old, [Host("x", "worker", "1"), Host("y", "worker", "2")]) == pairs


def rename(cluster: LiveCluster, now: Topology, before: Topology = BEFORE) -> None:
    FormerWorkers(now, cluster.state, cluster.said.append).before_the_start(before)


def test_a_renamed_worker_loses_only_what_has_its_old_name(running: LiveCluster) -> None:
    state, base = running.state, running.state.host("worker-0")
    files.prepare(base, dict.fromkeys(("/etc/a", "/etc/b"), (b"ours", 0o644)), ())
    (base / "etc/a").write_text("an edit")
    (base / "etc/b").write_text("an edit for worker-0")
    write(base, "var-lib/kubelet/pki/kubelet.crt", configs.CNI_CONF[1:])
    (base / configs.CNI_CONF[1:]).write_text(configs.CNI_LEASES)
    key = (state.root / "pki/worker-0/kubelet-key.pem").read_bytes()
    rename(running, renamed(worker_0="new"))
    assert below(state.host("new")) == [
        "etc/a",
        f"{SET_ASIDE[1:]}/etc/b",
        "etc/hardway/written.json",
        "renamed.json",
    ]
    assert (state.root / "pki/new/kubelet-key.pem").read_bytes() == key and not base.exists()
    assert running.said == [
        f"warning: new: your edits to /etc/b contain the old host name, so they were moved to {SET_ASIDE}",
        "new: took over the files of worker-0",
    ]


def test_a_renamed_worker_keeps_the_images_that_were_loaded_for_it(
    running: LiveCluster, tmp_path: Path
) -> None:
    loader = Loader(running.state.images, Workers((), set, embedded=True), only=["worker-0", "worker-1"])
    assert loader.run([str(archives.oci(tmp_path / "web.tar"))], None) == 0
    rename(running, renamed(worker_0="new"))
    assert [each.nodes for each in stored.archives(running.state.images)] == [{"new", "worker-1"}]


def test_the_keys_of_the_new_name_are_not_replaced(running: LiveCluster) -> None:
    write(running.state.root / "pki", "new/kubelet-key.pem")
    rename(running, renamed(worker_0="new"))
    assert below(running.state.root / "pki/new") == ["kubelet-key.pem"] and running.said == [
        "new: took over the files of worker-0"
    ]


@pytest.mark.parametrize("reason", ["its volume is moving", "it has left earlier"])
def test_a_folder_that_may_not_be_the_new_workers_keeps_its_name(running: LiveCluster, reason: str) -> None:
    if reason == "its volume is moving":
        journal.write(running.state, [Move.of(volume("pvc-a", "worker-0"), "worker-0", "worker-1")])
    rename(running, renamed(worker_0="new"), AFTER if reason == "it has left earlier" else BEFORE)
    assert running.state.host("worker-0").exists() and not running.state.host("new").exists()


def finish(cluster: LiveCluster, now: Topology) -> None:
    renaming.rename_objects(now, Handover(cluster.state, print), cluster.api)
    assert not renaming.is_unfinished(cluster.state)


def taint(key: str, value: str = "") -> Object:
    return {"key": key, "effect": "NoSchedule"} | ({"value": value} if value else {})


def test_a_worker_that_is_renamed_twice_gets_its_volumes_and_the_users_settings(running: LiveCluster) -> None:
    server, now = running.server, renamed(worker_0="last")
    for name, host in (("pvc-a", "worker-0"), ("pvc-b", "worker-1"), ("pvc-going", "worker-0")):
        running.add_volume(volume(name, host))
    server.call("DELETE", f"{VOLUMES}/pvc-going")
    running.add("Pod", "plain", "worker-0")
    rename(running, renamed(worker_0="new"))
    rename(running, now)
    automatic = "node.kubernetes.io/of-the-old"
    annotations = {"mine": "old", "both": "old", automatic: ""}
    taints = [taint("mine"), taint("both", "old"), taint(automatic)]
    late = {"metadata": {"annotations": annotations, "labels": {"disk": "fast"}}, "spec": {"taints": taints}}
    server.call("PATCH", f"{NODES}/worker-0", late)
    running.add_node("last")
    own = {"metadata": {"annotations": {"both": "new"}}, "spec": {"taints": [taint("both", "new")]}}
    server.call("PATCH", f"{NODES}/last", own)
    finish(running, now)
    assert server.find(f"{VOLUMES}/pvc-going")["metadata"]["deletionTimestamp"]
    server.call("PATCH", f"{VOLUMES}/pvc-going", {"metadata": {"finalizers": None}})
    assert running.volumes() == {"pvc-a": "last", "pvc-b": "worker-1"} and running.pods() == {}
    nodes = server.named(NODES)
    assert list(nodes) == ["last", "worker-1", "worker-2"]
    assert nodes["last"]["metadata"]["labels"] == {"kubernetes.io/hostname": "last", "disk": "fast"}
    assert nodes["last"]["metadata"]["annotations"] == {"mine": "old", "both": "new"}
    assert nodes["last"]["spec"]["taints"] == [taint("mine"), taint("both", "new")]


def test_a_rename_that_is_taken_back_changes_no_object(running: LiveCluster) -> None:
    running.add_volume(volume("pvc-a", "worker-0"))
    rename(running, renamed(worker_0="new"))
    rename(running, BEFORE, renamed(worker_0="new"))
    finish(running, BEFORE)
    assert running.volumes() == {"pvc-a": "worker-0"} and "worker-0" in running.server.named(NODES)
    assert not any(VOLUMES in each for each in running.server.writes)


def test_another_worker_that_has_taken_the_old_name_keeps_its_node(running: LiveCluster) -> None:
    running.add_node("new")
    renaming.remember(
        running.state.host("new"),
        "worker-0",
        {objects.NODES + "worker-0": {"metadata": {"labels": {"a": "b"}}}},
    )
    running.server.call("PATCH", f"{NODES}/worker-0", {"metadata": {"labels": {"of": "the-namesake"}}})
    finish(running, BEFORE)
    nodes = running.server.named(NODES)
    assert set(nodes["new"]["metadata"]["labels"]) == {"kubernetes.io/hostname", "a"} and "worker-0" in nodes


def test_a_record_of_a_later_version_is_refused(state: State) -> None:
    write(state.host("new"), renaming.RECORD)
    (state.host("new") / renaming.RECORD).write_text(json.dumps({"format": 2, "nodes": {}}))
    with pytest.raises(ValueError, match="by a later version"):
        renaming.remember(state.host("new"), "old", {})


@pytest.mark.parametrize(
    ("now", "is_cordoned", "applied", "refused"),
    [
        (AFTER, False, BEFORE, ["agent-0", "plain-0", "db-0"]),
        (AFTER, False, None, ["agent-0", "plain-0", "db-0"]),
        (AFTER, True, BEFORE, ["plain-0", "db-0"]),
        (renamed(worker_0="new"), False, BEFORE, ["plain-0"]),
        (AFTER, False, AFTER, []),  # the user has agreed earlier, or has restored a backup on fewer workers
    ],
)
def test_which_pods_keep_a_worker_in_the_topology(
    running: LiveCluster, now: Topology, is_cordoned: bool, applied: Topology | None, refused: list[str]
) -> None:
    for kind, app in (("DaemonSet", "agent"), ("Pod", "plain"), ("StatefulSet", "db"), ("ReplicaSet", "web")):
        running.add(kind, app, "worker-0")
    running.add("Pod", "elsewhere", "worker-1")
    running.add_budget("db", 1)
    running.add_budget("web", 0)
    running.server.call("PATCH", f"{NODES}/worker-0", {"spec": {"unschedulable": is_cordoned}})
    said = "".join(FormerWorkers(now, running.state, print).refusals(applied, DrainOptions()))
    assert re.findall(r"pod default/(\S+)", said) == refused


def test_the_built_in_ingress_proxy_needs_no_option() -> None:
    values = collections.defaultdict(lambda: "x")
    [template] = [each["template"] for each in addons.load("50-ingress", values) if "template" in each]
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "ingress", "uid": "1", "controller": True}
    for namespace, count in (("kube-system", 0), ("default", 1)):
        metadata = template["metadata"] | {"name": "a", "namespace": namespace, "ownerReferences": [owner]}
        assert len(list(drainrules.refusals([template | {"metadata": metadata}], DrainOptions()))) == count
