"""Watch events change the queue and the columns."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.framework import ClusterEvent
from scheduler.podinfo import compile_pod
from scheduler.queue import Place, SchedulingQueue
from tests.scheduler.objects import node, pod


def cluster() -> Cluster:
    made = Cluster(Columns(), SchedulingQueue(lambda: 0.0), {"default-scheduler"})
    made.add_node(node("n1"))
    return made


def test_a_pending_pod_is_queued_and_another_schedulers_is_not() -> None:
    made = cluster()
    made.add_pod(pod("mine"))
    made.add_pod(pod("theirs", schedulerName="other"))
    assert made.queue.get("default/mine") is not None
    assert made.queue.get("default/theirs") is None


def test_binding_seen_in_the_watch_ends_assumption_and_queue() -> None:
    made = cluster()
    waiting = pod("p", cpu="1")
    made.add_pod(waiting)
    queued = made.queue.pop()
    assert queued is not None
    made.assume_pod(queued.info, "n1")
    made.update_pod(waiting, copy.deepcopy(waiting))  # a status change while the binding is on its way
    assert queued.place is Place.IN_FLIGHT
    bound = copy.deepcopy(waiting)
    bound["spec"]["nodeName"] = "n1"
    made.update_pod(waiting, bound)
    made.forget_pod(queued.info)  # the response to the binding got lost; the watch knows better
    assert "default/p" in made.columns.pods
    assert made.queue.get("default/p") is None


def test_a_failed_binding_is_taken_off_the_node() -> None:
    made = cluster()
    info = compile_pod(pod("p", cpu="1"))
    made.assume_pod(info, "n1")
    assert made.columns.requested.any()
    made.forget_pod(info)
    assert not made.columns.requested.any()


def test_a_finished_or_deleted_pod_wakes_pods_that_wait_for_capacity() -> None:
    made = cluster()
    big = pod("big", cpu="4", node_name="n1")
    made.add_pod(big)
    made.add_pod(pod("waits", cpu="1"))
    queued = made.queue.pop()
    assert queued is not None
    made.queue.park(queued, ClusterEvent.POD_REMOVED)
    done = copy.deepcopy(big)
    done["status"]["phase"] = "Succeeded"
    made.update_pod(big, done)
    assert queued.place is not Place.UNSCHEDULABLE


def test_a_heartbeat_wakes_nobody() -> None:
    made = cluster()
    made.add_pod(pod("waits", cpu="1"))
    queued = made.queue.pop()
    assert queued is not None
    made.queue.park(queued, ~ClusterEvent(0))
    old = node("n1")
    new = copy.deepcopy(old)
    new["status"]["conditions"] = [{"type": "Ready", "status": "True", "lastHeartbeatTime": "later"}]
    made.update_node(old, new)
    assert queued.place is Place.UNSCHEDULABLE


def test_a_pod_made_again_under_its_name_is_queued_anew() -> None:
    made = cluster()
    first = pod("p")
    made.add_pod(first)
    queued = made.queue.pop()
    assert queued is not None
    made.assume_pod(queued.info, "n1")
    second = copy.deepcopy(first)
    second["metadata"]["uid"] = "another"
    made.update_pod(first, second)
    again = made.queue.pop()
    assert again is not None
    assert again.info.uid == "another"
    assert not made.columns.pods


def test_a_resource_nobody_named_before_gets_its_column() -> None:
    made = cluster()
    extended: dict[str, Any] = {"example.com/gpu": "2"}
    made.add_node(node("n2", **extended))
    made.columns.add_pod(compile_pod(pod("p", cpu="1")), "n2")
    row = made.columns.resource_row("example.com/gpu")
    assert made.columns.allocatable[row, made.columns.row_of["n2"]] == 2
    assert made.columns.allocatable[row, made.columns.row_of["n1"]] == 0


def test_a_binding_that_comes_true_changes_no_column_and_wakes_who_waited_for_it() -> None:
    """A decision already counts its pod, so the confirmed binding changes no column. It only wakes pods that
    waited for this pod.
    """
    made = cluster()
    waiting = pod("p", cpu="1")
    made.add_pod(waiting)
    queued = made.queue.pop()
    assert queued is not None
    made.add_pod(pod("follower"))
    follower = made.queue.pop()
    assert follower is not None
    made.queue.park(follower, ClusterEvent.POD_PLACED)
    made.assume_pod(queued.info, "n1")
    before, requested = made.columns.journal.position, made.columns.requested.copy()
    bound = copy.deepcopy(waiting)
    bound["spec"]["nodeName"] = "n1"
    made.update_pod(waiting, bound)
    assert made.columns.journal.position == before
    assert (made.columns.requested == requested).all()
    assert follower.place is not Place.UNSCHEDULABLE
    made.update_pod(bound, bound)
    assert made.columns.journal.position == before
    made.delete_pod(bound)
    assert not made.columns.requested.any()


def test_a_pod_that_others_bound_elsewhere_is_counted_there() -> None:
    made = cluster()
    made.add_node(node("n2"))
    waiting = pod("p", cpu="1")
    made.assume_pod(compile_pod(waiting), "n1")
    bound = copy.deepcopy(waiting)
    bound["spec"]["nodeName"] = "n2"
    made.update_pod(waiting, bound)
    placed = made.columns.pods["default/p"]
    assert made.columns.names[placed.row] == "n2"


def resized(wanted: str, allocated: str, applied: str, reason: str = "") -> dict[str, Any]:
    reported = {
        "name": "c",
        "allocatedResources": {"cpu": allocated},
        "resources": {"requests": {"cpu": applied}},
    }
    conditions = [{"type": "PodResizePending", "reason": reason}] if reason else []
    status = {"containerStatuses": [reported], "conditions": conditions}
    return {**pod("p", cpu=wanted, node_name="n1"), "status": status}


@pytest.mark.parametrize(
    ("sizes", "held"),
    [
        (("1", "1", "1"), 1000),
        (("2", "1", "1", "Deferred"), 2000),
        (("1000", "1", "1", "Infeasible"), 1000),
        (("500m", "500m", "1"), 1000),
        (("500m", "2", "1"), 2000),
    ],
)
def test_a_pod_that_is_resized_holds_the_largest_requests(sizes: tuple[str, ...], held: int) -> None:
    assert compile_pod(resized(*sizes)).requests == {"cpu": held}


def test_room_that_a_resize_frees_wakes_waiting_pods() -> None:
    made, before = cluster(), resized("1", "4", "4")
    made.add_pod(before)
    made.add_pod(pod("waits", cpu="1"))
    queued = made.queue.pop()
    assert queued is not None
    made.queue.park(queued, ClusterEvent.POD_REMOVED)
    made.update_pod(before, resized("1", "1", "1"))
    assert queued.place is not Place.UNSCHEDULABLE


def test_a_pod_whose_binding_a_restore_has_undone_gives_back_its_room() -> None:
    made = cluster()
    bound = pod("p", cpu="1", node_name="n1")
    made.add_pod(bound)
    made.update_pod(bound, {**bound, "spec": {**bound["spec"], "nodeName": ""}})
    assert not made.columns.requested.any()
    assert made.queue.get("default/p") is not None


@pytest.mark.parametrize("bound_before_list", [True, False])
def test_only_a_list_that_began_after_the_binding_ends_an_assumption(bound_before_list: bool) -> None:
    made = cluster()
    waiting = pod("p", cpu="1")
    made.add_pod(waiting)
    queued = made.queue.pop()
    assert queued is not None
    made.assume_pod(queued.info, "n1")
    made.before_pod_list()
    made.queue.finish(queued)
    if bound_before_list:
        made.before_pod_list()
    made.after_pod_list(lambda _: waiting)
    assert made.columns.requested.any() != bound_before_list
    assert (made.queue.get("default/p") is not None) == bound_before_list


def test_the_labels_and_taints_of_deleted_nodes_do_not_pile_up() -> None:
    columns = Columns()
    for number in range(200):
        new = node(f"n{number}")
        new["metadata"]["labels"] = {"host": f"n{number}"}
        new["spec"] = {"taints": [{"key": f"n{number}", "effect": "NoSchedule"}]}
        columns.set_node(new)
        if number > 3:
            columns.remove_node(f"n{number - 3}")
    hosts = columns.label_column("host")
    assert max(len(hosts.values), len(columns.taint_sets)) < 40
    for name, row in columns.row_of.items():
        assert hosts.values[hosts.ids[row]] == columns.taint_sets[columns.taint_set[row]][0].key == name
    assert {f"n{number}" for number in range(200) if hosts.id_of(f"n{number}") in hosts.ids} == set(
        columns.row_of
    )
