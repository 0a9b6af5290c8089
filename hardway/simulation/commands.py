"""Implements `hardway chaos run --simulate` and `hardway chaos search`, which need no cluster and no root."""

from __future__ import annotations

import argparse
import contextlib
import itertools
import math
import os
import pickle
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from componentbase import portable
from hardway.chaos.checks.record import Run
from hardway.chaos.reports import files
from hardway.chaos.running import campaign
from hardway.chaos.running.schedule import Say
from hardway.chaos.scenarios import schema
from hardway.chaos.scenarios.schema import GENERATED, Scenario
from hardway.simulation import debugger, faults, frozen, runner, workers
from hardway.simulation.options import DEFAULT_LENGTH, DEFAULT_TIME
from hardway.simulation.plan import Plan, generate_plan
from hardway.simulation.search import Failure, Search, print_history

CLUSTER = "simulated cluster"  # for the title of the report


def run(arguments: argparse.Namespace) -> int:
    """Run the simulation command and return its exit code.

    Raises ValueError if the input cannot be simulated.
    """
    if arguments.action == "search":
        return _search(arguments)
    if arguments.stop_at is not None:
        return _run_with_stop_at(arguments)
    return _run_scenarios(arguments)


def _read_scenarios(names: list[str], arguments: argparse.Namespace) -> dict[str, Scenario]:
    """Load and validate the named scenarios, so that errors are reported before any run starts.

    The scenario `generated` is skipped, because it has no file.
    """
    if GENERATED not in names and (arguments.length is not None or arguments.only is not None):
        raise ValueError(f"chaos: --length and --only apply only to the scenario `{GENERATED}`")
    scenarios = {name: schema.find_for_the_cluster(name) for name in names if name != GENERATED}
    for name, scenario in scenarios.items():
        if problem := faults.why_not_under_own_load(scenario):
            raise ValueError(f"chaos: {name}: {problem}")
    return scenarios


def _plan(scenario: Scenario | None, seed: int | None, arguments: argparse.Namespace) -> Plan:
    if scenario is not None:
        return Plan(scenario, scenario.seed if seed is None else seed)
    return generate_plan(
        Scenario.seed if seed is None else seed, arguments.length or DEFAULT_LENGTH, arguments.only
    )


def _shipped_names() -> Iterator[str]:
    for scenario in schema.for_the_cluster():
        if problem := faults.why_not_simulated(scenario):
            print(f"{scenario.name} was skipped: {problem}")
        else:
            yield scenario.name


def report_file(chosen: Path | None) -> Path:
    """Return the path of the HTML report, which is in a new temporary directory unless the user chose a path.

    A simulation has no cluster directory to put the report in. Raises OSError if the path is not usable.
    """
    if chosen is None:
        return Path(tempfile.mkdtemp(prefix="hardway-simulation-"), "report.html")
    return campaign.checked_report(chosen)


def _log_file(report: Path, scenario: str) -> Path:
    return report.with_suffix(f".{scenario}.log")


def _note_log(run: Run, log: Path) -> None:
    assert run.simulated is not None
    run.simulated.log = str(log)


def _run_with_stop_at(arguments: argparse.Namespace) -> int:
    """Run a scenario until the `--stop-at` time, and then run the user's command against the frozen cluster.

    Only that command writes to standard output, so its output can be piped.
    """
    if len(arguments.scenarios) != 1:
        raise ValueError("chaos: --stop-at needs exactly one scenario; put the command to run after --")
    if arguments.report is not None:
        raise ValueError("chaos: --report cannot be used with --stop-at")
    command = arguments.command or frozen.shell_command(os.environ.get("SHELL", ""))
    if shutil.which(command[0]) is None:
        raise ValueError(f"chaos: {command[0]}: no such program")
    (name,) = arguments.scenarios
    plan = _plan(_read_scenarios([name], arguments).get(name), arguments.seed, arguments)
    with tempfile.TemporaryDirectory(prefix="hardway-frozen-") as folder:
        with contextlib.redirect_stdout(sys.stderr):
            store = _run_until(plan, arguments.stop_at, Path(folder))
            print(
                f"Stopped at {store.seconds:.3f} s, at revision {store.revision}. The cluster is read-only."
            )
        return frozen.run_command(store, command, Path(folder), is_shell=not arguments.command)


