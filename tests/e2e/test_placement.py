"""The placement of pods, plugin by plugin, as kubectl shows it on three real workers.

Most pods are created at once and checked when the scheduler has decided about all of them. Their image does
not exist, because they need not run.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

import pytest

from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.placing import (
    CSI,
    NAMESPACE,
    WORKERS,
    ZONE,
    Placing,
    cluster_wide,
    first_wave,
    on,
    pod,
    second_wave,
)

pytestmark = [groups.PODS, pytest.mark.minutes(2)]


def _limit_volumes(placing: Placing) -> None:
    """Limit the driver to one volume on worker-1. The CSINode may exist already."""
    driver = {"name": CSI, "nodeID": "x", "topologyKeys": None, "allocatable": {"count": 1}}
    owner = {"apiVersion": "v1", "kind": "Node", "name": "worker-1"}
    owner["uid"] = placing.cluster.get("node", "worker-1")["metadata"]["uid"]
    metadata = {"name": "worker-1", "ownerReferences": [owner]}
    placing.apply(
        [
            {
                "apiVersion": "storage.k8s.io/v1",
                "kind": "CSINode",
                "metadata": metadata,
                "spec": {"drivers": [driver]},
            }
        ]
    )


@pytest.fixture(scope="module")
def placing(cluster: Cluster) -> Iterator[Placing]:
    made = Placing(cluster)
    cluster.kubectl("create", "namespace", NAMESPACE)
    cluster.kubectl("label", "node", "worker-0", f"{ZONE}=a", "--overwrite")
    cluster.kubectl("label", "node", "worker-1", "worker-2", f"{ZONE}=b", "--overwrite")
    cluster.kubectl("taint", "node", "worker-0", "team=red:NoSchedule", "--overwrite")
    try:
        yield made
    finally:
        cluster.kubectl("taint", "node", "worker-0", "team-", code=None)
        cluster.kubectl("label", "node", *WORKERS, f"{ZONE}-", code=None)
        cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=90s", code=None)
        kinds = "persistentvolumes,storageclasses,runtimeclasses,priorityclasses"
        cluster.kubectl("delete", kinds, "-l", f"test={NAMESPACE}", "--timeout=60s", code=None)
        cluster.kubectl("delete", "csinode", "worker-1", "--ignore-not-found", code=None)


@pytest.fixture(scope="module")
def settled(placing: Placing) -> Placing:
    """Create all pods in two groups, and wait until the scheduler has decided about them."""
    placing.apply(cluster_wide())
    _limit_volumes(placing)
    eventually(
        "the service account",
        lambda: placing.cluster.kubectl("get", "sa", "default", "-n", NAMESPACE, code=None).count("default"),
    )
    placing.apply(first_wave())
    first = [each["metadata"]["name"] for each in first_wave()]
    placing.settle(*first)
    assert all(placing.node(name) for name in first), {name: placing.said(name) for name in first}
    placing.apply(second_wave())
    silent = {"gated", "elsewhere"}
    placing.settle(*({each["metadata"]["name"] for each in second_wave()} - silent))
    return placing


@pytest.fixture
def placed(settled: Placing) -> Placing:
    """Each test begins with the first decisions. A test that changes a node also changes later refusals."""
    return copy.copy(settled)


REFUSALS = {
    "too-big": "0/3 nodes are available: 1 node(s) had untolerated taint(s), 2 Insufficient cpu.",
    "too-big-both": "0/3 nodes are available: 3 Insufficient cpu, 3 Insufficient memory.",
    "heavy": "0/3 nodes are available: 3 Insufficient cpu.",
    "port-3": "0/3 nodes are available: 1 node(s) had untolerated taint(s), "
    "2 node(s) didn't have free ports for the requested pod ports.",
    "selected": "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector.",
    "untolerant": "1 node(s) had untolerated taint(s)",
    "apart": "1 node(s) didn't match pod anti-affinity rules",
    "alone": "0/3 nodes are available: 3 node(s) didn't match pod affinity rules.",
    "csi-2": "1 node(s) exceed max volume count",
    "single-2": "ReadWriteOncePod access mode",
    "devices": "could not find ResourceClaim",
}


@pytest.mark.parametrize("name", sorted(REFUSALS))
@pytest.mark.ci
def test_a_refusal_counts_every_node(placed: Placing, name: str) -> None:
    assert REFUSALS[name] in placed.said(name), placed.said(name)
    assert placed.node(name) == ""
    assert placed.condition(name)["reason"] == "Unschedulable"


PLACES = {
    "named": {"worker-0"},  # by its author, not by the scheduler: no taint counts
    "by-field": {"worker-2"},
    "in-zone-b": {"worker-1", "worker-2"},
    "preferring": {"worker-1"},
    "tolerant": {"worker-0"},
    "web": {"worker-1"},
    "local": {"worker-2"},  # where its volume is
    "zoned": {"worker-0"},  # in its volume's zone
    "important": {"worker-2"},
}


@pytest.mark.parametrize("name", sorted(PLACES))
def test_a_pod_is_where_it_must_be(placed: Placing, name: str) -> None:
    assert placed.node(name) in PLACES[name], placed.said(name)


def test_a_port_of_the_host_is_used_once(placed: Placing) -> None:
    assert {placed.node("port-1"), placed.node("port-2")} == {"worker-1", "worker-2"}


def test_zones_are_level(placed: Placing) -> None:
    zones = sorted(placed.node(f"spread-{n}") == "worker-0" for n in range(4))
    assert zones == [False, False, True, True]


def test_too_few_domains_hold_one_pod_each(placed: Placing) -> None:
    nodes = [placed.node(f"domains-{n}") for n in range(3)]
    assert nodes.count("") == 1, nodes
    refused = placed.said(f"domains-{nodes.index('')}")
    assert "0/3 nodes are available: 3 node(s) didn't match pod topology spread constraints." in refused


def test_a_gate_holds_a_pod_until_it_is_lifted(placed: Placing) -> None:
    gate = placed.condition("gated")
    assert (gate["status"], gate["reason"]) == ("False", "SchedulingGated")
    assert "SchedulingGated" in placed.cluster.kubectl("get", "pod", "gated", "-n", NAMESPACE)
    placed.cluster.kubectl(
        "patch", "pod", "gated", "-n", NAMESPACE, "-p", '{"spec":{"schedulingGates":null}}', "--type=merge"
    )

    def bound() -> bool:
        placed.look()
        return placed.node("gated") != ""

    eventually("the pod is placed once the gate is gone", bound)


def test_pods_of_another_scheduler_are_left_alone(placed: Placing) -> None:
    assert placed.condition("elsewhere") == {}
    assert placed.node("elsewhere") == ""


def test_a_priority_class_gives_the_priority(placed: Placing) -> None:
    assert placed.pods["important"]["spec"]["priority"] == 1000
    assert placed.pods["heavy"]["spec"]["overhead"] == {"cpu": "900"}


def test_events_say_what_the_conditions_say(placed: Placing) -> None:
    def events() -> bool:
        text = placed.cluster.kubectl("get", "events", "-n", NAMESPACE)
        assert "0/3 nodes are available: 3 Insufficient cpu, 3 Insufficient memory." in text, text
        assert f"Successfully assigned {NAMESPACE}/tolerant to worker-0" in text, text
        return "FailedScheduling" in text

    eventually("events", events)
    text = placed.cluster.kubectl("describe", "pod", "alone", "-n", NAMESPACE)
    assert "default-scheduler" in text, text
    assert "0/3 nodes are available: 3 node(s) didn't match pod affinity rules." in text, text


def test_why_tells_each_node_and_each_score(placed: Placing) -> None:
    text = placed.why("preferring")
    assert "worker-1 *" in text, text
    assert {"NodeAffinity", "NodeResourcesFit"} <= set(text.split()), text
    assert "TaintToleration" in text.split("REFUSED BY")[1], text
    text = placed.why("too-big")
    for node in WORKERS:
        assert node in text, text
    assert "Insufficient cpu" in text, text


def test_a_cordoned_node_takes_nobody_and_an_uncordoned_one_again(placed: Placing) -> None:
    placed.cluster.kubectl("cordon", "worker-2")
    try:
        placed.apply([pod("waiting", affinity=on("worker-2"))])
        placed.settle("waiting")
        assert "1 node(s) were unschedulable" in placed.said("waiting"), placed.said("waiting")
    finally:
        placed.cluster.kubectl("uncordon", "worker-2")

    def bound() -> bool:
        placed.look()
        return placed.node("waiting") == "worker-2"

    eventually("the pod is placed once the node is open again", bound)


def test_the_image_that_is_there_attracts(placed: Placing) -> None:
    """Only the DNS server's image is large enough to count (over 23 MiB)."""
    images = placed.cluster.get("node", "worker-1")["status"]["images"]
    big = max(images, key=lambda image: int(image["sizeBytes"]))["names"][-1]
    placed.apply([pod("seen", container={"image": big}), pod("unseen")])
    placed.settle("seen", "unseen")
    assert placed.scores("unseen", "ImageLocality").get("worker-1", 0) == 0  # no node has it
    assert placed.scores("seen", "ImageLocality")["worker-1"] > 0


