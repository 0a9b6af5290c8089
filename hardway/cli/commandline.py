"""Builds the `hardway` argument parser from the command table, and allows options in any position."""

from __future__ import annotations

import argparse
import itertools
import os
from collections import deque
from collections.abc import Container, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from apimachinery.userfiles.shapes import suggestion
from hardway.cli.command import Command

Groups = Mapping[str, Sequence[Command]]
DESCRIPTION = "Start a Kubernetes cluster, inspect it, run commands on its hosts, and stop it."
# The options that select a cluster. Every command that works on a cluster accepts them.
SHARED: Mapping[str, tuple[Any, str, str]] = {
    "--name": (str, "NAME", "name of the cluster; several can run at the same time"),
    "--topology": (
        Path,
        "FILE",
        "YAML file of the cluster (default: $HARDWAY_TOPOLOGY, or the default cluster's)",
    ),
    "--state": (Path, "FOLDER", "state directory (default: $HARDWAY_STATE, or one for each name)"),
}
ARROW = "->"  # allowed in `trace a '->' b`, where argparse would mistake it for an option
# Maps command names from similar tools to ours. `start` and `stop` apply only when no unit is given.
SYNONYMS = {
    **dict.fromkeys(("start", "create", "init"), "up"),
    **dict.fromkeys(("stop", "halt", "shutdown"), "down"),
    **dict.fromkeys(("delete", "destroy", "reset", "rm"), "clean"),
    **dict.fromkeys(("ls", "get", "profile", "cluster", "clusters"), "list"),
    **dict.fromkeys(("dashboard", "service", "tunnel"), "open"),
    "ssh": "shell",
    "node": "worker",
    "image": "load",
    "export": "export-logs",
    "snapshot": "backup",
}


def named_commands(words: Sequence[str], commands: Container[str]) -> list[str]:
    """Return the commands whose options are needed to parse a command line.

    A word after an option may be that option's value, which only the command's parser knows. The search
    therefore continues after such a word, and also after `help`.
    """
    found = ["version"] if "--version" in words else []
    for previous, word in itertools.pairwise(["", *words]):
        if word in commands and previous not in SHARED:
            found.append(word)
            if word != "help" and not previous.startswith("-"):
                break
    return found


