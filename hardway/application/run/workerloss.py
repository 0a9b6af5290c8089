"""Runs the `worker-lost` scenario in a simulation, which has time to fail each worker and zone in turn.

1. The workers are powered off.
2. Their pods are deleted when their tolerations expire.
3. StatefulSet pods and attached disks wait for the dead kubelet to confirm termination, so the run marks
   the workers as out of service, as an administrator would have to.
4. The workers are powered on again once every pod has either moved or proved unable to move.
5. The moved pods are redistributed, so that one failure does not affect the next.
"""

from __future__ import annotations

import asyncio
import functools
import time
from dataclasses import replace

from apimachinery import objects as o
from apimachinery.api import Pod
from componentbase.tasks import deadline
from controllers.runtime import ignore_not_found
from controllers.taints import OUT_OF_SERVICE, UNREACHABLE
from hardway.application.run.tracker import Tracker
from hardway.application.run.traffic import Traffic
from hardway.chaos.checks.observed import NEVER, PROXY_DELAY, PodHistory, Remark, Stall
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.objects import claims
from hardway.chaos.running.maintenance import api
from hardway.chaos.running.maintenance.observer import LONGEST_WAIT, POLL, Observer
from hardway.chaos.running.schedule import Schedule
from hardway.chaos.scenarios.schema import Step
from hardway.chaos.targets import Target
from hardway.why.chain import Ref
from kubeclient.resources import NODES, PODS
from kubeclient.rest import retry_on_conflict

SCENARIO = "worker-lost"
NOTICE_TIMEOUT = 90.0  # seconds until an unresponsive node is tainted
TAINT_INTERVAL = 10.0  # additional seconds for each lost node


def is_wanted(run: Run) -> bool:
    """Return True if this is a simulated run of the built-in `worker-lost` scenario.

    A user's scenario file with the same name does not count.
    """
    return run.simulated is not None and run.scenario.name == SCENARIO and not run.scenario.file


def has_left(observer: Observer, hosts: set[str], workload: Ref) -> bool:
    """Return True if a workload has no ready pod on `hosts` and all its replicas are ready elsewhere.

    A DaemonSet's pods cannot move, so they only need to stop being ready.
    """
    ready = [pod for pod in observer.pods(workload) if pod.is_ready]
    if any(pod.node in hosts for pod in ready):
        return False
    return workload.kind == "DaemonSet" or len(ready) >= o.replicas(observer.current(workload))


def _toleration_seconds(pod: Pod) -> float:
    """Return how long a pod tolerates an unreachable node, or 0 if that is too long to wait for."""
    limits = [
        each["tolerationSeconds"]
        for each in pod["spec"].get("tolerations", ())
        if "tolerationSeconds" in each and each.get("key", "") in ("", UNREACHABLE)
    ]
    seconds = min(limits, default=0)
    return seconds if seconds <= LONGEST_WAIT else 0


