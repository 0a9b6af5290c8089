"""Makes the parser of `hardway` from the table. Options may stand anywhere in a command line."""

from __future__ import annotations

import argparse
import os
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from deploy.commands.command import Command

Groups = Mapping[str, Sequence[Command]]
DESCRIPTION = "Start a Kubernetes cluster, look into it, run commands on its hosts, and end it."
# The options that choose the cluster. Every command for a cluster has them.
SHARED: Mapping[str, tuple[Any, str, str]] = {
    "--name": (str, "NAME", "name of the cluster; several can run at the same time"),
    "--topology": (Path, "FILE", "YAML file of the cluster (default: $HARDWAY_TOPOLOGY, or the lab's)"),
    "--state": (Path, "FOLDER", "state directory (default: $HARDWAY_STATE, or one for each name)"),
}
ARROW = "->"  # of `trace a '->' b`; argparse would take it for an option


def build(groups: Groups) -> argparse.ArgumentParser:
    """The parser of all commands. `verb` is the name of the chosen one."""
    main = argparse.ArgumentParser(
        prog="hardway",
        usage="%(prog)s COMMAND [options]",
        description=f"{DESCRIPTION}\n\n{_overview(groups)}",
        epilog="`hardway COMMAND --help` has the options of a command.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    _add_shared(main)
    main.set_defaults(name=None, state=None, topology=os.environ.get("HARDWAY_TOPOLOGY") or None)
    verbs = main.add_subparsers(
        prog="hardway", required=True, metavar="COMMAND", dest="verb", help=argparse.SUPPRESS
    )
    for command in (command for group in groups.values() for command in group):
        parser = verbs.add_parser(command.name, description=command.help)
        if command.options is not None:
            command.options(parser)
        for each in tree(parser) if command.alone is None else ():
            _add_shared(each)
    return main


def _overview(groups: Groups) -> str:
    return "\n\n".join(
        "\n".join([f"{title}:", *(f"  {command.name:<18}{command.help}" for command in group)])
        for title, group in groups.items()
    )


def _add_shared(parser: argparse.ArgumentParser) -> None:
    """Without a default, a command does not overwrite what stands before it."""
    group = parser.add_argument_group("which cluster")
    for option, (kind, shown, help_) in SHARED.items():
        group.add_argument(option, type=kind, metavar=shown, default=argparse.SUPPRESS, help=help_)


def actions(parser: argparse.ArgumentParser) -> Sequence[argparse.Action]:
    """The options and operands of a parser. argparse has no public way to them."""
    return parser._actions


def subcommands(parser: argparse.ArgumentParser) -> Mapping[str, argparse.ArgumentParser]:
    """The parsers directly below a parser."""
    found = (action.choices for action in actions(parser) if action.nargs == argparse.PARSER)
    return next((choices for choices in found if isinstance(choices, Mapping)), {})


def tree(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """A parser and all below it."""
    yield parser
    for below in subcommands(parser).values():
        yield from tree(below)


def switches(parser: argparse.ArgumentParser) -> set[str]:
    """The options of all commands that take no value."""
    found = (action for each in tree(parser) for action in actions(each))
    return {option for action in found if action.nargs == 0 for option in action.option_strings}


def _takes_next(word: str, valueless: set[str]) -> bool:
    """True if the next word is the value of this option, which may be abbreviated or bundled (`-fn 20`)."""
    if word.startswith("--"):
        return "=" not in word and not any(each.startswith(word) for each in valueless)
    valued = [at for at, letter in enumerate(word) if at and f"-{letter}" not in valueless]
    return valued[:1] == [len(word) - 1]


class Line:
    """A command line, sorted as argparse needs it: the command's words, its options, its operands."""

    def __init__(self, main: argparse.ArgumentParser, words: Sequence[str]) -> None:
        self.parser = main  # that of the last command word
        self.leading: list[str] = []  # shared options before the command
        self.path: list[str] = []
        self.options: list[str] = []
        self.operands: list[str] = []
        rest, valueless = deque(words), switches(main)
        while rest and rest[0] != "--":
            word = rest.popleft()
            if word == ARROW and self.path == ["trace"]:
                continue
            if word.startswith("-") and word != "-":
                goes_first = not self.path and word.partition("=")[0] in SHARED
                option = [word, rest.popleft()] if rest and _takes_next(word, valueless) else [word]
                (self.leading if goes_first else self.options).extend(option)
            elif not self.operands and word in subcommands(self.parser):
                self.path.append(word)
                self.parser = subcommands(self.parser)[word]
            else:
                self.operands.append(word)
                if self._is_another_program():
                    break
        self.operands += rest

    def _is_another_program(self) -> bool:
        """True if the last operand begins a command line of its own, as in `exec HOST ls -l`."""
        kinds = [action.nargs for action in actions(self.parser) if not action.option_strings]
        return argparse.REMAINDER in kinds[: len(self.operands)]

    @property
    def words(self) -> list[str]:
        return [*self.leading, *self.path, *self.options, *self.operands]


def parse(main: argparse.ArgumentParser, words: Sequence[str]) -> argparse.Namespace:
    """Parse a command line. A wrong one ends the process with the exit code 2."""
    line = Line(main, words)
    arguments, unknown = main.parse_known_args(line.words)
    if unknown:
        line.parser.error(f"unrecognized arguments: {' '.join(unknown)}")
    return arguments
