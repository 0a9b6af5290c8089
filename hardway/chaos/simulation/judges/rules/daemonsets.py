"""Rules for DaemonSets. The user's have the default strategy: no surge, and one unavailable pod."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.api import DaemonSet, Node, Pod
from hardway.chaos.simulation.judges.history import Change, History
from hardway.chaos.simulation.judges.rules.common import (
    Findings,
    compare_status,
    has_labels,
    image_of,
    is_active,
    is_deleted_by_controller,
    is_healthy,
    recent_pods,
    selects,
    working,
)
from hardway.chaos.simulation.judges.rules.scheduling import pinned_node, untolerated_taints


def _belongs_on(node: Node, owner: DaemonSet, *effects: str) -> bool:
    spec = owner["spec"]["template"]["spec"]
    # The controller lets its pods tolerate a cordon, and stay on a node that is not ready.
    taints = [
        taint
        for taint in untolerated_taints(spec, node, *effects)
        if taint["key"] != "node.kubernetes.io/unschedulable"
        and not (taint["key"].startswith("node.kubernetes.io/") and taint["effect"] == "NoExecute")
    ]
    return not taints and has_labels(node, spec.get("nodeSelector", {}))


def one_pod_for_each_node(change: Change, history: History) -> Iterator[str]:
    owner: DaemonSet | None = history.controller_of(change.object, "DaemonSet")
    if owner is None:
        return
    node_name = pinned_node(change.object)
    pods: list[Pod] = [pod for pod in history.controlled_by(owner) if selects(owner, pod)]
    if change.old is None and any(is_active(pod) and pinned_node(pod) == node_name for pod in pods):
        yield f"was created as a second pod of its DaemonSet for {node_name}"
    if not is_deleted_by_controller(change, history) or not all(
        map(is_healthy, history.recent_versions(change.old))
    ):
        return
    seen = recent_pods(owner, history)
    has_twin = any(pinned_node(pod) == node_name and o.uid(pod) != o.uid(change.old) for pod in seen)
    nodes = {
        o.name(node)
        for node in history.all("Node")
        if all(_belongs_on(each, owner, "NoSchedule", "NoExecute") for each in history.recent_versions(node))
    }
    if has_twin or node_name not in nodes:
        return
    # The controller may have missed that a pod failed, but not that it has deleted one itself.
    deleted = {
        o.uid(each.old) for each in history.recent_changes("Pod") if is_deleted_by_controller(each, history)
    }
    available = {pinned_node(pod) for pod in seen if is_healthy(pod) and o.uid(pod) not in deleted}
    if unavailable := nodes - available:
        yield f"was deleted while its DaemonSet had no available pod on {min(unavailable)}"


def daemon_sets_converge(history: History) -> Findings:
    for owner in working("DaemonSet", history):
        pods: list[Pod] = [pod for pod in history.controlled_by(owner) if is_active(pod)]
        wanted: list[Pod] = []
        for node in history.all("Node"):
            here = [pod for pod in pods if pinned_node(pod) == o.name(node)]
            fewest = int(_belongs_on(node, owner, "NoSchedule", "NoExecute"))
            most = int(_belongs_on(node, owner, "NoExecute"))
            if not fewest <= len(here) <= most:
                yield owner, f"has {len(here)} pods for {o.name(node)}"
            wanted += here[:fewest]
        ready = sum(map(is_healthy, wanted))
        yield from compare_status(owner, desiredNumberScheduled=len(wanted), numberReady=ready)
        yield from compare_status(owner, numberAvailable=ready, observedGeneration=o.generation(owner))
        # A node that may keep a pod, but not get one, can hold up an update.
        can_update = ready == len(pods)
        for pod in wanted:
            if can_update and image_of(pod) != image_of(owner["spec"]["template"]):
                yield owner, f"has not updated the pod {o.name(pod)}"
