"""TaintToleration: excludes nodes with taints that the pod does not tolerate.

NoSchedule and NoExecute taints must be tolerated; PreferNoSchedule taints lower the score. Nodes with equal
taints share an id, so tolerations are compared once per distinct set of taints, not per node.
"""

from __future__ import annotations

import numpy as np

from scheduler.columns import Columns, Rows, Taint
from scheduler.constraints import Toleration
from scheduler.framework import MAX_SCORE, ClusterEvent, FilterResult, Scores
from scheduler.labelcolumn import Mask
from scheduler.plugins.matching import normalise
from scheduler.podinfo import PodInfo

_HARD = ("NoSchedule", "NoExecute")
_REASON = ("node(s) had untolerated taint(s)",)  # not named: whoever reads pods may not read nodes


def _tolerated(tolerations: tuple[Toleration, ...], taint: Taint) -> bool:
    return any(item.tolerates(taint.key, taint.value, taint.effect) for item in tolerations)


def _tolerates_all(pod: PodInfo, taints: tuple[Taint, ...]) -> bool:
    return all(taint.effect not in _HARD or _tolerated(pod.tolerations, taint) for taint in taints)


def admitted(pod: PodInfo, nodes: Columns, rows: Rows) -> Mask:
    """A mask of the rows without a taint that excludes the pod."""
    allowed = np.array([_tolerates_all(pod, taints) for taints in nodes.taint_sets], dtype=np.bool_)
    out: Mask = allowed[nodes.taint_set[rows]]
    return out


class TaintToleration:
    name = "TaintToleration"
    events = ClusterEvent.NODE_ADDED | ClusterEvent.NODE_TAINTS
    local_filter = True
    local_score = False  # the scores are normalised over all feasible nodes

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if len(nodes.taint_sets) == 1:
            return None
        return FilterResult(admitted(pod, nodes, rows), lambda _: _REASON, final=True)

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        soft = [self._cost(pod, taints) for taints in nodes.taint_sets]
        if not any(soft):
            return float(MAX_SCORE)
        return normalise(np.array(soft, dtype=np.float64)[nodes.taint_set[rows]], reverse=True)

    def _cost(self, pod: PodInfo, taints: tuple[Taint, ...]) -> int:
        """The number of PreferNoSchedule taints that are not tolerated.

        Only tolerations for that effect or for all effects count.
        """
        tolerations = tuple(each for each in pod.tolerations if each.effect in ("", "PreferNoSchedule"))
        return sum(t.effect == "PreferNoSchedule" and not _tolerated(tolerations, t) for t in taints)
