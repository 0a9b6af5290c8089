"""Explains why a pod has not been scheduled to a node."""

from __future__ import annotations

import re
from typing import NamedTuple

from apimachinery import nodeaffinity, podresources, quantity, selectors
from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.tolerations import untolerated
from hardway.why import components as by
from hardway.why import daemons, devices, preemption, volumes
from hardway.why.chain import Chain, Step, listed, pairs
from hardway.why.clusterstate import ClusterState
from hardway.why.components import Component
from kubeclient.resources import NODES, PODS

MAX_NODES = 20


class Refusal(NamedTuple):
    """One reason that can appear in the scheduler's message. `advice` may refer to the pattern's groups."""

    pattern: str
    by: Component
    field: str
    advice: str


# The scheduler reports only the first filter that rejected each node. Later filters are listed first here,
# because the nodes that got that far were the best candidates.
REFUSALS = (
    Refusal("(?i)allocate all claims|resource ?claim|device class|resource pools|DynamicResources|[(]DRA",
            by.DEVICES, devices.FIELD, "No node can provide the devices that it requests."),
    Refusal("pod anti-affinity|pods anti-affinity", by.POD_AFFINITY, "affinity",
            "An anti-affinity rule keeps it away from pods on those nodes. Make the rule a preference, "
            "run fewer replicas, or add a node."),
    Refusal("pod affinity", by.POD_AFFINITY, "affinity",
            "It must be near a pod that its affinity selects. Check that such a pod is running in the rule's "
            "namespace, and that the nodes have the label in `topologyKey`."),
    Refusal("missing required label", by.SPREAD, "topologySpreadConstraints",
            "Nodes lack the label in the constraint's `topologyKey`. Label them, or change the key."),
    Refusal(r"topology spread constraints(?! \(missing)", by.SPREAD, "topologySpreadConstraints",
            "No node satisfies the spread constraints. Raise `maxSkew`, or use `ScheduleAnyway`. Tainted "
            "nodes count as empty domains, unless `nodeTaintsPolicy` is Honor."),
    Refusal("ReadWriteOncePod", by.DISKS, "volumes",
            "Another pod uses its claim, and ReadWriteOncePod allows only one."),
    Refusal("(?i)volume(?!Claim with ReadWriteOncePod)", by.VOLUME_BINDING, "volumes",
            "No node can use its volumes. Check its claims, and the node affinity of their volumes."),
    Refusal("no available disk", by.DISKS, "volumes",
            "Another pod there uses its iSCSI target. Pods on one node can share a target only read-only."),
    Refusal(r"Insufficient ([\w./-]*\w)", by.FIT, "containers[0].resources.requests",
            r"No node has enough free \1. Request less, or add a node."),
    Refusal("Too many pods", by.FIT, "", "The nodes have reached their `maxPods` limit."),
    Refusal("free ports", by.PORTS, "containers[0].ports",
            "Only one pod per node can use a given `hostPort` or `hostNetwork` port. Change the port, or use "
            "a Service instead."),
    Refusal("node affinity/selector", by.NODE_AFFINITY, "nodeSelector",
            "Nodes lack the labels that the pod requires. Change its selector or affinity, or label a node."),
    Refusal("untolerated taint", by.TAINTS, "tolerations",
            "A taint keeps the pod away. Tolerate it in the pod, or remove it from a node."),
    Refusal("were unschedulable", by.CORDON, "", "Nodes are cordoned. Run `kubectl uncordon` to allow pods."),
    Refusal("0/0 nodes|no nodes available", by.SCHEDULING, "", "The cluster has no nodes."),
)  # fmt: skip
NODE_PROBLEMS = re.compile(r"were unschedulable|taint\(s\)|taint \{node\.kubernetes\.io/")


