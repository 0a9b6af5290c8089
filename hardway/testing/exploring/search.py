"""Drives an exploration: runs the scenario without faults for a baseline, and then once for each fault."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from hardway.testing.exploring import plan, run
from hardway.testing.exploring import scenario as scenarios
from hardway.testing.exploring.baseline import FIELD_FINDINGS, Baseline
from hardway.testing.exploring.environment import NAMESPACE, Environment
from hardway.testing.exploring.plan import DEFAULT_KINDS, KINDS, AtStep, Given, Trial
from hardway.testing.exploring.run import Expected, Outcome, Program
from hardway.testing.exploring.scenario import Scenario
from hardway.testing.exploring.state import Finding
from hardway.testing.operators import rbac
from hardway.testing.operators.process import Command

BUDGET = 100
ATTEMPTS = 5  # the maximum number of attempts per trial, when each attempt reveals new variation


@dataclass(slots=True)
class Exploration:
    """The result of exploring an operator: the first fault-free run, and the runs with injected faults."""

    first: Outcome
    trials: list[Outcome] = field(default_factory=list)
    possible: int = 0
    """The number of trials that an unlimited budget would run."""
    problem: str = ""
    """The reason why the runs are inconclusive, if they are."""
    variables: list[str] = field(default_factory=list)
    """The values that differ between fault-free runs, and are therefore excluded from comparisons."""

    @property
    def failed(self) -> list[Outcome]:
        """Return the runs that have findings, or an empty list if the exploration was inconclusive."""
        return [] if self.problem else [each for each in (self.first, *self.trials) if each.findings]

    @property
    def findings(self) -> list[Finding]:
        return [finding for outcome in self.failed for finding in outcome.findings]

    def least_role(self, name: str = "operator") -> str:
        """Return YAML for the minimal RBAC roles that allow the operator's requests in all runs.

        Runs with faults are included, because faults can cause additional requests.
        """
        outcomes = (self.first, *self.trials)
        requests = [each for outcome in outcomes for step in outcome.requests for each in step]
        return rbac.roles(rbac.needs(requests, NAMESPACE), name)

    @property
    def code(self) -> int:
        """Return the exit code: 0 for no findings, 1 for findings, or 2 for an inconclusive result."""
        return 2 if self.problem else 1 if self.failed else 0


class _Inconclusive(Exception):
    pass


def _failure_without_fault(outcome: Outcome) -> str:
    number = len(outcome.steps) - 1
    when = f"step {number}" if number else "the start"
    if outcome.timed_out:
        return (
            f"in a run without faults, {when} did not end within `timeout`:\n  {outcome.findings[0].text}\n"
            "If the operator is slow or the machine is busy, raise `timeout` in the scenario."
        )
    return f"two runs without faults differ after {when}:\n  {outcome.findings[0].text}"


class _Runner:
    """Executes each run in a clean test cluster, and starts a new cluster if a run cannot be undone."""

    def __init__(self, scenario: Scenario, program: Program) -> None:
        self._scenario, self._program = scenario, program
        self._environment: Environment | None = None
        self._faultless: list[Outcome] = []
        self._confirmed: list[list[Finding]] = []
        self._has_findings = False
        self.baseline = Baseline([])

    def play(self, trial: Trial | None = None, suspect: Outcome | None = None) -> Outcome:
        """Run the scenario once, and add the outcome to the baseline if it had no fault.

        Raises _Inconclusive if a later run has findings although no fault was injected.
        """
        if self._environment is not None and not self._environment.clean():
            self.close()
        self._environment = self._environment or Environment(self._scenario)
        expected = None
        if self._faultless:
            expected = Expected(self._faultless[0], self.baseline, self._confirmed, suspect)
        outcome = run.play(self._environment, self._scenario, self._program, trial, expected)
        if expected and outcome.findings and not outcome.reached:
            raise _Inconclusive(_failure_without_fault(outcome))
        if outcome.trial is None:
            self._faultless.append(outcome)
            self.baseline = Baseline([each.steps for each in self._faultless])
        return outcome

    def try_fault(self, trial: Trial) -> Outcome:
        """Run a trial, and repeat it if random variation may explain the result.

        Raises _Inconclusive if all attempts show new variation.
        """
        for _ in range(ATTEMPTS):
            outcome = self.play(trial)
            if outcome.trial and not outcome.reached and not isinstance(trial, AtStep):
                outcome = self.play(trial)  # the order of an operator's writes may vary
            if outcome.trial and (not outcome.findings or self._is_from_fault(outcome)):
                return outcome
        raise _Inconclusive(
            f"the runs without faults differ in new ways, {ATTEMPTS} times in a row.\nList the fields that "
            "may differ under `ignore`. If the operator had not finished, set `until` or `quiet`."
        )

    def _is_from_fault(self, outcome: Outcome) -> bool:
        """Return True if the fault caused the findings, or False if an extra fault-free run explains some.

        The extra run is made only for the first trial with findings, and for new findings that concern only
        field values.
        """
        is_doubtful = outcome.waited and all(each.kind in FIELD_FINDINGS for each in outcome.findings)
        if is_doubtful or not self._has_findings:
            number, step = len(outcome.steps) - 1, outcome.steps[-1]
            before = self.baseline.judge(number, step)
            self.play(suspect=outcome if outcome.findings[0].subject else None)
            after = self.baseline.judge(number, step)
            if after != before and outcome.findings[0].subject:
                return False
        self._has_findings = True
        if outcome.waited:
            self._confirmed.append(outcome.noticed)
        return True

    def close(self) -> None:
        environment, self._environment = self._environment, None
        if environment is not None:
            environment.close()


def explore(
    command: Command,
    scenario: str | Path | Mapping[str, Any] | Scenario,
    *,
    budget: int = BUDGET,
    seed: int = 0,
    faults: Collection[str] = DEFAULT_KINDS,
    only: str = "",
    stop: bool = False,
    env: Mapping[str, Any] | None = None,
    cwd: str | Path | None = None,
    report: Callable[[Outcome], None] = lambda _: None,
) -> Exploration:
    """Run an operator through a scenario with injected faults, and return the findings.

    Takes the options of `hardway explore`, and calls `report` after each run. Raises ValueError or OSError
    for a bad scenario, Died if the operator exits without a fault, and NotAvailable if no API server starts.
    """
    scenario = scenario if isinstance(scenario, Scenario) else scenarios.read(scenario)
    _check_options(faults, budget)
    given = [Given(number, step.faults) for number, step in enumerate(scenario.steps, 1) if step.faults]
    named = plan.named(only, given, len(scenario.steps)) if only else None
    with contextlib.closing(_Runner(scenario, Program(command, env or {}, cwd))) as runner:
        found = Exploration(runner.play())
        report(found.first)
        if found.first.findings:
            return found
        try:
            # Try only the writes that occurred in both runs, because the others may not occur again.
            common = set(plan.trials(runner.play().requests, faults))
            possible = [each for each in plan.trials(found.first.requests, faults) if each in common]
            found.possible = len(given) + len(possible)
            chosen: list[Trial] = [named] if named else [*given, *plan.choose(possible, budget, seed)]
            _try(runner, found, chosen, stop, report)
            found.problem = "" if found.failed else _unmatched(found.trials, budget)
        except _Inconclusive as problem:
            found.problem = str(problem)
        found.variables = runner.baseline.variables()
    return found


def _check_options(faults: Collection[str], budget: int) -> None:
    if not faults or not set(faults) <= set(KINDS):
        raise ValueError(f"faults must be one or more of {', '.join(KINDS)}, not {faults!r}")
    if budget < 0:
        raise ValueError(f"the budget is {budget}; it must not be negative")


def _unmatched(trials: list[Outcome], budget: int) -> str:
    """Return why a passing exploration is inconclusive, such as a fault that never matched, or else ""."""
    # Whole-step trials do not depend on any request, so exclude them. Otherwise they would hide the fact that
    # none of the other faults matched.
    trials = [each for each in trials if not isinstance(each.trial, AtStep)] or trials
    missed = [each.trial for each in trials if each.trial and not each.reached]
    if len(missed) < len(trials):  # the order of an operator's writes may vary, so some faults may not match
        missed = [each for each in missed if isinstance(each, Given)]
    if missed:
        return f"a fault never matched: {missed[0].title}"
    return "" if trials or not budget else "the operator did not make any write to which these faults apply"


def _try(
    runner: _Runner, found: Exploration, chosen: list[Trial], stop: bool, report: Callable[[Outcome], None]
) -> None:
    for trial in chosen:
        outcome = runner.try_fault(trial)
        found.trials.append(outcome)
        report(outcome)
        if stop and outcome.findings:
            return
    # The baseline may have grown since a trial was judged.
    for index, (trial, outcome) in enumerate(zip(chosen, found.trials, strict=True)):
        if outcome.findings:
            outcome.findings = _unexplained(outcome, runner.baseline)
            if not outcome.findings:  # the trial stopped at that step, so its later steps have not run yet
                found.trials[index] = runner.try_fault(trial)
                report(found.trials[index])


def _unexplained(outcome: Outcome, baseline: Baseline) -> list[Finding]:
    """Return a trial's findings, except those that the current baseline explains as normal variation."""
    wrong = {each.subject for each in baseline.judge(len(outcome.steps) - 1, outcome.steps[-1])}
    explained = {each.subject for each in outcome.noticed if each.subject} - wrong
    return [each for each in outcome.findings if each.subject not in explained]
