"""An independent implementation of the scheduler's hard constraints, without any caching.

Each `*_objection` function returns the reason why a pod does not fit, or an empty string if it does.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Sequence

from apimachinery import objects as o
from apimachinery import quantity
from apimachinery.api import (
    Node,
    Pod,
    PodSpec,
    Taint,
    Toleration,
)
from apimachinery.objects import AnyObject
from hardway.simulation.judges.history import History, describe
from hardway.simulation.judges.rules.common import (
    all_containers,
    has_labels,
    is_active,
    is_finished,
    matches,
    matches_node,
    node_of,
)

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
CORDON: Taint = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}


def tolerations_of(taint: Taint, spec: PodSpec) -> list[Toleration]:
    return [
        toleration
        for toleration in spec.get("tolerations", [])
        if toleration.get("key") in (None, taint["key"])
        and toleration.get("effect") in (None, taint["effect"])
        and (toleration.get("operator") == "Exists" or toleration.get("value") == taint.get("value"))
    ]


def untolerated_taints(spec: PodSpec, node: Node, *effects: str) -> list[Taint]:
    taints = o.spec(node).get("taints", []) + ([CORDON] if o.spec(node).get("unschedulable") else [])
    return [taint for taint in taints if taint["effect"] in effects and not tolerations_of(taint, spec)]


def selects_node(spec: PodSpec, node: Node) -> bool:
    affinity = o.dig(spec, "affinity", "nodeAffinity", REQUIRED)
    return has_labels(node, spec.get("nodeSelector", {})) and matches_node(affinity, node)


def node_objection(pod: Pod, node: Node) -> str:
    if not selects_node(pod["spec"], node):
        return "it does not select that node"
    taints = untolerated_taints(pod["spec"], node, "NoSchedule", "NoExecute")
    return f"it does not tolerate the taint {taints[0]['key']}" if taints else ""


# -- resources and ports -------------------------------------------------------------------------------------


def _thousandths(amounts: AnyObject | None) -> Counter[str]:
    return Counter({name: quantity.parse(text).milli() for name, text in (amounts or {}).items()})


def _requests(pod: Pod) -> Counter[str]:
    """Return a pod's effective resource requests, which is the most that it needs at any one time.

    An init container runs alongside the sidecars that start before it.
    """
    spec = pod["spec"]
    running: Counter[str] = Counter()
    peak: Counter[str] = Counter()
    for container in all_containers(pod):
        with_container = running + _thousandths(o.dig(container, "resources", "requests"))
        peak |= with_container
        if container.get("restartPolicy") == "Always" or container in spec["containers"]:
            running = with_container
    peak |= _thousandths(o.dig(spec, "resources", "requests"))
    return peak + _thousandths(spec.get("overhead")) + Counter(pods=1000)


def pods_on(node: Node, pods: Sequence[Pod]) -> list[Pod]:
    return [pod for pod in pods if node_of(pod) == o.name(node) and not is_finished(pod)]


def free_resources(node: Node, pods: Sequence[Pod]) -> Counter[str]:
    """Return the allocatable resources of a node minus the requests of its pods, in milli-units."""
    free = _thousandths(o.status(node).get("allocatable"))
    for pod in pods_on(node, pods):
        free -= _requests(pod)
    return free


def _share_a_host_port(pod: Pod, other: Pod) -> bool:
    def host_ports(owner: Pod) -> list[AnyObject]:
        ports = [port for container in all_containers(owner) for port in container.get("ports", [])]
        return [port for port in ports if port.get("hostPort")]

    for ours, theirs in itertools.product(host_ports(pod), host_ports(other)):
        addresses = {ours.get("hostIP"), theirs.get("hostIP")} - {None, "0.0.0.0"}
        if len(addresses) < 2 and all(ours.get(key) == theirs.get(key) for key in ("hostPort", "protocol")):
            return True
    return False


def room_objection(pod: Pod, node: Node, pods: Sequence[Pod]) -> str:
    if missing := _requests(pod) - free_resources(node, pods):
        return f"the node has too little {min(missing)} left"
    for other in pods_on(node, pods):
        if _share_a_host_port(pod, other):
            return f"{describe(other)} uses the same host port"
    return ""


# -- other pods ----------------------------------------------------------------------------------------------


def _terms(pod: Pod, kind: str) -> list[AnyObject]:
    return o.dig(pod, "spec", "affinity", kind, REQUIRED) or []


def _term_selects(term: AnyObject, owner: Pod, other: Pod, history: History) -> bool:
    """Return True if an affinity term of `owner` selects the pod `other`.

    A term without namespaces applies to the owner's namespace.
    """
    namespace = o.namespace(other)
    if "namespaceSelector" in term:
        is_selected = matches(term["namespaceSelector"], history.get("Namespace", namespace) or {})
    else:
        is_selected = not term.get("namespaces") and namespace == o.namespace(owner)
    is_in_namespace = is_selected or namespace in term.get("namespaces", [])
    return is_in_namespace and matches(term.get("labelSelector"), other)


def _is_near(term: AnyObject, node: Node, other: Pod, history: History) -> bool:
    """Return True if the pod `other` runs in the same topology domain as the node."""
    domain = o.labels(node).get(term["topologyKey"])
    its_node = history.get("Node", node_of(other)) or {}
    return domain is not None and domain == o.labels(its_node).get(term["topologyKey"])


def anti_affinity_objection(pod: Pod, node: Node, pods: Sequence[Pod], history: History) -> str:
    for other in pods:
        for owner, repelled in ((pod, other), (other, pod)):
            for term in _terms(owner, "podAntiAffinity"):
                if _term_selects(term, owner, repelled, history) and _is_near(term, node, other, history):
                    return f"anti-affinity keeps it away from {describe(other)}"
    return ""


def affinity_objection(pod: Pod, node: Node, pods: Sequence[Pod], history: History) -> str:
    terms = _terms(pod, "podAffinity")

    def attracts(other: Pod) -> bool:
        return all(_term_selects(term, pod, other, history) for term in terms)

    partners = list(filter(attracts, pods))
    is_first_of_its_group = not partners and attracts(pod)
    for term in terms:
        may_begin_here = is_first_of_its_group and term["topologyKey"] in o.labels(node)
        if not may_begin_here and not any(_is_near(term, node, other, history) for other in partners):
            return "no pod in that domain matches its pod affinity"
    return ""


def has_domain_for(pod: Pod, other: Pod, history: History) -> bool:
    """Return True if the node of `other` exists and has a topology label used by the pod's affinity terms."""
    labels = o.labels(history.get("Node", node_of(other)) or {})
    return any(term["topologyKey"] in labels for term in _terms(pod, "podAffinity"))


