"""`hardway chaos`. Its actions are declared in `hardway.chaos.commands`."""

from __future__ import annotations

import argparse

from hardway.chaos import commands as faults
from hardway.chaos import remote as faults_on_machines
from hardway.chaos import schema, targets
from hardway.chaos.catalogue import FAULTS, Entry
from hardway.cli import commandline, output
from hardway.cli.context import Context
from hardway.status.report import table


def options(parser: argparse.ArgumentParser) -> None:
    faults.options(parser)
    output.options(commandline.subcommands(parser)["list"])


def chaos(context: Context) -> int:
    if context.arguments.action == "list":
        return _list_chaos(context.arguments)
    return faults.run(context.topology, context.state, context.arguments)


def chaos_on_machines(context: Context) -> int:
    if context.arguments.action != "list":
        return faults_on_machines.run(context.topology, context.arguments)
    entries = [FAULTS[name] for name in faults_on_machines.BUILD]
    rows = [(each.name, each.target, each.summary) for each in entries]
    data = {"faults": list(map(_fault, entries)), "targets": [], "scenarios": []}
    output.show(context.arguments, table(("FAULT", "STRIKES", "WHAT HAPPENS"), rows), data)
    return 0


def _list_chaos(arguments: argparse.Namespace) -> int:
    rows = [
        (each.name, each.target, each.summary, " ".join(f"--{p.name} {p.default}" for p in each.parameters))
        for each in FAULTS.values()
    ]
    selectors = [(name, meaning) for name, (meaning, _) in targets.SELECTORS.items()]
    scenarios = [(each.name, each.title) for each in schema.shipped()]
    tables = (
        table(("FAULT", "STRIKES", "WHAT HAPPENS", "PARAMETERS"), rows),
        table(("TARGET", "MEANING, RESOLVED WHEN THE FAULT STARTS"), selectors),
        table(("SCENARIO", "TITLE"), scenarios),
    )
    data = {
        "faults": list(map(_fault, FAULTS.values())),
        "targets": output.records(("NAME", "MEANING"), selectors),
        "scenarios": output.records(("NAME", "TITLE"), scenarios),
    }
    output.show(arguments, "\n\n".join(tables), data)
    return 0


def _fault(entry: Entry) -> dict[str, object]:
    defaults = {each.name: each.default for each in entry.parameters}
    return {"name": entry.name, "strikes": entry.target, "summary": entry.summary, "parameters": defaults}
