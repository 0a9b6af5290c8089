"""Writes events, the PodScheduled condition and evictions."""

from __future__ import annotations

import logging
import time

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import ResourceClaim
from apimachinery.objects import Object
from apimachinery.resourceclaims import FINALIZER
from componentbase.log import V2
from kubeclient.eventseries import SeriesRecorder
from kubeclient.resources import PODS, RESOURCECLAIMS
from kubeclient.rest import STRATEGIC, ConnectionFailed, RestClient, retry_on_conflict
from scheduler.podinfo import PREEMPTED, PodInfo

log = logging.getLogger(__name__)

WRITE_TIMEOUT = 30.0
_FAILURES = (errors.StatusError, ConnectionFailed, TimeoutError)


def reference(info: PodInfo) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": info.name, "namespace": info.namespace, "uid": info.uid},
    }


class Reporter:
    """Writes the results of scheduling to the pods: events, conditions and nominated nodes.

    A failed write raises nothing. The pod's next attempt writes again.
    """

    def __init__(self, client: RestClient, recorder: SeriesRecorder) -> None:
        self._client = client
        self._recorder = recorder

    def scheduled(self, info: PodInfo, node: str) -> None:
        text = f"Successfully assigned {info.key} to {node}"
        self._recorder.event(
            reference(info), "Normal", "Scheduled", text, action="Binding", controller=info.scheduler_name
        )

    async def nominated(self, info: PodInfo, node: str) -> None:
        """Publish the node of a pod whose binding takes a while. "" removes the nomination."""
        await self._patch_status(info, {"nominatedNodeName": node or None})

    async def unschedulable(
        self, info: PodInfo, message: str, *, nominated: str | None, reason: str = "Unschedulable"
    ) -> bool:
        """Write an event, the condition and the nominated node. None keeps the node, "" removes it.

        Returns False if the write should be repeated.
        """
        by = info.scheduler_name
        self._recorder.event(
            reference(info), "Warning", "FailedScheduling", message, action="Scheduling", controller=by
        )
        condition, before = _condition(info, "PodScheduled", "False", reason, message), info.unscheduled or {}
        condition["lastTransitionTime"] = before.get("lastTransitionTime") or condition["lastTransitionTime"]
        if nominated is None and condition.items() <= before.items():
            return True
        status: Object = {"conditions": [{**condition, "lastProbeTime": None}]}
        if nominated is not None:
            status["nominatedNodeName"] = nominated or None
        return await self._patch_status(info, status, only_pending=True)

    async def evict(self, victim: PodInfo, by: PodInfo, node: str) -> bool:
        """Mark and delete the victim of a preemption. False if it may still be running."""
        text = f"{by.scheduler_name}: preempting to accommodate a higher priority pod"
        condition = _condition(victim, "DisruptionTarget", "True", PREEMPTED, text)
        # Without the condition, a Job could not tell this deletion from a failure.
        if not await self._patch_status(victim, {"conditions": [condition]}):
            return False
        try:
            async with self._client.within(WRITE_TIMEOUT):
                await self._client.delete(
                    PODS, victim.name, victim.namespace, options={"preconditions": {"uid": victim.uid}}
                )
        except _FAILURES as error:
            if errors.is_not_found(error):
                return True
            log.warning("victim not deleted", extra={"pod": victim.key, "error": str(error)})
            return False
        self.preempted(victim, by, node)
        return True

    async def write_claim_status(self, claim: ResourceClaim) -> bool:
        """False if the write fails, as it does when the claim has a new consumer."""
        try:
            async with self._client.within(WRITE_TIMEOUT):
                await self._client.update(RESOURCECLAIMS, claim, subresource="status")
        except _FAILURES as error:
            log.warning("claim not released", extra={"resourceclaim": o.key(claim), "error": str(error)})
            return False
        return True

    async def delete_leftover_claim(self, info: PodInfo, claim: ResourceClaim) -> None:
        """Delete a generated claim, unless the binding that seemed to fail has given the pod its node."""
        try:
            async with self._client.within(WRITE_TIMEOUT):
                pod = await self._client.get(PODS, info.name, info.namespace)
                if o.spec(pod).get("nodeName"):
                    return
                # The controller would keep the finalizer for as long as the claim is reserved for the pod.
                await self._client.update(RESOURCECLAIMS, o.without_finalizer(claim, FINALIZER))
                await self._client.delete_object(RESOURCECLAIMS, claim)
        except _FAILURES as error:
            if not errors.is_not_found(error):
                log.warning("claim not deleted", extra={"resourceclaim": o.key(claim), "error": str(error)})

    def preempted(self, victim: PodInfo, by: PodInfo, node: str, *, in_memory: bool = False) -> None:
        """Record the event. `in_memory` says that the victim has only lost a node that it was assumed on."""
        suffix = " (in kube-scheduler memory)." if in_memory else ""
        fields = {
            "preemptor": by.key,
            "victim": victim.key,
            "node": node,
            "preemptorPriority": by.priority,
            "victimPriority": victim.priority,
        }
        log.log(V2, "Preemptor Pod preempted victim Pod", extra=fields)
        self._recorder.event(
            reference(victim),
            "Normal",
            "Preempted",
            f"Preempted by pod {by.uid} on node {node}{suffix}",
            action="Preempting",
            controller=by.scheduler_name,
            related=reference(by),
        )

    async def _patch_status(self, info: PodInfo, status: Object, *, only_pending: bool = False) -> bool:
        """False after a transient failure. A repetition would not help if the server refuses the patch."""
        send = self._patch_while_pending if only_pending else self._patch
        try:
            async with self._client.within(WRITE_TIMEOUT):
                await send(info, status)
        except _FAILURES as error:
            transient = _is_transient(error) or (only_pending and errors.is_conflict(error))
            # A refusal is usual: the pod has changed, or is gone.
            level = logging.WARNING if transient else logging.DEBUG
            log.log(level, "pod status not written", extra={"pod": info.key, "error": str(error)})
            return not transient
        return True

    async def _patch_while_pending(self, info: PodInfo, status: Object) -> None:
        """Patch a pod unless it has a node. The binding of its next attempt can overtake this write."""

        async def patch_latest_version() -> None:
            pod = await self._client.get(PODS, info.name, info.namespace)
            if o.uid(pod) == info.uid and not o.spec(pod).get("nodeName"):
                await self._patch(info, status, o.meta(pod)["resourceVersion"])

        with errors.ignoring(errors.is_conflict):
            await self._patch(info, status, info.version)
            return
        await retry_on_conflict(patch_latest_version)

    async def _patch(self, info: PodInfo, status: Object, version: str = "") -> None:
        precondition = {"resourceVersion": version} if version else {}
        body = {"metadata": {"uid": info.uid, **precondition}, "status": status}
        await self._client.patch(
            PODS, info.name, body, info.namespace, content_type=STRATEGIC, subresource="status"
        )


def _is_transient(error: Exception) -> bool:
    return not isinstance(error, errors.StatusError) or error.code == 429 or error.code >= 500


def _condition(info: PodInfo, kind: str, status: str, reason: str, message: str) -> Object:
    return {
        "type": kind,
        "status": status,
        "reason": reason,
        "message": message,
        "lastTransitionTime": o.format_time(time.time()),
        **({"observedGeneration": info.generation} if info.generation else {}),
    }
