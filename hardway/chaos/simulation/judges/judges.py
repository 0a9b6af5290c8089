"""The shell around the rules: it feeds them the cluster's history, and collects their violations."""

from __future__ import annotations

import asyncio
import contextlib
import time
import traceback
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.tasks import Exit
from etcdlite.client import EtcdClient, EtcdError
from hardway.chaos.checker.violation import Violation
from hardway.chaos.load.api import FAILURES
from hardway.chaos.simulation.cluster import ApiRequest, LogEntry, SimulatedCluster
from hardway.chaos.simulation.judges import informers, restart
from hardway.chaos.simulation.judges.apiclients import IDLE_INTERVAL, ApiClients
from hardway.chaos.simulation.judges.etcdclients import EtcdClients
from hardway.chaos.simulation.judges.history import Change, Container, History, describe
from hardway.chaos.simulation.judges.rules.catalogue import Needs
from hardway.chaos.simulation.judges.rules.jobs import cron_jobs_converge
from hardway.chaos.simulation.judges.rules.nodes import crashes_for_ever
from hardway.chaos.simulation.judges.verdicts import Verdicts
from hardway.chaos.simulation.user.actions import ORIGIN, Action
from kubeclient.resources import CRONJOBS, PODS
from kubeclient.rest import RestClient
from kubeproxy.rules import RuleSet

STATE_INTERVAL = 2.0  # seconds between two checks of the liveness rules
CACHE_INTERVAL = 5.0  # seconds between two checks of the informers; without faults, none lags longer
QUIET = 12.0  # seconds without a write; the longest back-off of the scheduler is 10
CONVERGENCE_TIMEOUT = 400.0  # seconds; for a cluster that keeps changing, and so exhausts no rule's patience
MAX_REPEATS = 150  # of one request in STATE_INTERVAL; more show a loop without a back-off
MAX_VIOLATIONS = 20
ELECTIONS = ("kube-scheduler", "kube-controller-manager")
EXPECTED_ERRORS = (Exit, OSError, EtcdError, *FAILURES)
"""Faults cause these. Any other exception that is logged or ends a daemon is a bug."""


