"""Runs a scenario against an application, with the same steps on a real and on a simulated cluster.

Requests are sent only to the parts of the application that work before the first fault. Broken parts are
recorded, and the run continues.
"""

from __future__ import annotations

import asyncio
import functools
import time

from hardway.application.inputs.manifests import ManifestError
from hardway.application.inputs.subject import Subject
from hardway.application.release.release import Release
from hardway.application.run import traffic, workerloss
from hardway.application.run.tracker import Tracker
from hardway.application.run.upgrades import Upgrades
from hardway.application.verdict import refusals, scope
from hardway.application.verdict.findings import describe_chain
from hardway.chaos.checks.observed import Remark
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.objects import helm
from hardway.chaos.owned import Owned
from hardway.chaos.running.maintenance import api
from hardway.chaos.running.maintenance.observer import POLL, Observer
from hardway.chaos.running.runner import describe_error
from hardway.chaos.running.schedule import Say, Schedule
from hardway.chaos.running.testbed import Hosts
from hardway.chaos.scenarios.schema import Step
from hardway.why.chain import count


class Execution:
    def __init__(self, owned: Owned, subject: Subject, hosts: Hosts, run: Run, say: Say) -> None:
        run.workers = hosts.hosts("worker")
        self._client = owned.client
        self._subject = subject
        self._run = run
        self._say = say
        self._observed = run.application
        self._observed.server_side = owned.server_side = subject.server_side
        self._release = Release(owned, self._observed)
        self._release.remedy_for = functools.partial(
            refusals.accepted_remedy, subject.config, run.scenario.name
        )
        self._observer = Observer(self._client, run, [manifest.obj for manifest in subject.manifests])
        # A simulated Job executes nothing, so it cannot affect anything outside the run.
        runs_cron_jobs = subject.run_cron_jobs or run.simulated is not None
        self._tracker = Tracker(self._release, self._observer, runs_cron_jobs=runs_cron_jobs)
        self._schedule = Schedule(hosts, run, say, self._hold)
        self._schedule.preferred_workers = lambda: {pod.node for pod in self._observer.movable_pods()}

    async def execute(self, sender: traffic.Sender) -> None:
        """Install the application and run the scenario.

        The results, including any fatal error, are stored in the run's record.
        """
        try:
            await self._release.check(self._subject.manifests)
            async with self._observer.watching():
                await self._release.install(self._subject.versions[0], self._subject.stand_ins)
                await self._test(traffic.Traffic(sender, self._run))
        except* ManifestError as errors:
            self._run.broken = str(errors.exceptions[0])
        except* Exception as errors:
            self._run.broken = describe_error(errors)
        self._run.end = time.monotonic()

    async def _test(self, requests: traffic.Traffic) -> None:
        self._schedule.maintenance = Upgrades(self._tracker, requests, self._subject, self._run)
        self._note_unused_hooks()
        await self._tracker.note_zones()
        async with self._schedule.prepared(), asyncio.TaskGroup() as group:
            await self._wait_for_start()
            await self._tracker.wait_for_endpoints()
            await self._tracker.take_snapshot("install", 0.0)
            if not self._observer.workloads:
                self._observed.unjudged.append(
                    Remark(None, "No workload is running, so no fault was injected.")
                )
                return
            chosen = scope.choose_ports(self._run, self._observed.snapshots[0], self._subject.config)
            self._observed.requests.extend(chosen.ports)
            sending = group.create_task(requests.run(), name="requests")
            with requests.uncounted():
                await self._check_ports(requests)
                if self._subject.old is None:  # in an upgrade, the new version's CronJobs run later
                    await self._tracker.run_cron_jobs()
                    await self._tracker.note_stuck_jobs()
            await self._follow_schedule(requests)
            await self._recover(requests)
            sending.cancel()

    # -- before the first fault

    def _note_unused_hooks(self) -> None:
        for hook in self._subject.new.hooks if self._subject.old is None else ():
            if helm.events(hook.obj).isdisjoint({"pre-install", "post-install"}):
                self._observed.notes.append(
                    Remark(hook.ref, "This hook runs only in the `upgrade` scenario.")
                )

    async def _wait_for_start(self) -> None:
        observer = self._observer
        self._say(f"  set-up  waiting for {count(len(observer.workloads), 'workload')}")
        stuck = await observer.wait_until(self._tracker.has_settled)
        for workload in list(observer.workloads):
            if workload in stuck or (workload.kind == "DaemonSet" and not observer.pods(workload)):
                await self._tracker.note_stall("start", observer.current(workload))
                observer.workloads.remove(workload)
            elif not observer.pods(workload):
                self._observed.notes.append(Remark(workload, "The workload has 0 replicas."))
                observer.workloads.remove(workload)

    async def _check_ports(self, requests: traffic.Traffic) -> None:
        """Exclude ports that lose requests even before the first fault, and report them as not judged."""
        for port in await requests.wait_until_steady():
            cause = describe_chain(await api.why(self._client, dict(port.service)), with_advice=True)
            text = f"The Service's port {port.label} lost requests before the first fault. {cause}"
            self._observed.unjudged.append(Remark(port.ref, text.strip(), "no-requests"))
            self._observed.requests.remove(port)

    # -- the faults

    async def _follow_schedule(self, requests: traffic.Traffic) -> None:
        self._run.start = time.monotonic()
        if workerloss.is_wanted(self._run):
            await workerloss.WorkerLosses(self._schedule, self._tracker, requests).run()
            return
        async with asyncio.TaskGroup() as steps:
            for index, step in enumerate(self._run.scenario.steps):
                steps.create_task(self._schedule.follow(index, step), name=f"faults[{index}]")
            await self._schedule.sleep_until(self._run.scenario.length)

    async def _hold(self, step: Step, strike: Strike) -> bool | None:
        ends = strike.began + (step.duration or 0.0)
        while (left := ends - time.monotonic()) > 0:
            await asyncio.sleep(min(POLL, left))
            moved = (
                workerloss.has_left(self._observer, strike.hosts, each) for each in self._observer.workloads
            )
            if step.until == "pods-moved" and all(moved):
                return True
        return None if step.until is None else False

    async def _recover(self, requests: traffic.Traffic) -> None:
        """Wait for the application to recover, and record whether it did.

        Requests are checked first, because after a power loss pods look ready until their kubelet is back.
        """
        await requests.wait_until_steady()
        stuck = await self._observer.wait_until(self._observer.is_complete)
        broken = [self._observer.current(workload) for workload in stuck]
        if not broken:
            broken = [dict(port.service) for port in await requests.wait_until_steady()]
        for obj in broken:
            await self._tracker.note_stall("recovery", obj)
        self._observed.recovered = not broken