def _spread_constraints(pod: Pod) -> list[AnyObject]:
    constraints = pod["spec"].get("topologySpreadConstraints", [])
    return [each for each in constraints if each["whenUnsatisfiable"] == "DoNotSchedule"]


def _is_eligible(node: Node, pod: Pod, constraint: AnyObject) -> bool:
    """Return True if the pods on this node count towards a topology spread constraint."""
    if any(each["topologyKey"] not in o.labels(node) for each in _spread_constraints(pod)):
        return False
    is_tainted = untolerated_taints(pod["spec"], node, "NoSchedule", "NoExecute")
    if is_tainted and constraint.get("nodeTaintsPolicy") == "Honor":
        return False
    return constraint.get("nodeAffinityPolicy") == "Ignore" or selects_node(pod["spec"], node)


def spread_objection(pod: Pod, node: Node, pods: Sequence[Pod], history: History) -> str:
    for constraint in _spread_constraints(pod):
        key = constraint["topologyKey"]
        if key not in o.labels(node):
            return f"the node does not have the label {key}"
        counted = [each for each in pods if is_active(each) and _term_selects(constraint, pod, each, history)]
        by_domain: Counter[str] = Counter()
        for other in history.all("Node"):
            if _is_eligible(other, pod, constraint):
                by_domain[o.labels(other)[key]] += len(pods_on(other, counted))
        fewest = min(by_domain.values()) if len(by_domain) >= constraint.get("minDomains", 1) else 0
        here = by_domain[o.labels(node)[key]] + matches(constraint.get("labelSelector"), pod)
        if here - fewest > constraint["maxSkew"]:
            return "that exceeds its maxSkew"
    return ""


def is_counted_for(pod: Pod, other: Pod, history: History) -> bool:
    """Return True if one of the pod's affinity terms or spread constraints selects the pod `other`."""
    terms = [*_terms(pod, "podAffinity"), *_spread_constraints(pod)]
    return any(_term_selects(term, pod, other, history) for term in terms)
