"""`hardway lab`. Its actions are declared in `hardway.labs.command`."""

from __future__ import annotations

import argparse

from hardway.cli import output
from hardway.cli.context import Context
from hardway.labs import command as labs
from hardway.labs import text


def options(parser: argparse.ArgumentParser) -> None:
    labs.options(parser)
    output.options(parser)


def lab(context: Context) -> int:
    if context.arguments.action == "list":
        return _list_labs(context.arguments)
    if context.arguments.output != "text":
        raise ValueError("lab: --output is only for `lab list`")
    if chosen := labs.lab_that_changes_code(context.arguments.action):
        return labs.prepare_copy(chosen)
    if context.topology.has_static_pods:
        raise ValueError("lab: the labs start daemons by hand, so they need `controlPlane: units`")
    if context.topology.runtime == "embedded":
        raise ValueError("lab: the labs install containerd by hand, so they need root and its packages")
    return labs.run(context.topology, context.state, context.arguments.topology, context.arguments)


def _list_labs(arguments: argparse.Namespace) -> int:
    found = text.load()
    lines = (f"{each.number:02}  {each.title:<46} {each.path}" for each in found)
    data = [{"name": f"{each.number:02}", "title": each.title, "path": str(each.path)} for each in found]
    output.show(arguments, "\n".join(lines), data)
    return 0