class WorkerLosses:
    def __init__(self, schedule: Schedule, tracker: Tracker, traffic: Traffic) -> None:
        self._schedule = replace(schedule, hold=self._hold)
        self._run = schedule.run
        self._tracker = tracker
        self._client = tracker.client
        self._observer = tracker.observer
        self._traffic = traffic

    async def run(self) -> None:
        (step,) = self._run.scenario.steps
        await self._schedule.sleep_until(step.at)
        # Skip workers that had no pod before the first fault, because failing them would show nothing new.
        used = {pod.node for pod in self._run.application.newest.pods}
        for hosts in self._workers_and_zones():
            if used.isdisjoint(hosts):
                continue
            if self._run.strikes:
                await self._spread_again(self._run.strikes[-1])
            strike = Strike(0, step.fault, hosts, time.monotonic())
            self._run.strikes.append(strike)
            inject = functools.partial(self._schedule.testbed.inject, step, tuple(map(Target, hosts)))
            await self._schedule.strike(step, strike, inject)
            await self._wait_until_back(strike.hosts)

    def _workers_and_zones(self) -> list[tuple[str, ...]]:
        zones: dict[str, list[str]] = {}
        for worker, zone in self._run.application.zones.items():
            zones.setdefault(zone, []).append(worker)
        # No application can survive the loss of the cluster's only zone.
        larger = [tuple(hosts) for hosts in zones.values() if len(zones) > 1 and len(hosts) > 1]
        return [*((worker,) for worker in self._run.workers), *larger]

    async def _hold(self, step: Step, strike: Strike) -> bool | None:
        observer = self._observer
        if strike.hosts.issuperset(self._run.workers):
            raise FaultError("no other worker accepts pods, so no application could survive this failure")
        pods = [pod for each in observer.workloads for pod in observer.pods(each) if pod.node in strike.hosts]
        await self._wait_for_evictions(strike, pods)
        if bound := dict.fromkeys(pod.workload for pod in pods if self._needs_confirmation(pod)):
            text = (
                "The workload's pod stays on a failed worker until the Node is deleted or "
                f"tainted with `{OUT_OF_SERVICE}`."
            )
            self._run.application.notes.extend(Remark(workload, text) for workload in bound)
            await self._set_out_of_service(strike.hosts, is_out=True)
        is_done = functools.partial(has_left, observer, strike.hosts)
        for workload in await observer.wait_until(is_done, despite_faults=True):
            await self._note_unmoved(workload, strike)
        await self._set_out_of_service(strike.hosts, is_out=False)
        return None

    async def _wait_for_evictions(self, strike: Strike, pods: list[PodHistory]) -> None:
        tolerated = max((_toleration_seconds(each.pod) for each in pods), default=0)
        give_up_at = strike.began + NOTICE_TIMEOUT + TAINT_INTERVAL * len(strike.hosts) + tolerated

        def stays(pod: PodHistory) -> bool:
            return pod.is_ready if pod.workload.kind == "DaemonSet" else pod.deleted == NEVER

        while time.monotonic() < give_up_at and any(map(stays, pods)):  # noqa: ASYNC110
            await asyncio.sleep(POLL)

    def _needs_confirmation(self, pod: PodHistory) -> bool:
        has_claim = any(claims.mounts(self._observer.current(pod.workload)))
        return pod.deleted != NEVER and (pod.workload.kind == "StatefulSet" or has_claim)

    async def _set_out_of_service(self, hosts: set[str], *, is_out: bool) -> None:
        async def attempt(name: str) -> None:
            node = await self._client.get(NODES, name)
            taints = [each for each in node["spec"].get("taints", ()) if each["key"] != OUT_OF_SERVICE]
            if is_out:
                taints.append({"key": OUT_OF_SERVICE, "value": "nodeshutdown", "effect": "NoExecute"})
            await self._client.update(NODES, {**node, "spec": {**node["spec"], "taints": taints}})

        for name in sorted(hosts):
            await retry_on_conflict(functools.partial(attempt, name))

    async def _note_unmoved(self, workload: Ref, strike: Strike) -> None:
        """Record why a workload did not move off the lost workers.

        The replacement pod is diagnosed if there is one, because for the workload `why` would only report
        that a node is down.
        """
        new = [
            pod for pod in self._observer.pods(workload) if not pod.is_ready and pod.node not in strike.hosts
        ]
        asked = {**new[0].pod, "apiVersion": "v1", "kind": "Pod"} if new else self._observer.current(workload)
        chain = await api.why(self._client, asked)
        stall = Stall("move", time.monotonic(), workload, chain, ", ".join(strike.targets))
        self._run.application.stalls.append(stall)

    async def _wait_until_back(self, hosts: set[str]) -> None:
        async with deadline(NOTICE_TIMEOUT, "waiting for the workers to come back"):
            for name in sorted(hosts):
                while (await self._client.get(NODES, name))["spec"].get("taints"):  # noqa: ASYNC110
                    await asyncio.sleep(POLL)
        await self._observer.wait_until(self._observer.is_complete)
        await self._traffic.wait_until_steady()

    async def _spread_again(self, last: Strike) -> None:
        moved = [
            pod
            for pod in self._observer.movable_pods()
            if pod.created > last.asked and pod.node not in last.hosts
        ]
        with self._traffic.uncounted():
            for each in moved:
                options = {"preconditions": {"uid": o.uid(each.pod)}}
                await ignore_not_found(
                    self._client.delete(PODS, o.name(each.pod), o.namespace(each.pod), options=options)
                )
            await asyncio.sleep(PROXY_DELAY)  # let the watch deliver the deletions
            await self._observer.wait_until(self._observer.is_complete)
            await self._traffic.wait_until_steady()
