"""Rules for the scheduler. `placement.py` decides whether a pod fits on a node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from apimachinery import objects as o
from apimachinery.api import (
    Node,
    Pod,
)
from hardway.chaos.checks.cases import JUDGED
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules import excuses, placement, volumes
from hardway.simulation.judges.rules.common import (
    Findings,
    Objections,
    claim_names,
    is_active,
    is_finished,
    node_of,
)

VOLUME_WAIT = 600.0  # seconds for which a pod may wait for its volumes, after its node was chosen


def is_binding(change: Change) -> bool:
    return change.kind == "Pod" and change.is_update and not node_of(change.old) and bool(node_of(change.new))


def pod_stays_on_its_node(change: Change, history: History) -> Objections:
    if change.is_update and node_of(change.old):
        yield JUDGED
        if node_of(change.old) != node_of(change.new):
            yield f"was moved from {node_of(change.old)} to {node_of(change.new) or 'no node'}"


def _placed_pods(history: History) -> list[Pod]:
    return [pod for pod in history.all("Pod") if node_of(pod) and not is_finished(pod)]


def binding_is_feasible(change: Change, history: History) -> Objections:
    if not is_binding(change) or change.writer.name != "scheduler":
        return
    yield excuses.unless_writes_are_unknown(change, history, lambda other: "nodeName" in other["spec"])
    pod: Pod = change.new
    lag = history.lag
    if claim_names(pod):
        lag += min(history.now - history.created_at(pod), VOLUME_WAIT)
    versions = [node for node in history.recent_namesakes("Node", node_of(pod), lag) if node]
    if not versions:
        yield f"was bound to {node_of(pod)}, which does not exist"
        return
    node = versions[0]
    objections = [
        *_objections_of_pods(pod, node, history, lag),
        volumes.binding_objection(pod, node, history),
    ]
    if all(placement.node_objection(pod, version) for version in versions):
        objections.append(placement.node_objection(pod, node))
    for objection in filter(None, objections):
        yield f"was bound to {o.name(node)}, although {objection}"


def _objections_of_pods(pod: Pod, node: Node, history: History, lag: float) -> Iterator[str]:
    """Yield the reasons why other pods should have prevented this binding.

    Changes that the scheduler may have missed are ignored. It knows its own bindings immediately, but sees
    other changes only after up to `lag` seconds.
    """
    changes = list(history.recent_changes("Pod", lag))
    unscheduled = {o.uid(each.new) for each in changes if each.old is None and node_of(each.new)}
    pods = [other for other in _placed_pods(history) if o.uid(other) not in unscheduled]
    yield placement.room_objection(pod, node, pods)

    relabelled = {o.uid(each.new) for each in changes if each.is_update and _has_new_labels(each)}
    if o.uid(pod) in relabelled or any(map(_has_new_labels, history.recent_changes("Node", lag))):
        return
    steady = [other for other in pods if o.uid(other) not in relabelled]
    yield placement.anti_affinity_objection(pod, node, steady, history)

    # The scheduler may have counted a pod that has been deleted, or whose binding is still in flight.
    for other in history.recent_objects("Pod", lag):
        if o.uid(other) != o.uid(pod) and placement.is_counted_for(pod, other, history):
            present = history.by_uid(o.uid(other))
            has_left = not is_finished(other) and (present not in steady or not is_active(present))
            if has_left:
                return
    if not any(history.recent_changes("Node", lag)) and not _was_overtaken(pod, changes, history):
        in_domains = [other for other in pods if placement.has_domain_for(pod, other, history)]
        yield placement.affinity_objection(pod, node, in_domains, history)
        yield placement.spread_objection(pod, node, pods, history)


def _has_new_labels(change: Change) -> bool:
    return o.labels(change.old or {}) != o.labels(change.new or {})


def _was_overtaken(pod: Pod, changes: Sequence[Change], history: History) -> bool:
    """Return True if a pod with volumes may have been assigned a node before pods that were bound sooner."""
    bound = [change.new for change in changes if is_binding(change)]
    return bool(claim_names(pod)) and any(placement.is_counted_for(pod, other, history) for other in bound)


def _priority(pod: Pod) -> int:
    return pod["spec"].get("priority", 0)


def _may_preempt(pod: Pod, victim: Pod) -> bool:
    return _priority(pod) > _priority(victim) and pod["spec"].get("preemptionPolicy") != "Never"


def preemption_needs_priority(change: Change, history: History) -> Objections:
    if not change.begins_deletion or change.writer.name != "scheduler":
        return
    yield JUDGED
    waiting = [pod for pod in history.recent_objects("Pod") if not node_of(pod)]
    # Pods are deleted by name, so the deletion may have been meant for an earlier pod.
    victims = filter(None, history.recent_namesakes("Pod", o.key(change.old)))
    if not any(_may_preempt(pod, victim) for victim in victims for pod in waiting):
        yield "was preempted, although no pod with a higher priority is pending"


def _is_queued(pod: Pod) -> bool:
    """Return True if a pod is waiting for the default scheduler.

    Pods that need a device driver or another scheduler are excluded, because the simulation runs neither.
    """
    spec = pod["spec"]
    is_held = node_of(pod) or is_finished(pod) or spec.get("schedulingGates") or spec.get("resourceClaims")
    return not is_held and spec.get("schedulerName", "default-scheduler") == "default-scheduler"


def pods_are_scheduled(history: History) -> Findings:
    return _find_room_for([pod for pod in history.living("Pod") if not claim_names(pod)], history)


def pods_with_claims_are_scheduled(history: History) -> Findings:
    """Check that pods with PersistentVolumeClaims are scheduled if they fit.

    They also depend on the volume binding controller.
    """
    return _find_room_for([pod for pod in history.living("Pod") if claim_names(pod)], history)


def _find_room_for(pods: Sequence[Pod], history: History) -> Findings:
    placed = _placed_pods(history)
    queued = list(filter(_is_queued, history.all("Pod")))
    for pod in filter(_is_queued, pods):
        if o.condition(pod, "PodScheduled") is None:
            yield pod, "was never tried by the scheduler"
        # A pod that is waiting for its volumes keeps its node reserved, even against higher-priority pods.
        rivals = [each for each in queued if _priority(each) >= _priority(pod) or claim_names(each)]
        reserved = {o.status(other).get("nominatedNodeName") for other in rivals if other is not pod}
        for node in history.all("Node"):
            if o.name(node) not in reserved and _fits(pod, node, placed, history):
                yield pod, f"is pending, although it fits on {o.name(node)}"


def _fits(pod: Pod, node: Node, placed: Sequence[Pod], history: History) -> bool:
    """Return True if a pod fits on a node, if necessary by preempting other pods.

    A pod may not preempt while it is still waiting for its previous victims to terminate.
    """
    if placement.node_objection(pod, node):
        return False
    nominated = o.status(pod).get("nominatedNodeName")
    is_waiting = any(node_of(other) == nominated and o.is_terminating(other) for other in placed)

    def is_victim(other: Pod) -> bool:
        is_here = node_of(other) == o.name(node)
        return is_here and not is_waiting and _may_preempt(pod, other) and not o.is_terminating(other)

    staying = [other for other in placed if not is_victim(other)]
    objection = (
        placement.room_objection(pod, node, staying)
        or placement.anti_affinity_objection(pod, node, staying, history)
        or placement.affinity_objection(pod, node, staying, history)
        or placement.spread_objection(pod, node, placed, history)
    )
    return not objection and volumes.can_serve(pod, node, history)
