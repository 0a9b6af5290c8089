"""The search: runs without faults, then the trials."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from componentbase import deprecated
from hardway.testing.exploring import plan
from hardway.testing.exploring import scenario as scenarios
from hardway.testing.exploring.environment import NAMESPACE, Environment
from hardway.testing.exploring.plan import KINDS, USUAL, Given, Trial
from hardway.testing.exploring.run import Outcome, Program, Run
from hardway.testing.exploring.scenario import Scenario
from hardway.testing.exploring.state import Finding
from hardway.testing.operators import rbac
from hardway.testing.operators.process import Command

BUDGET = 100


@dataclass(slots=True)
class Exploration:
    """The first run without faults, and the trials."""

    first: Outcome
    trials: list[Outcome] = field(default_factory=list)
    possible: int = 0
    """The number of trials without a budget."""
    problem: str = ""
    """The reason why the runs are inconclusive, if they are."""

    @property
    def failed(self) -> list[Outcome]:
        """The runs with findings."""
        return [] if self.problem else [each for each in (self.first, *self.trials) if each.findings]

    @property
    def findings(self) -> list[Finding]:
        return [finding for outcome in self.failed for finding in outcome.findings]

    def least_role(self, name: str = "operator") -> str:
        """The roles that allow just the requests of all runs, as YAML. Faults can lead to other requests."""
        requests = [each for run in (self.first, *self.trials) for step in run.requests for each in step]
        return rbac.roles(rbac.needs(requests, NAMESPACE), name)

    @property
    def code(self) -> int:
        """The exit code."""
        return 2 if self.problem else 1 if self.failed else 0


class _Runner:
    """Plays each run on a clean stage. It makes a new one if a run cannot be undone."""

    def __init__(self, scenario: Scenario, program: Program) -> None:
        self._scenario, self._program = scenario, program
        self._environment: Environment | None = None
        self._long_wait = scenario.confirm

    def play(self, trial: Trial | None = None, expected: Outcome | None = None) -> Outcome:
        if self._environment is not None and not self._environment.clean():
            self.close()
        self._environment = self._environment or Environment(self._scenario)
        run = Run(self._environment, self._scenario, trial, expected, self._long_wait)
        outcome = run.play(self._program)
        if outcome.waited:
            # One confirmed finding decides the result. A wait for each further one could take hours.
            self._long_wait = 0.0
        return outcome

    def close(self) -> None:
        environment, self._environment = self._environment, None
        if environment is not None:
            environment.close()


@deprecated.with_old_arguments
def explore(
    command: Command,
    scenario: str | Path | Mapping[str, Any] | Scenario,
    *,
    budget: int = BUDGET,
    seed: int = 0,
    faults: Collection[str] = USUAL,
    only: str = "",
    stop: bool = False,
    env: Mapping[str, Any] | None = None,
    cwd: str | Path | None = None,
    report: Callable[[Outcome], None] = lambda _: None,
) -> Exploration:
    """Explore an operator. The options are those of `hardway explore`. `report` gets each run.

    Raises ValueError, OSError for a bad scenario, Died if the operator exits without a fault, NotAvailable.
    """
    scenario = scenario if isinstance(scenario, Scenario) else scenarios.read(scenario)
    if not faults or not set(faults) <= set(KINDS):
        raise ValueError(f"faults must be some of {', '.join(KINDS)}, not {faults!r}")
    if budget < 0:
        raise ValueError(f"the budget is {budget}; it must be a number of trials")
    given = [Given(number, step.faults) for number, step in enumerate(scenario.steps, 1) if step.faults]
    named = plan.named(only, given, len(scenario.steps)) if only else None
    with contextlib.closing(_Runner(scenario, Program(command, env or {}, cwd))) as runner:
        found = Exploration(runner.play())
        report(found.first)
        if not found.first.findings and (second := _again(runner, found)):
            # A write that only one of the runs has made may not come again.
            common = set(plan.trials(second.requests, faults))
            possible = [each for each in plan.trials(found.first.requests, faults) if each in common]
            found.possible = len(given) + len(possible)
            chosen: list[Trial] = [named] if named else [*given, *plan.choose(possible, budget, seed)]
            _try(runner, found, chosen, stop, report)
            if not (found.problem or found.failed):
                found.problem = _unmatched(found.trials, budget)
    return found


def _unmatched(trials: list[Outcome], budget: int) -> str:
    """The problem of an exploration that has passed by accident, if it has."""
    missed = [each.trial for each in trials if each.trial and not each.reached]
    if len(missed) < len(trials):  # the order of an operator's writes may vary, so some trials miss theirs
        missed = [each for each in missed if isinstance(each, Given)]
    if missed:
        return f"a fault never matched: {missed[0].title}"
    return "" if trials or not budget else "the operator has made no write that these faults concern"


def _again(runner: _Runner, found: Exploration) -> Outcome | None:
    """Run without faults once more. None if the run differs from the first."""
    again = runner.play(None, found.first)
    if again.findings:
        found.problem = _unsteady(len(again.requests) - 1, again.findings)
    return None if found.problem else again


def _unsteady(step: int, differences: list[Finding]) -> str:
    return "\n".join(
        [
            f"two runs without faults differ after {f'step {step}' if step else 'the start'}:",
            *(f"  {each.text}" for each in differences),
            "Name what may differ under `ignore`. If the operator was not done, give `until` or `quiet`.",
        ]
    )


def _try(
    runner: _Runner, found: Exploration, chosen: list[Trial], stop: bool, report: Callable[[Outcome], None]
) -> None:
    for trial in chosen:
        outcome = runner.play(trial, found.first)
        if not outcome.reached and not outcome.findings:
            outcome = runner.play(trial, found.first)
        if outcome.findings and not outcome.reached:
            found.problem = _unsteady(len(outcome.requests) - 1, outcome.findings)
        elif outcome.findings and not found.failed:
            _again(runner, found)  # chance must not pass for a finding
        if found.problem:
            return
        found.trials.append(outcome)
        report(outcome)
        if stop and outcome.findings:
            return
