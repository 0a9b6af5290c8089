"""Grades the ReplicaSet exercise. Test pods are described by their state and, where it matters, node."""

from __future__ import annotations

import copy
from collections.abc import Iterator

from apimachinery import objects
from apimachinery.api import Pod, ReplicaSet
from controllers import pods as podstate
from controllers import replicaset
from hardway.labs.exercises.cases import Case, case, combinations, expect, multisets, require, sequences

NOW = 1_700_000_000.0
READY_SECONDS = 10
GENERATION = 7
# The states of active pods, with their rank in the deletion order.
ACTIVE = {"unscheduled": 0, "pending": 1, "unknown": 2, "running": 3, "ready": 4, "adopted": 4}
INACTIVE = ("terminating", "succeeded", "failed", "failed-and-terminating")
READY = ("ready", "adopted", "terminating")
PHASES = {
    "unscheduled": "Pending",
    "pending": "Pending",
    "unknown": "Unknown",
    "succeeded": "Succeeded",
    "failed": "Failed",
    "failed-and-terminating": "Failed",
}


def _make_pod(name: str, description: str) -> Pod:
    state, _, node = description.partition(" on ")
    since = objects.format_time(NOW - READY_SECONDS)
    labels = {"app": "web", "tier": "other" if state == "adopted" else "front"}
    if state != "running":  # a pod may have exactly its template's labels, or more
        labels["zone"] = "a"
    pod: Pod = {
        "metadata": {"name": name, "uid": f"uid-{name}", "labels": labels, "creationTimestamp": since},
        "spec": {"containers": []},
        "status": {
            "phase": PHASES.get(state, "Running"),
            "conditions": [{"type": "Ready", "status": str(state in READY), "lastTransitionTime": since}],
        },
    }
    if state == "unscheduled":
        del pod["status"]["conditions"]  # no kubelet has reported on it
    else:
        pod["spec"]["nodeName"] = node or "a"
    if state.endswith("terminating"):
        pod["metadata"]["deletionTimestamp"] = since
    return pod


def _make_pods(descriptions: list[str]) -> list[Pod]:
    return [_make_pod(f"web-{number}", description) for number, description in enumerate(descriptions)]


def _make_set(replicas: int) -> ReplicaSet:
    return {
        "metadata": {"name": "web", "uid": "web", "generation": GENERATION},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web", "tier": "front"}}},
        },
    }


def check_active(pod: str) -> None:
    """`is_active` is called with a pod in this state."""
    expect("active", "is_active", podstate.is_active(_make_pod("web", pod)), pod in ACTIVE)


def check_available(pod: str, min_ready_seconds: int, has_time: bool = True) -> None:
    """A pod has been in this state for 10 s. If `has_time` is False, it has no lastTransitionTime."""
    made = _make_pod("web", pod)
    if not has_time:
        del made["status"]["conditions"][0]["lastTransitionTime"]
    wanted = pod == "ready" and min_ready_seconds <= (READY_SECONDS if has_time else 0)
    expect("available", "is_available", podstate.is_available(made, min_ready_seconds, NOW), wanted)


def check_plan(
    replicas: int, pods: list[str], set_is_terminating: bool = False, are_related: bool = False
) -> None:
    """`compute_plan` is called with a ReplicaSet that owns pods in these states.
    `related` contains the same pods if `are_related` is True, and is empty otherwise.
    """
    replica_set, owned = _make_set(replicas), _make_pods(pods)
    if set_is_terminating:
        replica_set["metadata"]["deletionTimestamp"] = objects.format_time(NOW)
    before = copy.deepcopy((replica_set, owned))
    plan = replicaset.compute_plan(replica_set, owned, owned if are_related else [], NOW)
    require("read-only", (replica_set, owned) == before, "compute_plan has changed its arguments")
    counts = (plan.create, len(plan.delete))
    if set_is_terminating:
        expect("deleted-set", "pods to create and to delete", counts, (0, 0))
        return
    missing = replicas - sum(state in ACTIVE for state in pods)
    expect("count", "pods to create and to delete", counts, (max(missing, 0), max(-missing, 0)))
    deleted = [state for state, pod in zip(pods, owned, strict=True) if pod in plan.delete]
    cheapest = sorted((state for state in pods if state in ACTIVE), key=ACTIVE.__getitem__)
    expect("victims", "deleted", sorted(deleted), sorted(cheapest[: len(plan.delete)]))


def check_crowding(nodes: list[str], others: list[str]) -> None:
    """A ReplicaSet has a ready pod on each of `nodes`, which is one pod too many.
    `related` contains these pods and `others`.
    """
    related = _make_pods([f"ready on {node}" for node in nodes] + others)
    plan = replicaset.compute_plan(_make_set(len(nodes) - 1), related[: len(nodes)], related, NOW)
    crowding = {node: nodes.count(node) + others.count(f"ready on {node}") for node in nodes}
    expect("count", "pods to delete", len(plan.delete), 1)
    require("victims", plan.delete[0] in related[: len(nodes)], "the victim belongs to another set")
    node = podstate.node_name(plan.delete[0])
    require("spread", crowding[node] == max(crowding.values()), f"the victim is on node {node}")


