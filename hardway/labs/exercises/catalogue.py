"""Lists the functions that the learner writes in each exercise.

No function belongs to two exercises, so one copy of the source can hold all of them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from hardway.labs import course


@dataclass(frozen=True)
class Exercise:
    """An exercise, which has the `name` of its lab.

    `lab` identifies it in a learner's copy of the source. That number must never change, because it is in the
    copy's git history, and because the copy runs its own code.
    """

    lab: int
    name: str
    grader: str  # a module in `graders`
    functions: Mapping[str, Sequence[str]]  # by file
    is_raft: bool = False  # also run the standalone Raft simulation, and make the network unreliable


_VOTE = {
    "etcdlite/raft/log.py": ["Log.is_up_to_date"],
    "etcdlite/raft/quorum.py": ["vote_result"],
    "etcdlite/raft/election.py": [
        "is_free_to_vote_for",
        "handle_vote",
        "handle_pre_vote",
        "_become_candidate",
        "_count_vote",
    ],
}
_COMMIT = {
    "etcdlite/raft/quorum.py": ["reached"],
    "etcdlite/raft/log.py": ["Log.maybe_append"],
    "etcdlite/raft/replication.py": ["handle_append", "maybe_commit"],
}
_REVISIONS = {
    "etcdlite/mvcc/keyindex.py": ["KeyIndex.put", "KeyIndex.tombstone", "KeyIndex.get", "KeyIndex.compact"],
}
_RBAC = {
    "apiserver/auth/rbac.py": [
        "resource_matches",
        "name_matches",
        "path_matches",
        "rule_allows",
        "scope_of",
        "grants_for",
        "find_match",
    ],
}
_WORK_QUEUE = {
    "kubeclient/workqueue.py": [
        "WorkQueue.add",
        "WorkQueue.get",
        "WorkQueue.done",
        "WorkQueue._become_queued",
        "FailureLimiter.delay_after_failure",
    ],
}
_REPLICA_SET = {
    "controllers/pods.py": ["is_active", "is_available"],
    "controllers/replicaset.py": ["compute_plan", "compute_status"],
}
_ROLLING_UPDATE = {
    "controllers/deployment/rollout.py": ["bounds", "new_size", "compute_rolling", "_shrink_old_sets"],
}
_SCHEDULING = {
    "apimachinery/tolerations.py": ["tolerates"],
    "scheduler/podinfo.py": ["HostPort.conflicts"],
    "scheduler/plugins/taint_toleration.py": ["is_tolerated", "may_run_on", "count_intolerable", "score_of"],
}
_POD_PLAN = {
    "kubelet/pods/plan.py": [
        "compute_pod_actions",
        "_Planner.plan_new_sandbox",
        "_Planner.plan_containers",
        "_Planner._plan_init_containers",
        "_Planner._plan_container",
        "_Planner._plan_start",
    ],
}
_SERVICE_RULES = {
    "kubeproxy/compiler.py": ["_add_cluster_ip", "_refusal", "_add_external_addresses", "_external_chain"],
}

EXERCISES = {
    exercise.lab: exercise
    for exercise in (
        Exercise(31, "vote", "vote", _VOTE, is_raft=True),
        Exercise(32, "commit", "commit", _COMMIT, is_raft=True),
        Exercise(33, "revisions", "revisions", _REVISIONS),
        Exercise(34, "rbac", "rbac", _RBAC),
        Exercise(35, "queue", "workqueue", _WORK_QUEUE),
        Exercise(36, "replicaset", "replicaset", _REPLICA_SET),
        Exercise(37, "rollout", "rollout", _ROLLING_UPDATE),
        Exercise(38, "filter", "scheduling", _SCHEDULING),
        Exercise(39, "podplan", "podplan", _POD_PLAN),
        Exercise(40, "rules", "servicerules", _SERVICE_RULES),
    )
}


def named(word: str) -> Exercise | None:
    """Return the exercise that a command-line argument names, or None."""
    names = [entry.name for entry in course.named(word)]
    return next((exercise for exercise in EXERCISES.values() if names == [exercise.name]), None)
