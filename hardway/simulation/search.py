"""Runs simulation plans in parallel on all cores, and prints the first failure as a short list of events."""

from __future__ import annotations

import contextlib
import itertools
import sys
import textwrap
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from hardway.chaos.checks.cases import Tally
from hardway.chaos.checks.expectations import decide
from hardway.chaos.checks.record import Run
from hardway.chaos.running import campaign
from hardway.chaos.running.campaign import Result
from hardway.simulation import workers
from hardway.simulation.judges.rules.catalogue import RULES
from hardway.simulation.plan import Plan, generate_events, generate_plan
from hardway.simulation.shrink import Numbers, Shrinker
from hardway.simulation.situations import Situation
from hardway.simulation.workers import Worker

SHOWN_EVENTS = 30
WIDTH = 100
NAME_WIDTH = max(map(len, RULES))
PROGRESS_INTERVAL = 10.0  # seconds between progress lines when the output is not a terminal


@dataclass(frozen=True)
class Failure:
    """A run that violated a rule, and the file with its daemons' logs."""

    result: Result
    log: Path


class Progress:
    """A progress line that is updated in place on a terminal, and printed periodically otherwise."""

    def __init__(self) -> None:
        self._printed_at = time.monotonic()

    def show(self, text: str) -> None:
        if sys.stdout.isatty():
            print(f"\r\x1b[K{text}", end="", flush=True)
        elif time.monotonic() - self._printed_at >= PROGRESS_INTERVAL:
            self.say(text)

    def say(self, text: str) -> None:
        """Print a permanent line, replacing the progress line if there is one."""
        erase = "\r\x1b[K" if sys.stdout.isatty() else ""
        print(erase + text, flush=True)
        self._printed_at = time.monotonic()


