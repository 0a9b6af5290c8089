"""A pod's wishes for its place, compiled from the API's JSON: selectors, affinity, spreading, tolerations.

The API can say one thing in several ways, and leaves defaults out. Here each thing has one form.

Invariant: all values are immutable and hashable. So equal constraints of different pods can share one count
of the pods that they select (`topologycounts`).

Upstream: `AffinityTerm` in framework/types.go, and `topologySpreadConstraint` of its plugin.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from apimachinery import api, nodeaffinity, selectors, tolerations
from apimachinery.objects import AnyObject
from apimachinery.selectors import LabelSelector, label_selector_from

Labels = Mapping[str, str]

# -- node affinity -------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Requirement:
    """One expression of a node selector, such as `zone In (a, b)`. `plugins/matching.py` applies it."""

    key: str
    operator: str
    values: tuple[str, ...] = ()

    @functools.cached_property
    def rule_for_nodes(self) -> selectors.Requirement | None:
        """The parsed rule, which the kubelet applies too. None if the expression is malformed."""
        return nodeaffinity.parse_requirement(self.key, self.operator, self.values)


def compile_exact_labels(labels: Labels | None) -> tuple[Requirement, ...]:
    """`app: web` is short for `app In (web)`. The keys are sorted, so that equal maps give equal results."""
    if not labels:
        return ()
    return tuple(Requirement(key, "In", (labels[key],)) for key in sorted(labels))


def compile_expressions(expressions: Iterable[AnyObject] | None) -> tuple[Requirement, ...]:
    """The entries of a list such as `matchExpressions`. Those of `allowedTopologies` have no operator."""
    requirements = []
    for expression in expressions or ():
        values = tuple(expression.get("values") or ())
        requirements.append(Requirement(expression["key"], expression.get("operator", "In"), values))
    return tuple(requirements)


@dataclass(frozen=True, slots=True)
class NodeTerm:
    """One term of a node selector. A node must meet all of its requirements."""

    expressions: tuple[Requirement, ...]  # on labels
    fields: tuple[Requirement, ...]  # on `metadata.name`


def compile_node_selector(selector: api.NodeSelector | None) -> tuple[NodeTerm, ...] | None:
    """The terms of which one must match. None stands for no selector, and allows every node."""
    if selector is None:
        return None
    return tuple(_compile_node_term(term) for term in selector.get("nodeSelectorTerms") or ())


def compile_preferences(terms: list[api.PreferredSchedulingTerm] | None) -> tuple[tuple[int, NodeTerm], ...]:
    """Preferred node affinity: each term with the weight that a matching node gains."""
    return tuple((int(term["weight"]), _compile_node_term(term["preference"])) for term in terms or ())


def _compile_node_term(term: api.NodeSelectorTerm) -> NodeTerm:
    on_labels = compile_expressions(term.get("matchExpressions"))
    on_fields = compile_expressions(term.get("matchFields"))
    return NodeTerm(on_labels, on_fields)


# -- pod affinity and spreading ------------------------------------------------------------------------------
# Both count pods by *domain*: all nodes that have the same value for a label, the topology key.


@dataclass(frozen=True, slots=True)
class PodTerm:
    """Which other pods a pod wants, or does not want, in its domain."""

    selector: LabelSelector
    topology_key: str
    namespaces: frozenset[str] | None  # None means all
    namespace_selector: LabelSelector | None = None  # selects further namespaces
    skips_terminating: bool = False  # spreading does not count pods that are about to go

    def covers(self, namespace: str, namespace_labels: Labels) -> bool:
        """True if the pods of this namespace can count."""
        if self.namespaces is None or namespace in self.namespaces:
            return True
        return self.namespace_selector is not None and self.namespace_selector.matches(namespace_labels)


def compile_required_terms(
    affinity: api.PodAffinity | api.PodAntiAffinity, namespace: str, labels: Labels
) -> tuple[PodTerm, ...]:
    """The terms that filter, for a pod with this namespace and these labels."""
    terms = affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or ()
    return tuple(_compile_pod_term(term, namespace, labels) for term in terms)


def compile_preferred_terms(
    affinity: api.PodAffinity | api.PodAntiAffinity, namespace: str, labels: Labels
) -> tuple[tuple[int, PodTerm], ...]:
    """The terms that only score, each with its weight."""
    compiled = []
    for weighted in affinity.get("preferredDuringSchedulingIgnoredDuringExecution") or ():
        term = _compile_pod_term(weighted["podAffinityTerm"], namespace, labels)
        compiled.append((int(weighted["weight"]), term))
    return tuple(compiled)


def _compile_pod_term(term: api.PodAffinityTerm, own_namespace: str, own_labels: Labels) -> PodTerm:
    """Fill in what the term takes from its own pod, so that it can be compared without that pod."""
    selector = label_selector_from(term.get("labelSelector"))
    selector = _with_label_keys(selector, term.get("matchLabelKeys"), selectors.IN, own_labels)
    selector = _with_label_keys(selector, term.get("mismatchLabelKeys"), selectors.NOT_IN, own_labels)
    topology_key = term["topologyKey"]

    named = frozenset(term.get("namespaces") or ())
    namespace_selector = term.get("namespaceSelector")
    if namespace_selector is None:
        return PodTerm(selector, topology_key, named or frozenset({own_namespace}))
    if not namespace_selector:
        return PodTerm(selector, topology_key, namespaces=None)  # an empty selector matches all
    return PodTerm(selector, topology_key, named, label_selector_from(namespace_selector))


def _with_label_keys(
    selector: LabelSelector, keys: list[str] | None, operator: str, own_labels: Labels
) -> LabelSelector:
    """`matchLabelKeys` and `mismatchLabelKeys` add requirements with the pod's own values for these keys.

    With the key `pod-template-hash`, for example, only the pods of the same rollout count.
    """
    if not keys or selector.nothing:
        return selector
    present = [key for key in keys if key in own_labels]
    added = [selectors.Requirement(key, operator, frozenset({own_labels[key]})) for key in present]
    return LabelSelector((*selector.requirements, *added))


@dataclass(frozen=True, slots=True)
class Spread:
    """One topology spread constraint."""

    max_skew: int  # a domain may have this many selected pods more than the emptiest one
    topology_key: str
    hard: bool  # it filters; otherwise it only scores
    selector: LabelSelector
    min_domains: int = 1  # while there are fewer, the emptiest one counts as 0
    honor_affinity: bool = True  # only nodes that the pod's node affinity allows are counted
    honor_taints: bool = False  # only nodes whose taints the pod tolerates are counted


def compile_spread(constraint: api.TopologySpreadConstraint, own_labels: Labels) -> Spread:
    """One entry of `spec.topologySpreadConstraints`, with its defaults."""
    selector = label_selector_from(constraint.get("labelSelector"))
    return Spread(
        max_skew=int(constraint["maxSkew"]),
        topology_key=constraint["topologyKey"],
        hard=constraint.get("whenUnsatisfiable", "DoNotSchedule") == "DoNotSchedule",
        selector=_with_label_keys(selector, constraint.get("matchLabelKeys"), selectors.IN, own_labels),
        min_domains=int(constraint.get("minDomains") or 1),
        honor_affinity=constraint.get("nodeAffinityPolicy", "Honor") == "Honor",
        honor_taints=constraint.get("nodeTaintsPolicy", "Ignore") == "Honor",
    )


# -- tolerations ---------------------------------------------------------------------------------------------


class Toleration(NamedTuple):
    """One entry of `spec.tolerations`. Its fields have the API's names."""

    key: str
    operator: str
    value: str
    effect: str

    def tolerates(self, key: str, value: str, effect: str) -> bool:
        """True if it covers the taint with these fields."""
        return _tolerates(self, key, value, effect)


@functools.lru_cache(maxsize=16_384)  # the same pairs are compared in every decision
def _tolerates(toleration: Toleration, key: str, value: str, effect: str) -> bool:
    """Ask the rule that the kubelet and the controllers use too."""
    taint: api.Taint = {"key": key, "value": value, "effect": effect}
    return tolerations.tolerates(toleration._asdict(), taint)


def compile_toleration(toleration: api.Toleration) -> Toleration:
    """The fields that matter for scheduling. `tolerationSeconds` matters only for eviction."""
    return Toleration(
        key=toleration.get("key", ""),
        operator=toleration.get("operator", "Equal"),
        value=toleration.get("value", ""),
        effect=toleration.get("effect", ""),
    )
