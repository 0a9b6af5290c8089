"""Pod garbage collection: pods of deleted nodes, terminating pods without a node, surplus finished pods."""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import Node, Pod
from apimachinery.objects import AnyObject, Object
from componentbase.failures import Contained
from componentbase.log import V2, kobj
from controllers import pods, taints
from controllers.runtime import Context, Periodic, gather_limited, ignore_not_found
from kubeclient.resources import NODES, PODS
from kubeclient.rest import RestClient

PERIOD = 20.0
QUARANTINE = 40.0  # seconds that a node must be missing before its pods are deleted


@dataclass(frozen=True, slots=True)
class Plan:
    """Pods to delete at once (grace period 0), by reason."""

    terminated: tuple[Pod, ...] = ()
    orphaned: tuple[Pod, ...] = ()
    unscheduled: tuple[Pod, ...] = ()
    out_of_service: tuple[Pod, ...] = ()


def compute_plan(
    everyone: Sequence[Pod], nodes: Mapping[str, Node], vanished: Collection[str], threshold: int
) -> Plan:
    """Select the pods to delete.

    `vanished` are names of deleted nodes. `threshold` is the number of finished pods to keep; 0 keeps all.
    Evicted pods go first, then the oldest.
    """
    finished = sorted(
        (p for p in everyone if pods.is_finished(p)),
        key=lambda p: (o.status(p).get("reason") != "Evicted", o.created_at(p), o.name(p)),
    )
    surplus = finished[: max(len(finished) - threshold, 0)] if threshold > 0 else []
    return Plan(
        terminated=tuple(surplus),
        orphaned=tuple(p for p in everyone if pods.node_name(p) in vanished),
        unscheduled=tuple(p for p in everyone if o.is_terminating(p) and not pods.node_name(p)),
        out_of_service=tuple(
            p for p in everyone if o.is_terminating(p) and _is_out_of_service(nodes.get(pods.node_name(p)))
        ),
    )


def _is_out_of_service(node: Node | None) -> bool:
    """True if an administrator has declared the node dead (KEP-2268) and it is not Ready."""
    if node is None or o.condition_status(node, "Ready") == "True":
        return False
    return any(taint.get("key") == taints.OUT_OF_SERVICE for taint in taints.taints(node))


def failed_status(pod: AnyObject, reason: str, message: str, now: float) -> Object:
    """The pod's status with phase Failed and the DisruptionTarget condition (KEP-3329)."""
    target = {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "message": message,
        "lastTransitionTime": o.format_time(now),
    }
    conditions = o.set_condition(o.status(pod).get("conditions") or [], target)
    return {**o.status(pod), "phase": "Failed", "conditions": conditions}


async def delete_disrupted(client: RestClient, pod: Pod, reason: str, text: str, now: float) -> None:
    """Delete a pod with the condition DisruptionTarget, which tells a Job that the pod is not to blame."""
    marked = {**failed_status(pod, reason, text, now), "phase": pods.phase(pod)}
    if await patch_status(client, pod, marked) is None:
        return
    await ignore_not_found(client.delete_object(PODS, pod))


async def patch_status(client: RestClient, pod: AnyObject, status: Object) -> Pod | None:
    """Write phase and conditions of exactly this version of the pod; None when it is gone.

    It is a patch because the bootstrap roles allow no other verb on pods/status.
    """
    body = {
        "metadata": o.preconditions(pod),
        "status": {part: status[part] for part in ("phase", "conditions")},
    }
    return await ignore_not_found(
        client.patch(PODS, o.name(pod), body, o.namespace(pod), subresource="status")
    )


class PodGarbageCollector(Periodic):
    name: ClassVar[str] = "pod-garbage-collector-controller"
    account: ClassVar[str] = "pod-garbage-collector"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, period=PERIOD)
        self.pods = ctx.informers.informer(PODS)
        self.nodes = ctx.informers.informer(NODES)
        self._missing_since: dict[str, float] = {}

    async def step(self) -> None:
        everyone = self.pods.store.list()
        nodes = {o.name(node): node for node in self.nodes.store.list()}
        vanished = await self._vanished({pods.node_name(p) for p in everyone} - {""}, nodes)
        plan = compute_plan(everyone, nodes, vanished, self.ctx.options.terminated_pod_gc_threshold)
        if plan.terminated:
            self.log.info("Garbage collecting pods", extra={"numPods": len(plan.terminated)})
        victims = {o.uid(p): p for p in (*plan.terminated, *plan.unscheduled, *plan.out_of_service)}
        orphans = {o.uid(p): p for p in plan.orphaned}
        await gather_limited(
            functools.partial(self._collect, pod, orphaned=uid in orphans)
            for uid, pod in (victims | orphans).items()
        )

    async def _vanished(self, used: Collection[str], nodes: Mapping[str, Node]) -> set[str]:
        """Nodes that pods refer to and that have been missing for a while.

        The API has to confirm it.
        """
        now = self.clock.monotonic()
        missing = {name: self._missing_since.get(name, now) for name in used if name not in nodes}
        self._missing_since = missing
        gone = set()
        for name, since in missing.items():
            with Contained(self.log, "node not checked", node=name):
                if now - since >= QUARANTINE and await ignore_not_found(self.client.get(NODES, name)) is None:
                    gone.add(name)
        return gone

    async def _collect(self, pod: Pod, *, orphaned: bool) -> None:
        """Mark the pod as Failed, which no kubelet will do, and delete it. An error affects only this pod."""
        status = {"conditions": None, **o.status(pod), "phase": "Failed"}
        if orphaned:
            fields = {"pod": kobj(pod), "node": pods.node_name(pod)}
            self.log.log(V2, "Found orphaned Pod assigned to the Node, deleting", extra=fields)
            status = failed_status(pod, "DeletionByPodGC", "PodGC: node no longer exists", self.clock.now())
        with Contained(self.log, "cannot remove pod", pod=o.key(pod)):
            if pods.is_finished(pod) or await patch_status(self.client, pod, status):
                await self._remove(pod)

    async def _remove(self, pod: Pod) -> None:
        where = {"pod": o.key(pod), "node": pods.node_name(pod), "phase": pods.phase(pod)}
        self.log.info("PodGC is force deleting Pod", extra=where)
        await ignore_not_found(self.client.delete_object(PODS, pod, gracePeriodSeconds=0))
