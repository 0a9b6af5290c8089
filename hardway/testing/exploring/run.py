"""One run of a scenario, with one fault or none."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from hardway.testing import waiting
from hardway.testing.exploring import state
from hardway.testing.exploring.environment import Environment
from hardway.testing.exploring.idle import IdleClock
from hardway.testing.exploring.plan import Trial, is_kept
from hardway.testing.exploring.scenario import Scenario, Step
from hardway.testing.exploring.state import Finding, State
from hardway.testing.faults.control import SetFault
from hardway.testing.faults.rules import Request
from hardway.testing.http import ApiError
from hardway.testing.operators.process import Command, Operator

LOOK_AGAIN = 0.03
MOST_RESTARTS = 5
MOST_WRITES = 200  # of one object in one step
FIRST = 3.0  # of `quiet`: for the first run, which does not know what to wait for
BRIEF = 0.2  # of `quiet`: enough for a step that has reached its known state
LONG = 2.0  # of `quiet`: the least time after a fault, and the time for which a watch is held back


@dataclass(frozen=True, slots=True)
class Program:
    """The command line and the environment of the operator."""

    command: Command
    env: Mapping[str, Any] = field(default_factory=dict)
    cwd: str | Path | None = None


@dataclass(slots=True)
class Outcome:
    """The result of a run. The lists of steps begin with the start of the operator."""

    trial: Trial | None
    states: list[State] = field(default_factory=list)
    requests: list[list[Request]] = field(default_factory=list)
    watched: list[str] = field(default_factory=list)
    """The resources that the operator watches after its start."""
    findings: list[Finding] = field(default_factory=list)
    reached: bool = False
    """True if the fault has applied."""
    timeline: list[tuple[float, str]] = field(default_factory=list)
    log: str = ""
    missing_rules: list[str] = field(default_factory=list)
    seconds: float = 0.0
    recovered_after: float | None = None
    """Seconds from the fault to the right state, if that came only during the long wait."""
    waited: float = 0.0
    """The long wait that has confirmed the findings; 0 if there was none."""


class Run:
    """Plays the steps. After each, it waits for calm, and for the state of the run `expected`."""

    def __init__(
        self,
        environment: Environment,
        scenario: Scenario,
        trial: Trial | None,
        expected: Outcome | None,
        long_wait: float = 0.0,
    ) -> None:
        self._environment, self._scenario, self._trial, self._expected = (
            environment,
            scenario,
            trial,
            expected,
        )
        self._long_wait = long_wait
        self._fault_time = 0.0
        self._outcome = Outcome(trial)
        self._faults: list[SetFault] = []
        self._began = time.time()
        self._next = self._starts = 0
        self._kinds: set[tuple[str, str]] = set()  # of the requests since the operator's last start
        self._watched: list[str] = []
        self._idle = IdleClock()
        self._stirred = self._struck = 0.0  # by the idle clock: when anything last happened, and the fault
        self._moved = self._counted = time.monotonic()  # the last write, and the start of `timeout`

    def play(self, program: Program) -> Outcome:
        """Raises Died or ValueError if the operator or a step fails without a fault."""
        outcome, scenario, namespace = self._outcome, self._scenario, self._environment.namespace
        try:
            if scenario.webhooks:
                namespace.webhook(scenario.webhooks, self._environment.webhook_port)
            access: dict[str, Any] = {"account": scenario.account, "rbac": scenario.rbac}
            operator = namespace.operator(program.command, env=program.env, cwd=program.cwd, **access)
            if self._expected is not None:
                operator.tolerate_death()

            def start(_: object) -> None:
                operator.start()
                for webhook in namespace.webhooks:
                    webhook.wait(scenario.timeout)

            for number, step in enumerate((Step("start the operator", start), *scenario.steps)):
                if not self._step(operator, number, step):
                    break
            outcome.log, outcome.missing_rules = waiting.tail(operator.log_file), operator.missing_rules()
        finally:
            namespace.stop()
        outcome.timeline.sort(key=lambda entry: entry[0])
        outcome.seconds = time.time() - self._began
        return outcome

    def _step(self, operator: Operator, number: int, step: Step) -> bool:
        """Returns False if the run is over."""
        outcome = self._outcome
        outcome.requests.append([])
        if self._trial is not None and self._trial.step == number:
            self._faults = [*map(operator.faults.add, self._trial.faults(LONG * self._scenario.quiet))]
        self._note(f"step {number}: {step.title}" if number else step.title)
        try:
            step.act(self._environment.namespace)
        except (ApiError, TimeoutError, AssertionError) as error:
            if self._expected is None:
                raise ValueError(f"step {number} ({step.title}) fails: {error}") from error
            self._look(operator)
            outcome.findings = [Finding("failed step", f"{step.title}: {error}")]
        else:
            self._stirred, self._counted = self._idle.now, time.monotonic()
            while (findings := self._check(operator, number, step)) is None:
                time.sleep(LOOK_AGAIN)
            outcome.findings = [] if findings and self._recovers(operator, number, step) else findings
        outcome.watched = outcome.watched if number else self._watched
        outcome.states.append(self._environment.state())
        if self._faults:
            counts = [each.matched for each in self._faults]
            outcome.reached = any(counts) if outcome.findings else all(counts)
            operator.faults.lift()
        return not outcome.findings and (outcome.reached or not self._faults)

    def _check(self, operator: Operator, number: int, step: Step) -> list[Finding] | None:
        """The findings of a step; None while it goes on."""
        scenario = self._scenario
        self._look(operator)
        if self._starts - 1 > MOST_RESTARTS:
            return [Finding("never settles", f"the operator has exited {self._starts - 1} times")]
        now = time.monotonic()
        calm, late = self._idle.now - self._stirred, now - self._counted > scenario.timeout
        unsettled = now - self._moved < scenario.patience / 2 or not self._kinds
        if restless := self._still_writing(late and unsettled):
            return [restless]
        if not late and calm < self._quiet(number):
            return None
        if unmet := self._unmet(step):
            return [unmet] if late or (self._expected is not None and calm > scenario.patience) else None
        found, over = self._environment.state(), late or calm > scenario.patience
        if self._expected is not None:
            findings = state.compare(self._expected.states[number], found)
            return findings if over or not findings else None
        if not over and any(state.is_terminating(each) for objects in found.values() for each in objects):
            return None
        held = (state.stuck(title, objects) for title, objects in found.items())
        return [*filter(None, held)] if number == len(scenario.steps) else []

    def _recovers(self, operator: Operator, number: int, step: Step) -> bool:
        """Tell a slow operator from a wrong one: wait longer than usual back-offs for the right state."""
        if self._expected is None or not self._long_wait or not self._outcome.reached:
            return False
        self._note(f"the state is wrong; waiting up to {self._long_wait:g} s for a late retry")
        deadline = time.monotonic() + self._long_wait
        while time.monotonic() < deadline:
            if self._starts - 1 > MOST_RESTARTS or self._still_writing(overdue=False):
                return False  # no wait cures these
            time.sleep(LOOK_AGAIN)
            self._look(operator)
            if self._idle.now - self._stirred < self._scenario.quiet or self._unmet(step):
                continue
            if not state.compare(self._expected.states[number], self._environment.state()):
                self._outcome.recovered_after = self._moved - self._fault_time
                return True
        self._outcome.waited = self._long_wait
        return False

    def _quiet(self, number: int) -> float:
        """The time without events that ends this step."""
        quiet = self._scenario.quiet
        if self._expected is None:
            return FIRST * quiet
        if self._trial is None or not {*self._expected.watched} <= {*self._watched}:
            return quiet
        if number == self._trial.step:
            return max(quiet, self._struck + LONG * quiet - self._stirred)
        return quiet if number == len(self._scenario.steps) else BRIEF * quiet

    def _still_writing(self, overdue: bool) -> Finding | None:
        """The finding for a step that does not come to rest. It is `overdue` if it has had all its time."""
        writes = [
            each for each in self._outcome.requests[-1] if each.wrote and is_kept(each.group, each.resource)
        ]
        counts = Counter(f"{each.verb} {each.target} {each.name}" for each in writes).most_common(1)
        lately = bool(writes) and time.time() - writes[-1].time < self._scenario.patience / 2
        if counts and (counts[0][1] >= MOST_WRITES or (overdue and lately)):
            which, often = counts[0]
            return Finding("endless writes", f"{len(writes)} writes in one step, {often} of them {which}")
        if not overdue:
            return None
        cause = "objects still change" if self._kinds else "the operator has asked for no object"
        return Finding("never settles", f"after {self._scenario.timeout:g} s, {cause}")

    def _unmet(self, step: Step) -> Finding | None:
        for wanted in step.until:
            try:
                found = self._environment.namespace.get(wanted)
            except ApiError as error:
                return Finding("never settles", f"`until` is not met: {error}")
            if not waiting.contains(found, wanted):
                return Finding("never settles", f"`until` is not met by {waiting.shown(found)}")
        return None

    def _look(self, operator: Operator) -> None:
        """Take in what has happened. An operator that has exited is started again, as a kubelet would do."""
        waiting.check()
        self._idle.tick([self._environment.cluster.supervisor, *operator.processes])
        news = operator.activity(self._next)
        self._next, self._watched = news.next, news.watched
        for request in news.requests:
            self._take(request)
        if self._expected is not None and (status := operator.status()) is not None:
            self._note(f"the operator exits with status {status}")
            operator.restart()
        if self._starts != operator.starts:
            if self._starts:
                self._note("the operator starts again")
            self._starts, self._kinds, self._counted = operator.starts, set(), time.monotonic()
        if moved := self._environment.moved():
            self._moved = time.monotonic()
        if moved or news.busy or not self._kinds:
            self._stirred = self._idle.now

    def _take(self, request: Request) -> None:
        self._outcome.requests[-1].append(request)
        if request.generated:
            self._environment.generated.add(request.name)
        if request.fault:
            if not self._outcome.reached:  # a fault that goes on must not put off the end
                self._outcome.reached, self._counted = True, time.monotonic()
                self._fault_time = self._counted
            self._struck = self._stirred = self._idle.now
        if not is_kept(request.group, request.resource):
            return
        if (request.verb, request.target) not in self._kinds:  # it is still starting
            self._kinds.add((request.verb, request.target))
            self._stirred = self._idle.now
        if request.wrote or request.fault or (request.status >= 400 and request.status != 404):
            self._outcome.timeline.append((request.time - self._began, f"  {request}"))

    def _note(self, text: str) -> None:
        self._outcome.timeline.append((time.time() - self._began, text))
