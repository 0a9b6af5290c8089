"""`hardway lab`: prepares, checks and runs the labs. Its actions are declared in `hardway.labs.command`."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from hardway.cli import output
from hardway.cli.context import Context
from hardway.labs import command as labs
from hardway.labs import course, onehour, shell, text
from hardway.labs.exercises import catalogue, workspace
from hardway.labs.exercises import command as exercises


def options(parser: argparse.ArgumentParser) -> None:
    labs.options(parser)
    output.options(parser)


def _named_labs(arguments: argparse.Namespace) -> list[str]:
    return list(arguments.numbers) if arguments.action == "check" else [arguments.action, *arguments.numbers]


def names_exercise(arguments: argparse.Namespace) -> bool:
    first = "".join(_named_labs(arguments)[:1])
    return catalogue.named(first) is not None


def needs_no_cluster(arguments: argparse.Namespace) -> bool:
    """Return True if this `hardway lab` call needs no existing cluster.

    That is the case for `lab env`, for starting or checking an exercise, and for lab 00, which creates its
    own cluster.
    """
    named = names_exercise(arguments)
    if arguments.no_simulation and not (named and arguments.action == "check"):
        raise ValueError("lab: --no-simulation is only for `lab check` of one exercise")
    if arguments.functions and arguments.action != "env":
        raise ValueError("lab: --functions is only for `lab env`")
    return named or arguments.action == "env" or onehour.is_named(arguments)


def starts_hosts(arguments: argparse.Namespace) -> bool:
    return arguments.action not in ("check", "folder", "list")


def runs_commands(arguments: argparse.Namespace) -> bool:
    """Return True if this call changes no host itself. It may run the `hardway` commands of the labs."""
    action = arguments.action
    return action in ("check", "folder", "run") or labs.lab_without_hosts(action) is not None


def without_cluster(arguments: argparse.Namespace) -> int:
    _refuse_output(arguments)
    if onehour.is_named(arguments):
        return onehour.command(arguments)
    return _environment(arguments) if arguments.action == "env" else _exercise(arguments)


def _environment(arguments: argparse.Namespace) -> int:
    if arguments.numbers or arguments.name:
        raise ValueError("lab env: takes no lab and no --name; use --state to choose another folder")
    if arguments.functions:
        if arguments.state:
            raise ValueError(
                "lab env: --functions uses the terminal's current cluster, so it cannot be combined "
                "with --state"
            )
        print(shell.functions(), end="")
        return 0
    chosen = arguments.state or os.environ.get("HARDWAY_STATE")
    code, warning = shell.environment(Path(chosen) if chosen else None)
    if warning:
        output.warn(warning)
    print(code, end="")
    return 0


def _exercise(arguments: argparse.Namespace) -> int:
    word, *others = _named_labs(arguments)
    exercise = catalogue.named(word)
    if others or exercise is None:
        raise ValueError(f"lab {arguments.action}: specify exactly one lab")
    if arguments.action == "check":
        exercises.check(exercise, simulate=not arguments.no_simulation)
    exercises.begin(exercise)


def _refuse_output(arguments: argparse.Namespace) -> None:
    if arguments.output != "text":
        raise ValueError("lab: --output is only for `lab list`")


def lab(context: Context) -> int:
    if context.arguments.action == "list":
        return _list_labs(context.arguments)
    _refuse_output(context.arguments)
    if chosen := labs.lab_without_hosts(context.arguments.action):
        return labs.prepare_without_hosts(chosen)
    if not _checks_a_later_lab(context.arguments):
        _refuse_other_hosts(context)
    return labs.run(context.topology, context.state, context.arguments.topology, context.arguments)


def _checks_a_later_lab(arguments: argparse.Namespace) -> bool:
    """Return True for a `lab check` that only runs its pages' commands, and so works on any local cluster."""
    if arguments.action != "check":
        return False
    return all(text.find(word).part != course.BUILD for word in arguments.numbers)


def _refuse_other_hosts(context: Context) -> None:
    if context.topology.has_static_pods:
        raise ValueError("lab: the labs start daemons by hand, so they need `controlPlane: units`")
    if context.topology.runtime == "embedded":
        raise ValueError("lab: the labs install containerd by hand, so they need root and its packages")


def _list_labs(arguments: argparse.Namespace) -> int:
    copy = workspace.location()
    lines, data = [], []
    for each in text.load():
        exercise = catalogue.named(each.name)
        progress = workspace.progress(copy, exercise) if exercise else ""
        lines.append(f"{each.part:<8} {each.name:<13} {each.title:<46} {progress:<13} {each.path}")
        data.append(
            {
                "name": each.name,
                "part": each.part,
                "title": each.title,
                "path": str(each.path),
                "progress": progress,
            }
        )
    output.show(arguments, "\n".join(lines), data)
    return 0
