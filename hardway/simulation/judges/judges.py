"""Runs the judges: feeds the cluster's history to the rules and collects the violations that they find."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import logging
import math
import time
import traceback
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path

from apimachinery import objects as o
from apimachinery.objects import Object
from apiserver.storage.cacher import Cacher
from componentbase import tasks
from etcdlite.client import EtcdClient, EtcdError
from etcdlite.raft.node import RawNode, Ready
from etcdlite.raft.types import NodeId
from hardway.chaos.checks.cases import JUDGED, Case
from hardway.chaos.checks.etcd.violation import Violation
from hardway.chaos.load.api import FAILURES
from hardway.simulation.changes import Change
from hardway.simulation.cluster import ApiRequest, LogEntry, SimulatedCluster
from hardway.simulation.commits import Diverged, Restored
from hardway.simulation.judges import delays, informers, restart
from hardway.simulation.judges.apiclients import IDLE_INTERVAL, ApiClients
from hardway.simulation.judges.etcdclients import EtcdClients
from hardway.simulation.judges.history import ELECTIONS, Container, History, describe
from hardway.simulation.judges.raft import Problems, RaftJudge
from hardway.simulation.judges.rules import budgets, placement
from hardway.simulation.judges.rules.common import DAEMONS, is_finished
from hardway.simulation.judges.rules.cronjobs import cron_jobs_converge
from hardway.simulation.judges.rules.excuses import RESTORED
from hardway.simulation.judges.rules.lifecycle import is_custom
from hardway.simulation.judges.storage import StorageJudge
from hardway.simulation.judges.verdicts import Verdicts
from hardway.simulation.machine import taps
from hardway.simulation.machine.patches import Patcher
from hardway.simulation.machine.processes import Process
from hardway.simulation.storage.disks import Call
from hardway.simulation.storage.driver import Judgement
from hardway.simulation.supervisor import Exit
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import RESOURCES
from kubeclient.reflector import Reflector, Selection
from kubeclient.resources import CRONJOBS, GVR, PODS
from kubeclient.rest import RestClient
from kubeproxy.rules import RuleSet

STATE_INTERVAL = 2.0  # seconds between two checks of the liveness rules
CACHE_INTERVAL = 5.0  # seconds between informer checks; without faults, no informer lags longer
QUIET = 12.0  # seconds without a write; the longest back-off of the scheduler is 10
CONVERGENCE_TIMEOUT = 400.0  # seconds; ends the wait if constant changes keep every rule from timing out
MAX_REPEATS = 150  # per request in STATE_INTERVAL; more indicate a loop without back-off
MAX_VIOLATIONS = 20
CALM = 40.0  # seconds after a fault by which etcd has certainly elected a leader again
EXPECTED_ERRORS = (tasks.Exit, OSError, EtcdError, *FAILURES)
"""The exceptions that faults can cause. Any other exception that a daemon logs or exits with is a bug."""
_KINDS = {resource.resource: kind for kind, resource in RESOURCES.items()}


def _caches_of(process: Process) -> Iterator[informers.Cache]:
    for reflector in process.state.get(Reflector, ()):
        if reflector.has_listed.is_set():
            versions = informers.revisions_by_key(reflector.store.list())
            yield informers.Cache(reflector.selection, int(reflector.resource_version), versions)
    for cacher in process.state.get(Cacher, ()):
        for kind, cache in cacher.all_caches():
            if cache.generation:  # the initial list has completed
                resource = GVR(kind.group, kind.version, kind.resource, kind.namespaced, kind.kind)
                versions = {key: entry.revision for key, entry in cache.entries.items()}
                yield informers.Cache(
                    Selection(resource), max(cacher.revision_of(cache), cache.latest), versions
                )


class Judges:
    """Checks one simulated run against all rules. Call its methods only inside the `watching` block."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self.violations: list[Violation] = []
        self.history = History()
        self._cluster = cluster
        self._verdicts = Verdicts(self.history)
        self.tally = self._verdicts.tally
        self._delays = delays.Delays(cluster, self.history)
        self._raft = RaftJudge(self.count)
        self._storage = StorageJudge(cluster, self.history, self)
        self._raft_processes: dict[NodeId, Process] = {}
        self._random = cluster.random("judges")
        self._members: dict[str, EtcdClient] = {}
        self._servers: dict[str, RestClient] = {}
        self._is_watching = False
        self._last_write: Change | None = None
        self._crash_looping: list[Object] = []
        self._requests: Counter[str] = Counter()

    @contextlib.asynccontextmanager
    async def watching(self) -> AsyncIterator[None]:
        """Check everything that happens in the cluster while the block runs."""
        cluster = self._cluster
        cluster.observe(LogEntry, self._on_log)
        cluster.observe(Exit, lambda exited: self._on_exception(f"{exited.host}/{exited.unit}", exited.error))
        cluster.observe(ApiRequest, self._on_request)
        cluster.observe(Change, self._on_commit)
        cluster.observe(Restored, lambda _: self._on_restore())
        cluster.observe(Diverged, self._on_divergence)
        cluster.observe(Call, self._storage.judge_unmount)
        cluster.observe(Judgement, self._storage.note_judgement)
        async with contextlib.AsyncExitStack() as stack:
            for host in cluster.hosts("controller"):
                self._members[host] = await stack.enter_async_context(cluster.etcd_client([host]))
                self._servers[host] = await stack.enter_async_context(cluster.client(host))
            patcher = stack.enter_context(Patcher())
            taps.observe_results(patcher, RawNode, "ready", self._on_ready)
            taps.observe_results(patcher, RawNode, "read_index", self._on_read)
            taps.observe_results(patcher, RawNode, "lease_read_index", self._on_lease_read)
            self._tasks = await stack.enter_async_context(asyncio.TaskGroup())
            self._begin()
            try:
                yield
            finally:
                self._stop()

    def _begin(self) -> None:
        commits = self._cluster.commits
        self._look_at_nodes()
        self.history.begin(
            [obj for obj in commits.objects.values() if obj["kind"] != "Event"], commits.revision
        )
        self._delays.measure(had_fault=self._verdicts.had_fault_within())
        self._requests.clear()
        self._etcd = EtcdClients(self._members, self)
        self._api = ApiClients(self._servers, self.history, self._random, self)
        # This may be called inside a daemon, whose context the task must not inherit.
        self._clients = self._tasks.create_task(self._run(), name="judges", context=contextvars.Context())
        self._is_watching = True

    def _stop(self) -> None:
        self._is_watching = False
        self._clients.cancel()

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._etcd.follow(), name="etcd")
            group.create_task(self._api.run(self._is_idle), name="API")
            group.create_task(self._keep_judging_caches(), name="caches")
            group.create_task(self._etcd.let_leases_expire(self._is_calm))
            for host in self._members:
                group.create_task(self._etcd.keep_reading(host, self._is_calm))
            while True:
                for _ in range(round(STATE_INTERVAL / delays.INTERVAL)):
                    await asyncio.sleep(delays.INTERVAL)
                    self._advance()
                    self._delays.measure(had_fault=self._verdicts.had_fault_within())
                self._requests.clear()
                self._look_at_nodes()
                self._api.judge_responses()
                self.report(*self._verdicts.judge_state())

    def _is_calm(self) -> bool:
        return not self._verdicts.had_fault_within(CALM)

    def _is_idle(self) -> bool:
        """Return True if there have been no recent faults or writes.

        The judges then slow down, because their own requests would otherwise use most of the CPU time.
        """
        has_been_quiet = self._last_write is not None and time.time() - self._last_write.at > IDLE_INTERVAL
        return has_been_quiet and self._is_calm()

    # -- caches ----------------------------------------------------------------------------------------------

    async def _keep_judging_caches(self) -> None:
        """Periodically compare all caches with the history.

        During a fault a cache may be stale, but never incorrect.
        """
        while True:
            earlier_revision = self.history.revision
            await asyncio.sleep(CACHE_INTERVAL)
            floor = 0 if self._verdicts.had_fault_within() else earlier_revision
            self.report(*self._find_stale_caches(floor))

    def _find_stale_caches(self, floor: int) -> Iterator[Violation]:
        """Yield a violation for each cache that differs from etcd.

        All caches of one process count as a single case.
        """
        self._advance()
        history = self.history
        for process in self._cluster.processes(*DAEMONS):
            rule = "watch caches" if process.unit == "apiserver" else "informers"
            caches = [
                cache for cache in _caches_of(process) if informers.is_followed(cache.selection, history)
            ]
            if not caches:
                continue
            if self._cluster.commits.traffic_of(process).current_at < history.restored_at and not floor:
                self.count(rule, RESTORED)
                continue
            self.count(rule)
            for cache in caches:
                # When an API version is served again, its informer may still be backing off.
                has_floor = not is_custom(cache.selection.gvr.api_version)
                if problem := informers.find_stale_object(cache, history, floor if has_floor else 0):
                    yield Violation(rule, f"{process} {problem}", daemon=str(process))

    # -- notifications from the run --------------------------------------------------------------------------

    @contextlib.contextmanager
    def during_fault(self) -> Iterator[None]:
        self._verdicts.begin_fault()
        try:
            yield
        finally:
            self._advance()
            self._verdicts.end_fault()

    def note_restore(self) -> None:
        """Stop the judges' clients and reset the Raft checks for an etcd restore.

        Call this while all members are down.
        """
        self._stop()
        self._raft = RaftJudge(self.count)

    def _on_restore(self) -> None:
        self.history.restored_at = time.time()
        self._begin()

    # -- observing the cluster -------------------------------------------------------------------------------

    def report(self, *violations: Violation) -> None:
        for violation in violations:
            if violation not in self.violations and len(self.violations) < MAX_VIOLATIONS:
                self.violations.append(replace(violation, at=time.monotonic()))

    def count(self, rule: str, case: Case = JUDGED) -> None:
        self._verdicts.count(rule, case)

    def _on_commit(self, change: Change) -> None:
        if not self._is_watching or change.kind == "Event":
            return
        if change.kind == "Pod":
            self._look_at_nodes()
        else:
            self._advance()
        self._storage.note_change(change)
        self.report(*self._verdicts.judge_change(change))
        if restart.breaks_quiet(change, self._crash_looping):
            self._last_write = change

    def _on_divergence(self, member: Diverged) -> None:
        what = f"{member.host} applied different changes at revision {member.revision} than another member"
        self.report(Violation("etcd members", what, daemon=f"{member.host}/etcdlite"))

    def _on_ready(self, node: RawNode, ready: Ready) -> None:
        for member, process in self._raft_processes.items():
            if process.died_while_ahead:
                self._raft.note_death_while_ahead(member)
        current = self._cluster.machine.current
        if current.alive:
            self._raft_processes[node.raft.id] = current
        self._report_raft_problems(self._raft.judge_ready(node.raft, ready, is_ahead=current.is_ahead))

    def _on_read(self, node: RawNode, _: bool, context: int) -> None:
        self._raft.note_read(node.raft, context)

    def _on_lease_read(self, node: RawNode, index: int | None) -> None:
        if index is not None:
            self._report_raft_problems(self._raft.judge_read(index))

    def _report_raft_problems(self, problems: Problems) -> None:
        process = self._cluster.machine.current
        for rule, problem in problems if process.alive else ():
            self.report(Violation(rule, f"{process} {problem}", daemon=str(process)))

    def _advance(self) -> None:
        """Update the history with the cluster's current time, revision, power losses and clock skew."""
        cluster, history = self._cluster, self.history
        history.now = cluster.commits.now
        history.revision = cluster.commits.revision
        history.powered_off_at = cluster.powered_off_at
        history.wrong_clocks_until = cluster.wrong_clocks_until

    def _look_at_nodes(self) -> None:
        self._advance()
        workers = self._cluster.hosts("worker")
        self.history.proxy_rules = {host: self._cluster.proxy_rules(host) or RuleSet() for host in workers}
        self.history.containers = [
            Container(host, f"{each.namespace}/{each.pod}", each.pod_uid, each.name, each.id, each.image)
            for host in workers
            for each in self._cluster.containers(host)
        ]

    def _on_request(self, request: ApiRequest) -> None:
        what = f"{request.user} tried to {request.info.verb} {request.info.path}"
        if request.info.verb != "create":  # creates use the same path for all objects
            self._requests[what] += 1
        elif request.code == HTTPStatus.FORBIDDEN and request.info.namespace and not request.info.subresource:
            self._advance()
            self._verdicts.count_refusal(_KINDS.get(request.info.resource, ""), request.info.namespace)
        if self._requests[what] == 2:  # its first repetition
            self.count("back-off")
        if self._requests[what] > MAX_REPEATS:
            problem = f"{what} over {MAX_REPEATS} times in {STATE_INTERVAL:g} s"
            self.report(Violation("back-off", problem, daemon=self._sender_of(request)))

    def _sender_of(self, request: ApiRequest) -> str:
        """Return the daemon that has recently sent the most requests to this request's path."""
        senders: Counter[str] = Counter()
        for process in self._cluster.processes(*DAEMONS):
            traffic = self._cluster.commits.traffic_of(process)
            sent = [*traffic.pending, *(each.request for each in traffic.finished)]
            senders.update(each.daemon for each in sent if each.path == request.info.path)
        return senders.most_common(1)[0][0] if senders else request.user

    def _on_log(self, entry: LogEntry) -> None:
        if entry.record.levelno >= logging.WARNING:  # the daemon has hit an error
            self.count("exceptions")
        if entry.record.exc_info:
            self._on_exception(f"{entry.host}/{entry.unit}", entry.record.exc_info[1])

    def _on_exception(self, daemon: str, error: BaseException | None) -> None:
        if isinstance(error, BaseExceptionGroup):
            for part in error.exceptions:
                self._on_exception(daemon, part)
        elif isinstance(error, Exception) and not isinstance(error, EXPECTED_ERRORS):
            frames = traceback.extract_tb(error.__traceback__)[-1:]
            place = "".join(f" in {Path(frame.filename).name}:{frame.lineno}" for frame in frames)
            self.report(Violation("exceptions", f"{daemon} raised {error!r}{place}", daemon=daemon))

    # -- the end of a run ------------------------------------------------------------------------------------

    async def check_convergence(self) -> None:
        """Wait until the cluster has reached its desired state and writes have stopped.

        Call this after all faults and actions have ended.
        """
        began = time.time()
        self._register_deleted_nodes()
        while not self.violations:
            earlier_revision = self.history.revision
            await asyncio.sleep(STATE_INTERVAL)
            self._look_at_nodes()
            with contextlib.suppress(*FAILURES):
                await self._stop_endless_work()
            obstacle = (
                self._why_not_quiet(began)
                or self._verdicts.first_finding()
                or next(self._find_stale_caches(earlier_revision), None)
                or await self._read_all()
            )
            if obstacle is None:
                self.count("quiet")
                return
            if time.time() > began + CONVERGENCE_TIMEOUT:
                self.report(obstacle)

    async def _stop_endless_work(self) -> None:
        """Suspend CronJobs and delete ownerless crash-looping pods, which would cause writes forever.

        Request errors propagate.
        """
        client = self._random.choice(list(self._servers.values()))
        # Suspending a CronJob that is behind schedule would hide the missed run.
        behind = [cron_job for cron_job, _ in cron_jobs_converge(self.history)]
        for cron_job in self.history.all("CronJob"):
            if not cron_job["spec"].get("suspend") and cron_job not in behind:
                await client.patch(
                    CRONJOBS, o.name(cron_job), {"spec": {"suspend": True}}, o.namespace(cron_job)
                )
        self._crash_looping = restart.crash_looping_pods(self.history)
        for pod in self._crash_looping:
            if not o.owner_references(pod):
                await client.delete(PODS, o.name(pod), o.namespace(pod))

    def _register_deleted_nodes(self) -> None:
        """Restart each kubelet whose Node was deleted, because a kubelet registers its Node only at startup.

        Otherwise the final restart check would change the cluster.
        """
        for host in self._cluster.hosts("worker"):
            if self.history.get("Node", host) is None:
                with self.during_fault():
                    self._cluster.kill(host, "kubelet")

    def _why_not_quiet(self, began: float) -> Violation | None:
        """Return the reason why the cluster is not quiet yet, or None if it is.

        A period without writes counts only if the leaders were renewing their Leases during it.
        """
        for lease, unit in ELECTIONS.items():
            leader = self.history.leaders.get(unit)
            if leader is None or leader.renewed_at - max(leader.since, began) < QUIET - STATE_INTERVAL:
                return Violation("quiet", f"no leader is renewing the lease {lease}", awaited=(unit,))
        for host in self._cluster.hosts("worker"):
            if self.history.get("Node", host) is None:
                return Violation("quiet", f"{host} has not registered its Node", awaited=(f"{host}/kubelet",))
        if self._last_write is not None and time.time() - self._last_write.at < QUIET:
            what = f"the daemons keep writing; the last write was to {describe(self._last_write.object)}"
            return Violation("quiet", what, daemon=self._last_write.writer.daemon)
        return None

    async def _read_all(self) -> Violation | None:
        """Compare every etcd member and API server with the history.

        Returns a violation if one of them does not respond.
        """
        try:
            await self._etcd.compare_members()
            await self._api.read_everything()
        except EtcdError as error:
            return Violation("etcd members", f"a member is not responding: {error}", awaited=("etcdlite",))
        except FAILURES as error:
            return Violation("API reads", f"an API server is not responding: {error}", awaited=("apiserver",))
        self._advance()
        self._api.judge_responses()
        return None

    async def check_capacity(self) -> None:
        """Create a pod that exactly fills each node, and then one that does not fit.

        The cluster must have converged. A scheduler or kubelet that still counts a deleted pod, or has lost
        track of a pod, then violates a rule.
        """
        for cpu_beyond in (0, 1):
            for node in self.history.all("Node"):
                free = placement.free_resources(node, self.history.all("Pod"))
                pod = manifests.filler(o.name(node), free["cpu"] + cpu_beyond, free["memory"] // 1000)
                with contextlib.suppress(*FAILURES):
                    await self._random.choice(list(self._servers.values())).create(PODS, pod, "kube-public")
            deadline = time.time() + CONVERGENCE_TIMEOUT
            await asyncio.sleep(1.0)
            while not self.violations and (finding := self._verdicts.first_finding()):
                await asyncio.sleep(1.0)
                if time.time() > deadline:
                    self.report(finding)

    async def check_restart(self) -> None:
        """Restart all daemons of a converged cluster, and check that the restart changes nothing."""
        if self.violations:
            return
        cluster, history = self._cluster, self.history
        self._find_leftovers()
        self._storage.find_leftovers()
        # The disruption controller does not watch the replicas of workloads, but rereads them when it
        # restarts.
        unseen = [each for each in history.all(budgets.BUDGET) if budgets.has_unseen_replicas(each, history)]
        objects = [obj for obj in history.everything() if obj not in unseen]
        revision, containers = history.revision, history.containers
        refused = {uid for uid, until in history.refused_until.items() if history.now < until}
        with self.during_fault():
            for host in (*cluster.hosts("controller"), *cluster.hosts("worker")):
                for unit in cluster.units(host):
                    cluster.kill(host, unit)
            cluster.restart_sidecars()
            await asyncio.sleep(1.0)
        await self.check_convergence()
        if self.violations:
            return
        self.report(*self._verdicts.judge_totals())
        changes = [change for change in history.changes if change.revision > revision]
        case = restart.unless_backoff_ended(changes, refused)
        self.count("restart", case)
        if not case.excuse:
            self._report_effects(objects, containers, changes)

    def _report_effects(
        self, objects: list[Object], containers: Sequence[Container], changes: list[Change]
    ) -> None:
        history = self.history
        writers = {o.uid(change.object): change.writer.daemon for change in changes}
        for obj, effect in restart.changes_by_restart(objects, changes, history):
            what = f"after a restart of all daemons, {describe(obj)} {effect}"
            self.report(Violation("restart", what, objects=(describe(obj),), daemon=writers[o.uid(obj)]))
        for host, effect in restart.containers_by_restart(containers, history):
            what = f"after a restart of all daemons, {host} {effect}"
            self.report(Violation("restart", what, daemon=f"{host}/kubelet"))

    def _find_leftovers(self) -> None:
        """Report each pod sandbox that is no longer needed, because it keeps an IP address allocated."""
        for host in self._cluster.hosts("worker"):
            for uid, count in Counter(self._cluster.sandboxes(host)).items():
                self.count("no sandbox is forgotten")
                pod = self.history.by_uid(uid)
                if pod is None or is_finished(pod) or count > 1:
                    what = f"{host} still has an unneeded sandbox for {self._name_pod(uid)}"
                    self.report(Violation("no sandbox is forgotten", what, awaited=(f"{host}/kubelet",)))

    def _name_pod(self, uid: str) -> str:
        """Return the name of the pod with this UID, even if it was deleted.

        The report uses the name to find the pod's changes.
        """
        versions = self.history.recent_objects("Pod", math.inf)
        return next((describe(pod) for pod in versions if o.uid(pod) == uid), f"the former pod {uid}")