class Judges:
    """The judges of one run. All methods are for use inside `watching`."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self.violations: list[Violation] = []
        self.history = History()
        self._cluster = cluster
        self._verdicts = Verdicts(self.history)
        self._random = cluster.random("judges")
        self._members: dict[str, EtcdClient] = {}
        self._servers: dict[str, RestClient] = {}
        self._listed = asyncio.Event()
        self._last_write: Change | None = None
        self._requests: Counter[str] = Counter()

    @contextlib.asynccontextmanager
    async def watching(self) -> AsyncIterator[None]:
        """Judge everything that happens inside the block."""
        cluster = self._cluster
        cluster.on_log(self._on_log)
        cluster.on_exit(lambda exited: self._on_exception(f"{exited.host}/{exited.unit}", exited.error))
        cluster.on_request(self._on_request)
        async with contextlib.AsyncExitStack() as stack:
            for host in cluster.hosts("controller"):
                self._members[host] = await stack.enter_async_context(cluster.etcd_client([host]))
                self._servers[host] = await stack.enter_async_context(cluster.client(host))
            self._tasks = await stack.enter_async_context(asyncio.TaskGroup())
            self._start_clients()
            try:
                async with asyncio.timeout(CONVERGENCE_TIMEOUT):
                    await self._listed.wait()
                yield
            finally:
                self._clients.cancel()

    def _start_clients(self) -> None:
        self._listed.clear()
        self._etcd = EtcdClients(self._members, self)
        self._api = ApiClients(self._servers, self.history, self._random, self.report)
        self._clients = self._tasks.create_task(self._run_clients(), name="judges")

    async def _run_clients(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._etcd.follow(), name="etcd")
            await self._listed.wait()
            group.create_task(self._api.run(self._is_idle), name="API")
            group.create_task(self._keep_judging_informers(), name="informers")
            group.create_task(self._etcd.let_leases_expire(self._is_calm))
            for host in self._members:
                group.create_task(self._etcd.keep_reading(host, self._is_calm))
            while True:
                await asyncio.sleep(STATE_INTERVAL)
                self._requests.clear()
                self._look_at_nodes()
                self.report(*self._verdicts.judge_state())

    def _is_calm(self) -> bool:
        return self._verdicts.is_met(Needs.CONTROL_PLANE)

    def _is_idle(self) -> bool:
        """True without faults and writes. The judges' own requests would then take most of the CPU."""
        has_been_quiet = self._last_write is not None and time.time() - self._last_write.at > IDLE_INTERVAL
        return has_been_quiet and self._is_calm()

    async def _keep_judging_informers(self) -> None:
        while True:
            earlier_revision = self.history.revision
            await asyncio.sleep(CACHE_INTERVAL)
            if self._verdicts.is_met(Needs.WHOLE_CLUSTER):
                self.report(*self._find_stale_caches(floor=earlier_revision))
            elif self._verdicts.is_met(Needs.NO_RESTORE):
                self.report(*self._find_stale_caches(floor=0))

    def _find_stale_caches(self, floor: int) -> Iterator[Violation]:
        for daemon, reflector in self._cluster.reflectors():
            cache = informers.Cache(
                reflector.selection, int(reflector.resource_version), reflector.store.list()
            )
            if problem := informers.find_stale_object(cache, self.history, floor):
                yield Violation("informers", f"{daemon} {problem}")

    # -- what the run tells the judges -----------------------------------------------------------------------

    def note_action(self, action: Action) -> None:
        """Call this before the action is performed."""
        self._verdicts.advance(time.time())
        self.history.note_action(action)

    def during_fault(self, hosts: Iterable[str]) -> contextlib.AbstractContextManager[None]:
        """A fault strikes these hosts inside the block."""
        only_workers = set(hosts) <= set(self._cluster.hosts("worker"))
        return self._breaking(Needs.WHOLE_CLUSTER if only_workers else Needs.CONTROL_PLANE)

    def note_restore(self) -> None:
        """Call this while all members of etcd are down. What the clients remember is void from here on."""
        with self._breaking(Needs.NO_RESTORE):
            self._clients.cancel()
            self._start_clients()

    @contextlib.contextmanager
    def _breaking(self, needs: Needs) -> Iterator[None]:
        self._verdicts.advance(time.time())
        self._verdicts.begin_fault(needs)
        try:
            yield
        finally:
            self._verdicts.advance(time.time())
            self._verdicts.end_fault(needs)

    # -- what the judges see ---------------------------------------------------------------------------------

    def report(self, *violations: Violation) -> None:
        for violation in violations:
            if violation not in self.violations and len(self.violations) < MAX_VIOLATIONS:
                self.violations.append(replace(violation, at=time.monotonic()))

    def on_list(self, objects: list[Object], revision: int) -> None:
        self._look_at_nodes()
        self.history.begin(objects, revision)
        self._listed.set()

    def on_changes(self, changes: list[Change], revision: int) -> None:
        self._verdicts.advance(time.time())
        if any(change.kind == "Pod" for change in changes):
            self._look_at_nodes()
        for change in changes:
            self.report(*self._verdicts.judge_change(change))
            if restart.breaks_quiet(change):
                self._last_write = change
        self.history.revision = revision
        self._api.judge_responses()

    def _look_at_nodes(self) -> None:
        self._verdicts.advance(time.time())
        workers = self._cluster.hosts("worker")
        self.history.proxy_rules = {host: self._cluster.proxy_rules(host) or RuleSet() for host in workers}
        self.history.containers = [
            Container(host, f"{each.namespace}/{each.pod}", each.pod_uid, each.name, each.id, each.image)
            for host in workers
            for each in self._cluster.containers(host)
        ]

    def _on_request(self, request: ApiRequest) -> None:
        what = f"{request.user} asks to {request.info.verb} {request.info.path}"
        if request.info.verb != "create":  # these have one path for all objects
            self._requests[what] += 1
        if self._requests[what] > MAX_REPEATS:
            self.report(Violation("quiet", f"{what} over {MAX_REPEATS} times in {STATE_INTERVAL:g} s"))

    def _on_log(self, entry: LogEntry) -> None:
        if entry.record.exc_info:
            self._on_exception(f"{entry.host}/{entry.unit}", entry.record.exc_info[1])

    def _on_exception(self, daemon: str, error: BaseException | None) -> None:
        if isinstance(error, BaseExceptionGroup):
            for part in error.exceptions:
                self._on_exception(daemon, part)
        elif isinstance(error, Exception) and not isinstance(error, EXPECTED_ERRORS):
            frames = traceback.extract_tb(error.__traceback__)[-1:]
            place = "".join(f" in {Path(frame.filename).name}:{frame.lineno}" for frame in frames)
            self.report(Violation("exceptions", f"{daemon} met {error!r}{place}"))

    # -- the end of a run ------------------------------------------------------------------------------------

    async def check_convergence(self) -> None:
        """Wait until the cluster is as its objects say, and quiet. Faults and actions must have ended."""
        began = time.time()
        while not self.violations:
            earlier_revision = self.history.revision
            await asyncio.sleep(STATE_INTERVAL)
            self._look_at_nodes()
            with contextlib.suppress(*FAILURES):
                await self._stop_endless_work()
            obstacle = (
                self._find_unrest(began)
                or self._verdicts.first_finding()
                or next(self._find_stale_caches(earlier_revision), None)
                or await self._read_all()
            )
            if obstacle is None:
                return
            if time.time() > began + CONVERGENCE_TIMEOUT:
                self.report(obstacle)

    async def _stop_endless_work(self) -> None:
        """CronJobs and crash loops would never let the cluster fall quiet. Raises the errors of a request."""
        client = self._random.choice(list(self._servers.values()))
        # Suspending a CronJob that is behind would hide that.
        behind = [cron_job for cron_job, _ in cron_jobs_converge(self.history)]
        for cron_job in self.history.all("CronJob"):
            if not cron_job["spec"].get("suspend") and cron_job not in behind:
                await client.patch(
                    CRONJOBS, o.name(cron_job), {"spec": {"suspend": True}}, o.namespace(cron_job)
                )
        for pod in filter(crashes_for_ever, self.history.living("Pod")):
            self.note_action(Action(0.0, "delete", "Pod", o.labels(pod)[ORIGIN], o.namespace(pod)))
            await client.delete(PODS, o.name(pod), o.namespace(pod))

    def _find_unrest(self, began: float) -> Violation | None:
        """Silence counts only while the leaders are at work."""
        for name in ELECTIONS:
            renewals = [
                change
                for change in self.history.recent_changes("Lease", time.time() - began)
                if o.name(change.object) == name and o.spec(change.object).get("holderIdentity")
            ]
            if not renewals or time.time() - renewals[-1].at < QUIET:
                return Violation("leader election", f"nobody renews the lease {name}")
        if self._last_write is not None and time.time() - self._last_write.at < QUIET:
            return Violation(
                "quiet", f"the writes do not end; the last was of {describe(self._last_write.object)}"
            )
        return None

    async def _read_all(self) -> Violation | None:
        """Compare every member and every API server with the history. Returns why one did not respond."""
        try:
            await self._etcd.compare_members()
            await self._api.read_everything()
        except EtcdError as error:
            return Violation("etcd members", f"a member does not respond: {error}")
        except FAILURES as error:
            return Violation("API reads", f"an API server does not respond: {error}")
        self._api.judge_responses()
        return None

    async def check_restart(self) -> None:
        """Restart all daemons of a cluster that has converged, and check that nothing changes."""
        if self.violations:
            return
        cluster, history = self._cluster, self.history
        objects, revision, containers = history.everything(), history.revision, history.containers
        with self._breaking(Needs.CONTROL_PLANE):
            for host in (*cluster.hosts("controller"), *cluster.hosts("worker")):
                for unit in cluster.units(host):
                    cluster.kill(host, unit)
            await asyncio.sleep(1.0)
        await self.check_convergence()
        changes = [change for change in history.changes if change.revision > revision]
        effects = [
            *restart.changes_by_restart(objects, changes),
            *restart.containers_by_restart(containers, history.containers),
        ]
        self.report(*(Violation("restart", f"after a restart of all daemons, {each}") for each in effects))
