"""Matches nodes against a pod's or a volume's node affinity (`component-helpers/.../nodeaffinity`). Pure.

A NodeSelector is a list of terms, and one matching term is enough. A term is a list of requirements, and all
must match. An empty or malformed term matches no node, and does not spoil the other terms.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping

from apimachinery import meta, selectors
from apimachinery.api import Affinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm
from apimachinery.objects import AnyObject

_OPERATORS = {**selectors.OPERATORS, "Gt": selectors.GREATER, "Lt": selectors.LESS}


def pod_matches_node(spec: AnyObject, node_labels: Mapping[str, str], node_name: str) -> bool:
    """True if the node meets a PodSpec's `nodeSelector` and required affinity (`RequiredNodeAffinity`)."""
    wanted_labels: Mapping[str, str] = spec.get("nodeSelector") or {}
    if any(node_labels.get(key) != value for key, value in wanted_labels.items()):
        return False
    selector = required_selector(spec)
    return selector is None or selector_matches_node(selector, node_labels, node_name)


def required_selector(spec: AnyObject) -> NodeSelector | None:
    """The required node affinity of a PodSpec. None allows every node, and an empty selector none."""
    affinity: Affinity = spec.get("affinity") or {}
    node_affinity = affinity.get("nodeAffinity") or {}
    return node_affinity.get("requiredDuringSchedulingIgnoredDuringExecution")


def selector_matches_node(selector: AnyObject, node_labels: Mapping[str, str], node_name: str = "") -> bool:
    """True if a term of the NodeSelector matches. Volumes are checked without a name, by labels alone."""
    terms: list[NodeSelectorTerm] = selector.get("nodeSelectorTerms") or []
    return any(_term_matches_node(term, node_labels, node_name) for term in terms)


@functools.lru_cache(1024)  # one requirement is compared with many nodes
def parse_requirement(key: str, operator: str, values: tuple[str, ...]) -> selectors.Requirement | None:
    """One entry of `matchExpressions`; None if it is malformed (`labels.NewRequirement`)."""
    if operator in ("Gt", "Lt"):
        well_formed = len(values) == 1 and selectors.parse_integer(values[0]) is not None
    elif operator in ("In", "NotIn"):
        well_formed = bool(values)
    else:
        well_formed = operator in _OPERATORS and not values
    if not well_formed or any(meta.qualified_name(key)):
        return None
    if any(problem for value in values for problem in meta.label_value(value)):
        return None
    return selectors.Requirement(key, _OPERATORS[operator], frozenset(values))


def _term_matches_node(term: NodeSelectorTerm, node_labels: Mapping[str, str], node_name: str) -> bool:
    on_labels = term.get("matchExpressions") or []
    on_fields = term.get("matchFields") or []
    if not on_labels and not on_fields:
        return False
    if not all(_matches_labels(requirement, node_labels) for requirement in on_labels):
        return False
    return all(_matches_name(requirement, node_name) for requirement in on_fields)


def _matches_labels(requirement: NodeSelectorRequirement, node_labels: Mapping[str, str]) -> bool:
    values = tuple(requirement.get("values") or ())
    parsed = parse_requirement(requirement["key"], requirement["operator"], values)
    return parsed is not None and parsed.matches(node_labels)


def _matches_name(requirement: NodeSelectorRequirement, node_name: str) -> bool:
    """One entry of `matchFields`. Validation allows no other field than `metadata.name`."""
    values = requirement.get("values") or []
    if requirement["operator"] not in ("In", "NotIn") or len(values) != 1:
        return False
    if not node_name:
        return True
    if requirement["operator"] == "In":
        return values[0] == node_name
    return values[0] != node_name
