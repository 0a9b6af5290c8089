"""Tables for DaemonSets: the nodes that get a pod, and revisions."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.nodeaffinity import pod_matches_node
from apimachinery.objects import Object
from controllers import (
    history,
)
from controllers import taints as tt
from controllers.daemonset import DaemonSetController
from controllers.daemonset import plan as dp
from controllers.runtime import SETTLE_RETRY
from kubeclient.resources import DAEMONSETS, GVR, STATEFULSETS
from tests.controllers import make
from tests.controllers.bench import BROKEN, Bench


def ds(**spec: Any) -> Object:
    return {"metadata": make.meta("ds"), "spec": {"template": {"metadata": {}, "spec": spec}}}


@pytest.mark.parametrize(
    ("spec", "node", "run", "stay"),
    [
        ({}, make.node("n1"), True, True),
        ({"nodeSelector": {"disk": "ssd"}}, make.node("n1"), False, False),
        ({"nodeSelector": {"disk": "ssd"}}, make.node("n1", labels={"disk": "ssd"}), True, True),
        ({}, make.node("n1", taints=[{"key": "k", "effect": "NoSchedule"}]), False, True),
        ({}, make.node("n1", taints=[{"key": "k", "effect": "NoExecute"}]), False, False),
        ({}, make.node("n1", taints=[{"key": tt.UNREACHABLE, "effect": "NoExecute"}]), True, True),
        ({}, make.node("n1", taints=[{"key": tt.UNSCHEDULABLE, "effect": "NoSchedule"}]), True, True),
        ({}, make.node("n1", taints=[{"key": tt.NETWORK_UNAVAILABLE, "effect": "NoSchedule"}]), False, True),
        (
            {"hostNetwork": True},
            make.node("n1", taints=[{"key": tt.NETWORK_UNAVAILABLE, "effect": "NoSchedule"}]),
            True,
            True,
        ),
    ],
)
def test_where_a_daemon_runs(spec: Object, node: Object, run: bool, stay: bool) -> None:
    assert dp.fit(ds(**spec), node) == dp.Fit(run, stay)


def test_a_daemon_pod_is_pinned_and_found_again() -> None:
    affinity: Object = {
        "nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": [{"matchExpressions": []}]
            }
        }
    }
    made = dp.template_for(ds(affinity=affinity), "n7", "abc")
    assert dp.target_node({"spec": made["spec"]}) == "n7"
    assert pod_matches_node(made["spec"], {}, "n7") and not pod_matches_node(made["spec"], {}, "n6")
    assert made["metadata"]["labels"][history.HASH_LABEL] == "abc"


@pytest.mark.parametrize(
    ("operator", "values", "label", "wanted"),
    [
        ("In", ["a", "b"], "a", True),
        ("In", ["b"], "a", False),
        ("NotIn", ["b"], None, True),
        ("Exists", [], "a", True),
        ("DoesNotExist", [], None, True),
        ("Gt", ["3"], "4", True),
        ("Lt", ["3"], "4", False),
        ("Gt", ["3"], "x", False),
    ],
)
def test_node_affinity_operators(operator: str, values: list[str], label: str | None, wanted: bool) -> None:
    term = {"matchExpressions": [{"key": "k", "operator": operator, "values": values}]}
    spec = {
        "affinity": {
            "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
        }
    }
    assert pod_matches_node(spec, {"k": label} if label else {}, "n1") is wanted


def test_its_own_toleration_replaces_one_with_a_limit() -> None:
    own = {"key": tt.UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}
    other = {**own, "key": "k", "tolerationSeconds": 1}
    found = dp.daemon_tolerations({"tolerations": [{**own, "tolerationSeconds": 1}, other]})
    assert found[:2] == [own, other] and found.count(own) == 1


def daemons(text: str) -> dict[str, list[Object]]:
    """Nodes are separated by `|`. A pod is `old` or `new`, with `-unready`, `-deleted` or `-failed`."""
    return dp.by_node(
        make.pod(
            f"n{node}:{word}",
            node=f"n{node}",
            ready="unready" not in word,
            phase="Failed" if "failed" in word else "Running",
            labels={history.HASH_LABEL: word[:3], dp.GENERATION_LABEL: "9" if "old" in word else "10"},
            **({"deletionTimestamp": make.START} if "deleted" in word else {}),
        )
        for node, words in enumerate(text.split("|"))
        for word in words.split()
    )


def rolling(surge: int) -> Object:
    out = ds()
    out["spec"]["updateStrategy"] = {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": 1 - surge}}
    return out


@pytest.mark.parametrize(("desired", "wanted"), [(3, dp.Limits(2, 0)), (0, dp.Limits(0, 0))])
def test_a_percentage_of_no_nodes_allows_no_deletion(desired: int, wanted: dp.Limits) -> None:
    owner = rolling(1)
    owner["spec"]["updateStrategy"]["rollingUpdate"]["maxSurge"] = "50%"
    assert dp.limits(owner, desired) == wanted


# Node n2 has a taint: it keeps its pod, but gets no new one.
NODES = [make.node("n0"), make.node("n1"), make.node("n2", taints=[{"key": "k", "effect": "NoSchedule"}])]


@pytest.mark.parametrize(
    ("compute", "surge", "text", "create", "delete"),
    [
        (dp.compute_placement, 0, "new-deleted|new", "", ""),
        (dp.compute_placement, 1, "new-deleted|new", "n0", ""),
        (dp.compute_placement, 0, "new-failed-deleted|new-failed", "n0", "n1:new-failed"),
        (dp.compute_placement, 0, "old new|new", "", "n0:new"),
        (dp.compute_placement, 1, "old new-unready|old new", "", "n1:old"),
        (dp.compute_placement, 1, "old-unready new-unready|new", "", "n0:old-unready"),
        (dp.compute_rolling, 0, "old|old", "", "n0:old"),
        (dp.compute_rolling, 0, "old|old-unready", "", "n1:old-unready"),
        (dp.compute_rolling, 0, "old-deleted|old", "", ""),
        (dp.compute_rolling, 0, "new|new|old", "", "n2:old"),
        (dp.compute_rolling, 1, "old|old", "n0", ""),
        (dp.compute_rolling, 1, "old new-unready|old", "", ""),
        (dp.compute_rolling, 1, "old new-unready|old-unready", "n1", ""),
        (dp.compute_rolling, 1, "new|new|old", "", "n2:old"),
        (dp.compute_rolling, 1, "new|new-unready|old", "", ""),
    ],
)
def test_plans(compute: Any, surge: int, text: str, create: str, delete: str) -> None:
    plan = compute(rolling(surge), NODES, daemons(text), "new", 2e9)
    assert (" ".join(plan.create), " ".join(p["metadata"]["name"] for p in plan.delete)) == (create, delete)


@pytest.mark.parametrize(
    ("text", "scheduled", "updated", "ready"),
    [
        ("old new-unready", 1, 0, 1),
        ("old-unready new", 1, 0, 0),
        ("new-deleted", 1, 1, 1),
        ("new-failed-deleted", 0, 0, 0),
    ],
)
def test_the_oldest_pod_of_a_node_counts(text: str, scheduled: int, updated: int, ready: int) -> None:
    status = dp.compute_status(rolling(1), NODES, daemons(text), "new", 2e9)
    fields = ("currentNumberScheduled", "updatedNumberScheduled", "numberReady")
    assert tuple(status.get(field, 0) for field in fields) == (scheduled, updated, ready)


@pytest.mark.parametrize(("gvr", "deleted"), [(DAEMONSETS, [2, 3]), (STATEFULSETS, [2])])
def test_used_revisions_count_only_towards_the_limit_of_a_daemonset(gvr: GVR, deleted: list[int]) -> None:
    revisions = [history.build_revision(ds(image=number), gvr, number) for number in (1, 2, 3, 4)]
    owner = ds(image=4)
    owner["spec"]["revisionHistoryLimit"] = 1
    found = history.compute_history(owner, gvr, revisions, {revisions[0]["metadata"]["name"]})
    assert [each["revision"] for each in found.surplus] == deleted


def test_revisions_are_reused_on_rollback() -> None:
    owner = ds(containers=[{"image": "a"}])
    first = {**history.build_revision(owner, DAEMONSETS, 1)}
    other = history.build_revision(ds(containers=[{"image": "b"}]), DAEMONSETS, 2)
    found = history.compute_history(owner, DAEMONSETS, [first, other], in_use=[])
    assert (found.current, found.raise_to, found.number) == (first, 3, 3)
    assert history.compute_history(owner, DAEMONSETS, [], in_use=[]).number == 1


def test_a_revision_stores_the_bytes_that_go_clients_compare() -> None:
    data = history.patch_of(ds(containers=[{"name": "c", "image": "a"}]))
    template = data["spec"]["template"]
    assert list(template) == sorted(template) and next(iter(template)) == "$patch"
    assert list(template["spec"]["containers"][0]) == ["image", "name"]


def updating(surge: int, unavailable: int = 0, **spec: Any) -> Object:
    update = {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}
    return make.changed(ds(**spec), spec={"updateStrategy": update})


def placed_as(text: str) -> dict[str, list[Object]]:
    """`old1` is a ready old pod on n1. After it, ? means not ready, ! terminating, and ~ not bound."""
    placed: dict[str, list[Object]] = {}
    for word in text.split():
        pod = make.pod(
            word,
            node="" if "~" in word else f"n{word[3]}",
            ready="?" not in word,
            labels={history.HASH_LABEL: word[:3]},
        )
        placed.setdefault(f"n{word[3]}", []).append(make.deleted(pod) if "!" in word else pod)
    return placed


PAIR = [make.node("n1"), make.node("n2")]


@pytest.mark.parametrize(
    ("made", "pods", "create", "delete"),
    [
        (updating(0, nodeName="n1"), "new2 old2!", ("n1",), "new2"),
        (updating(0), "new1 new2 new7 new8~ new9~!", (), "new8~"),
        (updating(1), "old1 old1b new2 new2b", (), "old1b new2b"),
    ],
)
def test_pods_that_have_no_place(made: Object, pods: str, create: tuple[str], delete: str) -> None:
    plan = dp.compute_placement(made, PAIR, placed_as(pods), "new", make.T0)
    assert (plan.create, make.names(plan.delete)) == (create, delete)


@pytest.mark.parametrize(
    ("made", "pods", "create", "delete"),
    [
        (updating(0, 2), "old1? old2", (), "old1? old2"),
        (updating(0, 0), "old1 old2", (), "old1"),
        (updating(1), "old1? old2", ("n1", "n2"), ""),
        (updating(1), "new1 old2 new2? old3", (), "old3"),
        (updating(1), "new1 new2? old3", (), ""),
        (updating(1), "new1 new2 new3? new4 old5? old6", (), "old5? old6"),
    ],
)
def test_a_rolling_step_names_each_pod_once(made: Object, pods: str, create: tuple[str], delete: str) -> None:
    plan = dp.compute_rolling(made, PAIR, placed_as(pods), "new", make.T0)
    assert (plan.create, make.names(plan.delete)) == (create, delete)


@pytest.mark.parametrize("change", [{"key": "metadata.uid"}, {"operator": "NotIn"}, {"values": ["n1", "n2"]}])
def test_only_one_required_name_pins_a_pod(change: Object) -> None:
    pod = dp.template_for(ds(), "n1", "new")
    (required,) = pod["spec"]["affinity"]["nodeAffinity"].values()
    required["nodeSelectorTerms"][0]["matchFields"][0] |= change
    assert dp.by_node([pod]) == {}


def test_a_node_without_a_pod_is_unavailable() -> None:
    status = dp.compute_status(ds(), PAIR, {}, "new", make.T0)
    assert status["numberUnavailable"] == 2 and "numberAvailable" not in status


# -- single syncs --------------------------------------------------------------------------------------------

WEB = {"app": "web"}
WEB_SET = {
    "metadata": make.meta("web"),
    "spec": {"selector": {"matchLabels": WEB}, "template": make.TEMPLATE},
}
ON_DELETE = make.changed(WEB_SET, spec={"updateStrategy": {"type": "OnDelete"}})


def outdated_pod(name: str = "p", **fields: Any) -> Object:
    return make.pod(name, owner=WEB_SET, kind="DaemonSet", labels=WEB, **fields)


def bench_of(daemonset: Object, *pods: Object, nodes: int = 1) -> Bench:
    cached = [make.node(f"n{number + 1}") for number in range(nodes)]
    bench = Bench(DaemonSetController, daemonsets=[daemonset], pods=list(pods), nodes=cached)
    bench.client.create.side_effect = lambda _, body, *rest: make.changed(body, metadata={"uid": "new"})
    return bench


@pytest.mark.parametrize(
    ("daemonset", "pods", "nodes", "reasons"),
    [
        (WEB_SET, [], 1, ["SuccessfulCreate"]),
        (make.deleted(WEB_SET), [], 1, []),
        (make.changed(WEB_SET, spec={"selector": {"matchLabels": None}}), [], 1, ["SelectingAll"]),
        (WEB_SET, [outdated_pod()], 1, ["SuccessfulDelete"]),
        (ON_DELETE, [outdated_pod()], 1, []),
        (
            WEB_SET,
            [outdated_pod()],
            2,
            ["SuccessfulCreate"],
        ),  # every node gets a pod before the update goes on
        (WEB_SET, [outdated_pod()], 0, ["SuccessfulDelete"]),
        (WEB_SET, [outdated_pod(phase="Succeeded")], 1, ["SucceededDaemonPod", "SuccessfulDelete"]),
    ],
)
def test_the_events_of_one_sync(
    daemonset: Object, pods: list[Object], nodes: int, reasons: list[str]
) -> None:
    bench = bench_of(daemonset, *pods, nodes=nodes)
    bench.sync()
    assert bench.events.reasons == reasons


def test_an_unchanged_status_is_not_written_again() -> None:
    bench = bench_of(ON_DELETE, outdated_pod())
    bench.sync()
    bench.cache("daemonsets", bench.updated())
    bench.sync()
    assert bench.client.update.call_count == 1


def test_the_status_is_written_after_a_failure_too() -> None:
    bench = bench_of(WEB_SET, outdated_pod())
    bench.client.delete.side_effect = BROKEN
    with pytest.raises(errors.StatusError):
        bench.sync()
    assert o.status(bench.updated())["currentNumberScheduled"] == 1


@pytest.mark.parametrize("settled", [[False, True], [True, False]])
def test_both_pods_and_revisions_must_show_the_last_writes(settled: list[bool]) -> None:
    bench = bench_of(WEB_SET)
    bench.written.settled.side_effect = settled
    assert (bench.sync("default/gone"), bench.sync(), bench.verbs()) == (None, SETTLE_RETRY, "")


def test_the_backoff_for_failed_pods_doubles() -> None:
    slow = make.changed(ON_DELETE, spec={"minReadySeconds": 60})
    bench = bench_of(slow, outdated_pod(phase="Failed", ready=False), outdated_pod("q", node="n2"), nodes=2)
    for deletions, seconds in enumerate((1, 2, 4), 1):
        bench.sync()
        wait = bench.sync()
        assert wait == pytest.approx(seconds, rel=0.25)
        assert bench.client.delete.call_count == deletions
        bench.clock.advance(seconds * 1.25)


@pytest.mark.parametrize(
    ("resource", "old", "patch", "woken"),
    [
        ("nodes", make.node("n1"), {"status": {"conditions": []}}, ""),
        ("nodes", make.node("n1"), {"metadata": {"labels": WEB}}, "web"),
        ("nodes", make.node("n1"), {"spec": {"taints": [{"key": "k"}]}}, "web"),
        ("pods", make.pod("orphan"), {"metadata": {"labels": WEB}}, "web"),
        ("pods", make.pod("orphan"), {"metadata": {"labels": {"app": "db"}}}, ""),
        ("pods", make.deleted(make.pod("orphan")), {"metadata": {"labels": WEB}}, ""),
    ],
)
def test_what_wakes_a_daemonset(resource: str, old: Object, patch: Object, woken: str) -> None:
    assert bench_of(WEB_SET).woken(resource, old, make.changed(old, **patch)) == woken


@pytest.mark.parametrize(("image", "number", "raise_to"), [(5, 5, None), (1, 6, 6), (9, 6, None)])
def test_a_new_or_restored_template_follows_the_highest_revision(
    image: int, number: int, raise_to: int | None
) -> None:
    revisions = [history.build_revision(ds(image=each), DAEMONSETS, each) for each in (4, 5, 1)]
    found = history.compute_history(ds(image=image), DAEMONSETS, revisions, in_use=[])
    assert (found.number, found.raise_to) == (number, raise_to)
