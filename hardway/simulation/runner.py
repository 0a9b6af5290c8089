"""Runs one plan on a simulated cluster.

The scenario runs as on a real cluster, while the user's actions are performed and the judges check the rules.
The cluster must then converge, and restarting all daemons must change nothing. The first violation ends the
run.
"""

from __future__ import annotations

import asyncio
import copy
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, TextIO

from hardway.chaos.checks.record import CheckResult, Run, Simulated
from hardway.chaos.running.runner import Execution, describe_error
from hardway.chaos.running.schedule import Say
from hardway.simulation import rafttrace
from hardway.simulation.cluster import LogEntry, SimulatedCluster, simulate
from hardway.simulation.coverage import Coverage
from hardway.simulation.frozen import FrozenStore
from hardway.simulation.judges.judges import Judges
from hardway.simulation.judges.rules.catalogue import RULES
from hardway.simulation.machine import patches
from hardway.simulation.node import Hardware
from hardway.simulation.plan import Plan
from hardway.simulation.recorder import Recorder
from hardway.simulation.testbed import SimulatedTestbed
from hardway.simulation.user.actions import Action
from hardway.simulation.user.perform import perform
from hardway.simulation.user.webhook import Webhook

POLL = 0.5  # seconds between checks for violations
ZONES = ("a", "a", "b", "b")  # assigned to the workers in order; a disk can move even with only two workers


class Stop(NamedTuple):
    """A request to stop a run `at` seconds after its start, even if a rule is violated earlier.

    `keep` is called with the contents of etcd at that time.
    """

    at: float
    keep: Callable[[FrozenStore], object]


def run_plan(plan: Plan, log: Path, say: Say, stop: Stop | None = None) -> Run:
    """Run a plan and return its record, writing all daemon logs to `log`.

    Each process can run only one plan.
    """
    # The file is line-buffered, so the log is complete at a breakpoint and after a crash.
    with log.open("w", encoding="utf-8", buffering=1) as file:
        try:
            settings = plan.settings
            with settings.limits_applied():
                return simulate(
                    plan.seed,
                    lambda cluster: _Simulation(cluster, plan, file, say, stop).run(),
                    controllers=settings.controllers,
                    workers=settings.workers,
                    flags=settings.flags,
                    hardware=Hardware(zones=ZONES),
                )
        except Exception as error:
            traceback.print_exception(error, file=file)
            return Run(
                plan.scenario, plan.seed, broken=describe_error(error), simulated=Simulated(plan.options)
            )


