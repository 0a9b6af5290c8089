"""NodeDeclaredFeatures: a node must declare the features that a pod needs (KEP-5328)."""

from __future__ import annotations

import numpy as np

from scheduler.columns import Columns, Rows
from scheduler.framework import ClusterEvent, FilterResult, common_signature
from scheduler.podinfo import PodInfo

_REASON = ("node(s) didn't match Pod's required features",)


class NodeDeclaredFeatures:
    name = "NodeDeclaredFeatures"
    events = ClusterEvent.NODE_ADDED | ClusterEvent.NODE_FEATURES
    local_filter = True
    sign_pod = common_signature

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if not pod.features:
            return None
        declared = (nodes.features.get(row, ()) for row in np.arange(nodes.top)[rows].tolist())
        passes = np.array([pod.features.issubset(each) for each in declared], dtype=np.bool_)
        return FilterResult(passes, lambda _: _REASON, final=True)
