"""The ReplicaSet controller keeps `spec.replicas` pods of one template in existence.

One sync counts the set's pods, creates or deletes the difference, and writes the counts into the status. It
changes an existing pod only to adopt or release it, and never its spec. To make the pods run is the work of
the scheduler and the kubelet.

Invariants:

- Only active pods count. A pod that has finished or is terminating is replaced at once.
- No sync counts before the cache shows the pods that the last one created or deleted. Otherwise it would see
  the same difference again, and create each pod twice.
- The status is written even if creating or deleting fails, so that the user sees why.

A ReplicationController is the older form of a ReplicaSet, with a simpler selector. The same code serves it.

Upstream: `pkg/controller/replicaset/replica_set.go`.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar, cast

from apimachinery import errors, objects, selectors
from apimachinery.api import Pod, ReplicaSet, ReplicaSetCondition, ReplicaSetStatus, ReplicationController
from componentbase import features
from componentbase.log import V2, kobj
from controllers import pods
from controllers.claims import Claimer, enqueue_adopters
from controllers.podcontrol import PodControl, enqueue_owner, enqueue_when_available, owner_key
from controllers.runtime import (
    SETTLE_RETRY,
    Context,
    Controller,
    controlled,
)
from kubeclient.informer import Informer
from kubeclient.resources import GVR, PODS, REPLICASETS, REPLICATIONCONTROLLERS
from kubeclient.rest import ConnectionFailed

BURST = 500
"""The maximum number of pods that one sync creates or deletes. Their events trigger the next sync."""

_REPLICAS_WITHOUT_LAG = 100
_LAG_SECONDS_PER_REPLICA = 0.00125
_MAX_LAG_SECONDS = 0.5


# -- the decisions: pure -------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Plan:
    """The number of pods to create, or the pods to delete. No plan has both."""

    create: int = 0
    delete: tuple[Pod, ...] = ()


@dataclass(frozen=True, slots=True)
class Failure:
    """The reason and message for the ReplicaFailure condition, set when creating or deleting pods fails."""

    reason: str  # FailedCreate or FailedDelete
    message: str


def compute_plan(replica_set: ReplicaSet, owned: Sequence[Pod], related: Sequence[Pod], now: float) -> Plan:
    """Compare the active pods with `spec.replicas` (`manageReplicas`).

    `related` are the pods of all ReplicaSets of the same Deployment. They only affect which pods are deleted.
    """
    if objects.is_terminating(replica_set):
        # The garbage collector is deleting or orphaning its pods. New ones would work against that.
        return Plan()
    active = [pod for pod in owned if pods.is_active(pod)]
    wanted = objects.replicas(replica_set)
    if len(active) <= wanted:
        return Plan(create=min(wanted - len(active), BURST))

    ranked = pods.rank_for_deletion(active, _crowding(active, related), now)
    surplus = min(len(active) - wanted, BURST)
    return Plan(delete=tuple(ranked[:surplus]))


def _crowding(active: Sequence[Pod], related: Sequence[Pod]) -> dict[str, int]:
    """Map each active pod's UID to the number of related pods on its node.

    Pods on crowded nodes are deleted first, so that the application stays spread out.
    """
    related_per_node = Counter(pods.node_name(pod) for pod in related if pods.is_active(pod))
    return {objects.uid(pod): related_per_node[pods.node_name(pod)] for pod in active}


def explain_deletions(plan: Plan, owned: Sequence[Pod], related: Sequence[Pod], now: float) -> list[str]:
    """Explain, for each pod that the plan deletes, why it was chosen over the next candidate."""
    victims = {objects.uid(pod) for pod in plan.delete}
    survivors = [pod for pod in owned if pods.is_active(pod) and objects.uid(pod) not in victims]
    if not survivors:
        return ["no pod stays"] * len(plan.delete)
    crowding = _crowding(owned, related)
    survivor = pods.rank_for_deletion(survivors, crowding, now)[0]
    reasons = (pods.reason_for_deletion(victim, survivor, crowding) for victim in plan.delete)
    return [f"compared with {objects.name(survivor)}, {reason}" for reason in reasons]


def compute_status(
    replica_set: ReplicaSet,
    owned: Sequence[Pod],
    failure: Failure | None,
    now: float,
    *,
    count_terminating: bool = True,
) -> ReplicaSetStatus:
    """The complete new status (`calculateStatus`). It equals the stored one if nothing has changed."""
    template_labels = objects.labels(objects.spec(replica_set).get("template") or {})
    min_ready_seconds = _min_ready_seconds(replica_set)
    active = [pod for pod in owned if pods.is_active(pod)]
    # An adopted pod matches the selector, but may lack other labels of the template.
    fully_labeled = [pod for pod in active if template_labels.items() <= objects.labels(pod).items()]
    ready = [pod for pod in active if pods.is_ready(pod)]
    available = ready
    if min_ready_seconds:
        available = [pod for pod in ready if pods.is_available(pod, min_ready_seconds, now)]
    conditions = _compute_conditions(objects.status(replica_set).get("conditions") or [], failure, now)

    status: ReplicaSetStatus = {
        "replicas": len(active),
        "observedGeneration": objects.generation(replica_set),
    }
    if count_terminating:
        status["terminatingReplicas"] = sum(pods.is_shutting_down(pod) for pod in owned)
    # The API server drops these when they are empty. With a 0 in it, our status would always look new.
    if fully_labeled:
        status["fullyLabeledReplicas"] = len(fully_labeled)
    if ready:
        status["readyReplicas"] = len(ready)
    if available:
        status["availableReplicas"] = len(available)
    if conditions:
        status["conditions"] = conditions
    return status


def _compute_conditions(
    stored: list[ReplicaSetCondition], failure: Failure | None, now: float
) -> list[ReplicaSetCondition]:
    """Return the ReplicaSet's conditions, which include ReplicaFailure for as long as syncs fail."""
    if failure is None:
        return objects.drop_condition(stored, "ReplicaFailure")
    if objects.find_condition(stored, "ReplicaFailure") is not None:
        # The first message stays. Each names another pod, and each write would cause a sync without back-off.
        return stored
    condition: ReplicaSetCondition = {
        "type": "ReplicaFailure",
        "status": "True",
        "reason": failure.reason,
        "message": failure.message,
        "lastTransitionTime": objects.format_time(now),
    }
    return [*stored, condition]