class _Simulation:
    def __init__(
        self, cluster: SimulatedCluster, plan: Plan, log: TextIO, say: Say, stop: Stop | None
    ) -> None:
        self._cluster = cluster
        self._plan = plan
        self._log = log
        self._print = say
        self._stop = stop
        self._frozen: FrozenStore | None = None
        self._recorder = Recorder(cluster)
        self._simulated = Simulated(plan.options, plan.settings.describe(), cut_short=True)
        self._judges = Judges(cluster)
        self._coverage = Coverage(cluster, self._judges.history)
        self._webhook = Webhook()
        self._trace = rafttrace.RaftTrace(cluster)
        self._testbed = SimulatedTestbed(cluster, self._judges, self._trace, may_overlap=plan.may_overlap)
        self._client = cluster.client()
        namespace = f"chaos-{plan.scenario.name}"
        self._execution = Execution(
            self._testbed,
            plan.scenario,
            plan.seed,
            self._client,
            namespace,
            self._say,
            self._act,
            self._coverage.wait_for,
        )

    async def run(self) -> Run:
        self._cluster.observe(LogEntry, self._write_log)
        with patches.Patcher() as patcher:
            self._trace.start_observing(patcher)
            self._coverage.start_counting(patcher)
            # The machine owns these tasks, and cancels them along with all others when this method returns.
            self._cluster.machine.user.start(self._webhook.run)
            work = asyncio.get_running_loop().create_task(self._work(), name="plan")
            while not work.done() and not self._is_over():
                await asyncio.wait([work], timeout=POLL)
        if work.done():
            work.result()
        if self._stop and self._execution.run.start:
            self._stop.keep(self._frozen or self._recorder.freeze(self._execution.run.start))
        run = self._record()
        assert run.simulated is not None
        run.simulated.violations = list(self._judges.violations)
        run.simulated.journal = self._recorder.journal  # attached afterwards, because it is too large to copy
        return run

    def _is_over(self) -> bool:
        return bool(self._frozen if self._stop else self._judges.violations)

    def _freeze(self) -> None:
        self._frozen = self._recorder.freeze(self._execution.run.start)

    async def _work(self) -> None:
        async with self._client, self._judges.watching():
            run = await self._execution.execute()
            self._simulated.cut_short = self._trace.is_recording = False
            if run.broken or run.lacking:
                return
            await self._execution.tidy()
            self._announce("waiting until the cluster is quiet")
            await self._judges.check_convergence()
            if not self._judges.violations:
                self._announce("filling each node with a pod")
                await self._judges.check_capacity()
            if not self._judges.violations:
                # The restart causes elections in every run, so they must not count as coverage.
                self._simulated.situations = self._coverage.reached.copy()
                self._announce("restarting all daemons")
                await self._judges.check_restart()

    async def _act(self) -> None:
        """Perform the user's actions at their planned times.

        The actions run concurrently, so that a slow action does not delay the next one.
        """
        self._trace.is_recording = True
        if self._stop:  # a timer on this event loop would change the run's history
            self._cluster.machine.timeline.call_later(self._stop.at, self._freeze)
        async with asyncio.TaskGroup() as group:
            for action in self._plan.actions:
                await self._execution.faults.sleep_until(action.at)
                group.create_task(self._perform(action), name="action")

    async def _perform(self, planned: Action) -> None:
        action = await self._coverage.wait_for_target(planned) if planned.moment else planned
        if action is None:
            return
        self._say(f"{self._elapsed()}  {action}")
        self._recorder.note_action(action)
        self._simulated.actions.append((time.monotonic(), str(action)))
        await perform(self._client, self._webhook.add_certificate(action))

    def _elapsed(self, at: float = 0.0) -> str:
        start = self._execution.run.start
        return f"{(at or time.monotonic()) - start:6.1f} s" if start else "  set-up"

    def _announce(self, text: str) -> None:
        self._recorder.note(text)
        self._say(f"{self._elapsed()}  {text}")

    def _say(self, line: str) -> None:
        if self._frozen is None:
            self._print(line)
        print(line, file=self._log)

    def _write_log(self, entry: LogEntry) -> None:
        print(f"{self._elapsed()}  {self._recorder.note_log(entry)}", file=self._log)

    def _record(self) -> Run:
        now = time.monotonic()
        simulated = self._simulated
        simulated.history_hash = self._cluster.history_hash()
        simulated.seconds = now
        simulated.elections = self._trace.elections
        simulated.cases = self._judges.tally
        simulated.situations = simulated.situations or self._coverage.reached
        simulated.results = self._results()
        run = self._execution.run
        run.simulated = simulated
        run.end = run.end or now
        for strike in run.strikes:
            strike.began = strike.began or now
            strike.ended = strike.ended or now
        self._testbed.add_etcd_record(run)
        # Tasks that are still running would modify the record while they are being cancelled.
        return copy.deepcopy(run) if simulated.cut_short else run

    def _results(self) -> list[CheckResult]:
        """Return the result of every rule. Violated rules come first, in the order of their violations."""
        by_rule: dict[str, list[str]] = {}
        for violation in self._judges.violations:
            when = self._elapsed(violation.at).strip()
            line = f"at {when}: {violation.what}"
            if violation.awaited:
                line += f" ({' or '.join(violation.awaited)} should have acted)"
            elif violation.daemon not in violation.what:
                line += f" (by {violation.daemon})"
            by_rule.setdefault(violation.rule, []).append(line)
        cases = self._judges.tally
        return [
            CheckResult(
                rule, RULES[rule], tuple(by_rule.get(rule, ())), cases.judged[rule], cases.excused[rule]
            )
            for rule in {**by_rule, **RULES}
        ]
