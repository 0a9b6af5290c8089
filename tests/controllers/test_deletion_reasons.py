"""A ReplicaSet can say why it deletes one pod and not another."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from controllers.replicaset import compute_plan, explain_deletions


def pod(name: str, node: str = "n", phase: str = "Running", cost: int = 0, restarts: int = 0) -> Object:
    annotations = {"controller.kubernetes.io/pod-deletion-cost": str(cost)}
    return {
        "metadata": {"name": name, "uid": name, "annotations": annotations},
        "spec": {"nodeName": node},
        "status": {"phase": phase, "containerStatuses": [{"name": "c", "restartCount": restarts}]},
    }


@pytest.mark.parametrize(
    ("victim", "reason"),
    [
        (pod("v", node="", cost=5), "it has no node"),
        (pod("v", phase="Pending"), "it is in an earlier phase"),
        (pod("v", cost=-1), "its deletion cost is lower"),
        (pod("v", node="crowded"), "its node has more pods of this application"),
        (pod("v", restarts=1), "it has restarted more often"),
    ],
)
def test_the_reason_is_the_rule_that_decided(victim: Object, reason: str) -> None:
    owned = [pod("other"), victim]
    related = [*owned, pod("sibling", node="crowded")]
    plan = compute_plan({"metadata": {}, "spec": {"replicas": 1}}, owned, related, 0)
    assert plan.delete == (victim,)
    assert explain_deletions(plan, owned, related, 0) == [f"compared with other, {reason}"]
