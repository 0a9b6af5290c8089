"""All rules, with their names, the kinds that they look at, and the daemons that they wait for."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from apimachinery.objects import AnyObject
from hardway.chaos.simulation.changes import Change
from hardway.chaos.simulation.judges.history import History
from hardway.chaos.simulation.judges.rules import (
    admission,
    autoscalers,
    budgets,
    containers,
    cronjobs,
    daemonsets,
    jobs,
    leaders,
    lifecycle,
    nodes,
    programs,
    replicas,
    scheduling,
    services,
    statefulsets,
    volumes,
)
from hardway.chaos.simulation.judges.rules.common import Findings, Objections, min_ready_seconds

RULES = {
    "Raft": "a term has one leader, a member keeps its promises, and a committed entry is never lost",
    "etcd members": "all members hold the same keys, no read is stale, and a watch shows each change once",
    "etcd leases": "a key lives as long as its lease",
    "API writes": "an acknowledged write is in etcd, and overwrites no other",
    "API reads": "each API server returns what etcd holds",
    "API watches": "a watch shows each selected change once and in order, also when it is resumed",
    "watch caches": "an API server's cache is the state of etcd at its revision, and catches up",
    "informers": "a daemon's cache is the state of etcd at its resourceVersion, and catches up",
    "objects": "an object keeps its identity, its generation follows its spec, and finalizers hold it",
    "deletions": "nothing is deleted without a cause, and no owner or namespace goes too early",
    "garbage collection": "the dependents of a deleted owner go, and deletions finish",
    "namespaces": "a namespace gets its ServiceAccount, and a full quota admits nothing",
    "webhooks": "no pod gets past a webhook whose failure policy is Fail",
    "leader election": "a lease is not taken from its holder before it expires, and only its holder writes",
    "adoption": "a workload owns what its selector matches",
    "ReplicaSets": "a ReplicaSet reaches its replicas, and does not overshoot",
    "Deployments": "a rollout finishes, within maxSurge and maxUnavailable",
    "autoscalers": "an autoscaler scales towards its metric, within its limits",
    "disruption budgets": "an eviction leaves enough healthy pods",
    "StatefulSets": "pods are created, updated and deleted in their order",
    "one pod for a name": "a pod is removed only after its containers, so an ordinal never runs twice",
    "DaemonSets": "each fitting node has one pod, and an update stays within maxUnavailable",
    "Jobs": "a Job keeps its parallelism, counts each pod once, and finishes",
    "CronJobs": "Jobs start on schedule, within the concurrency policy and the history limits",
    "scheduling": "a pod is bound once, to a node where it fits, and waits only if there is none",
    "volumes": "a volume is bound to one claim that it satisfies, and neither goes while it is in use",
    "Service addresses": "no two Services share an address or a node port",
    "endpoints": "a Service's endpoints are the pods that it selects",
    "proxy rules": "each node sends a Service's packets to its usable endpoints",
    "containers": "a node runs the containers of its pods and no others, and reports them truly",
    "nodes": "heartbeats decide a node's readiness, and taints evict the pods that do not tolerate them",
    "undisturbed": "a fault touches no healthy container, endpoint or node, and none of the user's settings",
    "totals": "at the end, the counts of Jobs and quotas are true, and no address or sandbox is lost",
    "exceptions": "no daemon meets an exception that it does not expect",
    "quiet": "no daemon repeats a request without a pause, and a cluster that has converged stops writing",
    "restart": "a restart of all daemons changes nothing",
}
"""The name that a violation has, and the promise that it breaks."""


class SafetyRule(NamedTuple):
    """Something that must not happen. It is checked for each change of `kinds`, or of any kind."""

    name: str
    check: Callable[[Change, History], Objections]
    kinds: tuple[str, ...] = ()


def _no_more(obj: AnyObject, history: History) -> float:
    return 0.0


class LivenessRule(NamedTuple):
    """Something that must happen. The same finding may last for `patience` seconds, while `units` work."""

    name: str
    check: Callable[[History], Findings]
    kinds: tuple[str, ...]
    """Without an object of these kinds, the rule has no case."""
    patience: float
    units: tuple[str, ...] = ("controllers",)
    more_patience: Callable[[AnyObject, History], float] = _no_more
    """The waits that an object itself asks for."""
    reads_clocks: bool = False
    """The daemon compares timestamps, so a wrong clock holds it up."""


NODE_AGENTS = ("kubelet", "kubeproxy")
"""Of these units, a rule waits only for the one on the object's node."""
KUBELET = ("kubelet",)
POD = ("Pod",)
NODE = ("Node",)
STORAGE = (volumes.VOLUME, volumes.CLAIM)
SET_BY_USER = ("Node", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob", "ReplicationController")

SAFETY = (
    SafetyRule("objects", lifecycle.metadata_is_kept),
    SafetyRule("objects", lifecycle.deletion_is_final),
    SafetyRule("objects", lifecycle.finalizers_hold),
    SafetyRule("deletions", lifecycle.deletion_has_a_cause),
    SafetyRule("deletions", lifecycle.ownerless_pods_stay, POD),
    SafetyRule("deletions", lifecycle.propagation_is_obeyed),
    SafetyRule("deletions", admission.namespace_is_emptied, ("Namespace",)),
    SafetyRule("deletions", cronjobs.unfinished_jobs_stay, ("Job",)),
    SafetyRule("deletions", nodes.pods_of_existing_nodes_stay, POD),
    SafetyRule("namespaces", admission.deleted_namespace_admits_nothing),
    SafetyRule("namespaces", admission.quota_is_enforced, tuple(admission.COUNTED)),
    SafetyRule("webhooks", admission.webhook_is_called, POD),
    SafetyRule("leader election", leaders.lease_is_respected, ("Lease",)),
    SafetyRule("leader election", leaders.only_the_leader_writes),
    SafetyRule("adoption", replicas.adoption_is_allowed, ("Pod", "ReplicaSet")),
    SafetyRule("ReplicaSets", replicas.replicas_are_not_overshot, POD),
    SafetyRule("ReplicaSets", replicas.availability_takes_time, replicas.REPLICA_KINDS),
    SafetyRule("Deployments", replicas.replica_sets_are_kept, ("ReplicaSet",)),
    SafetyRule("Deployments", replicas.rollout_stays_in_bounds, ("ReplicaSet",)),
    SafetyRule("autoscalers", autoscalers.scaling_follows_the_metric, budgets.SCALABLE),
    SafetyRule("disruption budgets", budgets.evictions_respect_budgets, POD),
    SafetyRule("StatefulSets", statefulsets.order_is_kept, POD),
    SafetyRule("StatefulSets", statefulsets.claims_are_retained, (volumes.CLAIM,)),
    SafetyRule("StatefulSets", statefulsets.revisions_in_use_stay, ("ControllerRevision",)),
    SafetyRule("DaemonSets", daemonsets.one_pod_for_each_node, POD),
    SafetyRule("DaemonSets", daemonsets.update_spares_enough_pods, POD),
    SafetyRule("Jobs", jobs.pods_are_counted_once, ("Job",)),
    SafetyRule("Jobs", jobs.result_is_recorded_first, POD),
    SafetyRule("Jobs", jobs.parallelism_is_kept, POD),
    SafetyRule("Jobs", jobs.working_pods_stay, POD),
    SafetyRule("Jobs", jobs.deadline_is_honoured, ("Job",)),
    SafetyRule("CronJobs", cronjobs.concurrency_policy_is_kept, ("Job",)),
    SafetyRule("scheduling", scheduling.pod_stays_on_its_node, POD),
    SafetyRule("scheduling", scheduling.binding_is_feasible, POD),
    SafetyRule("scheduling", scheduling.preemption_needs_priority, POD),
    SafetyRule("volumes", volumes.volume_is_bound_once, STORAGE),
    SafetyRule("volumes", volumes.storage_in_use_stays, STORAGE),
    SafetyRule("Service addresses", services.addresses_are_unique, ("Service",)),
    SafetyRule("Service addresses", services.addresses_stay_allocated, ("IPAddress",)),
    SafetyRule("one pod for a name", containers.pod_outlives_its_containers, POD),
    SafetyRule("containers", containers.pod_runs_once, POD),
    SafetyRule("containers", containers.pod_status_is_true, POD),
    SafetyRule("containers", containers.grace_period_is_honoured, POD),
    SafetyRule("containers", containers.rejection_has_a_cause, POD),
    SafetyRule("nodes", nodes.heartbeats_are_honoured, NODE),
    SafetyRule("nodes", nodes.taint_eviction_has_a_cause, POD),
    SafetyRule("undisturbed", containers.running_containers_stay, POD),
    SafetyRule("undisturbed", services.healthy_endpoints_stay, ("EndpointSlice",)),
    SafetyRule("undisturbed", nodes.ready_nodes_are_left_alone, ("Node", "Pod")),
    SafetyRule("undisturbed", lifecycle.settings_of_user_stay, SET_BY_USER),
)

AT_THE_NEXT_SYNC = 3.0
"""kube-proxy syncs up to once a second. A longer wait would let the next change hide a missed one."""
BEFORE_A_POD_STOPS = 5.0
"""Traffic must leave a terminating pod while that still runs."""
AFTER_A_BACKOFF = 13.0
"""The scheduler's longest back-off is 10 seconds."""
AT_ONCE = 12.0
"""For what follows from an event. A longer wait would let the next event hide a missed one."""
AFTER_A_RETRY = 40.0
"""For what may wait for a heartbeat, for discovery, or for the back-off after a sync that could not act."""
AFTER_A_TIMER = 90.0
"""For what may wait for a periodic sync."""

LIVENESS = (
    LivenessRule("garbage collection", lifecycle.garbage_is_collected, ("Namespace",), AFTER_A_RETRY),
    LivenessRule(
        "garbage collection",
        lifecycle.deletions_finish,
        ("Namespace",),
        AFTER_A_TIMER,
        units=("controllers", "kubelet"),
        more_patience=lifecycle.grace_period,
    ),
    LivenessRule("garbage collection", nodes.pods_of_deleted_nodes_go, POD, AFTER_A_TIMER),
    LivenessRule("namespaces", admission.namespaces_are_equipped, ("Namespace",), AT_ONCE),
    LivenessRule("adoption", replicas.selectors_decide_ownership, replicas.ADOPTING_KINDS, AT_ONCE),
    LivenessRule("ReplicaSets", replicas.replica_sets_converge, replicas.REPLICA_KINDS, AT_ONCE),
    LivenessRule(
        "ReplicaSets",
        replicas.ready_pods_become_available,
        replicas.REPLICA_KINDS,
        AT_ONCE,
        more_patience=min_ready_seconds,
        reads_clocks=True,
    ),
    LivenessRule("Deployments", replicas.deployments_converge, ("Deployment",), AT_ONCE),
    LivenessRule(
        "autoscalers",
        autoscalers.autoscalers_converge,
        (autoscalers.AUTOSCALER,),
        AFTER_A_TIMER,
        more_patience=autoscalers.stabilization_window,
    ),
    LivenessRule("disruption budgets", budgets.budgets_converge, (budgets.BUDGET,), AT_ONCE),
    LivenessRule(
        "StatefulSets",
        statefulsets.stateful_sets_converge,
        ("StatefulSet",),
        AFTER_A_RETRY,
        more_patience=min_ready_seconds,
        reads_clocks=True,
    ),
    LivenessRule(
        "DaemonSets",
        daemonsets.daemon_sets_converge,
        ("DaemonSet",),
        AFTER_A_RETRY,
        more_patience=min_ready_seconds,
        reads_clocks=True,
    ),
    LivenessRule(
        "Jobs",
        jobs.jobs_converge,
        ("Job",),
        AFTER_A_RETRY,
        more_patience=jobs.longest_wait,
        reads_clocks=True,
    ),
    LivenessRule("CronJobs", cronjobs.cron_jobs_converge, ("CronJob",), AFTER_A_TIMER, reads_clocks=True),
    LivenessRule("scheduling", scheduling.pods_are_scheduled, POD, AFTER_A_BACKOFF, ("scheduler",)),
    LivenessRule(
        "scheduling",
        scheduling.pods_with_claims_are_scheduled,
        (volumes.CLAIM,),
        AFTER_A_BACKOFF,
        units=("scheduler", "controllers"),
    ),
    LivenessRule("volumes", volumes.volumes_converge, STORAGE, AFTER_A_TIMER),
    LivenessRule("endpoints", services.endpoints_follow_pods, ("Service",), BEFORE_A_POD_STOPS),
    LivenessRule("proxy rules", services.proxies_follow_endpoints, NODE, AT_THE_NEXT_SYNC, ("kubeproxy",)),
    LivenessRule(
        "containers",
        containers.former_pods_are_stopped,
        NODE,
        AFTER_A_RETRY,
        units=KUBELET,
        more_patience=containers.longest_grace,
    ),
    LivenessRule(
        "containers",
        containers.containers_follow_pods,
        NODE,
        AFTER_A_RETRY,
        units=KUBELET,
        more_patience=programs.stated_seconds,
        reads_clocks=True,
    ),
    LivenessRule("nodes", nodes.nodes_are_ready, NODE, 2 * nodes.HEARTBEAT, KUBELET),
    LivenessRule("nodes", nodes.node_failures_are_noticed, NODE, AFTER_A_RETRY),
    # A new leader gives each node the whole grace period.
    LivenessRule("nodes", nodes.silent_nodes_are_marked, NODE, nodes.NODE_GRACE + 2 * nodes.HEARTBEAT),
)

TOTALS: Mapping[str, Callable[[Any, History], Iterator[str]]] = {
    "Job": jobs.successes_add_up,
    "ResourceQuota": admission.quota_adds_up,
    "Service": services.address_is_allocated,
}
"""The checks of each object of a kind, at the end of a run."""
