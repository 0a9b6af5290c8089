"""Runs a scenario once against an operator, with or without an injected fault."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from componentbase import interrupts
from hardway.testing import waiting
from hardway.testing.exploring import state
from hardway.testing.exploring.baseline import Baseline, StepRecord
from hardway.testing.exploring.environment import Environment
from hardway.testing.exploring.monitor import Monitor, writes_in
from hardway.testing.exploring.plan import AtStep, AtWrite, Given, Trial
from hardway.testing.exploring.scenario import Scenario, Step
from hardway.testing.exploring.state import Finding, Item, Snapshot, State
from hardway.testing.faults.control import SetFault
from hardway.testing.faults.rules import Request
from hardway.testing.http import ApiError
from hardway.testing.operators.process import Command, Operator

POLL_INTERVAL = 0.03
# These are multiples of the scenario's `quiet` period.
FIRST = 3.0  # for the first run, which does not yet know what state to wait for
BRIEF = 0.2  # for a step that has reached its expected state
LONG = 2.0  # the minimum wait after a fault, and how long a watch is delayed


@dataclass(frozen=True, slots=True)
class Program:
    """The command line and the environment of the operator."""

    command: Command
    env: Mapping[str, Any] = field(default_factory=dict)
    cwd: str | Path | None = None


@dataclass(slots=True)
class Outcome:
    """The result of one run of a scenario. In the per-step lists, index 0 is the operator's startup."""

    trial: Trial | None
    steps: list[StepRecord] = field(default_factory=list)
    requests: list[list[Request]] = field(default_factory=list)
    watched: list[str] = field(default_factory=list)
    """The resources that the operator is watching once it has started."""
    findings: list[Finding] = field(default_factory=list)
    reached: bool = False
    """True if the fault was actually injected."""
    timeline: list[tuple[float, str]] = field(default_factory=list)
    log: str = ""
    missing_rules: list[str] = field(default_factory=list)
    seconds: float = 0.0
    recovered_after: float | None = None
    """Seconds from the fault until recovery, if the operator recovered only during the confirmation wait."""
    waited: float = 0.0
    """The length of the wait that confirmed the findings, in seconds, or 0 if there was none."""
    noticed: list[Finding] = field(default_factory=list)
    """The findings before the confirmation wait."""
    last_step_seconds: float = 0.0
    """The duration of the last step, without the confirmation wait."""
    timed_out: bool = False
    """True if the last step exceeded the scenario's `timeout`."""

    @property
    def states(self) -> list[dict[str, list[Item]]]:
        """Return the objects after each step, grouped by a title such as `Pod web-*`."""
        return [State(each.after).groups for each in self.steps]

    @property
    def is_irreversible(self) -> bool:
        return any(each.kind == "replaced" for each in self.findings)


@dataclass(frozen=True, slots=True)
class Expected:
    """The results of earlier runs, against which a new run is checked."""

    first: Outcome
    baseline: Baseline
    confirmed: Collection[Sequence[Finding]] = ()
    """The findings of earlier trials that persisted through a long confirmation wait."""
    suspect: Outcome | None = None
    """A trial whose findings may be caused by a timer. To check, this run stays in that step just as long."""


def play(
    environment: Environment,
    scenario: Scenario,
    program: Program,
    trial: Trial | None,
    expected: Expected | None,
) -> Outcome:
    """Run the scenario once, injecting the trial's fault if one is given, and return the outcome.

    If the run deviates before the fault is injected, it continues as a fault-free run and its outcome has no
    `trial`. Raises Died or ValueError if the operator or a step fails in the first run.
    """
    namespace = environment.namespace
    try:
        if scenario.webhooks:
            namespace.webhook(scenario.webhooks, environment.webhook_port)
        access: dict[str, Any] = {"account": scenario.account, "rbac": scenario.rbac}
        operator = namespace.operator(program.command, env=program.env, cwd=program.cwd, **access)
        try:
            return _Run(environment, scenario, operator, trial, expected).play()
        except KeyboardInterrupt:
            operator.stop()  # it runs in its own session, so it did not receive the signal
            raise
    finally:
        namespace.stop()


