"""The testbed of real processes: a running cluster on this machine. Calls that block run in threads."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import json
import logging
import os
import signal
import sys
import tempfile
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from componentbase import wellknown
from deploy.access import probes
from deploy.access.control import HostDown
from hardway.chaos import active
from hardway.chaos.checks.etcd.history import from_json
from hardway.chaos.checks.record import Backup, Run, Sample
from hardway.chaos.cluster import Cluster
from hardway.chaos.load import backups, service
from hardway.chaos.load.etcd import Plan
from hardway.chaos.real import cpu
from hardway.chaos.running.maintenance import api
from hardway.chaos.running.runner import Execution
from hardway.chaos.running.schedule import Say
from hardway.chaos.running.testbed import READY_TIMEOUT, STOP_TIMEOUT, NotReady, Undo
from hardway.chaos.scenarios.schema import Scenario, Step
from hardway.chaos.targets import Target, View
from kubeclient.rest import RestClient

# Extra seconds after which the watchdog undoes a fault, should this process hang.
MARGIN = 180.0


@dataclass(frozen=True)
class RealTestbed:
    """A `Testbed`, which describes the methods."""

    cluster: Cluster
    _awake: asyncio.Lock = field(default_factory=asyncio.Lock)
    """A frozen host would carry out a command late, or never. So `sleep` holds this, and others wait."""

    def hosts(self, role: str) -> tuple[str, ...]:
        return self.cluster.hosts(role)

    async def view(self, *, leaders: bool) -> View:
        return await asyncio.to_thread(self.cluster.view, leaders=leaders)

    async def inject(self, step: Step, targets: tuple[Target, ...]) -> Undo:
        duration = None if step.duration is None else step.duration + MARGIN
        values: dict[str, Any] = dict(step.values)
        async with contextlib.AsyncExitStack() as turn:
            await turn.enter_async_context(self._awake)
            injection = asyncio.to_thread(
                active.inject, self.cluster, step.fault, targets, duration, **values
            )
            handle = await api.uninterrupted(injection)  # or the fault could begin after the cleanup
            if step.fault == "sleep":
                turn.push_async_callback(asyncio.to_thread, handle.undo)
                return turn.pop_all().aclose

        async def undo() -> None:
            async with self._awake:
                await asyncio.to_thread(handle.undo)

        return undo

    async def member_lacking(self, host: str) -> str | None:
        try:
            return await asyncio.to_thread(lambda: probes.etcd_lacking(self.cluster.network(host)))
        except HostDown as error:
            return str(error)

    async def service_responds(self, worker: str, address: str) -> bool:
        def fetch() -> tuple[int, bytes]:
            return probes.fetch(self.cluster.network(worker), address, service.SERVICE_PORT, "/")

        try:
            status, body = await asyncio.to_thread(fetch)
        except (OSError, http.client.HTTPException, HostDown):
            return False
        return status == 200 and body.startswith(service.NAME.encode())

    async def backup(self, namespace: str, during: str) -> Backup:
        return await asyncio.to_thread(backups.take, self.cluster, namespace, during)

    @contextlib.asynccontextmanager
    async def etcd_load(self, plan: Plan, run: Run) -> AsyncIterator[None]:
        """The clients have a process of their own, inside the cluster's network."""
        with tempfile.TemporaryDirectory(prefix="hardway-chaos-") as folder:
            out = Path(folder) / "etcd.json"
            process = await asyncio.create_subprocess_exec(
                *self._etcd_command(plan, out), stdout=asyncio.subprocess.PIPE, env=active.child_environment()
            )
            try:
                assert process.stdout is not None
                async with asyncio.timeout(READY_TIMEOUT):
                    if (await process.stdout.readline()).strip() != b"ready":
                        raise NotReady("the etcd clients did not start")
                yield
                process.send_signal(signal.SIGTERM)
                async with asyncio.timeout(STOP_TIMEOUT):
                    code = await process.wait()
                if code != 0:
                    run.broken = f"the etcd clients exited with {code}"
                    return
                _add_etcd_record(run, json.loads(await asyncio.to_thread(out.read_bytes)))
            except TimeoutError:
                run.broken = "the etcd clients did not exit"
            finally:
                if process.returncode is None:
                    process.kill()
                    await process.wait()

    def _etcd_command(self, plan: Plan, out: Path) -> list[str]:
        members = [
            f"--member={host}=https://{self.cluster.address(host)}:{wellknown.ETCD_PORT}"
            for host in self.hosts("controller")
        ]
        return [
            sys.executable,
            "-m",
            "hardway.chaos.load.etcd",
            f"--namespace={self.cluster.state.router_netns}",
            f"--pki={self.cluster.state.root / 'pki'}",
            f"--prefix={plan.prefix}",
            f"--pods={plan.pods}",
            f"--clients={plan.clients}",
            f"--keys={plan.keys}",
            f"--pause={plan.pause}",
            f"--seed={plan.seed}",
            f"--sample-interval={plan.sample_interval}",
            f"--out={out}",
            *(["--writes-to-each"] if plan.writes_to_each else []),
            *members,
        ]


def _add_etcd_record(run: Run, document: dict[str, Any]) -> None:
    run.etcd = from_json(document["history"])
    run.samples = [Sample(*sample) for sample in document["samples"]]
    run.bindings = [(int(revision), uid, node) for revision, uid, node in document["bindings"]]


def run_scenario(cluster: Cluster, scenario: Scenario, seed: int, say: Say) -> Run:
    """Run one scenario on a running cluster."""

    async def main() -> Run:
        namespace = f"chaos-{scenario.name}-{os.getpid()}"
        async with RestClient.from_kubeconfig(cluster.kubeconfig, user_agent="hardway-chaos") as client:
            execution = Execution(RealTestbed(cluster), scenario, seed, client, namespace, say)
            try:
                with cpu.measuring(cluster, execution.run.cpu):
                    return await execution.execute()
            finally:
                await execution.tidy()

    # The faults break our own watches too. That is no news.
    logging.getLogger("kubeclient").setLevel(logging.CRITICAL)
    try:
        return asyncio.run(main())
    finally:
        active.sweep(cluster)
