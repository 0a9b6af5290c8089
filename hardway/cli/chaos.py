"""`hardway chaos`: injects faults into a cluster. Its actions are declared in `hardway.chaos.commands`."""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
from collections.abc import Callable, Sequence

from apimachinery.columns import table
from componentbase import interrupts
from hardway.application import options as application_options
from hardway.chaos import commands as faults
from hardway.chaos import machines, targets
from hardway.chaos.catalogue import FAULTS, ONLY_IN_SCENARIOS, ONLY_SIMULATED, Entry
from hardway.chaos.cluster import Cluster
from hardway.chaos.scenarios import schema
from hardway.cli import commandline, output
from hardway.cli.context import Context
from hardway.simulation import options as simulation_options


def options(parser: argparse.ArgumentParser) -> None:
    faults.options(parser)
    actions = commandline.subcommands(parser)
    output.options(actions["list"])
    simulation_options.add_to_search(actions["search"])
    run = actions["run"]
    simulation_options.add_to_run(run)
    application_options.add_to_run(run)
    output.options(run)
    parser.set_defaults(manifests=None)


def chaos(context: Context) -> int:
    if context.arguments.action == "list":
        return _list_chaos(context)
    if context.arguments.manifests:
        cluster = faults.cluster_of(context.topology, context.state, context.arguments)
        return _test_application(context.arguments, cluster)
    return _with_output(
        context.arguments, lambda: faults.run(context.topology, context.state, context.arguments)
    )


def _with_output(arguments: argparse.Namespace, run: Callable[[], int]) -> int:
    """Run scenarios. With `--output`, their progress goes to stderr, and only the result to stdout."""
    if arguments.action != "run" or arguments.output == "text":
        return run()
    results: list[object] = []
    arguments.show_result = results.append
    with contextlib.redirect_stdout(sys.stderr):
        exit_code = run()
    output.show(arguments, "", results[0])
    return exit_code


def _test_application(arguments: argparse.Namespace, cluster: Cluster | None) -> int:
    # Imported here, because it loads the API's client and schema.
    from hardway.application import commands

    outcome = commands.run_on_cluster(cluster, arguments) if cluster else commands.run_simulated(arguments)
    output.show(arguments, outcome.text, outcome.data)
    return outcome.exit_code


def error_code(arguments: argparse.Namespace) -> int:
    """Return the exit code for an error: normally 1, but 2 with `-f`, where 1 means problems were found."""
    return 2 if arguments.manifests else 1


def is_simulated(arguments: argparse.Namespace) -> bool:
    """Return True if the arguments ask for a simulated run.

    Raises ValueError if an option requires `--simulate` and it is missing.
    """
    if arguments.action == "run":
        application_options.check(arguments)
    if arguments.simulate:
        return True
    if arguments.length is not None or arguments.only is not None or schema.GENERATED in arguments.scenarios:
        raise ValueError(f"chaos: the scenario `{schema.GENERATED}`, --length and --only need --simulate")
    if arguments.stop_at is not None:
        raise ValueError(
            "chaos: --stop-at needs --simulate, because time cannot be stopped in a real cluster"
        )
    return False


@interrupts.on_stop_signals()  # so that the workers' files are removed
def simulate(arguments: argparse.Namespace) -> int:
    if sys.flags.hash_randomization:
        # Set order affects the simulation, and Python fixes the hash seed at startup, so re-execute.
        again = [sys.executable, "-P", "-m", "hardway", *sys.argv[1:]]
        os.execve(sys.executable, again, {**os.environ, "PYTHONHASHSEED": "0"})
    if arguments.manifests:
        return _test_application(arguments, None)
    # Imported here, because it loads all daemons.
    from hardway.simulation import commands

    if arguments.stop_at is not None and "--" in sys.argv:
        # argparse has parsed the command after `--` as additional scenario names.
        arguments.command = sys.argv[sys.argv.index("--") + 1 :]
        del arguments.scenarios[len(arguments.scenarios) - len(arguments.command) :]
    return _with_output(arguments, lambda: commands.run(arguments))


def _list_chaos(context: Context) -> int:
    """List the faults, targets and scenarios that the cluster supports."""
    is_local = not context.topology.on_machines
    entries = [entry for entry in FAULTS.values() if is_local or entry.name in machines.UNDO]
    simulated, in_scenarios = (ONLY_SIMULATED, ONLY_IN_SCENARIOS) if is_local else ((), ())
    selectors = [(name, meaning) for name, (meaning, _) in targets.SELECTORS.items()]
    scenarios = [(each.name, each.title) for each in schema.shipped()] if is_local else []
    columns = ("STRIKES", "WHAT HAPPENS", "PARAMETERS")
    tables: list[tuple[Sequence[str], Sequence[Sequence[str]]]] = [
        (("FAULT", *columns), list(map(_row, entries))),
        (("ONLY SIMULATED", *columns), list(map(_row, simulated))),
        (("ONLY IN SCENARIOS", *columns), list(map(_row, in_scenarios))),
        (("TARGET", "MEANING, RESOLVED WHEN THE FAULT STARTS"), selectors),
        (("SCENARIO", "TITLE"), scenarios),
    ]
    data = {
        "faults": list(map(_fault, entries)),
        "onlySimulated": list(map(_fault, simulated)),
        "onlyInScenarios": list(map(_fault, in_scenarios)),
        "targets": output.records(("NAME", "MEANING"), selectors),
        "scenarios": output.records(("NAME", "TITLE"), scenarios),
    }
    output.show(context.arguments, "\n\n".join(table(header, rows) for header, rows in tables if rows), data)
    return 0


def _row(entry: Entry) -> tuple[str, ...]:
    parameters = " ".join(f"--{each.name} {each.default}" for each in entry.parameters)
    return (entry.name, entry.target, entry.summary, parameters)


def _fault(entry: Entry) -> dict[str, object]:
    defaults = {each.name: each.default for each in entry.parameters}
    return {"name": entry.name, "strikes": entry.target, "summary": entry.summary, "parameters": defaults}