def unplaced(cluster: ClusterState, pod: Object) -> Chain:
    spec = o.spec(pod)
    if gates := ", ".join(gate["name"] for gate in spec.get("schedulingGates") or ()):
        advice = "The controller or user that added the gates must remove them."
        return [
            Step(pod, "It is blocked by its scheduling gates", by.GATES, gates, advice, "schedulingGates")
        ]
    scheduled, scheduler = o.condition(pod, "PodScheduled"), spec.get("schedulerName", "default-scheduler")
    if scheduled is None and scheduler != "default-scheduler":
        title = f"Its scheduler {scheduler} has not processed it"
        advice = "Run a scheduler of that name, or remove `schedulerName`."
        return [Step(pod, title, by.SCHEDULING, advice=advice, field="schedulerName")]
    if missing := devices.missing_claim(cluster, pod):
        return missing
    stopped = daemons.leader(cluster, by.SCHEDULER)
    # The scheduler does not update a pod's status while it is waiting for a volume to be provisioned.
    if scheduled is None and not stopped and (claims := volumes.claims_of(cluster, pod)):
        return [Step(pod, "It is waiting for a volume", by.VOLUME_BINDING, field="volumes"), *claims]
    if scheduled is None or stopped:
        return daemons.awaited(cluster, pod, "It waits for the scheduler", by.SCHEDULING)
    words = scheduled.get("message") or scheduled.get("reason", "")
    if scheduled.get("reason") == "SchedulerError" and not any(
        re.search(each.pattern, words) for each in REFUSALS
    ):
        advice = f"The scheduler will retry. See `journalctl -u {by.SCHEDULER}` on a controller."
        return [Step(pod, "The scheduler's attempt has failed", by.SCHEDULING, words, advice)]
    chain = _refused(cluster, pod, words)
    if len(chain) == 1 and chain[0].by in (by.FIT, by.PORTS, by.POD_AFFINITY, by.SPREAD):
        chain += _preemption(cluster, pod)  # other pods are preventing it from being scheduled
    return chain


def _preemption(cluster: ClusterState, pod: Object) -> Chain:
    if node := o.status(pod).get("nominatedNodeName"):
        title = f"It is waiting for the pods that it preempted on {node} to terminate"
        return [Step(pod, title, by.SCHEDULING, passing=True)]
    events = preemption.events_of(cluster, pod)
    if not events:
        return []
    words = f"{preemption.describe(cluster, events[0])}."
    advice = (
        f"Its own priority is {o.spec(pod).get('priority', 0)}. Give it a higher PriorityClass, "
        "give the other pod one with `preemptionPolicy: Never`, or add a node."
    )
    title = "Its predecessor was preempted by a pod with a higher priority"
    return [Step(pod, title, by.SCHEDULING, words, advice, "priorityClassName")]


def _refused(cluster: ClusterState, pod: Object, words: str) -> Chain:
    summary = words.partition(" preemption:")[0]
    found = [(each, match) for each in REFUSALS if (match := re.search(each.pattern, summary))]
    first = found[0][0] if found else Refusal("", by.SCHEDULING, "", "")
    advice = " ".join(match.expand(each.advice) for each, match in found)
    wanted = o.spec(pod).get("nodeSelector") or {}
    advice = " ".join(filter(None, [advice, *(_details(cluster, pod, each, match) for each, match in found)]))
    if _pinned(pod):  # adding a node would not help
        advice = advice.replace("or add a node", f"or make room on {listed(sorted(_pinned(pod)))}")
    step = Step(pod, "No node can run it", first.by, words, advice, first.field)
    if first.by == by.DEVICES:
        return [step, *devices.refused(cluster, pod, summary)]
    if first.by == by.VOLUME_BINDING:
        return [step, *volumes.claims_of(cluster, pod)]
    if NODE_PROBLEMS.search(summary) and first.by in (by.NODE_AFFINITY, by.TAINTS, by.CORDON):
        nodes = cluster.all(NODES, labels=str(selectors.from_set(wanted)))
        pinned = _pinned(pod)
        closed = [n for n in nodes if _is_closed(n) and (not pinned or o.name(n) in pinned)]
        return [step, *cluster.worst(closed[:MAX_NODES])]
    return [step]


