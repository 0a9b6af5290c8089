"""Lists all rules with the guarantees that they check.

Each rule is named after its function and counted separately.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from apimachinery.objects import AnyObject
from hardway.simulation.changes import Change
from hardway.simulation.judges.history import LAG, History
from hardway.simulation.judges.rules import (
    admission,
    autoscalers,
    budgets,
    containers,
    cronjobs,
    daemonsets,
    disks,
    jobs,
    leaders,
    lifecycle,
    nodes,
    programs,
    progress,
    replicas,
    scheduling,
    services,
    statefulsets,
    volumes,
)
from hardway.simulation.judges.rules.common import Findings, Objections, min_ready_seconds
from hardway.simulation.storage.disks import Rule
from hardway.simulation.storage.objects import SIDECARS


def _name_of(check: Callable[..., object]) -> str:
    return check.__name__.replace("_", " ")


class SafetyRule(NamedTuple):
    """A rule about something that must never happen.

    It is checked on each change to `kinds`, or to any kind if that is empty.
    """

    check: Callable[[Change, History], Objections]
    promise: str
    kinds: tuple[str, ...] = ()
    must_refuse: Callable[[str, str, History], object] | None = None
    """Returns whether the rule forbids creating a kind in a namespace, so that rejections count as cases."""

    @property
    def name(self) -> str:
        return _name_of(self.check)


def _no_extra_patience(obj: AnyObject, history: History) -> float:
    return 0.0


class LivenessRule(NamedTuple):
    """A rule about something that must eventually happen.

    The same finding may persist for `patience` seconds while `units` are working normally. The patience must
    be shorter than the incorrect state lasts, or the rule would never catch it.
    """

    check: Callable[[History], Findings]
    promise: str
    kinds: tuple[str, ...]
    is_case: progress.IsCase
    """Returns whether a change counts as a case of this rule.

    It is called for each change to `kinds`, or to any kind if that is empty.
    """
    patience: float
    units: tuple[str, ...] = ("controllers",)
    more_patience: Callable[[AnyObject, History], float] = _no_extra_patience
    """Returns the extra seconds to wait because of the object's own settings, such as a grace period."""
    reads_clocks: bool = False
    """True if the daemon compares timestamps, so that clock skew can delay it."""

    @property
    def name(self) -> str:
        return _name_of(self.check)


class TotalRule(NamedTuple):
    """A rule that is checked once for each object of `kind` at the end of a run."""

    check: Callable[[Any, History], Iterator[str]]
    promise: str
    kind: str
    unit: str = "controllers"

    @property
    def name(self) -> str:
        return _name_of(self.check)


