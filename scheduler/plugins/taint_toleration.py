"""TaintToleration: excludes nodes with taints that the pod does not tolerate.

NoSchedule and NoExecute taints must be tolerated; PreferNoSchedule taints lower the score. Nodes with equal
taints share an id, so tolerations are compared once per distinct set of taints, not per node.
"""

from __future__ import annotations

import numpy as np

from scheduler.columns import Columns, Rows, Taint
from scheduler.constraints import Toleration
from scheduler.framework import MAX_SCORE, ClusterEvent, FilterResult, Scores, common_signature
from scheduler.labelcolumn import Mask
from scheduler.podinfo import PodInfo

_HARD = ("NoSchedule", "NoExecute")
_REASON = ("node(s) had untolerated taint(s)",)  # not named: whoever reads pods may not read nodes


def may_run_on(tolerations: tuple[Toleration, ...], taints: tuple[Taint, ...]) -> bool:
    """The filter for one node: the pod must tolerate each of its NoSchedule and NoExecute taints."""
    return all(is_tolerated(tolerations, taint) for taint in taints if taint.effect in _HARD)


def is_tolerated(tolerations: tuple[Toleration, ...], taint: Taint) -> bool:
    """True if any toleration matches the taint."""
    return any(toleration.tolerates(taint.key, taint.value, taint.effect) for toleration in tolerations)


def count_intolerable(tolerations: tuple[Toleration, ...], taints: tuple[Taint, ...]) -> int:
    """The number of a node's PreferNoSchedule taints that the pod does not tolerate."""
    count = 0
    for taint in taints:
        if taint.effect == "PreferNoSchedule" and not is_tolerated(tolerations, taint):
            count += 1
    return count


def score_of(count: int, highest_count: int) -> int:
    """The score for one node: MAX_SCORE without such taints, and 0 with the most of any feasible node.

    Between those, the loss is proportional, and is rounded down. So 1 of 3 gives 67.
    """
    if highest_count == 0:
        return MAX_SCORE
    return MAX_SCORE - MAX_SCORE * count // highest_count


def admitted(pod: PodInfo, nodes: Columns, rows: Rows) -> Mask:
    """A mask of the rows without a taint that excludes the pod."""
    allowed = np.array([may_run_on(pod.tolerations, taints) for taints in nodes.taint_sets], dtype=np.bool_)
    out: Mask = allowed[nodes.taint_set[rows]]
    return out


class TaintToleration:
    name = "TaintToleration"
    events = ClusterEvent.NODE_ADDED | ClusterEvent.NODE_TAINTS
    local_filter = True
    local_score = False  # the scores are normalised over all feasible nodes
    sign_pod = common_signature

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if len(nodes.taint_sets) == 1:
            return None
        return FilterResult(admitted(pod, nodes, rows), lambda _: _REASON, final=True)

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        counts = [count_intolerable(pod.tolerations, taints) for taints in nodes.taint_sets]
        if not any(counts):
            return float(MAX_SCORE)
        set_of_each_node = nodes.taint_set[rows]
        highest_count = int(np.array(counts)[set_of_each_node].max(initial=0))
        score_by_set = np.array([score_of(count, highest_count) for count in counts], dtype=np.float64)
        scores: Scores = score_by_set[set_of_each_node]
        return scores