def _describe_failure(plan: Plan, error: Exception) -> Failure:
    if plan.create:
        return Failure("FailedCreate", str(error))
    return Failure("FailedDelete", f"unable to delete pods: {error}")


def _min_ready_seconds(replica_set: ReplicaSet) -> int:
    return objects.spec(replica_set).get("minReadySeconds") or 0


def status_lag(replicas: int) -> float:
    """Return the seconds to wait before counting newly ready pods, so that one status update covers many
    pods.

    Up to 100 replicas there is no delay; with 500 it is half a second. In a large set each count reads all
    pods, and each status update triggers a sync of the Deployment.
    """
    lagging_replicas = max(replicas - _REPLICAS_WITHOUT_LAG, 0)
    return min(lagging_replicas * _LAG_SECONDS_PER_REPLICA, _MAX_LAG_SECONDS)


def _may_change_owner(old: Pod, new: Pod) -> bool:
    """Return True if this pod update may change which ReplicaSet owns the pod."""
    if objects.uid(old) != objects.uid(new):
        return True
    if objects.owner_references(old) != objects.owner_references(new):
        return True
    # With other labels, an orphan may match another selector. An owned pod must first be released.
    return objects.labels(old) != objects.labels(new) and objects.controller_of(new) is None


def _changes_number_of_pods(old: Pod, new: Pod) -> bool:
    if pods.is_active(old) != pods.is_active(new):
        return True
    return pods.is_shutting_down(old) != pods.is_shutting_down(new)


def _changes_readiness_or_labels(old: Pod, new: Pod) -> bool:
    if objects.condition(old, "Ready") != objects.condition(new, "Ready"):
        return True
    return objects.labels(old) != objects.labels(new)


# -- the controller ------------------------------------------------------------------------------------------


