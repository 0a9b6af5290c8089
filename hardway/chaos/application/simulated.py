"""Runs an application on a simulated cluster. A request is a packet, traced through kube-proxy's rules.

The judges of the simulation do not watch: this run is about the application, and not about Hardway.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from typing import NamedTuple

from apimachinery.errors import StatusError
from componentbase import tasks
from controllers.options import Options
from controllers.simulated.loadbalancers import SimulatedLoadBalancers
from controllers.simulated.volumes import SimulatedProvisioner
from hardway.chaos import targets
from hardway.chaos.application import standins
from hardway.chaos.application.install import Installation
from hardway.chaos.application.manifests import Application
from hardway.chaos.application.options import Workers
from hardway.chaos.application.runner import install_and_run
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import Observed, Requests
from hardway.chaos.checks.record import Run, Simulated
from hardway.chaos.running.runner import describe_error
from hardway.chaos.running.schedule import Say
from hardway.chaos.running.testbed import Undo
from hardway.chaos.scenarios.schema import Scenario, Step
from hardway.chaos.simulation import etcdadmin
from hardway.chaos.simulation.cluster import SimulatedCluster, simulate
from hardway.chaos.simulation.faults import SIMULATED, Faults
from hardway.chaos.simulation.node import Hardware
from hardway.chaos.simulation.plan import Plan
from hardway.chaos.simulation.workers import Worker
from hardway.chaos.targets import Target, View
from kubeclient.manager.loops import run_controllers
from kubeclient.resources import NODES, STORAGECLASSES
from kubeclient.rest import RestClient
from kubeproxy.rules import RuleSet
from kubeproxy.trace import Packet, Tracer

RATE = 40  # requests a second to each port
# Longer than a container takes to stop. So a pod that can lose its race with kube-proxy does lose it.
RULE_SECONDS = 0.4
ASSUMPTIONS = (
    "No container ran. Each serves its ports and passes its probes from its start, and exits at SIGTERM.",
    "The pod annotations `simulate.hardway.dev/start-seconds` and `simulate.hardway.dev/stop-seconds` "
    "delay these two moments.",
    "Images exist. Init containers, Jobs and hooks succeed. A hook takes only the time that it sleeps.",
    f"kube-proxy needs {RULE_SECONDS:g} s to change its rules. A request takes no time, and needs one pod.",
    "Claims are bound, and every worker can use their volumes.",
)


class _Hosts:
    """`testbed.Hosts`, which describes the methods."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._faults = Faults(cluster, on_restore=lambda: None, compactable=self._revision)

    async def _revision(self) -> int:
        return self._cluster.commits.revision

    def hosts(self, role: str) -> tuple[str, ...]:
        return self._cluster.hosts(role)

    async def view(self, *, leaders: bool) -> View:
        return self._cluster.view()

    async def inject(self, step: Step, targets: tuple[Target, ...]) -> Undo:
        fault = SIMULATED[step.fault](self._faults, step.entry.check(self._cluster, targets), step.values)
        in_force = contextlib.AsyncExitStack()
        await in_force.enter_async_context(fault)
        return in_force.aclose

    async def member_lacking(self, host: str) -> str | None:
        return await etcdadmin.member_lacking(self._cluster, host)


class _Route(NamedTuple):
    """Where some rules send the packets for one port of a Service."""

    rules: RuleSet
    endpoints: list[tuple[str, int]]


class _Sender:
    """A `traffic.Sender`. Tracing is slow, so its result is kept until the worker's rules change."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._random = cluster.random("requests to the application")
        self._routes: dict[tuple[str, str, int], _Route] = {}

    def interval(self, ports: int) -> float:
        return 1 / RATE

    def send(self, worker: str, to: Requests, done: Callable[[bool], None]) -> None:
        done(self._is_served(worker, to))

    def _is_served(self, worker: str, to: Requests) -> bool:
        cluster = self._cluster
        rules = cluster.proxy_rules(worker)
        if rules is None:
            return False
        route = self._routes.get((worker, to.address, to.port))
        if route is None or route.rules is not rules:
            packet = Packet(cluster.address(worker), to.address, to.port, from_host=True)
            route = self._routes[worker, to.address, to.port] = _Route(rules, _endpoints(rules, packet))
        if not route.endpoints:
            return False
        address, port = self._random.choice(route.endpoints)
        host = cluster.host_that_serves(address, port)
        if host is None:
            return False
        return cluster.network.passes(worker, host, port) and cluster.network.passes(host, worker, port)


def _endpoints(rules: RuleSet, packet: Packet) -> list[tuple[str, int]]:
    """Trace a packet once for each value of the kernel's random number."""
    choice = 0
    choices = 1

    def choose(limit: int) -> int:
        nonlocal choices
        choices = limit
        return choice

    found = []
    while choice < choices:
        outcome = Tracer(rules, frozenset({packet.source}), choose).send(packet)
        if outcome.verdict == "accept":
            found.append(outcome.destination)
        choice += 1
    return found


def _controllers_needed(scenario: Scenario) -> int:
    """One controller costs much less CPU than three, and is enough while no fault strikes it."""
    steps = [step for step in (*scenario.prepare, *scenario.steps) if step.fault not in MAINTENANCE]
    only_workers = all("worker" in targets.split(step.target)[0] for step in steps)
    names_controller = any("controller-" in str(step.values.get("from")) for step in steps)
    return 1 if only_workers and not names_controller else 3


def run_scenario(workers: Workers, application: Application, scenario: Scenario, seed: int, say: Say) -> Run:
    """Run one scenario in a process of its own."""
    adapted = standins.adapt(application)
    observed = Observed(notes=adapted.notes, assumptions=[*ASSUMPTIONS, workers.describe()])
    run = Run(scenario, seed, simulated=Simulated(), application=observed)

    def work() -> Run:
        try:
            simulate(
                seed,
                lambda cluster: _run(cluster, workers, adapted, run, say),
                controllers=_controllers_needed(scenario),
                workers=workers.count,
                hardware=Hardware(workers.cpus, workers.memory, RULE_SECONDS),
            )
        except Exception as error:
            run.broken = describe_error(error)
        return run

    with contextlib.closing(Worker(Plan(scenario, seed), work)) as process:
        return process.result()


async def _run(
    cluster: SimulatedCluster, workers: Workers, application: Application, run: Run, say: Say
) -> None:
    async with cluster.client() as client, tasks.Background("add-ons") as background:
        controllers = run_controllers(client, Options(), [SimulatedProvisioner, SimulatedLoadBalancers])
        background.spawn("volumes and load balancers", controllers)
        for number, name in enumerate(cluster.hosts("worker")):
            await client.patch(NODES, name, {"metadata": {"labels": workers.labels_of(number)}})
        await _create_storage_classes(client, application)
        installation = Installation(client, application, run.application)
        await install_and_run(installation, _Hosts(cluster), _Sender(cluster), run, say)
    run.simulated = Simulated(history_hash=cluster.history_hash(), seconds=time.monotonic())


async def _create_storage_classes(client: RestClient, application: Application) -> None:
    for storage_class in standins.missing_storage_classes(application):
        with contextlib.suppress(StatusError):  # an invalid name is reported with the line of its claim
            await client.create(STORAGECLASSES, storage_class)
