"""Tests an application on a simulated cluster.

The simulation's own invariant checks are off, because this run tests the application rather than Hardway.
"""

from __future__ import annotations

import contextlib
import functools
import time

from apimachinery.errors import StatusError
from componentbase import tasks
from controllers.options import Options
from controllers.simulated.loadbalancers import SimulatedLoadBalancers
from hardway.application.inputs.subject import Subject
from hardway.application.options import Workers
from hardway.application.run import workerloss
from hardway.application.run.runner import Execution
from hardway.application.simulated.requests import RATE, RATE_IN_LONG_RUNS, SimulatedSender
from hardway.application.simulated.standins import StandIns
from hardway.application.simulated.webhooks import Webhooks
from hardway.chaos import targets
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import Observed
from hardway.chaos.checks.record import Run, Simulated
from hardway.chaos.objects import timing
from hardway.chaos.owned import Owned
from hardway.chaos.running.runner import describe_error
from hardway.chaos.running.schedule import Say
from hardway.chaos.running.testbed import Undo
from hardway.chaos.scenarios.schema import Scenario, Step
from hardway.chaos.targets import Target, View
from hardway.simulation import etcdadmin
from hardway.simulation.cluster import SimulatedCluster, simulate
from hardway.simulation.faults import Faults
from hardway.simulation.node import Hardware
from hardway.simulation.plan import Plan
from hardway.simulation.storage.disks import Call
from hardway.simulation.storage.driver import DETACH
from hardway.simulation.workers import Worker
from kubeclient.manager.loops import run_controllers
from kubeclient.resources import NODES, STORAGECLASSES

# This is longer than a container takes to stop, so a pod that can lose the race with kube-proxy always does.
RULE_SECONDS = 0.4
# A single controller without faults needs no leader elections, whose timers would account for half of its
# idle work.
_RARE_RENEWALS = {
    "leader-elect-lease-duration": "15m",
    "leader-elect-renew-deadline": "10m",
    "leader-elect-retry-period": "2m",
}
QUIET_CONTROLLER = {
    "etcdlite": {"heartbeat-interval": "1000", "election-timeout": "5000"},
    "controllers": _RARE_RENEWALS,
    "scheduler": _RARE_RENEWALS,
}
ASSUMPTIONS = (
    "No real containers ran. Each simulated container serves its ports and passes its probes after "
    f"{timing.ASSUMED_START:g} s, "
    "or sooner if a probe would kill it. It exits on SIGTERM. "
    "`times` in the `--config` file and the annotations `start-seconds` and `stop-seconds` override both.",
    f"All images exist. Init containers and Jobs succeed; a Job takes {timing.ASSUMED_RUN:g} s. "
    "A `preStop` hook takes only as long as it sleeps. "
    "A webhook admits everything while its Service is up.",
    f"kube-proxy needs {RULE_SECONDS:g} s to update its rules. "
    "A request completes instantly and involves only one pod.",
)


class _Hosts:
    """Implements the `testbed.Hosts` interface for a simulated cluster."""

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
        fault = self._faults.applied(step, step.entry.check(self._cluster, targets))
        undo_stack = contextlib.AsyncExitStack()
        await undo_stack.enter_async_context(fault)
        return undo_stack.aclose

    async def member_problem(self, host: str) -> str | None:
        return await etcdadmin.member_problem(self._cluster, host)


def _controllers_needed(scenario: Scenario) -> int:
    """Return the number of controller hosts to simulate for a scenario.

    This is 3 if a fault may involve a controller, and otherwise 1, which uses much less CPU.
    """
    steps = [step for step in (*scenario.prepare, *scenario.steps) if step.fault not in MAINTENANCE]
    only_workers = all("worker" in targets.split(step.target)[0] for step in steps)
    peers = [word.strip() for step in steps for word in str(step.values.get("from", "everyone")).split(",")]
    names_controller = any(
        "worker" not in word and word not in ("everyone", *targets.ROLES) for word in peers
    )
    return 1 if only_workers and not names_controller else 3


def run_scenario(workers: Workers, subject: Subject, scenario: Scenario, seed: int, say: Say) -> Run:
    """Simulate one scenario in a separate process, and return the record of the run."""
    work = functools.partial(run_in_this_process, workers, subject, scenario, seed, say)
    with contextlib.closing(Worker(Plan(scenario, seed), work)) as process:
        return process.result()


def run_in_this_process(workers: Workers, subject: Subject, scenario: Scenario, seed: int, say: Say) -> Run:
    """Simulate one scenario. The result is repeatable only if this process has not run a daemon before."""
    observed = Observed(notes=subject.notes, assumptions=[*ASSUMPTIONS, workers.describe()])
    run = Run(scenario, seed, simulated=Simulated(), application=observed)
    controllers = _controllers_needed(scenario)
    try:
        simulate(
            seed,
            lambda cluster: _run(cluster, workers, subject, run, say),
            controllers=controllers,
            flags=QUIET_CONTROLLER if controllers == 1 else None,
            workers=workers.count,
            hardware=Hardware(workers.cpus, workers.memory, RULE_SECONDS, workers.zones or Hardware.zones),
        )
    except Exception as error:
        run.broken = describe_error(error)
    return run


def _allow_forced_detaches(cluster: SimulatedCluster) -> None:
    """Let the simulated CSI driver attach a force-detached disk elsewhere, as a cloud provider does.

    By default the driver refuses until one of the simulation's checkers has excused the old mount.
    """

    def excuse(call: Call) -> None:
        if call.method == DETACH:
            cluster.storage.excuse_detach(call.handle, call.node)

    cluster.storage.on_call = excuse


async def _run(cluster: SimulatedCluster, workers: Workers, subject: Subject, run: Run, say: Say) -> None:
    observed = run.application
    _allow_forced_detaches(cluster)
    stand_ins = StandIns(observed, local_disks=workers.disks == "local")
    webhooks = Webhooks(cluster, observed, {manifest.ref for manifest in subject.manifests})
    subject = stand_ins.adapt(subject).changed(lambda version: version.changed(webhooks.redirect))
    async with cluster.client() as client, tasks.Background("add-ons") as background:
        background.spawn("load balancers", run_controllers(client, Options(), [SimulatedLoadBalancers]))
        background.spawn("webhooks", webhooks.run())
        for number, name in enumerate(cluster.hosts("worker")):
            await client.patch(NODES, name, {"metadata": {"labels": workers.labels_of(number)}})
        for storage_class in stand_ins.missing_storage_classes(subject):
            with contextlib.suppress(StatusError):  # an invalid name is reported with the line of its claim
                await client.create(STORAGECLASSES, storage_class)
        execution = Execution(Owned(client), subject, _Hosts(cluster), run, say)
        rate = RATE_IN_LONG_RUNS if workerloss.is_wanted(run) else RATE
        await execution.execute(SimulatedSender(cluster, observed, rate))
    run.simulated = Simulated(history_hash=cluster.history_hash(), seconds=time.monotonic())