def _details(cluster: ClusterState, pod: Object, refusal: Refusal, match: re.Match[str]) -> str:
    """Return details that the scheduler's message omits, such as required labels or untolerated taints."""
    if refusal.by == by.NODE_AFFINITY and (wanted := _wanted_labels(o.spec(pod))):
        return f"It requires {wanted}."
    if refusal.by == by.TAINTS and (taints := _untolerated(cluster.all(NODES), o.spec(pod))):
        return f"It does not tolerate {taints}."
    if refusal.by == by.VOLUME_BINDING:
        return volumes.pinned(cluster, pod)
    if refusal.by == by.PORTS:
        return _port_holder(cluster, pod)
    if refusal.by != by.FIT or not match.groups():
        return ""
    request = podresources.pod_requests(o.spec(pod)).get(match[1])
    sizes = [o.dig(node, "status", "allocatable", match[1]) for node in cluster.all(NODES)]
    if request is None or not sizes:
        return ""
    if not any(sizes):
        return f"No node offers {match[1]} at all. A device plugin must register it."
    largest = max(map(quantity.parse, filter(None, sizes)))
    rest = "" if largest < request else " The scheduler counts other pods' requests, not their usage."
    size = f"{largest.value() >> 20}Mi" if match[1] in ("memory", "ephemeral-storage") else largest
    return f"It requests {request}, and the largest node has {size} in total.{rest}"


def _host_ports(pod: Object) -> set[str]:
    ports = (port for each in o.spec(pod)["containers"] for port in each.get("ports") or ())
    return {f"{each['hostPort']}/{each.get('protocol', 'TCP')}" for each in ports if each.get("hostPort")}


def _port_holder(cluster: ClusterState, pod: Object) -> str:
    for other in cluster.all(PODS):
        node, common = o.spec(other).get("nodeName"), _host_ports(pod) & _host_ports(other)
        is_active = not o.is_finished(other)
        if common and is_active and node and node in (_pinned(pod) or {node}):
            return f"Pod {o.key(other)} has the port {min(common)} on {node}."
    return ""


def _wanted_labels(spec: Object) -> str:
    """Describe a pod's nodeSelector and required node affinity."""
    terms = (nodeaffinity.required_selector(spec) or {}).get("nodeSelectorTerms", ())
    options = [
        " and ".join(
            f"{e['key']} {e['operator']} {','.join(e.get('values') or ())}".strip() for e in expressions
        )
        for term in terms
        if (expressions := term.get("matchExpressions"))
    ]
    return " and ".join(filter(None, [pairs(spec.get("nodeSelector") or {}), " or ".join(options)]))


def excluded_nodes(cluster: ClusterState, spec: Object) -> str:
    """Describe which nodes do not run a DaemonSet with this pod template, and why."""
    nodes = cluster.all(NODES)
    matching = [node for node in nodes if nodeaffinity.pod_matches_node(spec, o.labels(node), o.name(node))]
    # The controller adds tolerations for the taints that Kubernetes itself sets.
    tainted = [node for node in matching if not _is_closed(node) and _untolerated([node], spec)]
    sentences = []
    if others := [o.name(node) for node in nodes if node not in matching]:
        sentences.append(f"It requires {_wanted_labels(spec)}, which excludes {listed(others)}.")
    if tainted:
        sentences.append(
            f"It does not tolerate {_untolerated(tainted, spec)} on {listed(map(o.name, tainted))}."
        )
    return " ".join(sentences)


def _untolerated(nodes: list[Object], spec: Object) -> str:
    """List the node taints that the pod does not tolerate, which the scheduler's message does not name."""
    tolerations = spec.get("tolerations") or ()
    taints = (taint for node in nodes for taint in o.spec(node).get("taints") or ())
    found = {
        f"{taint['key']}={taint.get('value', '')}".removesuffix("=") + f":{taint['effect']}"
        for taint in taints
        if untolerated([taint], tolerations, ("NoSchedule", "NoExecute"))
    }
    return ", ".join(sorted(found)[:MAX_NODES])


def _is_closed(node: Object) -> bool:
    taints = (taint["key"] for taint in o.spec(node).get("taints") or ())
    return bool(o.spec(node).get("unschedulable")) or any(k.startswith("node.kubernetes.io/") for k in taints)


def _pinned(pod: Object) -> set[str]:
    """Return the nodes that a pod's node affinity selects by name, as is the case for DaemonSet pods."""
    required = nodeaffinity.required_selector(o.spec(pod))
    fields = (
        f for term in (required or {}).get("nodeSelectorTerms", ()) for f in term.get("matchFields", ())
    )
    return {name for field in fields if field["operator"] == "In" for name in field["values"]}
