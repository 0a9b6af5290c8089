"""Implements the chaos faults for a simulated cluster. Each fault is active inside an `async with` block."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager
from dataclasses import dataclass

from componentbase import wellknown
from deploy.backup import etcd as backups
from deploy.topology import Topology
from etcdlite.client import EtcdError
from hardway.chaos import overlaps
from hardway.chaos import targets as selectors
from hardway.chaos.catalogue import FAULTS, MAINTENANCE, Values
from hardway.chaos.faults import daemons, disks, links
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.running import preflight
from hardway.chaos.scenarios.schema import Scenario, Step
from hardway.chaos.targets import Target
from hardway.simulation import etcdadmin
from hardway.simulation.cluster import SimulatedCluster
from hardway.simulation.daemons import UNITS, make_topology
from hardway.simulation.machine.processes import USER
from hardway.simulation.settings import Settings

Targets = tuple[Target, ...]
ActiveFault = AsyncIterator[None]

MEMBER = disks.UNIT
API_CLIENTS = ("controllers", "scheduler", "kubelet", "kubeproxy")
# If every message were lost, no TLS handshake would complete, so no further request would arrive.
SHARE_OF_LOST_RESPONSES = 0.3
SHARE_OF_LOST_REQUESTS = 0.3
RESTORE_SECONDS = 3.0
START_SECONDS = 0.5  # a simulated daemon starts instantly, so peers would barely notice the outage


class Faults:
    """Injects faults into a simulated cluster.

    `applied` follows the rule for overlapping faults, unless `may_overlap` is set. A unit that two faults
    have stopped then restarts only when both have ended. `on_restore` is called while all etcd members are
    down. `compactable` returns the revision to compact to.
    """

    def __init__(
        self,
        cluster: SimulatedCluster,
        on_restore: Callable[[], None],
        compactable: Callable[[], Awaitable[int]],
        *,
        may_overlap: bool = False,
    ) -> None:
        self._cluster = cluster
        self._network = cluster.network
        self._on_restore = on_restore
        self._compactable = compactable
        self._may_overlap = may_overlap
        self._uses: list[overlaps.Use] = []
        self._amounts: dict[str, list[float]] = {}
        self._replacing = asyncio.Lock()  # two replacements at once would each wait for the other's member

    @asynccontextmanager
    async def applied(self, step: Step, targets: Targets) -> ActiveFault:
        """Keep a step's fault active during the block. Raises Overlap if another fault is in its way."""
        async with contextlib.AsyncExitStack() as stack:
            if step.fault in FAULTS and not self._may_overlap:  # the other faults occupy no part of a host
                use = overlaps.Use(step.fault, targets, is_open_ended=step.duration is None)
                self._refuse_overlap(use)
                self._uses.append(use)
                stack.callback(self._uses.remove, use)
            await stack.enter_async_context(SIMULATED[step.fault](self, targets, step.values))
            yield

    def _refuse_overlap(self, new: overlaps.Use) -> None:
        for use in self._uses:
            if part := overlaps.conflict_with_prerequisite(self._cluster, use, new):
                raise overlaps.Overlap(
                    f"{new.fault}: the active fault {use.fault} has already changed {part}"
                )

    @contextlib.contextmanager
    def _adding(self, setting: str, amount: float, apply: Callable[[float], None]) -> Iterator[None]:
        """Add `amount` to a setting for the duration of the block.

        On entry and on exit, `apply` is called with the total of all active faults.
        """
        amounts = self._amounts.setdefault(setting, [])
        amounts.append(amount)
        apply(sum(amounts))
        try:
            yield
        finally:
            amounts.remove(amount)
            apply(sum(amounts))

    def _holding(
        self, begin: Callable[..., None], end: Callable[..., None], *where: str
    ) -> AbstractContextManager[None]:
        """Return a context manager that holds a fault active while any overlapping fault needs it.

        It calls `begin(*where)` on entry, and `end(*where)` when the last overlapping fault ends.
        """

        def apply(holders: float) -> None:
            if holders:
                begin(*where)
            else:
                end(*where)

        return self._adding(f"{begin.__name__} {where}", 1, apply)

    def _down(self, units: Iterable[tuple[str, str]]) -> AbstractContextManager[None]:
        return _together(self._holding(self._cluster.stop, self._cluster.start, *unit) for unit in units)

    # -- processes and hosts

    @asynccontextmanager
    async def kill(self, targets: Targets, values: Values) -> ActiveFault:
        with self._down(daemons.each_unit(self._cluster, targets)):
            yield
            await asyncio.sleep(START_SECONDS)

    @asynccontextmanager
    async def pause(self, targets: Targets, values: Values) -> ActiveFault:
        units = daemons.each_unit(self._cluster, targets)
        with _together(self._holding(self._cluster.pause, self._cluster.resume, *unit) for unit in units):
            yield

    @asynccontextmanager
    async def restart(self, targets: Targets, values: Values) -> ActiveFault:
        units = list(daemons.each_unit(self._cluster, targets))
        for unit in units:
            self._cluster.terminate(*unit, restart=False)
        deadline = time.monotonic() + daemons.STOP_TIMEOUT
        for unit in units:
            while self._cluster.is_running(*unit) and time.monotonic() < deadline:  # noqa: ASYNC110
                await asyncio.sleep(daemons.POLL)
        with self._down(units):
            yield

    @asynccontextmanager
    async def power_off(self, targets: Targets, values: Values) -> ActiveFault:
        cluster = self._cluster
        with _together(self._holding(cluster.power_off, cluster.power_on, each.host) for each in targets):
            yield

    @asynccontextmanager
    async def power_on(self, targets: Targets, values: Values) -> ActiveFault:
        for target in targets:
            self._cluster.power_on(target.host)
        yield

    @asynccontextmanager
    async def clock(self, targets: Targets, values: Values) -> ActiveFault:
        """Shift the wall clock of the target's whole host while its daemons keep running."""
        host = targets[0].host
        skew = functools.partial(self._cluster.skew_clock, host)
        with self._adding(f"clock of {host}", float(values["seconds"]), skew):
            yield

    # -- the network

    def _others(self, side: Iterable[str], wanted: str = "everyone") -> tuple[str, ...]:
        others = links.others(self._cluster, side, wanted)
        return (*others, USER) if wanted == "everyone" else others

    def _links(self, host: str, wanted: str = "everyone") -> Iterator[tuple[str, str]]:
        """Yield the (source, destination) pairs for both directions between a host and the other hosts."""
        for other in self._others([host], wanted):
            yield host, other
            yield other, host

    @asynccontextmanager
    async def partition(self, targets: Targets, values: Values) -> ActiveFault:
        side = [target.host for target in targets]
        ports = (wellknown.ETCD_PEER_PORT,) if values["traffic"] == "store-peers" else ()
        with contextlib.ExitStack() as undos:
            for host in side:
                for other in self._others(
                    [host] if values["sides"] == "apart" else side, str(values["from"])
                ):
                    if values["direction"] != "in":
                        undos.callback(self._network.block(host, other, ports=ports))
                    if values["direction"] != "out":
                        undos.callback(self._network.block(other, host, ports=ports))
            yield

    @asynccontextmanager
    async def delay(self, targets: Targets, values: Values) -> ActiveFault:
        seconds = float(values["ms"]) / 1000
        jitter = float(values["jitter"]) / 1000
        with contextlib.ExitStack() as undos:
            for link in self._links(targets[0].host):
                undos.callback(self._network.delay(*link, seconds, jitter=jitter))
            yield

    @asynccontextmanager
    async def loss(self, targets: Targets, values: Values) -> ActiveFault:
        with contextlib.ExitStack() as undos:
            for link in self._links(targets[0].host, str(values["from"])):
                undos.callback(self._network.block(*link, share=float(values["percent"]) / 100))
            yield

    @asynccontextmanager
    async def lose_requests(self, targets: Targets, values: Values) -> ActiveFault:
        host = targets[0].host
        ports = (wellknown.API_PORT,)
        with contextlib.ExitStack() as undos:
            for server in (host, *self._others([host])):
                undos.callback(self._network.lose_requests(host, server, SHARE_OF_LOST_REQUESTS, ports=ports))
            yield

    @asynccontextmanager
    async def lose_responses(self, targets: Targets, values: Values) -> ActiveFault:
        host = targets[0].host
        ports = (wellknown.API_PORT, wellknown.ETCD_PORT)
        with contextlib.ExitStack() as undos:
            for server in (host, *self._others([host])):
                undos.callback(
                    self._network.lose_responses(server, host, SHARE_OF_LOST_RESPONSES, ports=ports)
                )
            yield

    @asynccontextmanager
    async def stall(self, targets: Targets, values: Values) -> ActiveFault:
        # Watch connections use PINGs instead of TCP keepalive. The real fault identifies them the same way.
        keepalive = {"watches": False, "requests": True, "all": None}[str(values["connection"])]
        target = targets[0]
        undo = self._network.stall(target.host, target.unit, ports=[int(values["port"])], keepalive=keepalive)
        try:
            yield
        finally:
            undo()

    # -- disks

    def _on_disks(self, targets: Targets, setting: str, amount: float) -> AbstractContextManager[None]:
        def change(host: str) -> AbstractContextManager[None]:
            apply = functools.partial(setattr, self._cluster.disk(host), setting)
            return self._adding(f"{setting} disk of {host}", amount, apply)

        return _together(change(target.host) for target in targets)

    @asynccontextmanager
    async def prepare_disk(self, targets: Targets, values: Values) -> ActiveFault:
        """Do nothing, because a simulated disk needs no preparation before it is filled or slowed down."""
        yield

    @asynccontextmanager
    async def disk_full(self, targets: Targets, values: Values) -> ActiveFault:
        with self._on_disks(targets, "full", 1):
            yield

    @asynccontextmanager
    async def disk_slow(self, targets: Targets, values: Values) -> ActiveFault:
        with self._on_disks(targets, "slow", float(values["ms"]) / 1000):
            yield

    @asynccontextmanager
    async def torn_wal(self, targets: Targets, values: Values) -> ActiveFault:
        host = targets[0].host
        with self._down([(host, MEMBER)]):
            with contextlib.suppress(FaultError):  # a member that has just been replaced has no log yet
                disks.tear_log(self._cluster.data_dir(host))
            yield
            await asyncio.sleep(START_SECONDS)

    @asynccontextmanager
    async def fail_csi(self, targets: Targets, values: Values) -> ActiveFault:
        with self._adding("failing CSI calls", float(values["percent"]) / 100, self._cluster.fail_csi_calls):
            yield

    # -- etcd

    @asynccontextmanager
    async def fail_writes(self, targets: Targets, values: Values) -> ActiveFault:
        with self._adding("failing writes", float(values["percent"]) / 100, self._cluster.fail_writes):
            yield

    @asynccontextmanager
    async def replace_member(self, targets: Targets, values: Values) -> ActiveFault:
        host = targets[0].host
        async with self._replacing:
            with self._down([(host, MEMBER)]):
                await etcdadmin.remove_and_add(self._cluster, host)
                shutil.rmtree(self._cluster.data_dir(host))
                self._cluster.start(host, MEMBER, {"initial-cluster-state": "existing"})
        yield

    @asynccontextmanager
    async def compact(self, targets: Targets, values: Values) -> ActiveFault:
        revision = await self._compactable()
        async with self._cluster.etcd_client() as etcd:
            # Another fault may have broken the quorum, or etcd may already be compacted to this revision.
            with contextlib.suppress(EtcdError):
                await etcd.compact(revision)
        yield

    @asynccontextmanager
    async def restore(self, targets: Targets, values: Values) -> ActiveFault:
        cluster = self._cluster
        is_bumped = values["revision"] == "bumped"
        members = cluster.topology.by_role("controller")
        stopped = [(member.name, MEMBER) for member in members]
        if not is_bumped:
            # Informers cannot detect that their revisions are invalid, so the Kubernetes documentation
            # recommends restarting the API clients.
            all_units = daemons.each_unit(cluster, targets)
            stopped += [(host, unit) for host, unit in all_units if unit in API_CLIENTS]
        async with etcdadmin.snapshot(cluster) as snapshot:
            yield
            with self._down(stopped):
                await asyncio.sleep(RESTORE_SECONDS)
                cluster.commits.note_restore()
                cluster.storage.note_restore()
                cluster.restart_sidecars()
                self._on_restore()
                for member in members:
                    folder = cluster.data_dir(member.name)
                    shutil.rmtree(folder)
                    backups.make_member(snapshot, cluster.topology, member, folder, bump=is_bumped)