NODE_AGENTS = ("kubelet", "kubeproxy")
"""The per-node units. A rule waits only for the instance on the object's node."""
KUBELET = ("kubelet",)
POD = ("Pod",)
NODE = ("Node",)
CLAIM = (volumes.CLAIM,)
ATTACHMENT = (disks.ATTACHMENT,)
ANY_KIND = ()
STORAGE = (volumes.VOLUME, volumes.CLAIM)
SET_BY_USER = ("Node", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob", "ReplicationController")

SAFETY = (
    SafetyRule(
        lifecycle.metadata_is_kept, "an object keeps its UID, and a spec change increases its generation"
    ),
    SafetyRule(lifecycle.deletion_is_final, "a deleted object does not reappear"),
    SafetyRule(lifecycle.finalizers_hold, "only the user removes the user's finalizers"),
    SafetyRule(lifecycle.deletion_has_a_cause, "nothing is deleted without a reason"),
    SafetyRule(lifecycle.only_garbage_is_collected, "an object whose owner exists is not garbage collected"),
    SafetyRule(lifecycle.ownerless_pods_stay, "controllers never delete a pod that has no owner", POD),
    SafetyRule(lifecycle.propagation_is_obeyed, "an owner stays until its dependents are orphaned or gone"),
    SafetyRule(
        admission.namespace_is_emptied, "a namespace is removed only after its contents", ("Namespace",)
    ),
    SafetyRule(cronjobs.unfinished_jobs_stay, "only finished Jobs are cleaned up", ("Job",)),
    SafetyRule(
        nodes.pods_of_existing_nodes_stay, "an active pod is garbage collected only if its Node is gone", POD
    ),
    SafetyRule(
        admission.deleted_namespace_admits_nothing,
        "nothing is created in a deleted namespace",
        must_refuse=admission.is_closed,
    ),
    SafetyRule(
        admission.quota_is_enforced,
        "nothing is created once its quota is used up",
        tuple(admission.COUNTED),
        must_refuse=admission.full_quotas,
    ),
    SafetyRule(admission.webhook_is_called, "no pod bypasses a webhook whose failure policy is Fail", POD),
    SafetyRule(leaders.lease_is_respected, "a lease is not taken over before it expires", ("Lease",)),
    SafetyRule(
        leaders.only_the_leader_writes, "a scheduler or controller manager writes only while it is the leader"
    ),
    SafetyRule(
        replicas.adoption_is_allowed,
        "a workload adopts and releases objects only according to its selector",
        ("Pod", "ReplicaSet"),
    ),
    SafetyRule(replicas.replicas_are_not_overshot, "a ReplicaSet never scales past its replica count", POD),
    SafetyRule(
        replicas.availability_takes_time,
        "a pod counts as available only after it has been ready for minReadySeconds",
        replicas.REPLICA_KINDS,
    ),
    SafetyRule(
        replicas.replica_sets_are_kept,
        "a Deployment keeps one ReplicaSet for each template in use",
        ("ReplicaSet",),
    ),
    SafetyRule(
        replicas.rollout_stays_in_bounds, "a rollout stays within the limits of its strategy", ("ReplicaSet",)
    ),
    SafetyRule(
        autoscalers.scaling_follows_the_metric,
        "an autoscaler scales towards its metric, within its limits",
        budgets.SCALABLE,
    ),
    SafetyRule(budgets.evictions_respect_budgets, "an eviction leaves enough healthy pods", POD),
    SafetyRule(statefulsets.order_is_kept, "a StatefulSet changes its pods in ordinal order", POD),
    SafetyRule(statefulsets.claims_are_retained, "a StatefulSet obeys its retention policy", CLAIM),
    SafetyRule(
        statefulsets.revisions_in_use_stay,
        "a StatefulSet keeps the revisions that its pods use",
        ("ControllerRevision",),
    ),
    SafetyRule(daemonsets.one_pod_for_each_node, "a DaemonSet creates one pod for each eligible node", POD),
    SafetyRule(daemonsets.update_spares_enough_pods, "a DaemonSet update stays within maxUnavailable", POD),
    SafetyRule(jobs.pods_are_counted_once, "a Job counts each pod once", ("Job",)),
    SafetyRule(
        jobs.result_is_recorded_first, "a Job records a pod's result before it removes the finalizer", POD
    ),
    SafetyRule(jobs.parallelism_is_kept, "a Job creates no more pods than it needs", POD),
    SafetyRule(jobs.working_pods_stay, "a Job never deletes a pod that it still needs", POD),
    SafetyRule(jobs.deadline_is_honoured, "a Job does not fail before its deadline", ("Job",)),
    SafetyRule(
        cronjobs.concurrency_policy_is_kept,
        "a CronJob starts a Job only when its schedule and policy allow it",
        ("Job",),
    ),
    SafetyRule(scheduling.pod_stays_on_its_node, "a pod is bound to a node only once", POD),
    SafetyRule(scheduling.binding_is_feasible, "a pod is bound to a node where it fits", POD),
    SafetyRule(
        scheduling.preemption_needs_priority, "a pod is preempted only for a pod with a higher priority", POD
    ),
    SafetyRule(volumes.volume_is_bound_once, "a volume is bound to one claim that it satisfies", STORAGE),
    SafetyRule(volumes.storage_in_use_stays, "no volume or claim is removed while it is in use", STORAGE),
    SafetyRule(
        services.addresses_are_unique, "no two Services share an address or a node port", ("Service",)
    ),
    SafetyRule(
        services.addresses_stay_allocated,
        "an address is not released while a Service is using it",
        ("IPAddress",),
    ),
    SafetyRule(
        containers.pod_outlives_its_containers, "a pod is removed only after its containers have stopped", POD
    ),
    SafetyRule(containers.pod_runs_once, "no container runs twice or out of order", POD),
    SafetyRule(containers.pod_status_is_true, "a kubelet reports its containers correctly", POD),
    SafetyRule(containers.grace_period_is_honoured, "a terminating pod gets its grace period", POD),
    SafetyRule(containers.rejection_has_a_cause, "a kubelet never rejects a pod that fits on its node", POD),
    SafetyRule(nodes.heartbeats_are_honoured, "a node with heartbeats is not marked unreachable", NODE),
    SafetyRule(nodes.taint_eviction_has_a_cause, "no pod is evicted while it tolerates the taint", POD),
    SafetyRule(containers.running_containers_stay, "a healthy container is not stopped or restarted", POD),
    SafetyRule(
        services.healthy_endpoints_stay, "a healthy pod stays in its Service's endpoints", ("EndpointSlice",)
    ),
    SafetyRule(
        nodes.ready_nodes_are_left_alone,
        "a ready node and its pods are not marked as failed",
        ("Node", "Pod"),
    ),
    SafetyRule(lifecycle.settings_of_user_stay, "no daemon undoes the user's settings", SET_BY_USER),
)

AT_THE_NEXT_SYNC = 3.0
"""The timeout for kube-proxy, which syncs at most once a second.

A longer one would let the next change hide a missed update.
"""
BEFORE_A_POD_STOPS = 5.0
"""The timeout for endpoints, because traffic to a terminating pod must stop while it is still running."""
AFTER_A_BACKOFF = 13.0
"""The timeout for the scheduler, whose longest back-off is 10 seconds."""
AT_ONCE = 12.0
"""The timeout for a direct reaction to an event.

A longer one would let the next event hide a missed reaction.
"""
BEFORE_A_TAINT_GOES = 5.0
"""The timeout for reacting to a taint.

A taint may be removed within seconds, which would hide a missed eviction.
"""
AFTER_A_RETRY = 40.0
"""The timeout for work that may wait for a heartbeat, API discovery or the back-off after a failed sync."""
AFTER_A_TIMER = 90.0
"""The timeout for work that may wait for a periodic sync."""

LIVENESS = (
    LivenessRule(
        lifecycle.garbage_is_collected,
        "the dependents of a deleted owner are deleted",
        ANY_KIND,
        progress.deletion_by(lifecycle.COLLECTOR),
        AFTER_A_RETRY,
    ),
    LivenessRule(
        lifecycle.deletions_finish,
        "a terminating object is removed once nothing blocks its deletion",
        ANY_KIND,
        progress.end_of_deletion,
        AFTER_A_TIMER,
        units=("controllers", "kubelet"),
        more_patience=lifecycle.grace_period,
    ),
    LivenessRule(
        nodes.pods_of_deleted_nodes_go,
        "the pods of a deleted Node are garbage collected",
        POD,
        progress.collection_of_pod,
        nodes.QUARANTINE + nodes.COLLECTOR_PERIOD + 2 * LAG,
    ),
    LivenessRule(
        admission.namespaces_are_equipped,
        "a namespace gets its default ServiceAccount",
        ("ServiceAccount",),
        progress.write_by("service-account-controller"),
        AT_ONCE,
    ),
    LivenessRule(
        admission.quotas_report_usage,
        "a new quota reports its usage",
        ("ResourceQuota",),
        progress.update_of("status", "hard"),
        AT_ONCE,
    ),
    LivenessRule(
        replicas.selectors_decide_ownership,
        "a workload eventually owns the objects that its selector matches",
        ("Pod", "ReplicaSet"),
        progress.adoption_or_release,
        AT_ONCE,
    ),
    LivenessRule(
        replicas.replica_sets_converge,
        "a ReplicaSet reaches its desired replica count",
        replicas.REPLICA_KINDS,
        progress.update_of("status"),
        AT_ONCE,
    ),
    LivenessRule(
        replicas.ready_pods_become_available,
        "a ReplicaSet eventually counts its ready pods as available",
        replicas.REPLICA_KINDS,
        progress.update_of("status", "availableReplicas"),
        AT_ONCE,
        more_patience=min_ready_seconds,
        reads_clocks=True,
    ),
    LivenessRule(
        replicas.deployments_converge,
        "a rollout finishes",
        ("Deployment",),
        progress.update_of("status"),
        AT_ONCE,
    ),
    LivenessRule(
        autoscalers.autoscalers_converge,
        "an autoscaler reaches the replica count that its metric calls for",
        budgets.SCALABLE,
        progress.write_by("horizontal-pod-autoscaler"),
        AFTER_A_TIMER,
        more_patience=autoscalers.stabilization_window,
    ),
    LivenessRule(
        budgets.budgets_converge,
        "a disruption budget counts its healthy pods",
        (budgets.BUDGET,),
        progress.update_of("status"),
        AT_ONCE,
    ),
    LivenessRule(
        statefulsets.stateful_sets_converge,
        "a StatefulSet converges to its spec",
        ("StatefulSet",),
        progress.update_of("status"),
        AFTER_A_RETRY,
        more_patience=min_ready_seconds,
        reads_clocks=True,
    ),
    LivenessRule(
        daemonsets.daemon_sets_converge,
        "a DaemonSet converges to its spec",
        ("DaemonSet",),
        progress.update_of("status"),
        AFTER_A_RETRY,
        more_patience=min_ready_seconds,
        reads_clocks=True,
    ),
    LivenessRule(
        jobs.jobs_converge,
        "a Job runs its pods and finishes",
        ("Job",),
        progress.update_of("status"),
        AFTER_A_RETRY,
        more_patience=jobs.longest_wait,
        reads_clocks=True,
    ),
    LivenessRule(
        cronjobs.cron_jobs_converge,
        "a CronJob starts and cleans up its Jobs",
        ("Job",),
        progress.write_by(cronjobs.CONTROLLER),
        AFTER_A_TIMER,
        reads_clocks=True,
    ),
    LivenessRule(
        scheduling.pods_are_scheduled,
        "a pod stays pending only if it fits on no node",
        POD,
        progress.binding_without_claims,
        AFTER_A_BACKOFF,
        units=("scheduler",),
    ),
    LivenessRule(
        scheduling.pods_with_claims_are_scheduled,
        "a pod is scheduled to a node that can provide its volumes",
        POD,
        progress.binding_with_claims,
        AFTER_A_BACKOFF,
        units=("scheduler", "controllers", SIDECARS),
    ),
    LivenessRule(
        volumes.volumes_converge,
        "matching volumes and claims are bound, and report the correct phase",
        STORAGE,
        progress.update_of("status", "phase"),
        AFTER_A_TIMER,
    ),
    LivenessRule(
        disks.disks_are_provisioned,
        "a disk is provisioned for each claim in the CSI driver's storage class",
        (volumes.VOLUME,),
        progress.creation,
        AFTER_A_RETRY,
        units=("controllers", SIDECARS),
    ),
    LivenessRule(
        disks.disks_are_attached,
        "a free disk is attached to the node of its pod",
        ATTACHMENT,
        progress.update_of("status", "attached"),
        AT_ONCE,
        units=("controllers", SIDECARS),
    ),
    LivenessRule(
        disks.disks_are_detached,
        "a disk is detached from a node that does not need it",
        ATTACHMENT,
        progress.end_of_deletion,
        AFTER_A_RETRY,
        units=("controllers", "kubelet", SIDECARS),
    ),
    LivenessRule(
        disks.disks_leave_lost_nodes,
        "a disk is detached by force from a lost node",
        ATTACHMENT,
        progress.forced_detach,
        BEFORE_A_TAINT_GOES,
        more_patience=disks.unmount_timeout,
    ),
    LivenessRule(
        disks.disks_are_expanded,
        "a disk that is in use is expanded when its claim is resized",
        CLAIM,
        progress.expansion,
        AFTER_A_TIMER,
        units=("kubelet", SIDECARS),
    ),
    LivenessRule(
        disks.released_disks_go,
        "a disk is deleted after its claim if the reclaim policy is Delete",
        (volumes.VOLUME,),
        progress.deletion_by(SIDECARS),
        AFTER_A_RETRY,
        units=("controllers", SIDECARS),
    ),
    LivenessRule(
        services.endpoints_follow_pods,
        "a Service's endpoints are the pods that it selects",
        ("EndpointSlice",),
        progress.write_by("endpointslice-controller"),
        BEFORE_A_POD_STOPS,
    ),
    LivenessRule(
        services.proxies_follow_endpoints,
        "each node sends a Service's packets to its usable endpoints",
        ("EndpointSlice",),
        progress.update_of("endpoints"),
        AT_THE_NEXT_SYNC,
        units=("kubeproxy",),
    ),
    LivenessRule(
        containers.former_pods_are_stopped,
        "the containers of a removed pod are stopped",
        POD,
        progress.removal_of_running_pod,
        AT_ONCE,
        units=KUBELET,
        more_patience=containers.longest_grace,
    ),
    LivenessRule(
        containers.containers_follow_pods,
        "a node runs the containers of its pods",
        POD,
        progress.update_of("status", "containerStatuses"),
        AFTER_A_RETRY,
        units=KUBELET,
        more_patience=programs.stated_seconds,
        reads_clocks=True,
    ),
    LivenessRule(
        nodes.nodes_are_ready,
        "a node with a working kubelet becomes ready",
        NODE,
        progress.return_of_node,
        2 * nodes.HEARTBEAT,
        units=KUBELET,
    ),
    LivenessRule(
        nodes.taints_follow_conditions,
        "a node's taints match its conditions",
        NODE,
        progress.update_of("spec", "taints"),
        AT_ONCE,
    ),
    LivenessRule(
        nodes.intolerant_pods_are_evicted,
        "taints evict the pods that do not tolerate them",
        POD,
        progress.deletion_by(nodes.CONTROLLER),
        BEFORE_A_TAINT_GOES,
        more_patience=nodes.toleration,
        reads_clocks=True,
    ),
    LivenessRule(
        nodes.unreachable_pods_are_marked,
        "the pods of an unreachable node are marked as not ready",
        POD,
        progress.marking_of_pod,
        AT_ONCE,
    ),
    # A new leader gives each node the whole grace period.
    LivenessRule(
        nodes.silent_nodes_are_marked,
        "a node without heartbeats is marked unreachable",
        NODE,
        progress.loss_of_node,
        nodes.NODE_GRACE + nodes.HEARTBEAT,
    ),
)

TOTALS = (
    TotalRule(jobs.successes_add_up, "by the end of the run, no Job has lost a pod's result", "Job"),
    TotalRule(
        admission.quota_adds_up, "at the end of the run, each quota's usage is correct", "ResourceQuota"
    ),
    TotalRule(
        services.address_is_allocated,
        "at the end of the run, each Service's IP address is allocated to it",
        "Service",
        "apiserver",
    ),
)

RULES = {
    "Raft votes": "a member votes once per term, and only when the vote is on disk",
    "Raft elections": "a term has one leader, which has all committed entries",
    "Raft appends": "a member acknowledges only entries that it has written to disk",
    "Raft commits": "a committed entry is on a majority of disks, and is the same on all members",
    "Raft reads": "a linearizable read includes every earlier commit",
    "Raft restarts": "a member keeps its term, vote and acknowledged entries across a restart",
    "etcd members": "all members hold the same keys",
    "etcd reads": "no member serves a stale read",
    "etcd watches": "an etcd watch delivers each change exactly once",
    "etcd leases": "a key lives as long as its lease",
    "API writes": "an acknowledged write is stored in etcd and does not overwrite a concurrent write",
    "API reads": "each API server returns what etcd holds",
    "API watches": "a watch delivers each matching change once and in order, even when it is resumed",
    "watch caches": "an API server's cache matches etcd at the cache's revision, and catches up",
    "informers": "a daemon's cache matches etcd at the cache's resourceVersion, and catches up",
    **{rule.name: rule.promise for rule in SAFETY},
    Rule.ORDER.value: "a disk is attached, staged and published in that order, and released in reverse",
    Rule.ONE_WRITER.value: "a disk is used by no more nodes and pods than its access mode allows",
    Rule.DELETION.value: "no disk is deleted while a node is using it",
    "containers keep their disks": "no disk is unmounted while a running container is using it",
    **{rule.name: rule.promise for rule in LIVENESS},
    **{rule.name: rule.promise for rule in TOTALS},
    "no sandbox is forgotten": "at the end of the run, each sandbox belongs to a running pod",
    "no disk is forgotten": "at the end of the run, each attached or mounted disk has a VolumeAttachment",
    "exceptions": "no daemon raises an unexpected exception",
    "back-off": "no daemon retries a request without backing off",
    "quiet": "after the last fault, the daemons recover and eventually stop writing",
    "restart": "restarting all daemons changes nothing",
}
"""Maps the rule name in a violation to the guarantee that the rule checks."""
