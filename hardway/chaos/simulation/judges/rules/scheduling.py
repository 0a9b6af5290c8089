"""Rules for the scheduler. They know the constraints that the user's pods have."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import Node, Pod, PodSpec, Taint, Toleration
from hardway.chaos.simulation.judges.history import Change, History, describe
from hardway.chaos.simulation.judges.rules import volumes
from hardway.chaos.simulation.judges.rules.common import (
    Findings,
    claim_names,
    disruption_reason,
    has_labels,
    is_active,
    is_finished,
    node_of,
)
from hardway.chaos.simulation.user.actions import ORIGIN

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
CORDON: Taint = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}


def tolerations_of(taint: Taint, spec: PodSpec) -> list[Toleration]:
    return [
        toleration
        for toleration in spec.get("tolerations", [])
        if toleration.get("key") in (None, taint["key"])
        and toleration.get("effect") in (None, taint["effect"])
    ]


def untolerated_taints(spec: PodSpec, node: Node, *effects: str) -> list[Taint]:
    taints = o.spec(node).get("taints", []) + ([CORDON] if o.spec(node).get("unschedulable") else [])
    return [taint for taint in taints if taint["effect"] in effects and not tolerations_of(taint, spec)]


def pinned_node(pod: Pod) -> str:
    """The node that a DaemonSet's pod is for, or the empty string."""
    terms = o.dig(pod, "spec", "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms")
    return str(terms[0]["matchFields"][0]["values"][0]) if terms else ""


def _selects_node(pod: Pod, node: Node) -> bool:
    return pinned_node(pod) in ("", o.name(node)) and has_labels(node, pod["spec"].get("nodeSelector", {}))


def _node_objection(pod: Pod, node: Node) -> str:
    if not _selects_node(pod, node):
        return "it does not select that node"
    taints = untolerated_taints(pod["spec"], node, "NoSchedule", "NoExecute")
    return f"it does not tolerate the taint {taints[0]['key']}" if taints else ""


def _request(pod: Pod, resource: str) -> int:
    requests = (
        o.dig(container, "resources", "requests", resource) for container in pod["spec"]["containers"]
    )
    return sum(quantity.parse(request).milli() for request in requests if request)


def _host_ports(pod: Pod) -> set[int]:
    ports = [port for container in pod["spec"]["containers"] for port in container.get("ports", [])]
    return {port["hostPort"] for port in ports if "hostPort" in port}


def _are_siblings(pod: Pod, other: Pod) -> bool:
    return o.namespace(pod) == o.namespace(other) and o.labels(pod).get(ORIGIN) == o.labels(other).get(ORIGIN)


def _neighbour_objection(pod: Pod, node: Node, pods: Sequence[Pod]) -> str:
    neighbours = [other for other in pods if node_of(other) == o.name(node) and not is_finished(other)]
    for resource in ("cpu", "memory"):
        allocatable = quantity.parse(node["status"]["allocatable"][resource]).milli()
        if sum(_request(each, resource) for each in (pod, *neighbours)) > allocatable:
            return f"the node has too little {resource} left"
    for other in neighbours:
        if _host_ports(pod) & _host_ports(other):
            return f"{describe(other)} has its host port"
        repels = any(o.dig(each, "spec", "affinity", "podAntiAffinity", REQUIRED) for each in (pod, other))
        if repels and _are_siblings(pod, other):
            return f"anti-affinity keeps it away from {describe(other)}"
    return ""


def _breaks_spread(pod: Pod, node: Node, pods: Sequence[Pod], history: History) -> bool:
    if not pod["spec"].get("topologySpreadConstraints"):
        return False
    placed = [node_of(other) for other in pods if _are_siblings(pod, other) and is_active(other)]
    counts = [placed.count(o.name(each)) for each in history.all("Node") if _selects_node(pod, each)]
    return placed.count(o.name(node)) > min(counts, default=0)


def binding_is_feasible(change: Change, history: History) -> Iterator[str]:
    if not change.is_update or node_of(change.old) or not node_of(change.new):
        return
    pod: Pod = change.new
    node: Node = history.get("Node", node_of(pod))
    pods = [other for other in history.all("Pod") if o.uid(other) != o.uid(pod)]
    objections = [_neighbour_objection(pod, node, pods), volumes.binding_objection(pod, node, history)]
    # The scheduler chooses the node first, and may then wait long for the volumes.
    if not claim_names(pod):
        if all(_node_objection(pod, version) for version in history.recent_versions(node)):
            objections.append(_node_objection(pod, node))
        if _breaks_spread(pod, node, pods, history) and _spread_is_certain(pod, pods, history):
            objections.append("that exceeds its maxSkew")
    for objection in filter(None, objections):
        yield f"was bound to {o.name(node)}, although {objection}"


def _spread_is_certain(pod: Pod, pods: Sequence[Pod], history: History) -> bool:
    """False if the scheduler may have counted a sibling that is gone, or whose binding is on its way."""
    if any(history.recent_changes("Node")):
        return False
    changed = [change for change in history.recent_changes("Pod") if _are_siblings(pod, change.object)]
    none_left = all(change.new is not None and is_active(change.new) for change in changed)
    return none_left and all(node_of(other) for other in pods if _are_siblings(pod, other))


def _priority(pod: Pod) -> int:
    return pod["spec"].get("priority", 0)


def preemption_needs_priority(change: Change, history: History) -> Iterator[str]:
    if not change.is_update or disruption_reason(change.old):
        return
    if disruption_reason(change.new) == "PreemptionByScheduler":
        waiting = [pod for pod in history.recent_objects("Pod") if not node_of(pod)]
        if not any(_priority(pod) > _priority(change.new) for pod in waiting):
            yield "was preempted, although no pod with a higher priority waits"


def pods_are_scheduled(history: History) -> Findings:
    pods: list[Pod] = history.all("Pod")
    for pod in history.living("Pod"):
        if node_of(pod) or is_finished(pod):
            continue
        if o.condition(pod, "PodScheduled") is None:
            yield pod, "was never tried by the scheduler"
        # It may preempt pods of a lower priority, but must wait for those that terminate.
        staying = [other for other in pods if _priority(other) >= _priority(pod) or o.is_terminating(other)]
        reserved = {
            o.status(other).get("nominatedNodeName")
            for other in staying
            if not node_of(other) and other is not pod
        }
        for node in history.all("Node"):
            if (
                o.name(node) in reserved
                or _node_objection(pod, node)
                or _neighbour_objection(pod, node, staying)
            ):
                continue
            if not _breaks_spread(pod, node, pods, history) and volumes.can_serve(pod, node, history):
                yield pod, f"is pending, although it fits on {o.name(node)}"
