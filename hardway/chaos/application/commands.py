"""`hardway chaos run -f`: reads the application, runs each scenario with it, and writes the report."""

from __future__ import annotations

import argparse
import functools
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from hardway.chaos.application import manifests, options, page, summary
from hardway.chaos.application.manifests import Application
from hardway.chaos.application.verdict import EXIT_CODES, decide, result_of
from hardway.chaos.checks.record import Run
from hardway.chaos.cluster import Cluster
from hardway.chaos.commands import check_runnable
from hardway.chaos.running import campaign
from hardway.chaos.running.schedule import Say
from hardway.chaos.scenarios import schema
from hardway.chaos.scenarios.schema import Scenario
from hardway.why.terminal import plain

RunScenario = Callable[[Application, Scenario, int, Say], Run]


class Outcome(NamedTuple):
    text: str
    data: dict[str, object]
    exit_code: int


def run_on_cluster(cluster: Cluster, arguments: argparse.Namespace) -> Outcome:
    """Raises ValueError and OSError for wrong input."""
    # Imported here, because it needs Linux.
    from hardway.chaos.application import real

    scenarios, application = _read(arguments)
    check_runnable(cluster, scenarios)
    report = campaign.checked_report(arguments.report or campaign.default_report(cluster.folder / "reports"))
    run_scenario = functools.partial(real.run_scenario, cluster)
    runs = _run_each(run_scenario, application, scenarios, arguments)
    return _report(runs, application, cluster.topology.name, report)


def run_simulated(arguments: argparse.Namespace) -> Outcome:
    """Raises ValueError and OSError for wrong input."""
    scenarios, application = _read(arguments)
    # Imported here, because they load all daemons. Wrong input is refused before that.
    from hardway.chaos.application import simulated
    from hardway.chaos.simulation import commands, faults

    workers = options.workers_of(arguments) or options.Workers()
    for scenario in scenarios:
        if problem := faults.why_not_simulated(scenario, workers.count):
            raise ValueError(f"chaos: {scenario.name}: {problem}")
    report = commands.report_file(arguments.report)
    run_scenario = functools.partial(simulated.run_scenario, workers)
    runs = _run_each(run_scenario, application, scenarios, arguments)
    return _report(runs, application, commands.CLUSTER, report)


def _read(arguments: argparse.Namespace) -> tuple[list[Scenario], Application]:
    if schema.GENERATED in arguments.scenarios:
        raise ValueError(f"chaos: the scenario `{schema.GENERATED}` makes its own objects, so it takes no -f")
    scenarios = [schema.find(name) for name in arguments.scenarios or [schema.FOR_APPLICATIONS]]
    return scenarios, manifests.read(arguments.manifests, arguments.namespace or "default")


def _run_each(
    run_scenario: RunScenario,
    application: Application,
    scenarios: Sequence[Scenario],
    arguments: argparse.Namespace,
) -> list[Run]:
    # Data for scripts has the standard output to itself.
    progress = sys.stdout if arguments.output == "text" else sys.stderr

    def say(line: str) -> None:
        print(plain([line]), file=progress, flush=True)

    runs: list[Run] = []
    for scenario in scenarios:
        seed = scenario.seed if arguments.seed is None else arguments.seed
        say(f"{scenario.name} (seed {seed}): {scenario.title}")
        run = run_scenario(application, scenario, seed, lambda line: say(f"  {line}"))
        if run.broken and not run.start and not runs:  # as for a manifest that the API refuses
            raise ValueError(plain([run.broken]))
        runs.append(run)
    return runs


def _report(runs: Sequence[Run], application: Application, cluster: str, report: Path) -> Outcome:
    verdicts = [decide(run) for run in runs]
    html = page.draw(campaign.report_title(cluster), verdicts, application)
    report.write_text(html, encoding="utf-8", errors="replace")
    texts = [summary.as_text(verdict, application) for verdict in verdicts]
    result = result_of(verdicts)
    data: dict[str, object] = {
        "version": 1,
        "result": result,
        "report": str(report),
        "runs": [summary.as_data(verdict, application) for verdict in verdicts],
    }
    return Outcome("\n".join([*texts, f"Report: {report}"]), data, EXIT_CODES[result])
