"""The `hardway chaos run -f` command: reads the application, runs each scenario and writes the reports."""

from __future__ import annotations

import argparse
import functools
import os
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from apimachinery.userfiles.outputs import Output
from deploy import advice
from hardway.application import options
from hardway.application.inputs import config, manifests
from hardway.application.inputs.subject import Subject
from hardway.application.output import baseline, data, junit, page, sarif, summary
from hardway.application.verdict.verdict import EXIT_CODES, decide, result_of, warnings
from hardway.chaos.checks.record import Run
from hardway.chaos.cluster import Cluster
from hardway.chaos.commands import check_runnable
from hardway.chaos.reports import files
from hardway.chaos.running import campaign
from hardway.chaos.running.schedule import Say
from hardway.chaos.scenarios import schema
from hardway.chaos.scenarios.schema import Scenario
from hardway.why.terminal import plain

RunScenario = Callable[[Subject, Scenario, int, Say], Run]
# The user edits this file, so no later run may replace it.
NEW_CONFIG = Output("empty", lambda file: False)
OUTPUTS = {"report": files.REPORT, "junit": files.JUNIT, "sarif": files.SARIF, "write-config": NEW_CONFIG}


class Outcome(NamedTuple):
    text: str
    data: dict[str, object]
    exit_code: int


def run_on_cluster(cluster: Cluster, arguments: argparse.Namespace) -> Outcome:
    """Test the application on a real cluster. Raises ValueError or OSError for invalid input."""
    # Imported here because it requires Linux.
    from hardway.application import real

    scenarios, subject = _read(arguments)
    check_runnable(cluster, scenarios)
    report = campaign.checked_report(arguments.report or campaign.default_report(cluster.folder / "reports"))
    run_scenario = functools.partial(real.run_scenario, cluster)
    runs = _run_each(run_scenario, subject, scenarios, arguments)
    return _report(runs, subject, cluster.topology.name, report, arguments)


def run_simulated(arguments: argparse.Namespace) -> Outcome:
    """Test the application on a simulated cluster. Raises ValueError or OSError for invalid input."""
    scenarios, subject = _read(arguments)
    # Imported here because they load all daemons, and invalid input should be rejected before that.
    from hardway.application.simulated import cluster as simulated
    from hardway.simulation import commands, faults

    workers = options.workers_of(arguments) or options.Workers()
    for scenario in scenarios:
        if problem := faults.why_not_simulated(scenario, workers.count):
            raise ValueError(f"chaos: {scenario.name}: {problem}")
    report = commands.report_file(arguments.report)
    advice.select(advice.Cluster(made_by="simulation"))
    run_scenario = functools.partial(simulated.run_scenario, workers)
    runs = _run_each(run_scenario, subject, scenarios, arguments)
    return _report(runs, subject, commands.CLUSTER, report, arguments)


def _read(arguments: argparse.Namespace) -> tuple[list[Scenario], Subject]:
    scenarios = _scenarios(arguments)
    _check_outputs(arguments)
    configured = config.load(arguments.config) if arguments.config else config.Config()
    read = functools.partial(
        manifests.read, namespace=arguments.namespace or "default", config=arguments.config
    )
    old = read(arguments.old_manifests, flag="--from") if arguments.old_manifests else None
    subject = Subject(
        read(arguments.manifests),
        old,
        configured,
        server_side=arguments.server_side,
        run_cron_jobs=arguments.run_cronjobs,
    )
    if arguments.write_config:
        subject = replace(subject, config=baseline.first_config(subject))
    return scenarios, subject.with_times()


def _scenarios(arguments: argparse.Namespace) -> list[Scenario]:
    if schema.GENERATED in arguments.scenarios:
        raise ValueError(
            f"chaos: the scenario `{schema.GENERATED}` creates its own objects, so it cannot be used with -f"
        )
    default = schema.FOR_UPGRADES if arguments.old_manifests else schema.FOR_APPLICATIONS
    scenarios = [schema.find(name) for name in arguments.scenarios or [default]]
    upgrades = [scenario.name for scenario in scenarios if scenario.needs_two_versions]
    if upgrades and not arguments.old_manifests:
        raise ValueError(
            f"chaos: the scenario `{upgrades[0]}` needs two versions of an application: --from OLD -f NEW"
        )
    if arguments.old_manifests and not upgrades:
        raise ValueError(
            f"chaos: --from needs the scenario `{schema.FOR_UPGRADES}`, or another scenario with that fault"
        )
    return scenarios


def _check_outputs(arguments: argparse.Namespace) -> None:
    """Validate the output paths before the run, to fail early and avoid overwriting an input file."""
    if arguments.write_config and os.path.lexists(arguments.write_config):
        raise ValueError(
            f"--write-config {arguments.write_config}: the file already exists and will not be overwritten"
        )
    inputs = (*arguments.manifests, *(arguments.old_manifests or ()), arguments.config)
    taken = {Path(each).resolve() for each in inputs if each}
    for option, kind in OUTPUTS.items():
        if file := getattr(arguments, option.replace("-", "_")):
            if file.resolve() in taken:
                raise ValueError(f"--{option} {file}: another option names the same file")
            taken.add(campaign.checked_report(file, option, kind).resolve())


def _run_each(
    run_scenario: RunScenario,
    subject: Subject,
    scenarios: Sequence[Scenario],
    arguments: argparse.Namespace,
) -> list[Run]:
    # With JSON or YAML output, progress goes to stderr so that stdout stays parseable.
    progress = sys.stdout if arguments.output == "text" else sys.stderr

    def say(line: str) -> None:
        print(plain([line]), file=progress, flush=True)

    runs: list[Run] = []
    for scenario in scenarios:
        seed = scenario.seed if arguments.seed is None else arguments.seed
        say(f"{scenario.name} (seed {seed}): {scenario.title}")
        tested = subject if scenario.needs_two_versions else replace(subject, old=None)
        run = run_scenario(tested, scenario, seed, lambda line: say(f"  {line}"))
        if run.broken and not run.start and not runs:  # for example, the API server rejected a manifest
            raise ValueError(plain([run.broken]))
        runs.append(run)
    return runs


def _report(
    runs: Sequence[Run], subject: Subject, cluster: str, report: Path, arguments: argparse.Namespace
) -> Outcome:
    verdicts = [decide(run, subject.config) for run in runs]
    lines = [summary.as_text(verdict, subject) for verdict in verdicts]
    for label, file, kind, document in (
        ("JUnit", arguments.junit, files.JUNIT, junit.document),
        ("SARIF", arguments.sarif, files.SARIF, sarif.document),
        ("Configuration", arguments.write_config, NEW_CONFIG, baseline.document),
        ("Report", report, files.REPORT, functools.partial(page.draw, campaign.report_title(cluster))),
    ):
        if file:
            kind.write(file, document(verdicts, subject).encode(errors="replace"))
            lines.append(f"{label}: {file}")
    known = [each.name for each in (*schema.shipped(), *(run.scenario for run in runs))]
    about_config = [*subject.config.unknown_scenarios(known), *warnings(verdicts, subject)]
    for warning in about_config:
        print(plain([f"warning: {warning}"]), file=sys.stderr)
    result = result_of(verdicts)
    for_scripts: dict[str, object] = {
        "version": 1,
        "result": result,
        "report": str(report),
        "runs": [data.from_verdict(verdict, subject) for verdict in verdicts],
        "warnings": about_config,
    }
    return Outcome("\n".join(lines), for_scripts, EXIT_CODES[result])
