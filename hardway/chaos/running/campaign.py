"""Runs scenarios one after another, then prints a table and writes a report."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from apimachinery.columns import table
from apimachinery.userfiles.outputs import Output
from deploy.bringup import finding
from hardway.chaos.checks.etcd.history import to_json
from hardway.chaos.checks.expectations import Evaluation, decide
from hardway.chaos.checks.record import CheckResult, Run
from hardway.chaos.reports import files, report
from hardway.chaos.running.runner import describe_error
from hardway.chaos.running.schedule import Say
from hardway.chaos.scenarios.schema import Scenario
from hardway.why.chain import count

SHOWN = 8
COLUMNS = (
    "ETCD, API: the test load's acknowledged writes. UNKNOWN: writes that got no response.\n"
    "NO WRITE FOR: the longest gap between two writes to etcd. BACK AFTER: "
    "recovery time after the last fault."
)
# The same words and exit codes as for an application.
VERDICTS = {
    finding.Result.PASSED: ("passed", 0),
    finding.Result.FAILED: ("failed", 1),
    finding.Result.NOT_CHECKED: ("inconclusive", 2),
}
OVERHEAD = 15.0  # estimated seconds for the set-up, the recovery and the checks of a scenario


@dataclass(frozen=True)
class Result:
    """The outcome of one scenario."""

    run: Run
    evaluation: Evaluation


class Outcome(NamedTuple):
    """The outcome of all scenarios, as the data for `--output` and as an exit code."""

    data: dict[str, object]
    exit_code: int


@dataclass(frozen=True)
class Campaign:
    """The settings for a series of scenarios: how to run each, and where to write the report.

    `cluster` is the name that appears in the report's title.
    """

    cluster: str
    run_scenario: Callable[[Scenario, int, Say], Run]
    report: Path
    in_real_time: bool = True


def default_report(folder: Path) -> Path:
    """Return a timestamped path for a new report in `folder`."""
    return folder / time.strftime("%Y%m%d-%H%M%S.html")


def checked_report(chosen: Path, option: str = "report", kind: Output = files.REPORT) -> Path:
    """Create the report's directory before the run starts, and return the report's path.

    Raises OSError if the report cannot be written there, or would overwrite a file of another kind.
    """
    chosen.parent.mkdir(parents=True, exist_ok=True)
    if chosen.is_dir() or not os.access(chosen.parent, os.W_OK):
        raise OSError(f"--{option} {chosen}: must be a file in a directory that this account can write to")
    kind.check(chosen)
    return chosen


def report_title(cluster: str) -> str:
    return f"{cluster}, {time.strftime('%Y-%m-%d %H:%M UTC', time.gmtime())}"


def run(campaign: Campaign, scenarios: Sequence[Scenario], *, seed: int | None) -> Outcome:
    """Run all scenarios, print their results and write the report.

    After Ctrl-C, this reports the finished scenarios and then re-raises the KeyboardInterrupt.
    """
    for scenario in scenarios if campaign.in_real_time else ():
        files.HISTORY.check(_history_file(campaign.report, scenario))
    started = time.monotonic()
    results: list[Result] = []
    try:
        for index, scenario in enumerate(scenarios):
            if campaign.in_real_time:
                print(_remaining(scenarios[index:]), flush=True)
            results.append(_one(campaign, scenario, scenario.seed if seed is None else seed))
    except KeyboardInterrupt:
        print(f"\nInterrupted after {len(results)} of {count(len(scenarios), 'scenario')}.")
        if results:
            _report(campaign, results, started)
        raise
    _report(campaign, results, started)
    word, exit_code = VERDICTS[_worst(results)]
    return Outcome(
        {"result": word, "report": str(campaign.report), "runs": list(map(_data, results))}, exit_code
    )


def _worst(results: Sequence[Result]) -> finding.Result:
    return max((each.evaluation.result for each in results), default=finding.Result.NOT_CHECKED)


def _data(result: Result) -> dict[str, object]:
    run, evaluation = result.run, result.evaluation
    checks = [
        {"check": each.check, "violations": list(each.violations), "notJudged": each.why_not_judged or None}
        for each in evaluation.results
    ]
    return {
        "scenario": run.scenario.name,
        "seed": run.seed,
        "result": VERDICTS[evaluation.result][0],
        "noVerdict": evaluation.no_verdict or None,
        "faults": [str(strike) for strike in run.strikes if strike.has_happened],
        "leftOut": list(evaluation.left_out),
        "checks": checks,
        "replay": run.replay,
    }


def _remaining(scenarios: Sequence[Scenario]) -> str:
    seconds = sum(scenario.length + OVERHEAD for scenario in scenarios)
    minutes = max(1, round(seconds / 60))
    return (
        f"{count(len(scenarios), 'scenario')} to go, about {minutes} min. "
        "Press Ctrl-C to stop and get a report of the finished scenarios."
    )


def _report(campaign: Campaign, results: Sequence[Result], started: float) -> None:
    """Print the summary table and write the report."""
    print()
    print(summary(results))
    print(f"\n{COLUMNS}")
    file = campaign.report
    write_report(file, campaign.cluster, results)
    for result in results:
        if result.evaluation.violations and result.run.simulated is None:
            kept = _keep(file, result)
            print(f"etcd client history of {result.run.scenario.name}: {kept}")
    evaluations = [result.evaluation for result in results]
    print(f"\n{_totals(evaluations)}, {time.monotonic() - started:.0f} s. Report: {file}")


def _totals(evaluations: Sequence[Evaluation]) -> str:
    started = [evaluation for evaluation in evaluations if not evaluation.no_verdict]
    parts = []
    if started:
        violations = count(sum(evaluation.violations for evaluation in started), "violation")
        parts.append(f"{violations} in {count(len(started), 'scenario')}")
    parts += report.gaps(started)
    if len(started) < len(evaluations):
        parts.append(f"no verdict for {count(len(evaluations) - len(started), 'scenario')}")
    return ", ".join(parts)


def _one(campaign: Campaign, scenario: Scenario, seed: int) -> Result:
    """Run one scenario. An error is recorded in the result, so that the next scenario still runs."""
    print(f"\n{scenario.name} (seed {seed}): {scenario.title}", flush=True)
    try:
        done = campaign.run_scenario(scenario, seed, lambda line: print(f"  {line}", flush=True))
    except Exception as error:
        done = Run(scenario, seed, broken=describe_error(error))
    result = Result(done, decide(done))
    print_outcome(result)
    return result


def print_outcome(result: Result) -> None:
    """Print the violations of a run, and how to repeat it."""
    if result.evaluation.no_verdict:
        print(f"  NO VERDICT  {result.evaluation.no_verdict}")
    for fault in result.evaluation.left_out:
        print(f"  LEFT OUT  {fault}")
    for check in result.evaluation.results:
        _say(check)
    if result.evaluation.has_problem:
        print(f"  replay: {result.run.replay}")
    simulated = result.run.simulated
    if simulated is not None and simulated.history_hash:
        print(f"simulated: {simulated.seconds:.0f} s")
        print(f"history: {simulated.history_hash}")


def _say(result: CheckResult) -> None:
    if result.why_not_judged:
        print(f"  NOT JUDGED  {result.check}: {result.why_not_judged}")
    if result.holds:
        return
    print(f"  VIOLATED  {result.check}: {result.meaning}")
    for violation in result.violations[:SHOWN]:
        print("    " + violation.replace("\n", "\n    "))
    if len(result.violations) > SHOWN:
        print(f"    and {len(result.violations) - SHOWN} more")


def summary(results: Sequence[Result]) -> str:
    """Format the results as a text table with one row per scenario."""
    head = ("SCENARIO", "FAULTS", "ETCD", "API", "UNKNOWN", "NO WRITE FOR", "BACK AFTER", "VIOLATIONS")
    rows = []
    for result in results:
        run, evaluation = result.run, result.evaluation
        violations = "no verdict" if evaluation.no_verdict else evaluation.violations
        if not evaluation.has_problem and not evaluation.passed:
            violations = "0, inconclusive"
        rows.append((run.scenario.name, *report.figures(run, evaluation), violations))
    return table(head, rows)


def _history_file(report: Path, scenario: Scenario) -> Path:
    return report.with_suffix(f".{scenario.name}.json")


def _keep(report: Path, result: Result) -> Path:
    """Save the etcd history next to the report, because a replay may not reproduce the same timing."""
    file = _history_file(report, result.run.scenario)
    files.HISTORY.write(file, json.dumps(to_json(result.run.etcd)).encode())
    return file


def write_report(file: Path, cluster: str, results: Sequence[Result]) -> None:
    """Write the HTML report. Raises OSError if the file cannot be written."""
    pairs = [(result.run, result.evaluation) for result in results]
    files.REPORT.write(file, report.page(report_title(cluster), pairs).encode())