class _Run:
    """Executes a scenario's steps, waiting after each until the cluster settles in the expected state."""

    def __init__(
        self,
        environment: Environment,
        scenario: Scenario,
        operator: Operator,
        trial: Trial | None,
        expected: Expected | None,
    ) -> None:
        self._environment, self._scenario, self._operator = environment, scenario, operator
        self._expected = expected
        self._monitor = Monitor(environment, scenario, operator)
        self._outcome = Outcome(trial, requests=self._monitor.requests)
        self._steps = (Step("start the operator", lambda _: self._start_operator()), *scenario.steps)

        # The state of the current step.
        self._number = 0
        self._began = 0.0
        self._before = self._monitor.snapshot()
        self._settled: Snapshot | None = None
        self._judged: tuple[Snapshot | None, list[Finding]] = (None, [])

    def play(self) -> Outcome:
        outcome = self._outcome
        if self._expected is not None:
            self._monitor.restart_after_exits()
        while self._number < len(self._steps) and self._step():
            self._number += 1
            self._before, self._settled = outcome.steps[-1].after, None
        outcome.log = waiting.tail(self._operator.log_file)
        outcome.missing_rules = self._operator.missing_rules()
        outcome.timeline = sorted(self._monitor.timeline, key=lambda entry: entry[0])
        outcome.seconds = time.time() - self._monitor.began
        return outcome

    def _step(self) -> bool:
        """Run the current step and record its result. Return False if the run should stop."""
        outcome, trial = self._outcome, self._outcome.trial
        outcome.requests.append([])
        self._began = time.monotonic()
        faults: list[SetFault] = []
        if isinstance(trial, AtWrite | Given) and trial.step == self._number:
            faults = [*map(self._operator.faults.add, trial.faults(LONG * self._scenario.quiet))]
        outcome.findings = self._act()
        outcome.last_step_seconds = time.monotonic() - self._began
        record = self._record()
        if faults:
            outcome.reached = any(each.matched for each in faults)

        if outcome.findings and outcome.reached:
            self._confirm()
        elif trial and outcome.findings and all(each.subject for each in outcome.findings):
            # No fault caused this difference, so the baseline must learn it as normal variation.
            outcome.trial, outcome.findings = None, []
        outcome.steps.append(record if outcome.findings else self._record())
        if not self._number:
            outcome.watched = self._monitor.watched
        if faults:
            if not outcome.findings:
                outcome.reached = all(each.matched for each in faults)
            self._operator.faults.lift()
        has_missed = outcome.trial is not None and outcome.trial.step == self._number and not outcome.reached
        return not (outcome.findings or has_missed)

    def _act(self) -> list[Finding]:
        """Perform the step's action, wait until the cluster settles, and return the findings."""
        number, step = self._number, self._steps[self._number]
        if number == 0 and self._can_start_late():
            return []
        is_down = self._outcome.trial == AtStep("down", number)
        if is_down and self._operator.processes:
            self._kill_operator()
        self._monitor.note(f"step {number}: {step.title}" if number else step.title)
        try:
            step.act(self._environment.namespace)
        except (ApiError, TimeoutError, AssertionError) as error:
            if self._expected is None:
                raise ValueError(f"step {number} ({step.title}) failed: {error}") from error
            self._monitor.look()
            # In step 0, a timeout means that a webhook did not start listening in time.
            self._outcome.timed_out = number == 0 and isinstance(error, TimeoutError)
            # A step may depend on the operator, for example on its webhook, so it is allowed to fail while
            # the operator is down.
            return [] if is_down else [Finding("failed step", f"{step.title}: {error}")]
        if is_down:
            self._environment.wait_for_calm(BRIEF * self._scenario.quiet, self._scenario.patience)
            return self._resume()
        findings = self._wait()
        if self._outcome.trial == AtStep("restart", number) and not findings:
            self._settled = self._monitor.snapshot()
            self._kill_operator()
            return self._resume()
        return findings

    def _can_start_late(self) -> bool:
        """Return True if the operator's first start can be skipped to save time.

        That is the case if it writes nothing at startup and the trial would kill it immediately.
        """
        if self._expected is None or self._outcome.trial != AtStep("down", 1):
            return False
        return not writes_in(self._expected.first.requests[0])

    def _start_operator(self) -> None:
        """Start the operator and wait for its webhooks.

        Raises TimeoutError if a webhook does not listen in time.
        """
        with interrupts.deferred():
            self._operator.start()
        self._monitor.note_start()
        for webhook in self._environment.namespace.webhooks:
            webhook.wait(self._scenario.timeout)

    def _kill_operator(self) -> None:
        self._operator.kill()
        self._monitor.look()
        self._monitor.note("the operator is killed  <- crash")

    def _resume(self) -> list[Finding]:
        """Restart the killed operator, wait until the step settles, and return the findings."""
        self._outcome.reached = True
        self._monitor.note_fault()
        try:
            self._start_operator()
        except TimeoutError as error:
            return [Finding("failed step", f"start the operator: {error}")]
        return self._wait()

    def _wait(self) -> list[Finding]:
        monitor, patience = self._monitor, self._scenario.patience
        monitor.begin_wait()
        while True:
            monitor.look()
            is_late = self._outcome.timed_out = monitor.is_late
            if restless := monitor.restless(is_late):
                return [restless]
            if is_late or monitor.calm >= self._quiet():
                is_over = is_late or monitor.calm > patience
                if unmet := self._unmet():
                    if is_late or (is_over and self._expected is not None):
                        return [unmet]
                elif (findings := self._conclude(is_over)) is not None:
                    return findings
            time.sleep(POLL_INTERVAL)

    def _conclude(self, is_over: bool) -> list[Finding] | None:
        """Return the findings for a step that has become quiet, or None to keep waiting.

        `is_over` means that the scenario's `patience` has run out.
        """
        if self._expected is None:
            return self._conclude_first(is_over)
        findings = self._judge(self._expected)
        if self._outcome.trial is not None:
            return findings if is_over or not findings else None
        # Without a fault, a difference is not a finding, but it must persist before it counts as normal
        # variation.
        if not findings and not self._must_linger(self._expected):
            return []
        if not is_over and self._monitor.calm < FIRST * self._scenario.quiet:
            return None
        self._settled = self._monitor.snapshot()
        deadline = time.monotonic() + self._scenario.patience - self._monitor.calm
        while self._must_linger(self._expected) or (time.monotonic() < deadline and findings):
            self._wait_for_calm()
            findings = self._judge(self._expected)
        return []

    def _conclude_first(self, is_over: bool) -> list[Finding] | None:
        groups = State(self._monitor.snapshot()).groups
        if not is_over and any(item.is_terminating for items in groups.values() for item in items):
            return None
        held = (state.stuck(title, items) for title, items in groups.items())
        return [*filter(None, held)] if self._number == len(self._scenario.steps) else []

    def _must_linger(self, expected: Expected) -> bool:
        suspect = expected.suspect
        if suspect is None or self._number != len(suspect.steps) - 1:
            return False
        return time.monotonic() - self._began < suspect.last_step_seconds

    def _wait_for_calm(self) -> None:
        """Poll until objects stop changing, at least once and for at most the scenario's `patience`."""
        deadline = time.monotonic() + self._scenario.patience
        while time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL)
            self._monitor.look()
            if self._monitor.calm >= self._scenario.quiet:
                return

    def _record(self) -> StepRecord:
        now = self._monitor.snapshot()
        return StepRecord(self._before, self._settled or now, now)

    def _judge(self, expected: Expected) -> list[Finding]:
        record = self._record()
        if self._judged[0] is not record.after:
            self._judged = (record.after, expected.baseline.judge(self._number, record))
        return self._judged[1]

    def _confirm(self) -> None:
        """Confirm the findings by waiting longer than typical retry back-offs, and clear them on recovery.

        This distinguishes a slow operator from a faulty one.
        """
        outcome, monitor, seconds = self._outcome, self._monitor, self._scenario.confirm
        assert self._expected is not None
        outcome.noticed = outcome.findings
        has_failed = outcome.findings[0].kind == "failed step"
        if has_failed or outcome.is_irreversible or outcome.findings in self._expected.confirmed:
            return
        monitor.note(f"the state is wrong; waiting up to {seconds:g} s for a late retry")
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if monitor.restless(is_late=False):
                return  # waiting longer will not fix that
            self._wait_for_calm()
            if monitor.calm >= self._scenario.quiet and not (self._unmet() or self._judge(self._expected)):
                outcome.findings = []
                outcome.recovered_after = monitor.last_write - (monitor.first_fault or self._began)
                return
        outcome.waited = seconds
        # A late retry may have fixed some of the findings.
        subjects = {each.subject for each in outcome.noticed}
        if all(subjects) and (later := self._judge(self._expected)):
            outcome.findings = [each for each in later if each.subject in subjects] or later

    def _quiet(self) -> float:
        """Return how many seconds without activity are needed before the current step counts as finished."""
        quiet, trial, monitor = self._scenario.quiet, self._outcome.trial, self._monitor
        if self._expected is None:
            return FIRST * quiet
        first = self._expected.first
        if len(writes_in(monitor.requests[-1])) < len(writes_in(first.requests[self._number])):
            # The state may look correct although a write of a random value is still pending.
            return FIRST * quiet
        if trial is not None and trial.step == self._number:
            has_restarted = isinstance(trial, AtStep) and self._outcome.reached
            is_recent = monitor.first_fault is not None and monitor.since_fault < LONG * quiet
            return LONG * quiet if has_restarted or is_recent else quiet
        is_last = self._number == len(self._scenario.steps)
        if trial is None or is_last or not {*first.watched} <= {*monitor.watched}:
            return quiet
        return BRIEF * quiet

    def _unmet(self) -> Finding | None:
        for wanted in self._steps[self._number].until:
            try:
                found = self._environment.namespace.get(wanted)
            except ApiError as error:
                return Finding("never settles", f"`until` is not met: {error}")
            if not waiting.contains(found, wanted):
                return Finding("never settles", f"`until` is not met by {waiting.shown(found)}")
        return None
