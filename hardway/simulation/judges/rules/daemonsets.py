"""Rules for DaemonSets."""

from __future__ import annotations

from collections.abc import Sequence

from apimachinery import objects as o
from apimachinery.api import (
    DaemonSet,
    Node,
    Pod,
)
from hardway.chaos.checks.cases import JUDGED
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import History
from hardway.simulation.judges.rules import excuses
from hardway.simulation.judges.rules.common import (
    REVISION_HASH,
    Findings,
    Objections,
    compare_status,
    countable_pods,
    counted_pods,
    is_active,
    is_healthy,
    is_rolling,
    is_updated,
    may_be_replaced,
    node_of,
    recent_pods,
    scaling_owner,
    working,
)
from hardway.simulation.judges.rules.nodes import NOT_READY, UNREACHABLE
from hardway.simulation.judges.rules.placement import REQUIRED, selects_node, untolerated_taints


def _node_for(pod: Pod) -> str:
    """Return the name of the node that a DaemonSet pod is meant for, even if the pod is not bound yet."""
    terms = o.dig(pod, "spec", "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms") or [{}]
    fields = terms[0].get("matchFields")
    return node_of(pod) or (str(fields[0]["values"][0]) if fields else "")


def _belongs_on(node: Node, owner: DaemonSet, *effects: str) -> bool:
    spec = owner["spec"]["template"]["spec"]
    # The controller lets its pods tolerate a cordon, and stay on a node that is not ready.
    taints = [
        taint
        for taint in untolerated_taints(spec, node, *effects)
        if taint["key"] != "node.kubernetes.io/unschedulable"
        and not (taint["key"] in (NOT_READY, UNREACHABLE) and taint["effect"] == "NoExecute")
    ]
    return not taints and selects_node(spec, node)


def _limit(owner: DaemonSet, name: str, history: History) -> int:
    """Return an upper bound for a DaemonSet's maxSurge or maxUnavailable.

    A percentage is resolved against the total number of nodes.
    """
    value = o.dig(owner, "spec", "updateStrategy", "rollingUpdate", name)
    return o.scaled_value(value or 0, len(history.all("Node")), round_up=True)


def one_pod_for_each_node(change: Change, history: History) -> Objections:
    owner: DaemonSet | None = scaling_owner(change, history, "DaemonSet")
    if owner is None or change.old is not None:
        return
    yield excuses.unless_siblings_are_unknown(change, history)
    name = _node_for(change.new)
    versions = history.recent_versions(owner)
    may_surge = any(_limit(version, "maxSurge", history) for version in versions)
    others = [pod for pod in counted_pods(owner, history) if _node_for(pod) == name]
    if others and not (may_surge and all(_hash(pod) != _hash(change.new) for pod in others)):
        yield f"was created as a second pod of its DaemonSet for {name}"
    nodes = filter(None, history.recent_namesakes("Node", name))
    if not any(_belongs_on(node, each, "NoSchedule", "NoExecute") for node in nodes for each in versions):
        yield f"was created for {name}, where its DaemonSet does not belong"


def _hash(pod: Pod) -> str | None:
    return o.labels(pod).get(REVISION_HASH)


def update_spares_enough_pods(change: Change, history: History) -> Objections:
    owner: DaemonSet | None = scaling_owner(change, history, "DaemonSet")
    if owner is None or change.old is None:
        return
    min_ready = owner["spec"].get("minReadySeconds", 0)
    clock_case = excuses.unless_clocks_are_wrong(history, min_ready) if min_ready else JUDGED
    yield excuses.first_excuse(excuses.unless_siblings_are_unknown(change, history), clock_case)
    pod, name = change.old, _node_for(change.old)
    seen, versions = recent_pods(owner, history), history.recent_versions(owner)
    has_twin = any(_node_for(other) == name and o.uid(other) != o.uid(pod) for other in seen)
    if has_twin or name not in _steady_nodes(versions, history, "NoExecute"):
        return
    if not any(may_be_replaced(pod, version, history) for version in versions):
        yield "was deleted, although its DaemonSet needs it and is not updating it"
        return
    # An outdated pod that is unavailable may be deleted immediately.
    if not all(map(is_healthy, history.recent_versions(pod, history.lag + min_ready))):
        return
    countable = countable_pods(owner, history)
    available = {_node_for(other) for other in seen if is_healthy(other) and o.uid(other) in countable}
    unavailable = _steady_nodes(versions, history, "NoSchedule", "NoExecute") - available
    if len(unavailable) >= max(1, *(_limit(version, "maxUnavailable", history) for version in versions)):
        yield f"was deleted while its DaemonSet had no available pod on {', '.join(sorted(unavailable))}"


def _steady_nodes(versions: Sequence[DaemonSet], history: History, *effects: str) -> set[str]:
    """Return the nodes that are eligible for the DaemonSet in every state its controller may have seen."""
    steady = set()
    for name in map(o.name, history.all("Node")):
        nodes = history.recent_namesakes("Node", name)
        if all(node and _belongs_on(node, owner, *effects) for node in nodes for owner in versions):
            steady.add(name)
    return steady


def daemon_sets_converge(history: History) -> Findings:
    for owner in working("DaemonSet", history):
        pods: list[Pod] = history.controlled_by(owner)
        # The controller waits until the kubelet has stopped the previous pod. `deletions_finish` checks that.
        waiting = {_node_for(pod) for pod in pods if o.is_terminating(pod)}
        pods = [pod for pod in pods if is_active(pod)]
        is_surging = _limit(owner, "maxSurge", history) > 0 and not all(map(is_healthy, pods))
        wanted: list[Pod] = []
        for node in history.all("Node"):
            here = sorted((pod for pod in pods if _node_for(pod) == o.name(node)), key=o.created_at)
            fewest = int(_belongs_on(node, owner, "NoSchedule", "NoExecute"))
            most = int(_belongs_on(node, owner, "NoExecute")) * (2 if is_surging else 1)
            if o.name(node) not in waiting and not fewest <= len(here) <= most:
                yield owner, f"has {len(here)} pods for {o.name(node)}"
            wanted += here[:fewest]
        if waiting:
            continue
        yield from compare_status(owner, desiredNumberScheduled=len(wanted))
        yield from compare_status(owner, observedGeneration=o.generation(owner))
        ready = sum(map(is_healthy, wanted))
        if not is_surging:
            yield from compare_status(owner, numberReady=ready, numberAvailable=ready)
        # A node that may keep its pod but cannot receive a new one can block an update.
        can_update = ready == len(pods) and is_rolling(owner)
        for pod in wanted:
            if can_update and not is_updated(pod, owner, history):
                yield owner, f"has not updated the pod {o.name(pod)}"
