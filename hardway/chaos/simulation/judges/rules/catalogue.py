"""All rules, with their names and the conditions under which Kubernetes promises them."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterator
from typing import NamedTuple

from hardway.chaos.simulation.judges.history import Change, History
from hardway.chaos.simulation.judges.rules import (
    daemonsets,
    jobs,
    lifecycle,
    nodes,
    replicas,
    scheduling,
    services,
    statefulsets,
    volumes,
)
from hardway.chaos.simulation.judges.rules.common import Findings

RULES = {
    "etcd members": "all members hold the same keys, no read is stale, and a watch shows each change once",
    "etcd leases": "a key lives as long as its lease",
    "API writes": "an acknowledged write is in etcd, and overwrites no other",
    "API reads": "each API server returns what etcd holds",
    "API watches": "a watch shows each selected change once and in order, also when it is resumed",
    "informers": "a daemon's cache is the state of etcd at its resourceVersion, and catches up",
    "objects": "an object keeps its identity, its generation follows its spec, and finalizers hold it",
    "deletions": "nothing is deleted without a cause, and no owner or namespace goes too early",
    "garbage collection": "the dependents of a deleted owner go, and deletions finish",
    "namespaces": "a namespace gets its ServiceAccount, and a full quota admits nothing",
    "leader election": "a lease is not taken from its holder before it expires",
    "adoption": "a workload owns what its selector matches",
    "ReplicaSets": "a ReplicaSet reaches its replicas, and does not overshoot",
    "Deployments": "a rollout finishes, within maxSurge and maxUnavailable",
    "disruption budgets": "an eviction leaves enough healthy pods",
    "StatefulSets": "pods are created, updated and deleted in their order",
    "one pod for a name": "a pod is removed only after its containers, so an ordinal never runs twice",
    "DaemonSets": "each fitting node has one pod, and an update takes one node at a time",
    "Jobs": "a Job keeps its parallelism, counts each pod once, and finishes",
    "CronJobs": "Jobs start on schedule, within the concurrency policy and the history limits",
    "scheduling": "a pod is bound once, to a node where it fits, and waits only if there is none",
    "volumes": "a volume is bound to one claim that it satisfies, and neither goes while it is in use",
    "Service addresses": "no two Services share an address or a node port",
    "endpoints": "a Service's endpoints are the pods that it selects",
    "proxy rules": "each node sends a Service's packets to its usable endpoints",
    "containers": "a node runs the containers of its pods and no others, and reports them truly",
    "nodes": "heartbeats decide a node's readiness, and taints evict the pods that do not tolerate them",
    "exceptions": "no daemon meets an exception that it does not expect",
    "quiet": "no daemon repeats a request without a pause, and a cluster that has converged stops writing",
    "restart": "a restart of all daemons changes nothing",
}
"""The name that a violation has, and the promise that it breaks."""


class Needs(enum.Enum):
    """What a rule needs. Each level includes the ones before it."""

    NO_RESTORE = enum.auto()
    """It holds under all other faults."""
    CONTROL_PLANE = enum.auto()
    """A stale cache or a late request can break it. It holds while faults strike only workers."""
    WHOLE_CLUSTER = enum.auto()
    """It holds only without faults."""


class SafetyRule(NamedTuple):
    """Something that must not happen. It is checked for each change of `kinds`, or of any kind."""

    name: str
    check: Callable[[Change, History], Iterator[str]]
    needs: Needs
    kinds: tuple[str, ...] = ()


class LivenessRule(NamedTuple):
    """Something that must happen. The same finding may last for `patience` seconds."""

    name: str
    check: Callable[[History], Findings]
    needs: Needs
    patience: float


ALWAYS, CONTROL_PLANE, WHOLE_CLUSTER = Needs
POD = ("Pod",)
STORAGE = (volumes.VOLUME, volumes.CLAIM)
USER_KINDS = (
    *("ConfigMap", "Widget", "Service", "Namespace", "Node", "PodDisruptionBudget", *STORAGE),
    *("Deployment", "StatefulSet", "DaemonSet", "CronJob", "ReplicationController"),
)

SAFETY = (
    SafetyRule("objects", lifecycle.metadata_is_kept, ALWAYS),
    # A creation that is repeated after a lost response may come after the deletion.
    SafetyRule("objects", lifecycle.deletion_is_final, CONTROL_PLANE),
    SafetyRule("objects", lifecycle.finalizers_hold, ALWAYS),
    SafetyRule("deletions", lifecycle.deletion_has_a_cause, ALWAYS, USER_KINDS),
    SafetyRule("deletions", replicas.ownerless_pods_stay, CONTROL_PLANE, POD),
    SafetyRule("deletions", lifecycle.propagation_is_obeyed, CONTROL_PLANE),
    SafetyRule("deletions", lifecycle.namespace_is_emptied, CONTROL_PLANE),
    SafetyRule("namespaces", lifecycle.quota_is_enforced, CONTROL_PLANE, ("ConfigMap", "Service")),
    SafetyRule("leader election", lifecycle.lease_is_respected, CONTROL_PLANE, ("Lease",)),
    SafetyRule("ReplicaSets", replicas.replicas_are_not_overshot, CONTROL_PLANE, POD),
    SafetyRule("ReplicaSets", replicas.availability_takes_time, WHOLE_CLUSTER, replicas.REPLICA_KINDS),
    SafetyRule("Deployments", replicas.rollout_stays_in_bounds, CONTROL_PLANE, ("ReplicaSet",)),
    SafetyRule("disruption budgets", replicas.evictions_respect_budgets, CONTROL_PLANE, POD),
    SafetyRule("StatefulSets", statefulsets.order_is_kept, CONTROL_PLANE, POD),
    SafetyRule("DaemonSets", daemonsets.one_pod_for_each_node, CONTROL_PLANE, POD),
    SafetyRule("Jobs", jobs.pods_are_counted_once, CONTROL_PLANE, ("Job",)),
    SafetyRule("Jobs", jobs.result_is_recorded_first, CONTROL_PLANE, POD),
    SafetyRule("Jobs", jobs.parallelism_is_kept, CONTROL_PLANE, POD),
    SafetyRule("CronJobs", jobs.concurrency_policy_is_kept, CONTROL_PLANE, ("Job",)),
    SafetyRule("scheduling", nodes.pod_stays_on_its_node, ALWAYS, POD),
    SafetyRule("scheduling", scheduling.binding_is_feasible, CONTROL_PLANE, POD),
    SafetyRule("scheduling", scheduling.preemption_needs_priority, CONTROL_PLANE, POD),
    SafetyRule("volumes", volumes.volume_is_bound_once, ALWAYS, STORAGE),
    SafetyRule("volumes", volumes.storage_in_use_stays, CONTROL_PLANE, STORAGE),
    SafetyRule("Service addresses", services.addresses_are_unique, ALWAYS, ("Service",)),
    SafetyRule("Service addresses", services.addresses_stay_allocated, CONTROL_PLANE, ("IPAddress",)),
    SafetyRule("one pod for a name", nodes.pod_outlives_its_containers, ALWAYS, POD),
    SafetyRule("containers", nodes.pod_runs_once, ALWAYS, POD),
    SafetyRule("containers", nodes.pod_status_is_true, WHOLE_CLUSTER, POD),
    SafetyRule("nodes", nodes.heartbeats_are_honoured, CONTROL_PLANE, ("Node",)),
    SafetyRule("nodes", nodes.taint_eviction_has_a_cause, CONTROL_PLANE, POD),
)

AT_THE_NEXT_SYNC = 3.0
"""kube-proxy syncs up to once a second. A longer wait would let the next change hide a missed one."""
BEFORE_A_POD_STOPS = 5.0
"""Traffic must leave a terminating pod while that still runs."""
AFTER_A_BACKOFF = 13.0
"""The scheduler's longest back-off is 10 seconds."""
AT_ONCE = 20.0
"""For what follows from an event."""
AFTER_A_TIMER = 90.0
"""For what may wait for a periodic sync or a short back-off."""

