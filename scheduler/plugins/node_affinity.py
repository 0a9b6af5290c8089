"""NodeAffinity: nodeSelector, required and preferred node affinity.

The profile can add an affinity for all pods (NodeAffinityArgs.addedAffinity).
"""

from __future__ import annotations

import numpy as np

from scheduler.columns import Columns, Rows
from scheduler.constraints import NodeTerm
from scheduler.framework import ClusterEvent, FilterResult, Refusal, Scores, common_signature
from scheduler.plugins import matching
from scheduler.podinfo import PodInfo

_REASON = ("node(s) didn't match Pod's node affinity/selector",)
_ENFORCED = ("node(s) didn't match scheduler-enforced node affinity",)
Preferences = tuple[tuple[int, NodeTerm], ...]


class NodeAffinity:
    name = "NodeAffinity"
    events = ClusterEvent.NODE_ADDED | ClusterEvent.NODE_LABELS
    local_filter = True
    local_score = False  # the scores are normalised over all feasible nodes
    sign_pod = common_signature

    def __init__(self, added: tuple[NodeTerm, ...] | None = None, preferred: Preferences = ()) -> None:
        self._added = added
        self._preferred = preferred

    def pre_filter(self, pod: PodInfo, nodes: Columns) -> Refusal | None:
        """If every term names its nodes, as for the pods of a DaemonSet, no other node is considered."""
        names: set[str] = set()
        for term in pod.node_terms or ():
            named = [set(each.values) for each in term.fields if each.operator == "In"]
            if not named:
                return None
            names |= set.intersection(*named)
        if names:
            return Refusal(
                self.name, f"node(s) didn't satisfy plugin(s) [{self.name}]", except_nodes=frozenset(names)
            )
        return Refusal(self.name, "pod affinity terms conflict") if pod.node_terms else None

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        passes = matching.required(pod, nodes, rows)
        if self._added is None:
            return None if passes is None else FilterResult(passes, lambda _: _REASON, final=True)
        enforced = matching.any_term(self._added, nodes, rows)
        return FilterResult(
            enforced if passes is None else passes & enforced,
            lambda at: _REASON if enforced[at] else _ENFORCED,
            final=True,
            kinds=lambda fallen: enforced[fallen].astype(np.int64),
        )

    def pre_score(self, pod: PodInfo, nodes: Columns) -> bool:
        return bool(pod.preferred_node_terms or self._preferred)

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        total = np.zeros(nodes.live[rows].size)
        for weight, node_term in (*pod.preferred_node_terms, *self._preferred):
            total += weight * matching.term(node_term, nodes, rows)
        return matching.normalise(total)
