"""The Deployment controller replaces pods by scaling ReplicaSets: the new one up, and the old ones down.

A Deployment has one ReplicaSet for each pod template that it has had. The set with today's template is
"new", however long it has existed, and all others are "old". So a rollback is just another rollout.

This file turns events into keys, and finds a Deployment's ReplicaSets. `sync.py` then takes one step.

Invariants:

- The controller writes no pod. That is the work of the ReplicaSet controller.
- It remembers nothing about a rollout. All is in the ReplicaSets, so another leader can go on at any point.
- No sync decides before the cache shows the ReplicaSets as the last one left them. With outdated sizes it
  could exceed maxSurge or maxUnavailable.

Upstream: `pkg/controller/deployment/deployment_controller.go`.
"""

from __future__ import annotations

from typing import ClassVar

from apimachinery.api import Pod
from apimachinery.objects import AnyObject
from componentbase.log import V2
from controllers.claims import Claimer, enqueue_adopters, selector_of
from controllers.deployment import rollout
from controllers.deployment.sync import DeploymentSync
from controllers.podcontrol import enqueue_owner, owner_key
from controllers.runtime import SETTLE_RETRY, Context, Controller
from kubeclient.informer import Informer
from kubeclient.resources import DEPLOYMENTS, PODS, REPLICASETS


class DeploymentController(Controller):
    """Rolls out Deployments by scaling their ReplicaSets. Its work queue holds Deployment keys."""

    name: ClassVar[str] = "deployment-controller"
    queue_name: ClassVar[str] = "deployment"
    account: ClassVar[str] = "deployment-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, workers=ctx.options.concurrent_deployment_syncs)
        self.deployments = self.watch(DEPLOYMENTS, self.enqueue)
        # This drives a rollout: pods become available, their set's status changes, and the next step follows.
        on_replica_set = enqueue_owner(self, DEPLOYMENTS.kind, enqueue_adopters(self, self.deployments))
        self.replica_sets = self.watch(REPLICASETS, on_replica_set)
        self.pods = self.watch(PODS, self._enqueue_if_recreating)
        self.written = self.written_to(REPLICASETS)
        self.claimer = Claimer(self.client, DEPLOYMENTS, self.replica_sets)

    async def sync(self, key: str) -> float | None:
        """Claim a Deployment's ReplicaSets and take the next step towards its spec (`syncDeployment`)."""
        deployment = self.deployments.store.get(key)
        if deployment is None:
            # Its ReplicaSets are left to the garbage collector.
            self.log.log(V2, "Deployment has been deleted", extra={"deployment": key})
            self.written.forget(key)
            return None
        if not self.written.settled(key):
            return SETTLE_RETRY

        selector = selector_of(deployment)
        if selector.is_empty:
            # It would adopt every orphan in the namespace, and scale it to zero.
            message = "This deployment is selecting all pods. A non-empty selector is required."
            self.warn(deployment, DEPLOYMENTS, "SelectingAll", message)
            return None
        owned = await self.claimer.claim(deployment, selector)
        sync = DeploymentSync(
            deployment,
            owned,
            controller=self,
            written=self.written,
            deployments=self.deployments,
            pods=self.pods,
        )
        return await sync.take_step()

    def _enqueue_if_recreating(self, pod: Pod) -> None:
        """Enqueue the pod's Deployment if its strategy is Recreate.

        Only that strategy depends on individual pods, because it waits for the last old pod to terminate.
        """
        replica_set = _find_cached_owner(pod, self.replica_sets)
        if replica_set is None:
            return
        deployment = _find_cached_owner(replica_set, self.deployments)
        if deployment is not None and not rollout.is_rolling(deployment):
            self.enqueue(deployment)


def _find_cached_owner[ObjectT: AnyObject](dependent: AnyObject, owners: Informer[ObjectT]) -> ObjectT | None:
    key = owner_key(dependent, owners.gvr.kind)
    return None if key is None else owners.store.get(key)