def check_burst(replicas: int, ready_pods: int) -> None:
    """`compute_plan` is called with a ReplicaSet that is far from its desired number of replicas."""
    plan = replicaset.compute_plan(_make_set(replicas), _make_pods(["ready"] * ready_pods), [], NOW)
    expect("burst", "pods to create or to delete", plan.create + len(plan.delete), replicaset.BURST)


def check_status(pods: list[str], min_ready_seconds: int = 0, count_terminating: bool = True) -> None:
    """`compute_status` is called with pods that have been in these states for 10 s.
    The ReplicaSet's existing status is outdated. A terminating pod is still ready.
    An adopted pod is ready, and differs from the template in one label.
    """
    replica_set, owned = _make_set(5), _make_pods(pods)
    replica_set["status"] = {"replicas": 9, "readyReplicas": 9}
    if min_ready_seconds:
        replica_set["spec"]["minReadySeconds"] = min_ready_seconds
    before = copy.deepcopy((replica_set, owned))
    status = dict(
        replicaset.compute_status(replica_set, owned, None, NOW, count_terminating=count_terminating)
    )
    require("read-only", (replica_set, owned) == before, "compute_status has changed its arguments")
    active = sum(state in ACTIVE for state in pods)
    ready = pods.count("ready") + pods.count("adopted")
    always = {"replicas": active, "observedGeneration": GENERATION}
    if count_terminating:
        always["terminatingReplicas"] = pods.count("terminating")
    unless_zero = {
        "fullyLabeledReplicas": active - pods.count("adopted"),
        "readyReplicas": ready,
        "availableReplicas": ready if min_ready_seconds <= READY_SECONDS else 0,
    }
    for field, count in (always | unless_zero).items():
        expect("status", field, status.get(field, 0), count)
    stored = [*always, *(field for field, count in unless_zero.items() if count)]
    expect("as-stored", "the fields", sorted(status), sorted(stored))


def check_labels(labels: dict[str, str]) -> None:
    """`compute_status` receives a pod with only these labels. The template has app=web and tier=front."""
    pod = _make_pod("web", "ready")
    pod["metadata"]["labels"] = labels
    status = replicaset.compute_status(_make_set(1), [pod], None, NOW)
    expect("status", "fullyLabeledReplicas", status.get("fullyLabeledReplicas", 0), 0)


def check_conditions(errors: list[str | None]) -> None:
    """Successive syncs fail with these messages, or succeed (None). Each sees the previous sync's status."""
    replica_set = _make_set(1)
    shown: list[str] = []
    for message in errors:
        failure = replicaset.Failure("FailedCreate", message) if message else None
        replica_set["status"] = replicaset.compute_status(replica_set, [], failure, NOW)
        shown = (shown or [message]) if message else []
        found = [condition.get("message") for condition in replica_set["status"].get("conditions", [])]
        expect("conditions", "the messages of the conditions", found, shown)


def plain_cases() -> Iterator[Case]:
    yield from combinations(check_active, pod=["ready", "pending", "failed"])
    yield from combinations(check_available, pod=["ready", "running"], min_ready_seconds=[0, 5, 60])
    yield from combinations(check_plan, replicas=range(4), pods=multisets(["ready"], 3))
    yield from combinations(check_status, pods=[["ready"], ["ready", "running"]])


def edge_cases() -> Iterator[Case]:
    states = [*ACTIVE, *INACTIVE]
    yield from combinations(check_active, pod=states)
    yield from combinations(
        check_available, pod=["ready"], min_ready_seconds=[0, 1, 10, 11], has_time=[True, False]
    )
    mixes = sequences([state for state in states if state != "adopted"], 2)
    mixes += sequences(["pending", "ready", "terminating"], 3, shortest=3)
    yield from combinations(check_plan, replicas=range(3), pods=mixes, are_related=[False, True])
    yield from combinations(check_plan, replicas=range(3), pods=[["ready"]], set_is_terminating=[True])
    others = multisets(["ready on a", "ready on b", "failed on a", "terminating on b", "unscheduled"], 2)
    yield from combinations(check_crowding, nodes=sequences("ab", 3, shortest=2), others=others)
    yield case(check_burst, replicas=replicaset.BURST + 1, ready_pods=0)
    yield case(check_burst, replicas=0, ready_pods=replicaset.BURST + 1)
    yield case(check_burst, replicas=replicaset.BURST + 2, ready_pods=1)
    yield case(check_burst, replicas=1, ready_pods=replicaset.BURST + 2)
    yield case(check_labels, labels={"app": "web"})
    yield from combinations(check_status, pods=multisets(states, 2), min_ready_seconds=[0, 10, 11])
    yield case(check_status, pods=["terminating"], count_terminating=False)
    yield from combinations(check_conditions, errors=sequences([None, "no quota", "no account"], 2))