class Search:
    """A search for a failing run among many plans.

    `simulate` runs one plan and writes its log to a file in `folder`. The attributes are always up to date,
    so they can be reported after Ctrl-C.
    """

    def __init__(self, simulate: Callable[[Plan, Path], Run], folder: Path, jobs: int) -> None:
        self.passed = 0
        self.failed = 0
        self.simulated_seconds = 0.0
        self.cases = Tally()
        self.situations: Counter[str] = Counter()  # how many runs reached each situation
        self.failure: Failure | None = None  # the first failure, in its smallest known form
        self.progress = Progress()
        self._simulate = simulate
        self._jobs = jobs
        self._log_files = (folder / f"{number}.log" for number in itertools.count())
        self._running: dict[Worker, Path] = {}
        self._started = time.monotonic()

    def run(self, plans: Iterator[Plan], seconds: float, *, keep_going: bool) -> None:
        """Run the plans for at most `seconds`. Runs that have not finished by then are discarded."""
        deadline = self._started + seconds
        with self._closing_workers():
            while time.monotonic() < deadline and (keep_going or not self.failed):
                for plan in itertools.islice(plans, self._jobs - len(self._running)):
                    self._start(plan)
                if not self._running:
                    return
                self.progress.show(self.summary())
                for worker in workers.finished(self._running, timeout=1.0):
                    self._count(*self._finish(worker))

    def summary(self) -> str:
        simulated = (
            f"{self.simulated_seconds / 60:.0f} min simulated in {time.monotonic() - self._started:.0f} s"
        )
        return f"{self.passed} passed, {self.failed} failed, {simulated}"

    def coverage(self) -> str:
        """Return tables of the cases that each rule checked and the rare situations that the runs reached.

        A passing search says nothing about the rules and situations that it did not exercise.
        """
        cases = self.cases
        lines = [f"{'RULE':{NAME_WIDTH}}{'JUDGED':>9}{'EXCUSED':>9}   JUDGED DURING FAULTS"]
        # The rules with the fewest cases come last, where they are noticed.
        for rule in sorted(RULES, key=lambda rule: -cases.judged[rule]):
            share = _share(cases.judged_in_faults[rule], cases.excused_in_faults[rule])
            lines.append(f"{rule:{NAME_WIDTH}}{cases.judged[rule]:9}{cases.excused[rule]:9}   {share}")
        share = _share(cases.judged_in_faults.total(), cases.excused_in_faults.total())
        lines += [f"{'all':{NAME_WIDTH}}{cases.judged.total():9}{cases.excused.total():9}   {share}", ""]
        lines.append("RUNS   SITUATION")
        lines += [f"{runs:4}   {situation}" for situation, runs in self.situations.most_common()]
        for title, names in (
            ("Not reached", [each for each in Situation if not self.situations[each]]),
            ("These rules had no cases to check", [rule for rule in RULES if not cases.judged[rule]]),
        ):
            if names:
                lines += ["", textwrap.fill(f"{title}: {'; '.join(names)}.", WIDTH)]
        return "\n".join(["", *lines, ""])

    def _count(self, result: Result, log: Path) -> None:
        assert result.run.simulated is not None
        self.simulated_seconds += result.run.simulated.seconds
        self.cases.add(result.run.simulated.cases)
        self.situations.update(result.run.simulated.situations.keys())
        if reason := result.evaluation.no_verdict:
            raise ValueError(f"chaos search: seed {result.run.seed}: {reason}")
        if not result.evaluation.violations:
            self.passed += 1
            log.unlink()
            return
        self.failed += 1
        first_line = _first_violation(result).partition("\n")[0]
        self.progress.say(f"seed {result.run.seed} violates {result.evaluation.violated[0]}: {first_line}")
        self.progress.say(f"  replay: {result.run.replay}")
        if self.failure is None:
            self.failure = Failure(result, log)
        else:
            log.unlink()

    def shrink(self, length: float, runs: int) -> None:
        """Reduce the failure to fewer events, using at most `runs` runs.

        The failure must come from a generated plan.
        """
        assert self.failure is not None
        original = self.failure.result
        seed = original.run.seed
        check = original.evaluation.violated[0]
        events = generate_events(seed, length)
        self.progress.say(
            f"Shrinking its {len(events)} events, in at most {runs} runs. Press Ctrl-C to stop."
        )

        def first_failing(candidates: Sequence[Numbers]) -> Numbers | None:
            self.progress.show(f"{len(shrinker.kept)} events remaining")
            with self._closing_workers():
                started = [self._start(generate_plan(seed, length, only)) for only in candidates]
                for only, worker in zip(candidates, started, strict=True):
                    result, log = self._finish(worker)
                    if check in result.evaluation.violated:
                        self.failure = Failure(result, log)
                        return only
                    log.unlink()
            return None

        shrinker = Shrinker(events, first_failing, runs=runs, jobs=self._jobs)
        shrinker.shrink(_first_violation(original), original.run.end - original.run.start)

    def _start(self, plan: Plan) -> Worker:
        log = next(self._log_files)
        log.touch()
        worker = Worker(plan, lambda: self._simulate(plan, log))
        self._running[worker] = log
        return worker

    def _finish(self, worker: Worker) -> tuple[Result, Path]:
        run = worker.result()
        worker.close()
        return Result(run, decide(run)), self._running.pop(worker)

    @contextlib.contextmanager
    def _closing_workers(self) -> Iterator[None]:
        try:
            yield
        finally:
            for worker in self._running:
                worker.close()
            self._running.clear()


def _share(judged: int, excused: int) -> str:
    total = judged + excused
    return f"{100 * judged // total} % of {total}" if total else "-"


def _first_violation(result: Result) -> str:
    return next(violation for check in result.evaluation.results for violation in check.violations)


def print_history(result: Result) -> None:
    """Print the events of a failed run, the rules that it violated, and the command that replays it."""
    events = result.run.events()
    print(f"\n{result.run.scenario.name} (seed {result.run.seed}):")
    if len(events) > SHOWN_EVENTS:
        print(f"  ({len(events) - SHOWN_EVENTS} earlier events are in the report)")
    for at, text in events[-SHOWN_EVENTS:]:
        print(f"  {at:6.1f} s  {text}")
    campaign.print_outcome(result)