def build(groups: Groups, only: Container[str] | None = None) -> argparse.ArgumentParser:
    """Build the argument parser. In its result, `verb` is the chosen command and `parser` is the parser.

    Adding a command's options imports its module, so `only` can restrict which commands get their options.
    """
    main = argparse.ArgumentParser(
        prog="hardway",
        usage="%(prog)s COMMAND [options]",
        description=f"{DESCRIPTION}\n\n{_overview(groups)}",
        epilog="Use `hardway COMMAND --help` for the options of a command.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    main.add_argument("--version", action="store_true", help="the same as the command `version`")
    _add_shared(main)
    main.set_defaults(parser=main, name=None, state=None, topology=os.environ.get("HARDWAY_TOPOLOGY") or None)
    verbs = main.add_subparsers(
        prog="hardway", required=True, metavar="COMMAND", dest="verb", help=argparse.SUPPRESS
    )
    for command in (command for group in groups.values() for command in group):
        parser = verbs.add_parser(command.name, description=command.help)
        if only is not None and command.name not in only:
            continue
        if command.options is not None:
            command.options(parser)
        for each in tree(parser):
            _add_shared(each, idle=command.alone is not None and command.is_alone is None)
    return main


def _overview(groups: Groups) -> str:
    return "\n\n".join(
        "\n".join([f"{title}:", *(f"  {command.name:<18}{command.help}" for command in group)])
        for title, group in groups.items()
    )


def _add_shared(parser: argparse.ArgumentParser, *, idle: bool = False) -> None:
    """Add the options that select a cluster (`--name`, `--topology` and `--state`) to a parser.

    They have no defaults, so a subcommand does not overwrite values given before it. Commands that need no
    cluster accept them too, for wrappers that always pass them. There they are `idle`: hidden from the help,
    and skipped if the command has its own option with the same name.
    """
    group = parser.add_argument_group("which cluster")
    taken = {option for action in actions(parser) for option in action.option_strings}
    for option, (kind, shown, help_) in SHARED.items():
        if not (idle and option in taken):
            said = argparse.SUPPRESS if idle else help_
            group.add_argument(option, type=kind, metavar=shown, default=argparse.SUPPRESS, help=said)


def actions(parser: argparse.ArgumentParser) -> Sequence[argparse.Action]:
    """Return a parser's options and positional arguments, for which argparse has no public API."""
    return parser._actions


def subcommands(parser: argparse.ArgumentParser) -> Mapping[str, argparse.ArgumentParser]:
    """Return the parsers of a parser's direct subcommands, by name."""
    found = (action.choices for action in actions(parser) if action.nargs == argparse.PARSER)
    return next((choices for choices in found if isinstance(choices, Mapping)), {})


def tree(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield a parser and, recursively, the parsers of all its subcommands."""
    yield parser
    for below in subcommands(parser).values():
        yield from tree(below)


def switches(parser: argparse.ArgumentParser) -> set[str]:
    """Return the options that take no value, from a parser and all its subcommands."""
    found = (action for each in tree(parser) for action in actions(each))
    return {option for action in found if action.nargs == 0 for option in action.option_strings}


def _takes_next(word: str, valueless: set[str], known: Container[str]) -> bool:
    """Return True if this option takes the next word as its value.

    The option may be abbreviated, or combined with other short options as in `-fn 20`. A `known` option is
    never an abbreviation, so `--for` does not stand for `--force`.
    """
    if word in known:
        return word not in valueless
    if word.startswith("--"):
        return "=" not in word and not any(each.startswith(word) for each in valueless)
    valued = [at for at, letter in enumerate(word) if at and f"-{letter}" not in valueless]
    return valued[:1] == [len(word) - 1]


def _has_option(parser: argparse.ArgumentParser, word: str) -> bool:
    """Return True if the parser has this option, which may be abbreviated or end a group like `-fn`."""
    begun = word if word.startswith("--") else f"-{word[-1]}"
    return any(option.startswith(begun) for action in actions(parser) for option in action.option_strings)


class Line:
    """A command line reordered for argparse: first the command words, then the options, then the operands."""

    def __init__(self, main: argparse.ArgumentParser, words: Sequence[str]) -> None:
        self.parser = main  # the parser of the last subcommand seen so far
        self.leading: list[str] = []  # shared options before the command
        self.path: list[str] = []
        self.options: list[str] = []
        self.operands: list[str] = []
        self.shared: dict[str, str] = {}
        self.lacks_value = ""  # an option that ends the line without its value
        self.is_over = False  # the remaining words belong to another program, or follow `--`
        self._valueless = switches(main)
        self._known = {
            name for each in tree(main) for action in actions(each) for name in action.option_strings
        }
        rest = deque(words)
        while rest and not self.is_over:
            self._take(rest.popleft(), rest)
        self.operands += rest

    def _take(self, word: str, rest: deque[str]) -> None:
        if word == ARROW and self.path == ["trace"]:
            return
        if word.startswith("-") and word not in ("-", "--"):
            self._take_option(word, rest)
        elif not self.operands and word in subcommands(self.parser):
            self.path.append(word)
            self.parser = subcommands(self.parser)[word]
            # The same short option can differ by command: `logs -f` takes no value, but `chaos run -f` does.
            for action in actions(self.parser):
                if action.nargs != 0:
                    self._valueless.difference_update(action.option_strings)
        else:
            self.operands.append(word)
            kinds = [action.nargs for action in actions(self.parser) if not action.option_strings]
            self.is_over = word == "--" or argparse.REMAINDER in kinds[: len(self.operands)]

    def _take_option(self, word: str, rest: deque[str]) -> None:
        words = [word]
        if _takes_next(word, self._valueless, self._known) or self._is_file_before_command(word, rest):
            self.lacks_value = "" if rest else word
            words += [rest.popleft()] if rest else []
        name, _, value = "=".join(words).partition("=")
        if name in SHARED and value:
            self.shared[name] = value
        (self.leading if name in SHARED and value and not self.path else self.options).extend(words)

    def _is_file_before_command(self, word: str, rest: deque[str]) -> bool:
        """Return True if `word` is a `-f` that comes before the subcommand and takes a file name.

        It is assumed to take one unless the next word is a command or an option.
        """
        commands = subcommands(self.parser)
        if word != "-f" or not commands or not rest:
            return False
        return rest[0] not in commands and (rest[0] == "-" or not rest[0].startswith("-"))

    def refuse_unknown_command(self) -> None:
        """Exit with code 2 and a suggestion if the command line contains an unknown command."""
        known = subcommands(self.parser)
        if known and self.operands and not self.is_over:
            word = self.operands[0]
            meant = "" if self.path else SYNONYMS.get(word, "")
            hint = f"; did you mean {meant}?" if meant else suggestion(word, known)
            hint = hint or f"; `{' '.join(['hardway help', *self.path])}` lists all commands"
            self.parser.exit(2, f"{self.parser.prog}: unknown command {word!r}{hint}\n")

    def check(self) -> None:
        """Exit with a clear error message for the usage mistakes that argparse explains badly."""
        self.refuse_unknown_command()
        # After reordering, the option would wrongly consume an operand as its value.
        if self.lacks_value and self.operands and _has_option(self.parser, self.lacks_value):
            self.parser.error(f"argument {self.lacks_value}: expected one argument")
        if (
            self.path in (["start"], ["stop"])
            and not self.operands
            and not {"-h", "--help"} & {*self.options}
        ):
            from deploy.advice import Cluster, hardway  # the help starts faster without it

            verb = self.path[0]
            given = Cluster(tuple(itertools.chain(*self.shared.items())))
            whole = hardway(SYNONYMS[verb], on=given)
            self.parser.error(f"specify a host and a unit; `{whole}` {verb}s the whole cluster")


def parse(main: argparse.ArgumentParser, words: Sequence[str]) -> argparse.Namespace:
    """Parse a command line. Exits with code 2 if it is invalid."""
    line = Line(main, words)
    if not line.path and "--version" in line.options:
        line = Line(main, ["version", *(word for word in words if word != "--version")])
    if not words:
        main.exit(2, main.format_help())
    line.check()
    arguments, unknown = main.parse_known_args([*line.leading, *line.path, *line.options, *line.operands])
    if unknown:
        options = (option for action in actions(line.parser) for option in action.option_strings)
        line.parser.error(f"unrecognized arguments: {' '.join(unknown)}{suggestion(unknown[0], options)}")
    return arguments


def help_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("words", nargs="*", metavar="COMMAND", help="a command, such as `up` or `chaos run`")


def show_help(arguments: argparse.Namespace) -> int:
    line = Line(arguments.parser, arguments.words)
    line.refuse_unknown_command()
    line.parser.print_help()
    return 0
