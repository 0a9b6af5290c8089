"""Compares node selector terms with many nodes at once, and normalises scores.

`apimachinery/nodeaffinity.py` says what an expression means. This file applies that to columns.
"""

from __future__ import annotations

import numpy as np

from apimachinery import selectors
from scheduler.columns import Columns, Rows
from scheduler.constraints import NodeTerm, Requirement
from scheduler.framework import MAX_SCORE, Scores
from scheduler.labelcolumn import ABSENT, Ids, LabelColumn, Mask
from scheduler.podinfo import PodInfo


def expression(requirement: Requirement, nodes: Columns, rows: Rows) -> Mask:
    """Compare one label expression with the rows. A malformed one matches no node."""
    column = nodes.label_column(requirement.key)
    ids = column.ids[rows]
    rule = requirement.rule_for_nodes
    matches: Mask
    if rule is None:
        matches = np.zeros(ids.size, dtype=np.bool_)
    elif rule.operator == selectors.EXISTS:
        matches = ids != ABSENT
    elif rule.operator == selectors.NOT_EXISTS:
        matches = ids == ABSENT
    elif rule.operator == selectors.IN:
        matches = _has_any_value(column, ids, requirement.values)
    elif rule.operator == selectors.NOT_IN:
        matches = ~_has_any_value(column, ids, requirement.values)
    else:
        # Gt and Lt need the text, so the rule sees each distinct value once. That of ABSENT is no number.
        by_value = np.array([rule.matches({rule.key: value}) for value in column.values], dtype=np.bool_)
        matches = by_value[ids]
    return matches


def _has_any_value(column: LabelColumn, ids: Ids, values: tuple[str, ...]) -> Mask:
    if len(values) > 1:
        return np.isin(ids, [column.id_of(value) for value in values])
    matches: Mask = ids == column.id_of(values[0])  # far faster than `isin`
    return matches


def _field(requirement: Requirement, nodes: Columns, rows: Rows) -> Mask:
    """A field expression. `metadata.name` is the only field that Kubernetes supports here."""
    if requirement.key != "metadata.name":
        raise ValueError(f"unknown node field {requirement.key!r}")
    among = nodes.named(requirement.values)[rows]
    return among if requirement.operator == "In" else ~among


def term(node_term: NodeTerm, nodes: Columns, rows: Rows) -> Mask:
    """All expressions of a term must match; an empty term matches no node."""
    out: Mask = np.ones_like(nodes.live[rows])
    if not node_term.expressions and not node_term.fields:
        return ~out
    for requirement in node_term.expressions:
        out &= expression(requirement, nodes, rows)
    for requirement in node_term.fields:
        out &= _field(requirement, nodes, rows)
    return out


def any_term(terms: tuple[NodeTerm, ...], nodes: Columns, rows: Rows) -> Mask:
    """One matching term is enough."""
    out: Mask = np.zeros_like(nodes.live[rows])
    for node_term in terms:
        out |= term(node_term, nodes, rows)
    return out


def required(pod: PodInfo, nodes: Columns, rows: Rows) -> Mask | None:
    """nodeSelector and required node affinity together; None when the pod has neither."""
    if not pod.node_selector and pod.node_terms is None:
        return None
    out: Mask = np.ones_like(nodes.live[rows])
    for requirement in pod.node_selector:
        out &= expression(requirement, nodes, rows)
    if pod.node_terms is not None:
        out &= any_term(pod.node_terms, nodes, rows)
    return out


def normalise(scores: Scores) -> Scores | float:
    """Scale the scores so that the highest becomes MAX_SCORE (`helper.DefaultNormalizeScore`).

    Results are rounded down, as in kube-scheduler. Example: 1, 2 and 4 become 25, 50 and 100.
    """
    highest = scores.max(initial=0.0)
    if highest == 0:
        return 0.0
    out: Scores = np.floor(scores * MAX_SCORE / highest)
    return out
