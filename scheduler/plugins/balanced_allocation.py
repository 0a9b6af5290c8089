"""NodeResourcesBalancedAllocation: prefers nodes where the pod evens out the use of resources."""

from __future__ import annotations

import numpy as np

from scheduler.columns import Columns, Rows
from scheduler.framework import MAX_SCORE, Scores, common_signature
from scheduler.plugins.node_devices import amounts_for_scoring
from scheduler.plugins.resources_fit import is_scalar, may_come_from_classes
from scheduler.podinfo import CPU, MEMORY, PodInfo


class BalancedAllocation:
    name = "NodeResourcesBalancedAllocation"
    sign_pod = common_signature

    def __init__(self, resources: tuple[str, ...] = (CPU, MEMORY)) -> None:
        self._resources = resources
        self.local_score = not may_come_from_classes(resources)

    def pre_score(self, pod: PodInfo, nodes: Columns) -> bool:
        """False for pods without requests (best effort)."""
        return any(pod.requests.get(resource) for resource in self._resources)

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores | float | None:
        """75, plus half of what the pod adds to the node's balance (the rule since Kubernetes 1.36).

        The balance is 100 minus the standard deviation of the used shares in percent. Example: with 60% of
        cpu and 20% of memory in use it is 80. A pod that makes both 60% adds 20, so the score is 85.
        """
        resources = [each for each in self._resources if not is_scalar(each) or pod.requests.get(each)]
        amounts = np.array([amounts_for_scoring(nodes, rows, each) for each in resources])
        total, used = amounts[:, 0], amounts[:, 1]
        wanted = np.array([[pod.requests.get(each, 0)] for each in resources])
        shares = np.minimum(np.array((used, used + wanted)) / np.maximum(total, 1), 1.0)
        before, after = np.floor((1 - _deviation(shares, total > 0)) * MAX_SCORE)
        out: Scores = MAX_SCORE // 2 + (MAX_SCORE // 2 + after - before) // 2
        return out


def _deviation(shares: Scores, counted: np.ndarray) -> Scores:
    """For each node the standard deviation over the resources that it has.

    The axes of `shares` are: without and with the pod, resource, node.
    """
    if len(counted) == 2:
        both: Scores = np.abs(shares[:, 0] - shares[:, 1]) / 2 * (counted[0] & counted[1])
        return both
    held = np.maximum(counted.sum(axis=0), 1)
    mean = (shares * counted).sum(axis=1, keepdims=True) / held
    out: Scores = np.sqrt(((shares - mean) ** 2 * counted).sum(axis=1) / held)
    return out