def test_preferences_are_rated(placed: Placing) -> None:
    """Affinity to the pod `db` on worker-1, anti-affinity, spreading, and a taint with PreferNoSchedule."""
    for name, plugin, better, worse in (
        ("sociable", "InterPodAffinity", "worker-1", "worker-2"),
        ("shy", "InterPodAffinity", "worker-2", "worker-1"),
        ("preferring", "NodeAffinity", "worker-1", "worker-2"),
    ):
        rated = placed.scores(name, plugin)
        assert rated[better] > rated[worse], (name, rated)
    assert placed.node("levelled") != ""
    placed.cluster.kubectl("taint", "node", "worker-2", "e2e=soft:PreferNoSchedule")
    try:
        eventually("it counts", lambda: _rated_after_the_taint(placed))
    finally:
        placed.cluster.kubectl("taint", "node", "worker-2", "e2e-")


def _rated_after_the_taint(placed: Placing) -> bool:
    name = f"sensitive-{len(placed.pods)}"
    placed.apply([pod(name)])
    placed.settle(name)
    rated = placed.scores(name, "TaintToleration")
    return rated.get("worker-1", 0) > rated.get("worker-2", 0)


def test_a_closed_zone_counts_or_not_as_told(placed: Placing) -> None:
    """A taint closes zone a to these pods. If the zone counts, it always has the fewest pods."""
    assert all(placed.node(f"honor-{n}") for n in range(2))
    assert [bool(placed.node(f"ignore-{n}")) for n in range(2)].count(True) == 1