class ReplicaSetController(Controller):
    """Creates and deletes pods until each ReplicaSet has its desired number of replicas.

    The work queue holds ReplicaSet keys. A pod event enqueues the ReplicaSet that owns the pod or could adopt
    it.
    """

    name: ClassVar[str] = "replicaset-controller"
    queue_name: ClassVar[str] = "replicaset"
    account: ClassVar[str] = "replicaset-controller"
    resource: ClassVar[GVR] = REPLICASETS
    counts_terminating: ClassVar[bool] = True  # the status has `terminatingReplicas`

    def __init__(self, ctx: Context, *, workers: int) -> None:
        super().__init__(ctx, workers=workers, component=self.account)
        self.replica_sets: Informer[ReplicaSet] = self.watch(self.resource, self.enqueue)
        on_orphan = enqueue_adopters(self, self.replica_sets, self.selector_of)
        self._enqueue_sets_of_pod = enqueue_owner(self, self.resource.kind, on_orphan)
        self.pods: Informer[Pod] = ctx.informers.informer(PODS)
        self.pods.add_handler(
            on_add=self._enqueue_sets_of_pod,
            on_update=self._on_pod_update,
            on_delete=self._enqueue_sets_of_pod,
        )
        self.written = self.written_to(PODS)
        self.pod_control = PodControl(self, self.resource, self.written)
        self.claimer = Claimer(self.client, self.resource, self.pods, eligible=pods.is_active)

    async def sync(self, key: str) -> float | None:
        """Claim a ReplicaSet's pods, create or delete pods as needed, and update its status
        (`syncReplicaSet`).
        """
        replica_set = self.replica_sets.store.get(key)
        if replica_set is None:
            # It was deleted. Its pods are left to the garbage collector.
            self.written.forget(key)
            return None
        if not self.written.settled(key):
            return SETTLE_RETRY

        owned = await self.claimer.claim(replica_set, self.selector_of(replica_set))
        enqueue_when_available(self, replica_set, owned)

        may_scale_down = len(owned) > objects.replicas(replica_set)
        related = self._list_related_pods(replica_set) if may_scale_down else []
        plan = compute_plan(replica_set, owned, related, self.clock.now())
        self._log_deletions(plan, owned, related)
        try:
            await self._execute_plan(replica_set, plan)
        except (errors.StatusError, ConnectionFailed, TimeoutError) as error:
            await self._write_status(replica_set, owned, _describe_failure(plan, error), self.clock.now())
            raise

        # The status counts the pods from before the plan. Those just created will cause another sync.
        await self._write_status(replica_set, owned, None, self.clock.now())
        return None

    def selector_of(self, replica_set: ReplicaSet) -> selectors.LabelSelector:
        return selectors.label_selector_from(objects.spec(replica_set).get("selector") or {})

    def _list_related_pods(self, replica_set: ReplicaSet) -> list[Pod]:
        """Return the pods of all ReplicaSets with the same owner as this one (`getIndirectlyRelatedPods`)."""
        deployment = objects.controller_of(replica_set)
        if deployment is None:
            return []
        namespace = objects.namespace(replica_set)
        related: list[Pod] = []
        for sibling in controlled(self.replica_sets, namespace, deployment["uid"]):
            related += controlled(self.pods, namespace, objects.uid(sibling))
        return related

    def _log_deletions(self, plan: Plan, owned: Sequence[Pod], related: Sequence[Pod]) -> None:
        if plan.delete and self.log.isEnabledFor(logging.DEBUG):
            reasons = explain_deletions(plan, owned, related, self.clock.now())
            for pod, reason in zip(plan.delete, reasons, strict=True):
                self.log.debug("Chose pod for deletion", extra={"pod": kobj(pod), "reason": reason})

    async def _execute_plan(self, replica_set: ReplicaSet, plan: Plan) -> None:
        about = {"replicaSet": kobj(replica_set), "need": objects.replicas(replica_set)}
        if plan.create:
            self.log.log(V2, "Too few replicas", extra={**about, "creating": plan.create})
            template = replica_set["spec"]["template"]
            await self.pod_control.create_pods(replica_set, [template] * plan.create)
        if plan.delete:
            self.log.log(V2, "Too many replicas", extra={**about, "deleting": len(plan.delete)})
            await self.pod_control.delete_pods(replica_set, plan.delete)

    async def _write_status(
        self, replica_set: ReplicaSet, owned: Sequence[Pod], failure: Failure | None, now: float
    ) -> None:
        counts = self.counts_terminating and features.enabled("DeploymentReplicaSetTerminatingReplicas")
        status = compute_status(replica_set, owned, failure, now, count_terminating=counts)
        await self.write_status(self.resource, replica_set, status)

    # -- from events to keys ---------------------------------------------------------------------------------

    def _on_pod_update(self, old: Pod, new: Pod) -> None:
        """Enqueue the ReplicaSets that a pod update affects.

        Most updates affect none and are skipped, because a sync reads every pod of the set.
        """
        if _may_change_owner(old, new):
            self._enqueue_sets_of_pod(old)
            self._enqueue_sets_of_pod(new)
        elif _changes_number_of_pods(old, new):
            self._enqueue_sets_of_pod(new)
        elif _changes_readiness_or_labels(old, new):
            # Both happen to every new pod, since its binding adds the labels of the node's zone.
            self._enqueue_owner_with_lag(new)

    def _enqueue_owner_with_lag(self, pod: Pod) -> None:
        key = owner_key(pod, self.resource.kind)
        if key is None:
            return
        replica_set = self.replica_sets.store.get(key)
        if replica_set is not None:
            self.queue.add_after(key, status_lag(objects.replicas(replica_set)))


class ReplicationControllerController(ReplicaSetController):
    """Treats each ReplicationController as a ReplicaSet, as `pkg/controller/replication` does."""

    name: ClassVar[str] = "replicationcontroller-controller"
    queue_name: ClassVar[str] = "replicationmanager"
    account: ClassVar[str] = "replication-controller"
    resource: ClassVar[GVR] = REPLICATIONCONTROLLERS
    counts_terminating: ClassVar[bool] = False

    def selector_of(self, replica_set: ReplicaSet) -> selectors.LabelSelector:
        """Read the selector, here a plain map of labels without `matchLabels` and `matchExpressions`."""
        replication_controller = cast("ReplicationController", replica_set)
        return selectors.from_set(objects.spec(replication_controller).get("selector") or {})
