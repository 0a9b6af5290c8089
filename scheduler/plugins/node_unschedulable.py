"""NodeUnschedulable: cordoned nodes accept only pods that tolerate it."""

from __future__ import annotations

import numpy as np

from scheduler.columns import Columns, Rows
from scheduler.framework import ClusterEvent, FilterResult, common_signature
from scheduler.podinfo import PodInfo

_TAINT = "node.kubernetes.io/unschedulable"
_REASON = ("node(s) were unschedulable",)


class NodeUnschedulable:
    name = "NodeUnschedulable"
    events = ClusterEvent.NODE_ADDED | ClusterEvent.NODE_TAINTS
    local_filter = True
    sign_pod = common_signature

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        cordoned = nodes.unschedulable[rows]
        if np.count_nonzero(cordoned) == 0:  # faster than `any`
            return None
        if any(toleration.tolerates(_TAINT, "", "NoSchedule") for toleration in pod.tolerations):
            return None
        return FilterResult(~cordoned, lambda _: _REASON, final=True)