def test_a_volume_is_bound_before_its_pod(placed: Placing) -> None:
    """The claim waited for its first consumer (Reserve, PreBind)."""
    found = placed.cluster.get("pvc", "local", "-n", NAMESPACE)
    assert found["status"]["phase"] == "Bound" and found["spec"]["volumeName"] == "placing-local"


def test_the_least_important_pod_without_a_budget_makes_room(placed: Placing) -> None:
    cluster, capacity = placed.cluster, placed.free_cpu("worker-1", "worker-2")
    budget = {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": {"name": "kept", "namespace": NAMESPACE},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "kept"}}},
    }
    low = {"priorityClassName": "placing-low"}
    kept = pod("kept", {"app": "kept"}, {"cpu": f"{capacity['worker-1']}m"}, affinity=on("worker-1"), **low)
    spare = pod(
        "spare", {"app": "spare"}, {"cpu": f"{capacity['worker-2']}m"}, affinity=on("worker-2"), **low
    )
    spare["metadata"]["finalizers"] = ["example.com/hold"]  # keeps it visible while it goes
    placed.apply([budget, kept, spare])
    placed.settle("kept", "spare")
    assert (placed.node("kept"), placed.node("spare")) == ("worker-1", "worker-2")

    size = {"cpu": f"{min(capacity.values()) // 2}m"}
    both = on("worker-1", "worker-2")
    placed.apply([pod("polite", requests=size, affinity=both, priorityClassName="placing-polite")])
    placed.settle("polite")
    assert placed.node("polite") == ""
    assert "preemptionPolicy=Never" in placed.said("polite"), placed.said("polite")
    cluster.kubectl("delete", "pod", "polite", "-n", NAMESPACE)
    since = placed.pods["polite"]["metadata"]["resourceVersion"]
    placed.apply([pod("urgent", requests=size, affinity=both, priorityClassName="placing-high")])

    def nominated() -> bool:
        placed.look()
        assert "deletionTimestamp" in placed.pods["spare"]["metadata"]
        assert "deletionTimestamp" not in placed.pods["kept"]["metadata"]
        # The victim has no container, so it ends at once. The binding then clears the nomination.
        query = f"watch=1&resourceVersion={since}&fieldSelector=metadata.name=urgent&timeoutSeconds=1"
        changes = cluster.kubectl("get", "--raw", f"/api/v1/namespaces/{NAMESPACE}/pods?{query}")
        return '"nominatedNodeName":"worker-2"' in changes

    eventually("worker-2 is nominated", nominated)
    cluster.kubectl(
        "patch", "pod", "spare", "-n", NAMESPACE, "--type=merge", "-p", '{"metadata":{"finalizers":null}}'
    )

    def bound() -> bool:
        placed.look()
        return placed.node("urgent") == "worker-2"

    eventually("the pod is where capacity was freed", bound)
    eventually("the event", lambda: "Preempted" in cluster.kubectl("get", "events", "-n", NAMESPACE))