LIVENESS = (
    LivenessRule("garbage collection", lifecycle.garbage_is_collected, CONTROL_PLANE, 2 * AT_ONCE),
    LivenessRule("garbage collection", lifecycle.deletions_finish, WHOLE_CLUSTER, AFTER_A_TIMER),
    LivenessRule("namespaces", lifecycle.namespaces_are_equipped, CONTROL_PLANE, AT_ONCE),
    LivenessRule("adoption", replicas.selectors_decide_ownership, CONTROL_PLANE, AT_ONCE),
    LivenessRule("ReplicaSets", replicas.replica_sets_converge, WHOLE_CLUSTER, AT_ONCE),
    LivenessRule("Deployments", replicas.deployments_converge, WHOLE_CLUSTER, AT_ONCE),
    LivenessRule("disruption budgets", replicas.budgets_converge, CONTROL_PLANE, AT_ONCE),
    LivenessRule("StatefulSets", statefulsets.stateful_sets_converge, WHOLE_CLUSTER, AFTER_A_TIMER),
    LivenessRule("DaemonSets", daemonsets.daemon_sets_converge, WHOLE_CLUSTER, AFTER_A_TIMER),
    LivenessRule("Jobs", jobs.jobs_converge, WHOLE_CLUSTER, AFTER_A_TIMER),
    LivenessRule("CronJobs", jobs.cron_jobs_converge, CONTROL_PLANE, AFTER_A_TIMER),
    LivenessRule("scheduling", scheduling.pods_are_scheduled, WHOLE_CLUSTER, AFTER_A_BACKOFF),
    LivenessRule("volumes", volumes.volumes_converge, CONTROL_PLANE, AFTER_A_TIMER),
    LivenessRule("endpoints", services.endpoints_follow_pods, CONTROL_PLANE, BEFORE_A_POD_STOPS),
    LivenessRule("proxy rules", services.proxies_follow_endpoints, WHOLE_CLUSTER, AT_THE_NEXT_SYNC),
    LivenessRule("containers", nodes.containers_follow_pods, WHOLE_CLUSTER, AFTER_A_TIMER),
    LivenessRule("nodes", nodes.nodes_are_ready, WHOLE_CLUSTER, AT_ONCE),
    LivenessRule("nodes", nodes.node_failures_are_noticed, CONTROL_PLANE, 2 * AT_ONCE),
)
