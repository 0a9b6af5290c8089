"""Implements the `upgrade` and `rollback` faults. Like rollouts and drains, they use only the API."""

from __future__ import annotations

import asyncio
import contextlib
import time

from hardway.application.inputs.manifests import Application
from hardway.application.inputs.subject import Subject
from hardway.application.run.tracker import Tracker
from hardway.application.run.traffic import Traffic
from hardway.application.verdict import scope
from hardway.application.verdict.findings import describe_chain
from hardway.chaos.catalogue import RELEASES
from hardway.chaos.checks.observed import NEVER, PROXY_DELAY, Remark, Requests
from hardway.chaos.checks.record import Run
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.running.maintenance import api, workloads
from hardway.chaos.running.maintenance.faults import Maintenance, raise_if_stuck
from hardway.chaos.running.maintenance.observer import LONGEST_WAIT, POLL, PROGRESS_TIMEOUT
from hardway.chaos.running.testbed import Undo
from hardway.chaos.scenarios.schema import Step


class Upgrades(Maintenance):
    def __init__(self, tracker: Tracker, traffic: Traffic, subject: Subject, run: Run) -> None:
        super().__init__(tracker.client, tracker.observer)
        self._tracker = tracker
        self._traffic = traffic
        self._subject = subject
        self._run = run
        self._has_waited = False

    async def inject(self, step: Step, target: str) -> Undo:
        self._has_waited = step.fault in RELEASES
        if step.fault not in RELEASES:
            return await super().inject(step, target)
        versions = self._subject.versions
        await self._replace(step.fault, versions[-1] if step.fault == "upgrade" else versions[0])
        return contextlib.AsyncExitStack().aclose  # there is nothing to undo

    async def settle(self) -> None:
        if not self._has_waited:
            await super().settle()

    async def _replace(self, step: str, version: Application) -> None:
        tracker = self._tracker
        began = time.monotonic()
        has_succeeded = await tracker.release.replace(step, version)
        stuck = await self._observer.wait_until(tracker.has_settled)
        for workload in stuck:
            await tracker.note_stall(step, self._observer.current(workload))
        await self._wait_for_removed_pods()
        await asyncio.sleep(PROXY_DELAY)  # so that each lost request can be attributed to one step
        if step == "upgrade" and has_succeeded:
            await tracker.run_cron_jobs()
            await tracker.note_stuck_jobs()
            await tracker.wait_for_endpoints()
        await tracker.take_snapshot(step, began, is_complete=has_succeeded)
        if not has_succeeded:
            raise FaultError("the API server rejected a change, or a hook failed")
        raise_if_stuck(stuck)
        if step == "upgrade":
            await self._wait_until_served()

    async def _wait_until_served(self) -> None:
        """Wait until every Service port serves requests with the new version.

        Otherwise the rollback could hide a permanent outage.
        """
        new_ports = self._new_ports()
        ports = self._observed.requests
        ports.extend(new_ports)  # only for this wait, since the rollback removes them
        try:
            failing = await self._traffic.wait_until_steady()
        finally:
            del ports[len(ports) - len(new_ports) :]
        for port in failing:
            port.unserved_at = time.monotonic()
            if port in new_ports:
                cause = describe_chain(await api.why(self._client, dict(port.service)), with_advice=True)
                text = (
                    f"The Service's new port {port.label} did not serve requests after the upgrade. {cause}"
                )
                self._observed.unjudged.append(Remark(port.ref, text.strip()))

    def _new_ports(self) -> list[Requests]:
        installed, upgraded = self._observed.snapshots[0], self._observed.snapshots[-1]
        config = self._subject.config
        old = {(port.ref, port.label) for port in scope.choose_ports(self._run, installed, config).ports}
        old -= {(port.ref, port.label) for port in self._observed.requests if port.is_removed}
        chosen = scope.choose_ports(self._run, upgraded, config).ports
        return [port for port in chosen if (port.ref, port.label) not in old]

    async def _wait_for_removed_pods(self) -> None:
        """Wait until the pods of deleted workloads are gone.

        Until then they still hold their claims, and the rollback may recreate workloads with the same names.
        """
        removed = [pod for pod in self._observed.pods if pod.workload not in self._tracker.release.objects]
        grace = max((workloads.grace_seconds(each.pod) for each in removed), default=0)
        give_up_at = time.monotonic() + min(grace + PROGRESS_TIMEOUT, LONGEST_WAIT)
        while time.monotonic() < give_up_at and any(pod.gone == NEVER for pod in removed):  # noqa: ASYNC110
            await asyncio.sleep(POLL)