def _run_until(plan: Plan, seconds: float, folder: Path) -> frozen.FrozenStore:
    """Run a plan for `seconds` and return the contents of etcd at that time.

    Raises ValueError if the run ends earlier.
    """
    file = folder / "store"
    stop = runner.Stop(seconds, lambda store: file.write_bytes(pickle.dumps(store)))
    with debugger.on_terminal():
        run = workers.run(plan, lambda: runner.run_plan(plan, Path(os.devnull), print, stop))
    if not file.exists():
        raise ValueError(f"chaos: the run failed before the --stop-at time: {run.broken}")
    store: frozen.FrozenStore = pickle.loads(file.read_bytes())
    if store.seconds < seconds - runner.POLL:
        raise ValueError(f"chaos: --stop-at: this run ends at {store.seconds:.3f}s")
    return store


def _run_scenarios(arguments: argparse.Namespace) -> int:
    names = arguments.scenarios or list(_shipped_names())
    from_files = _read_scenarios(names, arguments)
    plans = [_plan(from_files.get(name), arguments.seed, arguments) for name in names]
    report = report_file(arguments.report)
    for plan in plans:
        files.LOG.check(_log_file(report, plan.scenario.name))

    def run_scenario(scenario: Scenario, seed: int, say: Say) -> Run:
        plan = next(plan for plan in plans if plan.scenario is scenario)
        log = _log_file(report, scenario.name)
        print(f"logs: {log}")
        run = workers.run(plan, lambda: runner.run_plan(plan, log, say))
        _note_log(run, log)
        return run

    simulated = campaign.Campaign(CLUSTER, run_scenario, report, in_real_time=False)
    with debugger.on_terminal():
        outcome = campaign.run(simulated, [plan.scenario for plan in plans], seed=arguments.seed)
    arguments.show_result(outcome.data)
    return outcome.exit_code


def _run_unattended(plan: Plan, log: Path) -> Run:
    sys.breakpointhook = lambda *arguments, **options: None  # the workers cannot share a terminal
    return runner.run_plan(plan, log, say=lambda line: None)


def _search(arguments: argparse.Namespace) -> int:
    names = arguments.scenarios or [GENERATED]
    from_files = _read_scenarios(names, arguments)
    seeds = itertools.islice(itertools.count(arguments.seed), arguments.seeds)
    plans = (_plan(from_files.get(name), seed, arguments) for seed in seeds for name in names)
    seconds = arguments.duration or (math.inf if arguments.seeds else DEFAULT_TIME)
    jobs = arguments.jobs or portable.cpu_count()
    if arguments.report is not None:
        report_file(arguments.report)  # reject a bad path now, not after the search
        for name in names:
            files.LOG.check(
                _log_file(arguments.report, from_files[name].name if name in from_files else name)
            )
    limit = "" if seconds == math.inf else f", for at most {seconds:g} s"
    print(f"Searching from seed {arguments.seed}, {jobs} at a time{limit}. Press Ctrl-C to stop.")
    with tempfile.TemporaryDirectory(prefix="hardway-search-") as folder:
        search = Search(_run_unattended, Path(folder), jobs)
        exit_code = 0
        try:
            search.run(plans, seconds, keep_going=arguments.keep_going)
            is_generated = search.failure and search.failure.result.run.scenario not in from_files.values()
            if is_generated and arguments.shrink:
                search.shrink(arguments.length or DEFAULT_LENGTH, arguments.shrink)
        except KeyboardInterrupt:
            search.progress.say("Interrupted.")
            exit_code = 130
        if search.passed:
            search.progress.say(search.coverage())
        search.progress.say(search.summary())
        if search.failure is not None:
            _report_failure(search.failure, report_file(arguments.report))
            return 1
    if exit_code == 0 and not search.passed:
        raise ValueError(f"chaos search: no run finished within {seconds:g} s; give it more time with --for")
    return exit_code


def _report_failure(failure: Failure, report: Path) -> None:
    print_history(failure.result)
    log = _log_file(report, failure.result.run.scenario.name)
    files.LOG.write(log, failure.log.read_bytes())
    _note_log(failure.result.run, log)
    campaign.write_report(report, CLUSTER, [failure.result])
    print(f"logs: {log}")
    print(f"report: {report}")
