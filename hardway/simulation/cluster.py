"""Runs a whole cluster on a simulated machine, with methods to inject faults and to observe it.

    async def main(cluster: SimulatedCluster) -> str:
        cluster.power_off("controller-0")
        await asyncio.sleep(60)
        return cluster.history_hash()

    simulate(7, main)

Hosts, units and addresses are the same as in a real cluster. `main` runs on an extra host named `user`.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import math
import tempfile
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus
from pathlib import Path
from random import Random
from typing import Any, Final

import orjson

from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver import encryptionconfig
from apiserver.request.info import RequestInfo
from apiserver.request.message import Request
from apiserver.storage.cacher import Cacher
from componentbase import tasks, wellknown
from controllers.options import Options
from deploy.topology import API_PORT, Topology
from etcdlite.client import EtcdClient
from etcdlite.server.server import EtcdServer
from hardway.chaos.cluster import ELECTED
from hardway.chaos.targets import View
from hardway.simulation.commits import Commits
from hardway.simulation.daemons import Flags, Installation, make_topology
from hardway.simulation.machine import patches, taps
from hardway.simulation.machine.disk import Disk
from hardway.simulation.machine.processes import Machine, Process
from hardway.simulation.node import Hardware
from hardway.simulation.runtime import Container
from hardway.simulation.storage import sidecars
from hardway.simulation.storage.disks import Call
from hardway.simulation.storage.driver import Failure, SimulatedDriver
from hardway.simulation.storage.objects import NODE_LABEL, SIDECARS, csi_driver
from hardway.simulation.supervisor import Exit, Supervised
from kubeclient.http1.message import ConnectionFailed
from kubeclient.manager.loops import run_controllers
from kubeclient.reflector import Reflector
from kubeclient.resources import CSIDRIVERS, NODES, SERVICEACCOUNTS
from kubeclient.rest import RestClient
from kubeclient.transport import from_kubeconfig
from kubeproxy.rules import RuleSet
from pki import layout

BOOT_SECONDS: Final = 120.0
BOOT_POLL: Final = 0.25
CSI_CALL_SECONDS: Final = 0.2


@dataclass(frozen=True, slots=True)
class LogEntry:
    host: str
    unit: str
    record: logging.LogRecord


@dataclass(frozen=True, slots=True)
class ApiRequest:
    """A request that an API server has finished handling.

    `name` is the object's name, and is set for create requests too.
    """

    server: str
    user: str
    info: RequestInfo
    name: str
    code: int


def simulate[T](
    seed: int,
    main: Callable[[SimulatedCluster], Awaitable[T]],
    *,
    controllers: int = 3,
    workers: int = 3,
    flags: Mapping[str, Flags] | None = None,
    hardware: Hardware | None = None,
) -> T:
    """Start a simulated cluster, run `main` once the cluster is ready, and return its result.

    Inside `main`, `asyncio` and `time` use virtual time. The same seed produces the same history, provided
    that PYTHONHASHSEED is the same and the process has not run a daemon before.

    Exceptions from `main` and from observers propagate. Raises Stuck if a daemon is in an infinite loop.
    """
    topology = make_topology(controllers, workers, flags or {})
    with tempfile.TemporaryDirectory(prefix="hardway-simulation-") as folder:
        machine = Machine(seed, Path(folder).resolve())
        with patches.applied(machine):
            return SimulatedCluster(machine, topology, hardware or Hardware()).run(main)


class _LogHandler(logging.Handler):
    def __init__(self, report: Callable[[logging.LogRecord], None]) -> None:
        super().__init__()
        self._report = report

    def emit(self, record: logging.LogRecord) -> None:
        self._report(record)


class SimulatedCluster:
    """A cluster on simulated hosts, with methods to inject faults and to observe the daemons.

    Faults take effect immediately. A fault that does not apply, such as killing a dead unit, does nothing.
    """

    def __init__(self, machine: Machine, topology: Topology, hardware: Hardware) -> None:
        self.machine = machine
        self.network = machine.network
        self.topology = topology
        self.pki = layout.generate(machine.folder, topology.cluster_names())
        self.kubeconfig = self.pki.path("admin-inside.kubeconfig")
        self._admin = from_kubeconfig(self.kubeconfig)
        self._observers: dict[type, list[Callable[[Any], object]]] = defaultdict(list)
        encryption = encryptionconfig.load(str(self.pki.path("encryption-config.yaml")))
        self.commits = Commits(machine, encryption.of("secrets"), self._report)
        self._lease_holders: dict[str, str] = {}
        self._share_of_failing_writes = 0.0
        self.powered_off_at: dict[str, float] = {}
        self._skews_pass_at = -math.inf
        self.compaction_limit: Callable[[], float] = lambda: math.inf
        """Returns the highest revision to which the API servers may compact etcd, because an observer may
        still need later revisions.
        """
        self._hosts = {
            host.name: Installation(machine, topology, host, self.pki, hardware) for host in topology.hosts
        }
        for installation in self._hosts.values():
            installation.runtime.read_key = self._read_key
        self._units = {
            (host, unit): Supervised(machine, installation, unit, self._report)
            for host, installation in self._hosts.items()
            for unit in installation.units
        }
        zones = dict(zip(self.hosts("worker"), itertools.cycle(hardware.zones)))
        self.storage = SimulatedDriver(
            zones, attach_seconds=hardware.attach_seconds, call_seconds=CSI_CALL_SECONDS
        )
        self.storage.on_call = self.storage.on_judgement = self._report
        self._csi_chance = self.random("failing CSI calls")
        # The sidecars run outside the cluster, like the driver's Controller service.
        self._sidecars = Process(machine, machine.user.host, SIDECARS)

    # -- starting

    def run[T](self, main: Callable[[SimulatedCluster], Awaitable[T]]) -> T:
        async def boot_and_run() -> T:
            self.observe(Exit, _fail_boot)
            async with tasks.deadline(BOOT_SECONDS, "the start of the cluster"):
                await self._boot()
            self._observers[Exit].remove(_fail_boot)
            return await main(self)

        chance = self.random("failing writes")
        with patches.Patcher() as patcher:
            patches.observe(patcher, _LogHandler(self._report_log), self._report_request)
            taps.list_instances(patcher, self.machine, Reflector)
            taps.list_instances(patcher, self.machine, Cacher)
            patches.limit_compaction(patcher, lambda: self.compaction_limit())
            taps.follow_writes(patcher, self.commits)
            patches.fail_writes(patcher, lambda: chance.random() < self._share_of_failing_writes)
            patches.connect_driver(
                patcher,
                lambda: self.storage.channel(self.machine.current.host.name),
                lambda: self.storage.mount_points(self.machine.current.host.name),
            )
            return self.machine.run(boot_and_run)

    async def _boot(self) -> None:
        """Start the daemons in dependency order, so that they waste no CPU time on retries."""
        controllers = self.hosts("controller")
        for host in controllers:
            self.start(host, "etcdlite")
        while self.etcd_leader() is None:  # noqa: ASYNC110
            await asyncio.sleep(BOOT_POLL)
        for host in controllers:
            self.start(host, "apiserver")
            async with self.client(host) as client:
                await _wait_until(_is_ready, client)
        for host, unit in self._units:
            self.start(host, unit)
        async with self.client(controllers[0]) as client:
            await client.create(CSIDRIVERS.untyped, csi_driver())
        async with self.client() as client:
            await _wait_until(self._can_run_pods, client)
        self._sidecars.start(self._run_sidecars)

    async def _run_sidecars(self) -> None:
        try:
            async with self.client() as client:
                await run_controllers(client, Options(), sidecars.builders(self.storage))
        except Exception as error:
            if self.machine.current.alive:
                self._report(Exit(self._sidecars.host.name, SIDECARS, error))

    async def _can_run_pods(self, client: RestClient) -> bool:
        workers = self.hosts("worker")
        if len(self._lease_holders) < len(ELECTED) or any(self.proxy_rules(host) is None for host in workers):
            return False
        await client.get(SERVICEACCOUNTS, "default", "default")
        nodes = (await client.list(NODES))["items"]
        usable = [node for node in nodes if NODE_LABEL in o.labels(node) and not node["spec"].get("taints")]
        return len(usable) == len(workers)

    # -- hosts and clients

    def hosts(self, role: str) -> tuple[str, ...]:
        return tuple(host.name for host in self.topology.by_role(role))

    def units(self, host: str) -> tuple[str, ...]:
        return tuple(self._hosts[host].units)

    def address(self, host: str) -> str:
        return self.network.addresses[host]

    def data_dir(self, host: str) -> Path:
        """Return the data directory of a host's etcd member. To modify its files, call `stop` first."""
        if not self.is_running(host, "etcdlite"):
            self.disk(host).sync_all()  # otherwise a later power loss would corrupt the new files
        installation = self._hosts[host]
        return installation.path(installation.units["etcdlite"].flags["data-dir"])

    def client(self, server: str | None = None) -> RestClient:
        """Return an admin client for the load balancer, or for the API server on the host `server`."""
        url = self.topology.server if server is None else f"https://{self.address(server)}:{API_PORT}"
        return RestClient(replace(self._admin, server=url), user_agent="user")

    def etcd_endpoints(self, hosts: Sequence[str] | None = None) -> list[str]:
        return [
            f"https://{self.address(host)}:{wellknown.ETCD_PORT}"
            for host in hosts or self.hosts("controller")
        ]

    def etcd_client(self, hosts: Sequence[str] | None = None) -> EtcdClient:
        ca, cert, key = map(self.pki.path, ("etcd-ca.pem", "etcd-client.pem", "etcd-client-key.pem"))
        return EtcdClient(self.etcd_endpoints(hosts), ca=ca, cert=cert, key=key)

    def random(self, purpose: str) -> Random:
        return self.machine.timeline.random(purpose)

    # -- faults (network faults are in `network`)

    def start(self, host: str, unit: str, flags: Flags | None = None) -> None:
        """Start a unit, undoing `stop`.

        `flags` override the planned flags for this start and all later ones.
        """
        supervised = self._units[host, unit]
        if flags is not None:
            supervised.flags = flags
        supervised.enabled = True
        supervised.start_if_wanted()

    def kill(self, host: str, unit: str) -> None:
        """Kill a unit as SIGKILL would. The supervisor then restarts it."""
        self._units[host, unit].kill()

    def terminate(self, host: str, unit: str, *, restart: bool = True) -> None:
        """Send SIGTERM to a unit, and kill it if it is still running after its grace period."""
        self._units[host, unit].enabled &= restart
        self._units[host, unit].terminate()

    def stop(self, host: str, unit: str) -> None:
        """Kill a unit and keep it stopped until `start` is called."""
        self._units[host, unit].enabled = False
        self.kill(host, unit)

    def pause(self, host: str, unit: str) -> None:
        if process := self._units[host, unit].process:
            process.pause()

    def resume(self, host: str, unit: str) -> None:
        if process := self._units[host, unit].process:
            process.resume()

    def power_off(self, host: str) -> None:
        """Cut the power to a host.

        Unsynced writes are lost or torn, containers and proxy rules disappear, and network peers are not
        notified.
        """
        self.powered_off_at[host] = self.commits.now
        self.machine.power_off(host)
        for unit in self.units(host):
            self.kill(host, unit)
        self._hosts[host].runtime.power_off()
        self._hosts[host].packet_filter.rules = None

    def power_on(self, host: str) -> None:
        if not self.is_up(host):
            self.machine.power_on(host)
            # The driver learns only now that the host's mounts are gone.
            self.storage.reboot(host)
            for unit in self.units(host):
                self._units[host, unit].start_if_wanted()

    def skew_clock(self, host: str, seconds: float) -> None:
        """Offset a host's wall clock by `seconds`, or correct it with 0.

        Monotonic time and timers are not affected.
        """
        jump = abs(self.machine.hosts[host].clock_skew - seconds)
        self._skews_pass_at = max(self._skews_pass_at, self.commits.now + jump)
        self.machine.hosts[host].clock_skew = seconds

    @property
    def wrong_clocks_until(self) -> float:
        """Return the time after which clock skew no longer has any effect.

        By then all clocks are correct, and all timestamps and timers from skewed clocks are in the past.
        """
        skews = sum(abs(host.clock_skew) for host in self.machine.hosts.values())
        return max(self._skews_pass_at, self.commits.now + skews if skews else -math.inf)

    def fail_writes(self, share: float) -> None:
        """Make the given fraction of API writes fail without taking effect. Reads and watches still work."""
        self._share_of_failing_writes = share

    def fail_csi_calls(self, share: float) -> None:
        """Make the given fraction of CSI driver calls fail, each with a randomly chosen `Failure`."""

        def choose_failure(call: Call) -> Failure | None:
            if self._csi_chance.random() >= share:
                return None
            self.commits.note_failed_call(call.handle)
            return self._csi_chance.choice(list(Failure))

        self.storage.choose_failure = choose_failure

    def restart_sidecars(self) -> None:
        self._sidecars.kill()
        self._sidecars = Process(self.machine, self._sidecars.host, SIDECARS)
        self._sidecars.start(self._run_sidecars)

    def disk(self, host: str) -> Disk:
        return self.machine.hosts[host].disk

    # -- observing, which does not change the history

    def is_up(self, host: str) -> bool:
        return host not in self.network.powered_off

    def is_running(self, host: str, unit: str) -> bool:
        """Return True if the unit has a process on this host, even if the process is paused."""
        return self._units[host, unit].process is not None

    def etcd_server(self, host: str) -> EtcdServer | None:
        process = self._units[host, "etcdlite"].process
        return process.state.get(EtcdServer) if process else None

    def processes(self, *units: str) -> list[Process]:
        running = [each.process for each in self._units.values() if each.process]
        return [process for process in (*running, self._sidecars) if process.unit in units]

    def etcd_leader(self) -> str | None:
        """Return the host of the etcd leader, or None.

        If several members claim to be the leader, the highest term wins.
        """
        servers = {host: self.etcd_server(host) for host in self.hosts("controller")}
        statuses = {host: server.consensus.status() for host, server in servers.items() if server}
        leaders = [host for host, status in statuses.items() if status.is_leader]
        return max(leaders, key=lambda host: statuses[host].term, default=None)

    def view(self) -> View:
        controllers, workers, balancers = map(self.hosts, ("controller", "worker", "balancer"))
        holders = {unit: host for unit, host in self._lease_holders.items() if host}
        return View(controllers, workers, balancers, self.etcd_leader(), holders)

    def containers(self, host: str) -> list[Container]:
        return self._hosts[host].runtime.running()

    def sandboxes(self, host: str) -> list[str]:
        return self._hosts[host].runtime.ready_sandboxes()

    def host_of_pod(self, address: str) -> str | None:
        """Return the worker that runs a container with this pod IP address, or None."""
        workers = self.hosts("worker")
        return next((host for host in workers if self._hosts[host].runtime.has_container_at(address)), None)

    def host_that_serves(self, address: str, port: int) -> str | None:
        """Return the worker on which a container currently serves this address and port, or None."""
        return next((name for name, host in self._hosts.items() if host.runtime.serves(address, port)), None)

    def proxy_rules(self, host: str) -> RuleSet | None:
        """Return the kube-proxy rules on a host, or None if kube-proxy has not synced since boot."""
        return self._hosts[host].packet_filter.rules

    def _read_key(self, key: bytes) -> Object | None:
        return self.commits.objects.get(key)

    def history_hash(self) -> str:
        """Return a hash of every byte that any process has received so far, including the arrival times."""
        return self.network.history.hexdigest()[:16]

    def observe[T](self, kind: type[T], callback: Callable[[T], object]) -> None:
        """Call `callback` once for each event of a kind.

        The kinds are LogEntry, Exit, ApiRequest, Change, Restored, Diverged, and the CSI driver's Call and
        Judgement. During the call for a Change, `commits.objects` already includes it.
        """
        self._observers[kind].append(callback)

    def _report(self, event: object) -> None:
        for callback in self._observers[type(event)]:
            self.machine.call_as_user(callback, event)

    def _report_log(self, record: logging.LogRecord) -> None:
        process = self.machine.current
        if process.alive and record.levelno >= process.log_level:
            self._report(LogEntry(process.host.name, process.unit, record))

    def _report_request(self, request: Request) -> None:
        process, name = self.machine.current, request.info.name or request.named
        if not process.alive:
            return
        if request.info.resource == "leases" and request.status in (HTTPStatus.OK, HTTPStatus.CREATED):
            self._note_holder(name, request)
        self._report(ApiRequest(process.host.name, request.user.name, request.info, name, request.status))

    def _note_holder(self, lease: str, request: Request) -> None:
        for unit, name in ELECTED.items():
            if name == lease and request.info.verb in ("create", "update"):
                identity = orjson.loads(request.content)["spec"].get("holderIdentity") or ""
                self._lease_holders[unit] = identity.partition("_")[0]


def _fail_boot(exited: Exit) -> None:
    raise RuntimeError(
        f"{exited.host}/{exited.unit} exited during startup: {exited.error!r}"
    ) from exited.error


async def _is_ready(client: RestClient) -> bool:
    response = await client.raw("GET", "/readyz")
    return response.status == HTTPStatus.OK


async def _wait_until(condition: Callable[[RestClient], Awaitable[bool]], client: RestClient) -> None:
    while True:
        await asyncio.sleep(BOOT_POLL)
        with contextlib.suppress(StatusError, ConnectionFailed):
            if await condition(client):
                return
