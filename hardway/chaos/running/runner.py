"""Runs one scenario on a testbed, and records its load, its scheduled faults and the recovery."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace

from apimachinery import errors
from componentbase.backoff import Backoff
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.load import api, etcd, rollout, service, setup
from hardway.chaos.running.maintenance.faults import Maintenance
from hardway.chaos.running.maintenance.observer import Observer
from hardway.chaos.running.schedule import POLL, Say, Schedule
from hardway.chaos.running.testbed import READY_TIMEOUT, NotReady, Testbed
from hardway.chaos.scenarios.schema import Moment, Scenario, Step
from hardway.why.chain import Ref
from kubeclient.resources import DEPLOYMENTS, NAMESPACES
from kubeclient.rest import ConnectionFailed, RestClient

RECOVERY_TIMEOUT = 120.0
TIDY_TIMEOUT = 30.0
ABOUT_WRITES = frozenset({"writes-continue", "no-quorum-no-write"})
STEADY = 2.0  # seconds of load before the first fault, and after the recovery


@dataclass
class Execution:
    """One execution of a scenario. `say` is called with a progress line for every fault.

    `alongside` runs concurrently with the fault schedule, and the recovery begins when both have finished.
    """

    testbed: Testbed
    scenario: Scenario
    seed: int
    client: RestClient
    namespace: str
    say: Say
    alongside: Callable[[], Awaitable[None]] | None = None
    wait_for_moment: Callable[[Moment], Awaitable[None]] | None = None

    def __post_init__(self) -> None:
        work = self.scenario.work
        self.run = Run(
            self.scenario,
            self.seed,
            members=self.testbed.hosts("controller"),
            workers=self.testbed.hosts("worker"),
            balancers=self.testbed.hosts("balancer"),
        )
        self.api = api.Load(
            self.client, self.namespace, writers=work.api_writers, pause=work.pause, seed=self.seed
        )
        self.service = service.Load(
            self.client,
            self.namespace,
            work,
            workers=self.run.workers,
            responds=self.testbed.service_responds,
            liveness="no-restart" in self.scenario.expect,
        )
        self.faults = Schedule(self.testbed, self.run, self.say, self.hold, self.wait_for_moment)
        self.has_namespace = False
        self.run.counters = self.api.counters
        self.run.service = self.service.seen

    async def execute(self) -> Run:
        """Run the scenario and return its record, which includes any error that stopped it.

        This does not delete the run's namespace.
        """
        try:
            await self.set_up_and_work()
        except Exception as error:
            self.run.broken = describe_error(error)
        return self.run

    async def set_up_and_work(self) -> None:
        await self.faults.wait_for("the members", self.faults.members_problem, READY_TIMEOUT)
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}
        self.has_namespace = True
        await setup.create(self.client, NAMESPACES, namespace)
        async with self.faults.prepared():
            await self.work()
            self.run.stored = await self.api.stored()

    def etcd_plan(self) -> etcd.Plan:
        work = self.scenario.work
        return etcd.Plan(
            prefix=etcd.prefix_of(self.namespace),
            pods=f"/registry/pods/{self.namespace}/",
            clients=work.etcd_clients,
            keys=work.etcd_keys,
            pause=work.pause,
            seed=self.seed,
            sample_interval=work.probe_interval / 2,
            writes_to_each=not ABOUT_WRITES.isdisjoint(self.scenario.expect),
        )

    async def work(self) -> None:
        etcd_load = self.testbed.etcd_load(self.etcd_plan(), self.run)
        async with self.service.running(), self.api.running(), etcd_load, self.maintained():
            await self.faults.wait_for("the Deployment", self.service_problem, READY_TIMEOUT)
            await asyncio.sleep(STEADY)
            self.run.start = time.monotonic()
            await self.schedule()
            await self.recover()
            await asyncio.sleep(max(STEADY, self.scenario.work.probe_interval))
            self.run.end = time.monotonic()

    @contextlib.asynccontextmanager
    async def maintained(self) -> AsyncIterator[None]:
        """Enable rollouts and drains of the load's Deployment during the block, if the scenario has any."""
        if MAINTENANCE.keys().isdisjoint(self.scenario.faults):
            yield
            return
        deployment = await setup.insist(
            lambda: self.client.get(DEPLOYMENTS.untyped, service.NAME, self.namespace)
        )
        self.run.application.objects[Ref.to(deployment)] = deployment
        observer = Observer(self.client, self.run, [deployment])
        self.faults.maintenance = Maintenance(self.client, observer)
        async with observer.watching():
            yield

    # -- the schedule --------------------------------------------------------------------------------------

    async def schedule(self) -> None:
        """Run every step in its own task. Returns when the last fault is over and `length` has passed."""
        async with asyncio.TaskGroup() as steps:
            before_rollout = [steps.create_task(self.faults.sleep_until(self.scenario.length), name="length")]
            for index, step in enumerate(self.scenario.steps):
                task = steps.create_task(self.faults.follow(index, step), name=f"faults[{index}]")
                if step.until != "rolled-out":
                    before_rollout.append(task)
            if self.alongside is not None:
                await self.alongside()
            if "rolls-out" in self.scenario.expect:
                await asyncio.wait(before_rollout)
                await self.roll_out()

    async def roll_out(self) -> None:
        """Measure how long a new Deployment takes to roll out.

        Faults with `until: rolled-out` remain active during the measurement.
        """
        ends = self.run.start + max((step.ends for step in self.scenario.steps), default=0.0)
        timeout = max(0.0, ends - time.monotonic()) + RECOVERY_TIMEOUT
        await rollout.measure(self.client, self.namespace, self.run.rollout, timeout)
        times = (
            f"{name}: {'never' if seconds is None else f'after {seconds:.1f} s'}"
            for name, seconds in self.run.rollout.parts.items()
        )
        self.say(f"{time.monotonic() - self.run.start:6.1f} s  {', '.join(times)}")

    async def hold(self, step: Step, strike: Strike) -> bool | None:
        """Wait until a fault's duration has passed or its `until` condition is met.

        Returns whether the condition was met, or None if the step has no condition.
        """
        deadline = strike.began + (step.duration or 0.0)
        if "backups-complete" in self.scenario.expect:  # back up halfway through the fault
            await asyncio.sleep((deadline - time.monotonic()) / 2)
            backup = await self.testbed.backup(self.namespace, str(strike))
            self.run.backups.append(replace(backup, ended=time.monotonic()))
        while time.monotonic() < deadline:
            if step.until == "pods-moved" and self.moved(strike):
                return True
            if step.until == "rolled-out" and self.run.rollout.done:
                return True
            await asyncio.sleep(min(POLL, max(0.0, deadline - time.monotonic())))
        return None if step.until is None else False

    def moved(self, strike: Strike) -> bool:
        look = self.service.seen.looks[-1] if self.service.seen.looks else None
        if look is None or look.at < strike.began or look.nodes is None or not self.run.is_whole(look):
            return False
        return not strike.hosts & set(look.nodes.values())

    # -- recovery ------------------------------------------------------------------------------------------

    async def recover(self) -> None:
        """Wait for the cluster to recover after the last fault. On timeout, record what is still broken."""
        healed = time.monotonic()

        async def find_problem() -> str | None:
            if not any(seen.began >= healed for seen in self.api.counters.writes):
                return "no write through the API was acknowledged"
            return await self.faults.members_problem() or await self.service_problem(healed)

        try:
            await self.faults.wait_for("recovery", find_problem, RECOVERY_TIMEOUT)
        except NotReady as error:
            self.run.lacking = str(error)

    async def service_problem(self, since: float = 0.0) -> str | None:
        """Describe the problem with the test Deployment or Service, or return None if both work.

        Observations from before `since` are ignored.
        """
        look = self.service.seen.looks[-1] if self.service.seen.looks else None
        if look is None or look.at < since or not self.run.is_whole(look):
            ready = "unknown" if look is None or look.nodes is None else len(look.nodes)
            return f"Deployment: {ready} of {self.service.replicas} pods ready"
        for worker in self.testbed.hosts("worker"):
            last = [good for at, host, good in self.service.seen.responses if host == worker and at >= since]
            if not last or not last[-1]:
                return f"the Service is not responding on {worker}"
        return None

    async def tidy(self) -> None:
        """Delete the run's namespace, retrying while the cluster recovers."""
        if not self.has_namespace:
            return
        backoff = Backoff(0.2, 2.0)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(TIDY_TIMEOUT):
                while True:
                    try:
                        await self.client.delete(NAMESPACES, self.namespace)
                        return
                    except (errors.StatusError, ConnectionFailed) as error:
                        if errors.is_not_found(error):
                            return
                    await asyncio.sleep(backoff.next())


def describe_error(error: BaseException) -> str:
    """Format an error's type and message, unwrapping an exception group that holds a single error."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}"
