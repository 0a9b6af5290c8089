"""Implements the `rollout` and `drain` faults. They use only the API, so they work on every testbed.

They act like `kubectl rollout restart` and `kubectl drain`, but only on the run's workloads. A step that gets
stuck is recorded with its cause and rolled back, so that the next step starts cleanly.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import time
from collections.abc import Sequence
from http import HTTPStatus

import orjson

from apimachinery import objects as o
from apimachinery.api import Pod
from hardway.chaos.checks.observed import NEVER, PROXY_DELAY, PodHistory, Remark, Stall
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.load.setup import insist
from hardway.chaos.running.maintenance import api, workloads
from hardway.chaos.running.maintenance.observer import Observer, is_unschedulable
from hardway.chaos.running.testbed import Undo
from hardway.chaos.scenarios.schema import Step
from hardway.why.chain import Ref
from kubeclient import decoding
from kubeclient.resources import NODES, PODDISRUPTIONBUDGETS, PODS
from kubeclient.rest import ConnectionFailed, RestClient, retry_on_conflict

RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
CORDONED_BY = "chaos.hardway.dev/cordoned-by"
EVICTION_INTERVAL = 2.0


class Maintenance:
    def __init__(self, client: RestClient, observer: Observer) -> None:
        self._client = client
        self._observer = observer
        self._observed = observer.observed
        self._set_cordon = functools.partial(set_cordon, client, observer.run_id)

    async def inject(self, step: Step, target: str) -> Undo:
        """Restart workloads or drain a node. Raises FaultError if the rollout or drain gets stuck."""
        async with contextlib.AsyncExitStack() as undo_stack:
            if step.fault == "rollout":
                await self._roll_out(target)
            else:
                await self._check_drainable(target)
                undo_stack.push_async_callback(self._set_cordon, target, cordoned=False)
                await self._set_cordon(target, cordoned=True)
                await self._drain(target)
            return undo_stack.pop_all().aclose

    async def settle(self) -> None:
        """Wait until all workloads are ready, as a careful administrator does before the next step."""
        await self._observer.wait_until(self._observer.is_complete)
        await asyncio.sleep(PROXY_DELAY)  # so that each lost request can be attributed to one step

    # -- rollouts

    async def _roll_out(self, name: str) -> None:
        """Restart the named workload, and wait for its rollout to finish.

        The name `all` restarts all workloads at once, as a chart upgrade would.
        """
        chosen = [workload for workload in self._observer.workloads if name in ("all", workload.name)]
        if not chosen:
            raise FaultError(f"there is no running workload named {name!r}")
        earlier: dict[Ref, str | None] = {}
        for workload in chosen:
            current = self._observer.current(workload)
            if reason := workloads.why_no_rollout(current):
                self._observed.notes.append(
                    Remark(workload, f"The workload was not restarted, because {reason}.")
                )
                continue
            earlier[workload] = o.annotations_of(workloads.template_of(current)).get(RESTARTED_AT)
            await self._set_restarted_at(workload, o.format_micro_time(time.time()))
        stuck = await self._observer.wait_until(
            lambda workload: workload not in earlier or self._observer.is_complete(workload)
        )
        for workload in stuck:
            chain = await api.why(self._client, self._observer.current(workload))
            self._observed.stalls.append(Stall("rollout", time.monotonic(), workload, chain))
        for workload in stuck:
            await self._set_restarted_at(workload, earlier[workload])
        raise_if_stuck(stuck)

    async def _set_restarted_at(self, workload: Ref, value: str | None) -> None:
        patch = {
            "metadata": {"uid": o.uid(self._observed.objects[workload])},
            "spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: value}}}},
        }
        resource = workloads.RESOURCES[workload.kind].untyped
        self._observed.objects[workload] = await insist(
            lambda: self._client.patch(resource, workload.name, patch, workload.namespace)
        )

    # -- drains

    async def _check_drainable(self, name: str) -> None:
        nodes = await api.list_all(self._client, NODES, "")
        others = [node for node in nodes if o.name(node) != name]
        if len(others) == len(nodes):
            raise FaultError(f"{name} is not a worker")
        if all(o.spec(node).get("unschedulable") for node in others):
            raise FaultError("no other worker accepts pods, so no application could survive this drain")

    async def _drain(self, node: str) -> None:
        # Skip workloads that have already blocked a drain, because they would only block this one too.
        blocking = {stall.workload for stall in self._observed.stalls if stall.step == "drain"}
        pods = [pod for pod in self._observer.movable_pods() if pod.node == node]
        pods = [pod for pod in pods if pod.workload not in blocking]
        # Like kubectl, do not evict pods that have no controller to replace them.
        managed = [pod for pod in pods if pod.workload.kind != "Pod"]
        refusals: dict[str, str] = {}

        def has_left(workload: Ref) -> bool:
            return all(pod.gone != NEVER for pod in managed if pod.workload == workload)

        async with asyncio.TaskGroup() as group:
            evicting = group.create_task(self._keep_evicting(managed, refusals), name="evictions")
            await self._observer.wait_until(has_left)
            evicting.cancel()
        staying = {pod.workload: pod for pod in pods if pod.gone == NEVER}
        for pod in staying.values():
            await self._note_blocked_drain(pod, refusals.get(o.uid(pod.pod), ""))
        raise_if_stuck(list(staying))
        await self._observer.wait_until(self._has_moved)

    def _has_moved(self, workload: Ref) -> bool:
        """Return True if a workload has recovered from a drain, or has a pod that fits on no other node.

        An unschedulable pod waits until the node is uncordoned, which does not make the drain fail.
        """
        return self._observer.is_complete(workload) or any(
            map(is_unschedulable, self._observer.pods(workload))
        )

    async def _keep_evicting(self, pods: Sequence[PodHistory], refusals: dict[str, str]) -> None:
        while waiting := [history.pod for history in pods if history.deleted == NEVER]:
            for pod in waiting:
                with contextlib.suppress(ConnectionFailed):
                    refusals[o.uid(pod)] = await self._evict(pod)
            await asyncio.sleep(EVICTION_INTERVAL)

    async def _evict(self, pod: Pod) -> str:
        """Request a pod's eviction once, and return the API server's error message, or "" on success.

        This avoids the client's `create`, which would wait and retry and so delay the other pods.
        """
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": o.name(pod)},
            "deleteOptions": {"preconditions": {"uid": o.uid(pod)}},
        }
        path = PODS.path(o.namespace(pod), o.name(pod), "eviction")
        headers = {"Content-Type": "application/json"}
        response = await self._client.raw("POST", path, body=orjson.dumps(eviction), headers=headers)
        if response.status < HTTPStatus.BAD_REQUEST:
            return ""
        return decoding.failure(response.status, response.headers, response.content).message

    async def _note_blocked_drain(self, history: PodHistory, refusal: str) -> None:
        workload = history.workload
        budgets = await api.list_all(self._client, PODDISRUPTIONBUDGETS, workload.namespace)
        selecting = tuple(budget for budget in budgets if workloads.selects(budget, history.pod))
        # If the eviction was accepted, the pod is stuck terminating, so diagnose the pod itself.
        pod = {**history.pod, "apiVersion": "v1", "kind": "Pod"}
        chain = await api.why(self._client, self._observer.current(workload) if refusal else pod)
        stall = Stall("drain", time.monotonic(), workload, chain, history.node, refusal, selecting)
        self._observed.stalls.append(stall)


async def set_cordon(client: RestClient, run_id: str, name: str, *, cordoned: bool) -> None:
    """Cordon or uncordon a node for this run. A cordon without the run's annotation is left unchanged."""

    async def attempt() -> None:
        node = await client.get(NODES, name)
        if cordoned and node["spec"].get("unschedulable"):
            return
        if not cordoned and o.annotations_of(node).get(CORDONED_BY) != run_id:
            return
        metadata = {
            "resourceVersion": node["metadata"]["resourceVersion"],
            "annotations": {CORDONED_BY: run_id if cordoned else None},
        }
        await client.patch(NODES, name, {"metadata": metadata, "spec": {"unschedulable": cordoned}})

    await api.uninterrupted(insist(functools.partial(retry_on_conflict, attempt)))


def raise_if_stuck(stuck: Sequence[Ref]) -> None:
    if stuck:
        raise FaultError(f"the step cannot finish because of {', '.join(map(str, stuck))}")
