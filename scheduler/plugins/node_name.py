"""NodeName: a pod with a node name fits only on that node."""

from __future__ import annotations

from scheduler.columns import Columns, Rows
from scheduler.framework import ClusterEvent, FilterResult
from scheduler.podinfo import PodInfo

_REASON = ("node(s) didn't match the requested node name",)


class NodeName:
    name = "NodeName"
    events = ClusterEvent.NODE_ADDED
    local_filter = True

    def sign_pod(self, pod: PodInfo) -> str:
        return pod.node_name

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
        if not pod.node_name:
            return None
        return FilterResult(nodes.named((pod.node_name,))[rows], lambda _: _REASON, final=True)