@contextlib.contextmanager
def _together(faults: Iterable[AbstractContextManager[None]]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for fault in faults:
            stack.enter_context(fault)
        yield


SIMULATED: Mapping[str, Callable[[Faults, Targets, Values], AbstractAsyncContextManager[None]]] = {
    "kill": Faults.kill,
    "balancer": Faults.kill,
    "pause": Faults.pause,
    "sleep": Faults.pause,
    "restart": Faults.restart,
    "power-off": Faults.power_off,
    "power-on": Faults.power_on,
    "clock": Faults.clock,
    "partition": Faults.partition,
    "delay": Faults.delay,
    "loss": Faults.loss,
    "lose-requests": Faults.lose_requests,
    "lose-responses": Faults.lose_responses,
    "stall": Faults.stall,
    "small-disk": Faults.prepare_disk,
    "watched-disk": Faults.prepare_disk,
    "disk-full": Faults.disk_full,
    "disk-slow": Faults.disk_slow,
    "torn-wal": Faults.torn_wal,
    "replace-member": Faults.replace_member,
    "fail-writes": Faults.fail_writes,
    "fail-csi": Faults.fail_csi,
    "compact": Faults.compact,
    "restore": Faults.restore,
}


@dataclass(frozen=True)
class PlannedCluster:
    """The hosts and units of a simulated cluster that has not started yet. It implements `Layout`."""

    topology: Topology

    @classmethod
    def with_workers(cls, workers: int = Settings.workers) -> PlannedCluster:
        return cls(make_topology(Settings.controllers, workers, {}))

    def hosts(self, role: str) -> tuple[str, ...]:
        return tuple(host.name for host in self.topology.by_role(role))

    def units(self, host: str) -> tuple[str, ...]:
        return UNITS[self.topology.host(host).role]


def why_not_simulated(scenario: Scenario, workers: int = Settings.workers) -> str | None:
    """Return the first reason why a scenario cannot run on the simulated cluster, or None if it can."""
    for step in (*scenario.prepare, *scenario.steps):
        if step.fault not in SIMULATED and step.fault not in MAINTENANCE:
            return f"the fault {step.fault} cannot be simulated; it needs a real cluster"
        if step.fault == "disk-full" and step.values["leave"]:
            return "the `leave` parameter of the disk-full fault cannot be simulated; it needs a real cluster"
        _, unit = selectors.split(step.target)
        if unit is not None and not any(unit in units for units in UNITS.values()):
            return f"the unit {unit} cannot be simulated; it needs a real cluster"
    cluster = PlannedCluster.with_workers(workers)
    return preflight.why_unfit(scenario, cluster) or preflight.why_overlapping(scenario, cluster)


def why_not_under_own_load(scenario: Scenario) -> str | None:
    """Return why a scenario cannot be simulated with its built-in load (without `-f`), or None if it can."""
    return why_not_simulated(scenario) or preflight.why_no_load(scenario, PlannedCluster.with_workers())
