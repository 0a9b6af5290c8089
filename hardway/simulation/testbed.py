"""Adapts a simulated cluster to the `Testbed` interface, and reports faults to the judges and Raft trace."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncIterator

from hardway.chaos.checks.record import Backup, Run, Sample
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.load import backups, etcd, service
from hardway.chaos.running.testbed import Undo
from hardway.chaos.scenarios.schema import Step, as_options
from hardway.chaos.targets import Target, View
from hardway.simulation import etcdadmin
from hardway.simulation.cluster import SimulatedCluster
from hardway.simulation.faults import Faults
from hardway.simulation.judges.judges import Judges
from hardway.simulation.rafttrace import RaftTrace
from kubeproxy.trace import Packet, Tracer

LOG_INTERVAL = 5.0  # seconds
HARMLESS = ("compact", "small-disk", "watched-disk", "power-on")
"""The faults during which all guarantees must still hold, so no rule is relaxed for them."""


class SimulatedTestbed:
    """The `Testbed` implementation for a simulated cluster. `Testbed` describes the methods."""

    def __init__(
        self, cluster: SimulatedCluster, judges: Judges, trace: RaftTrace, *, may_overlap: bool = False
    ) -> None:
        self._cluster = cluster
        self._judges = judges
        self._trace = trace
        self._faults = Faults(
            cluster, judges.note_restore, self._compactable_revision, may_overlap=may_overlap
        )
        self._random = cluster.random("requests to the Service")
        self._load: etcd.Load | None = None

    def hosts(self, role: str) -> tuple[str, ...]:
        return self._cluster.hosts(role)

    async def view(self, *, leaders: bool) -> View:
        return self._cluster.view()

    async def inject(self, step: Step, targets: tuple[Target, ...]) -> Undo:
        targets = step.entry.check(self._cluster, targets)
        async with contextlib.AsyncExitStack() as active:
            if step.fault not in HARMLESS:
                active.enter_context(self._judges.during_fault())
            await active.enter_async_context(self._faults.applied(step, targets))
            fault = " ".join([step.fault, ", ".join(map(str, targets)), *as_options(step.parameters)])
            self._trace.note_fault("Fault", fault)
            if step.duration is not None:
                active.callback(self._trace.note_fault, "End of fault", fault)
            return active.pop_all().aclose

    async def member_problem(self, host: str) -> str | None:
        return await etcdadmin.member_problem(self._cluster, host)

    async def service_responds(self, worker: str, address: str) -> bool:
        """Return True if the worker's proxy rules route a packet for the Service to a running container."""
        cluster = self._cluster
        rules = cluster.proxy_rules(worker)
        if rules is None:
            return False
        source = cluster.address(worker)
        tracer = Tracer(rules, frozenset({source}), self._random.randrange)
        outcome = tracer.send(Packet(source, address, service.SERVICE_PORT, from_host=True))
        pod_address, port = outcome.destination
        host = cluster.host_of_pod(pod_address)
        if outcome.verdict != "accept" or host is None or port != service.PORT:
            return False
        return cluster.network.passes(worker, host, port) and cluster.network.passes(host, worker, port)

    async def backup(self, namespace: str, during: str) -> Backup:
        began = time.monotonic()
        try:
            # The fault lasts until the backup has ended, so each member is asked only once.
            async with etcdadmin.snapshot(self._cluster, rounds=1) as snapshot:
                return backups.examine(Backup(during, began), snapshot, self._cluster.topology, namespace)
        except FaultError as error:
            return Backup(during, began, refused=str(error))

    @contextlib.asynccontextmanager
    async def etcd_load(self, plan: etcd.Plan, run: Run) -> AsyncIterator[None]:
        cluster = self._cluster
        members = dict(zip(run.members, cluster.etcd_endpoints(), strict=True))
        hosts = {url: host for host, url in members.items()}
        load = self._load = etcd.Load(
            plan, members, lambda urls: cluster.etcd_client([hosts[url] for url in urls])
        )
        async with asyncio.TaskGroup() as group:
            running = group.create_task(load.run(), name="etcd clients")
            await load.ready.wait()
            cluster.compaction_limit = lambda: min(load.logged, load.reached) or 1
            reading = group.create_task(self._keep_reading_log(load), name="etcd's log")
            yield
            reading.cancel()
            load.stop.set()
        cluster.compaction_limit = lambda: math.inf
        run.etcd = running.result()

    def add_etcd_record(self, run: Run) -> None:
        """Add the etcd clients' results so far to the record, because a run may end before they do."""
        if self._load is not None:
            recorder = self._load.recorder
            run.etcd.calls = recorder.calls
            run.samples = [Sample(*sample) for sample in recorder.samples]
            run.bindings = recorder.bindings

    async def _keep_reading_log(self, load: etcd.Load) -> None:
        """Periodically read etcd's change history for the linearizability checker.

        This is necessary because a seed may make compaction much more frequent than usual.
        """
        async with self._cluster.etcd_client() as client:
            while True:
                await asyncio.sleep(LOG_INTERVAL)
                await load.read_log(client, load.reached)

    async def _compactable_revision(self) -> int:
        """Return the highest revision that can be compacted without losing unread changes.

        The linearizability checker must read each change before it is compacted.
        """
        if self._load is not None:
            async with self._cluster.etcd_client() as client:
                await self._load.read_log(client, self._load.reached)
        return int(min(self._cluster.commits.revision, self._cluster.compaction_limit()))
