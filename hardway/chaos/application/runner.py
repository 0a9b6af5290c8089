"""Runs a scenario against an installed application. The steps are the same on a real and a simulated cluster.

Only what works before the first fault is judged. The rest is named with its cause, and the run goes on.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence

from apimachinery import objects as o
from hardway.chaos.application import scope, traffic
from hardway.chaos.application.findings import describe_chain
from hardway.chaos.application.install import Installation
from hardway.chaos.application.manifests import ManifestError
from hardway.chaos.checks.observed import Remark, Requests, Stall
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.running.maintenance import api, workloads
from hardway.chaos.running.maintenance.faults import Maintenance
from hardway.chaos.running.maintenance.observer import LONGEST_WAIT, POLL, Observer
from hardway.chaos.running.runner import describe_error
from hardway.chaos.running.schedule import Say, Schedule
from hardway.chaos.running.testbed import Hosts
from hardway.chaos.scenarios.schema import Step
from hardway.why.chain import Ref, count
from kubeclient.rest import RestClient

STEADY = traffic.TIMEOUT + 2.0  # seconds without a loss, after which a port counts as working
STEADY_TIMEOUT = 60.0


async def install_and_run(
    installation: Installation, hosts: Hosts, sender: traffic.Sender, run: Run, say: Say
) -> None:
    """Fill in `run`. An error that stops it is recorded there."""
    run.workers = hosts.hosts("worker")
    try:
        await installation.create()
        await _Execution(installation.client, hosts, run, say).execute(sender)
    except ManifestError as error:
        run.broken = str(error)
    except Exception as error:
        run.broken = describe_error(error)
    run.end = time.monotonic()


class _Execution:
    def __init__(self, client: RestClient, hosts: Hosts, run: Run, say: Say) -> None:
        self._client = client
        self._run = run
        self._say = say
        self._observed = run.application
        self._observer = Observer(client, run)
        self._schedule = Schedule(hosts, run, say, self._hold)
        self._schedule.maintenance = Maintenance(client, self._observer)
        self._schedule.preferred_workers = lambda: {pod.node for pod in self._observer.movable_pods()}

    async def execute(self, sender: traffic.Sender) -> None:
        scope.note_other_objects(self._observed)
        async with self._schedule.prepared(), self._observer.watching(), asyncio.TaskGroup() as group:
            await self._wait_for_start()
            scope.choose_ports(self._observed, self._observer.workloads)
            if self._run.simulated:
                scope.note_undeclared_ports(self._observed)
            if not self._observer.workloads:
                self._observed.unjudged.append(Remark(None, "No workload runs, so no fault was injected."))
                return
            requests = traffic.Traffic(sender, self._run, self._observed.requests)
            sending = group.create_task(requests.run(), name="requests")
            await self._check_ports()
            await self._follow_schedule()
            await self._recover()
            sending.cancel()

    # -- before the first fault

    async def _wait_for_start(self) -> None:
        observer = self._observer
        self._say(f"  set-up  waiting for {count(len(observer.workloads), 'workload')}")
        stuck = await observer.wait_until(self._has_started)
        for workload in list(observer.workloads):
            current = self._observed.objects[workload] = observer.current(workload)
            if workload in stuck or (workload.kind == "DaemonSet" and not observer.pods(workload)):
                cause = describe_chain(await api.why(self._client, current), with_advice=True)
                self._observed.unjudged.append(Remark(workload, f"It did not start. {cause}"))
                observer.workloads.remove(workload)
            elif not observer.pods(workload):
                self._observed.notes.append(Remark(workload, "It has 0 replicas."))
                observer.workloads.remove(workload)

    def _has_started(self, workload: Ref) -> bool:
        """A chart with an autoscaler leaves `replicas` out, so its workload begins with one pod."""
        if not self._observer.is_complete(workload):
            return False
        autoscaler = workloads.autoscaler_of(workload, self._observed.objects.values())
        pods = len(self._observer.pods(workload))
        return autoscaler is None or pods == 0 or pods >= o.spec(autoscaler)["minReplicas"]

    async def _check_ports(self) -> None:
        """A port that loses requests without any fault says nothing about the faults."""
        for port in await self._wait_until_steady():
            cause = describe_chain(await api.why(self._client, dict(port.service)), with_advice=True)
            text = f"Its port {port.port} lost requests before the first fault. {cause}"
            self._observed.unjudged.append(Remark(port.ref, text.strip()))
            self._observed.requests.remove(port)
        for port in self._observed.requests:
            port.sent = 0
            port.lost.clear()

    async def _wait_until_steady(self) -> Sequence[Requests]:
        """Returns the ports that still lose requests."""
        # Without a readiness probe, a pod is ready before it serves.
        starts = (workloads.start_seconds(each.pod, self._observed.objects) for each in self._observed.pods)
        give_up_at = time.monotonic() + STEADY_TIMEOUT + min(max(starts), LONGEST_WAIT)
        await asyncio.sleep(STEADY)
        while True:
            now = time.monotonic()
            failing = [port for port in self._observed.requests if port.lost and port.lost[-1] > now - STEADY]
            if not failing or now > give_up_at:
                return failing
            await asyncio.sleep(POLL)

    # -- the faults

    async def _follow_schedule(self) -> None:
        self._run.start = time.monotonic()
        async with asyncio.TaskGroup() as steps:
            for index, step in enumerate(self._run.scenario.steps):
                steps.create_task(self._schedule.follow(index, step), name=f"faults[{index}]")
            await self._schedule.sleep_until(self._run.scenario.length)

    async def _hold(self, step: Step, strike: Strike) -> bool | None:
        ends = strike.began + (step.duration or 0.0)
        while (left := ends - time.monotonic()) > 0:
            await asyncio.sleep(min(POLL, left))
            if step.until == "pods-moved" and self._have_pods_left(strike.hosts):
                return True
        return None if step.until is None else False

    def _have_pods_left(self, hosts: set[str]) -> bool:
        """The pods of a DaemonSet cannot move. They only have to leave their Services."""
        for workload in self._observer.workloads:
            ready = [pod for pod in self._observer.pods(workload) if pod.is_ready]
            if any(pod.node in hosts for pod in ready):
                return False
            if workload.kind != "DaemonSet" and len(ready) < o.replicas(self._observer.current(workload)):
                return False
        return True

    async def _recover(self) -> None:
        """After a power loss, pods look ready until their kubelet is back. So requests are asked first."""
        await self._wait_until_steady()
        stuck = await self._observer.wait_until(self._observer.is_complete)
        broken = [self._observer.current(workload) for workload in stuck]
        if not broken:
            broken = [dict(port.service) for port in await self._wait_until_steady()]
        for obj in broken:
            chain = await api.why(self._client, obj)
            self._observed.stalls.append(Stall("recovery", time.monotonic(), Ref.to(obj), chain))
        self._observed.recovered = not broken
