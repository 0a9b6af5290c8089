"""Rules for node heartbeats, and for how the control plane handles an unresponsive or deleted node."""

from __future__ import annotations

import math
from typing import Any

from apimachinery import objects as o
from apimachinery.api import (
    Node,
    Pod,
)
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import LAG, History
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    is_active,
    is_ready,
    node_of,
)
from hardway.simulation.judges.rules.placement import tolerations_of

CONTROLLER = "node-controller"
POD_COLLECTOR = "pod-garbage-collector"
HEARTBEAT = 10.0  # seconds between two renewals of a node's lease
NODE_GRACE = 50.0  # seconds without a heartbeat after which a node counts as unreachable
QUARANTINE = 40.0  # seconds for which a Node is missing before its pods are deleted
COLLECTOR_PERIOD = 20.0  # seconds
UNREACHABLE = "node.kubernetes.io/unreachable"
NOT_READY = "node.kubernetes.io/not-ready"
LONG_TOLERATION = 20  # seconds; the judges do not wait for longer tolerations to expire


def _silence(node: Node, history: History) -> float:
    """Return the number of seconds since a node last renewed its Lease."""
    lease = history.get("Lease", o.name(node), "kube-node-lease")
    return history.unchanged_for(lease or node)


def is_given_up(change: Change) -> bool:
    is_node = change.kind == "Node" and change.is_update
    return is_node and is_ready(change.old) and o.condition_status(change.new, "Ready") == "Unknown"


def heartbeats_are_honoured(change: Change, history: History) -> Objections:
    if not is_given_up(change):
        return
    yield Case("the controller may have missed every heartbeat") if history.lag > NODE_GRACE else JUDGED
    for renewal in history.recent_changes("Lease", NODE_GRACE - LAG):
        age = history.now - renewal.at
        if (
            renewal.new
            and o.key(renewal.new) == f"kube-node-lease/{o.name(change.new)}"
            and age > history.lag
        ):
            yield f"was marked unreachable {age:.0f} s after a heartbeat"
            return


def ready_nodes_are_left_alone(change: Change, history: History) -> Objections:
    """Check that the node controller taints a node or marks its pods unready only if it was not Ready."""
    if not change.is_update or change.writer.name != CONTROLLER:
        return
    if change.kind == "Pod":
        name = node_of(change.new)
        is_marked = is_ready(change.old) and not is_ready(change.new)
    else:
        name = o.name(change.new)
        is_marked = bool((taint_keys(change.new) - taint_keys(change.old)) & {UNREACHABLE, NOT_READY})
    if not is_marked:
        return
    yield JUDGED
    # A node may wait for its NoExecute taint until the controller's next round.
    versions = history.recent_namesakes("Node", name, history.lag + HEARTBEAT)
    if all(node and is_ready(node) for node in versions):
        yield f"was marked by the node controller, although {name} is Ready"


def taint_keys(node: Node) -> set[str]:
    return {taint["key"] for taint in o.spec(node).get("taints", [])}


def nodes_are_ready(history: History) -> Findings:
    for node in history.all("Node"):
        if not is_ready(node):
            yield node, "is not Ready"
        if _silence(node, history) > HEARTBEAT + LAG:
            yield node, "is not renewing its lease"


def silent_nodes_are_marked(history: History) -> Findings:
    for node in history.all("Node"):
        if _silence(node, history) > HEARTBEAT and is_ready(node):
            # A new status counts as a heartbeat too.
            last = o.dig(o.condition(node, "Ready"), "lastHeartbeatTime")
            yield node, f"is still Ready without heartbeats; its last status is from {last}"


def taints_follow_conditions(history: History) -> Findings:
    for node in history.all("Node"):
        taints = taint_keys(node)
        if o.condition_status(node, "Ready") == "Unknown" and UNREACHABLE not in taints:
            yield node, "is unreachable, but does not have the unreachable taint"
        if is_ready(node) and taints & {UNREACHABLE, NOT_READY}:
            yield node, f"is Ready, but has the taints {sorted(taints)}"
        if ("node.kubernetes.io/unschedulable" in taints) != bool(o.spec(node).get("unschedulable")):
            yield node, "has a taint that does not match spec.unschedulable"


def intolerant_pods_are_evicted(history: History) -> Findings:
    for pod in history.living("Pod"):
        node = history.get("Node", node_of(pod))
        if node is not None and is_active(pod) and _tolerated_seconds(pod, node) < LONG_TOLERATION:
            yield pod, f"has not been evicted from {o.name(node)}, which has a NoExecute taint"


def toleration(pod: Any, history: History) -> float:
    return _tolerated_seconds(pod, history.get("Node", node_of(pod)))


def unreachable_pods_are_marked(history: History) -> Findings:
    for pod in history.living("Pod"):
        node = history.get("Node", node_of(pod))
        if node is not None and is_ready(pod) and o.condition_status(node, "Ready") == "Unknown":
            yield pod, f"is still Ready on the unreachable node {o.name(node)}"


def _tolerated_seconds(pod: Pod, node: Node) -> float:
    """Return how many seconds a pod tolerates a node's NoExecute taints.

    For each taint, the first matching toleration applies.
    """
    limits = [float("inf")]
    for taint in o.spec(node).get("taints", []):
        if taint["effect"] == "NoExecute":
            tolerations = tolerations_of(taint, pod["spec"])
            limits.append(tolerations[0].get("tolerationSeconds", float("inf")) if tolerations else 0)
    return min(limits)


def taint_eviction_has_a_cause(change: Change, history: History) -> Objections:
    if not change.begins_deletion or change.writer.name != CONTROLLER:
        return
    name = node_of(change.old)
    # Pods are evicted by name, so the eviction may have been meant for an earlier pod.
    limits = [
        _tolerated_seconds(pod, node)
        for pod in filter(None, history.recent_namesakes("Pod", o.key(change.old)))
        for node in filter(None, history.recent_namesakes("Node", node_of(pod)))
    ]
    tolerated = min(limits, default=math.inf)
    yield excuses.unless_clocks_are_wrong(history, tolerated) if 0 < tolerated < math.inf else JUDGED
    if tolerated == math.inf:
        yield f"was evicted for a taint, although it tolerates all taints of {name}"
        return
    # Only the oldest version counts, because the controller may miss a brief removal of the taint.
    oldest = history.recent_namesakes("Node", name, tolerated - LAG)[-1]
    if tolerated > history.lag and oldest and _tolerated_seconds(change.old, oldest) == math.inf:
        yield f"was evicted from {name} before the end of its toleration of {tolerated:g} s"


def pods_of_existing_nodes_stay(change: Change, history: History) -> Objections:
    if change.writer.name != POD_COLLECTOR or not is_active(change.old):
        return
    yield JUDGED
    name = node_of(change.old)
    if all(history.recent_namesakes("Node", name)):
        yield f"was collected, although its node {name} exists"
    # The pod garbage collector may miss that a Node briefly reappeared, so the first deletion counts.
    changes = history.recent_changes("Node", math.inf)
    deletions = [each.at for each in changes if each.new is None and o.name(each.old) == name]
    if history.now - min(deletions, default=-math.inf) < QUARANTINE - LAG < history.now - history.began_at:
        yield f"was collected less than {QUARANTINE:g} s after the deletion of {name}"


def pods_of_deleted_nodes_go(history: History) -> Findings:
    for pod in history.living("Pod"):
        if node_of(pod) and history.get("Node", node_of(pod)) is None:
            yield pod, f"is still bound to the deleted node {node_of(pod)}"
