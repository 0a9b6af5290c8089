"""The entry point of `hardway-kind`, which parses kind's command line."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NoReturn

from hardway import importpath

Option = tuple[tuple[str, ...], Mapping[str, Any]]
SWITCH: Mapping[str, Any] = {"action": "store_true"}
NAME: Option = (("-n", "--name"), {"help": "the cluster's name (default: $KIND_CLUSTER_NAME, or kind)"})
KUBECONFIG: Option = (("--kubeconfig",), {"help": "the file to change, in place of $KUBECONFIG"})
INTERNAL: Option = (("--internal",), {**SWITCH, "help": "use the address at which the nodes reach the API"})
NODES: Option = (("--nodes",), {"action": "append", "default": [], "help": "load only on these nodes"})
CREATE: Sequence[Option] = (
    NAME,
    KUBECONFIG,
    (("--config",), {"default": "", "help": "a configuration file of kind, or - for standard input"}),
    (("--image",), {"default": "", "help": "kindest/node:VERSION, which selects the version of Kubernetes"}),
    (("--retain",), {**SWITCH, "help": "keep the cluster if it fails to start"}),
    (("--wait",), {"help": "has no effect, because the command always waits until the cluster is ready"}),
)
# Each command, with its function in the module `commands`, its help and its options.
COMMANDS: Mapping[str, tuple[str, str, Sequence[Option]]] = {
    "create cluster": ("create_cluster", "create a cluster, and make its context the current one", CREATE),
    "delete cluster": ("delete_cluster", "delete a cluster and its context", (NAME, KUBECONFIG)),
    "delete clusters": (
        "delete_clusters",
        "delete several clusters",
        (
            KUBECONFIG,
            (("names",), {"nargs": "*"}),
            (("-A", "--all"), {**SWITCH, "help": "all that `get clusters` lists"}),
        ),
    ),
    "get clusters": ("get_clusters", "list the clusters", ()),
    "get nodes": (
        "get_nodes",
        "list the nodes of a cluster",
        (NAME, (("-A", "--all-clusters"), {**SWITCH, "help": "list the nodes of all clusters"})),
    ),
    "get kubeconfig": ("get_kubeconfig", "print a cluster's kubeconfig", (NAME, INTERNAL)),
    "export kubeconfig": (
        "export_kubeconfig",
        "add a cluster's context, and switch to it",
        (NAME, KUBECONFIG, INTERNAL),
    ),
    "export logs": (
        "export_logs",
        "copy a cluster's logs to a folder",
        (NAME, (("folder",), {"nargs": "?"})),
    ),
    "load docker-image": (
        "load_docker_image",
        "load images from Docker, Podman or containerd",
        (NAME, NODES, (("images",), {"nargs": "+"})),
    ),
    "load image-archive": (
        "load_image_archive",
        "load images from archives",
        (NAME, NODES, (("archives",), {"nargs": "+"})),
    ),
    "version": ("show_version", "print the version of kind that this program follows", ()),
}
SWITCHES = ("--retain", "--internal", "-A", "--all", "--all-clusters", "-q", "--quiet")
TRUE, FALSE = ("1", "t", "T", "true", "True", "TRUE"), ("0", "f", "F", "false", "False", "FALSE")
UNSUPPORTED = {
    "build": "nodes do not run from an image; `create cluster --image` selects the version",
    "completion": "use the completion script of kind itself",
}


class Parser(argparse.ArgumentParser):
    """Reports a wrong command line as kind does, with the exit code 1."""

    def __init__(self, **options: Any) -> None:
        super().__init__(allow_abbrev=False, **options)

    def error(self, message: str) -> NoReturn:
        self.exit(1, f"ERROR: {message}\n")


def _general() -> Parser:
    """Return the parser of the options that may stand anywhere."""
    parser = Parser(add_help=False)
    parser.add_argument("-q", "--quiet", action="store_true", help="print no progress")
    parser.add_argument("-v", "--verbosity", type=int, help="has no effect")
    parser.add_argument("--version", action="store_true", help="print the version")
    return parser


def _overview() -> str:
    rows = (f"  {name:<20}{summary}" for name, (_, summary, _) in COMMANDS.items())
    return "\n".join(["Runs Hardway with the command line of kind.", "", "Commands:", *rows])


def _spelled_out(word: str) -> list[str]:
    """Rewrite `--switch=true` and `--switch=false`, which Go programs accept."""
    flag, _, value = word.partition("=")
    if flag in SWITCHES and value in (*TRUE, *FALSE):
        return [flag] if value in TRUE else []
    return [word]


def parse(words: Sequence[str]) -> tuple[str, argparse.Namespace]:
    """Return the function and the arguments of a command line. Exits after help or an error."""
    general = _general()
    arguments, rest = general.parse_known_args([each for word in words for each in _spelled_out(word)])
    if arguments.version:
        return "show_short_version", arguments
    if rest[:1] == ["help"]:
        rest = [*rest[1:], "--help"]
    if rest and rest[0] in UNSUPPORTED:
        general.error(f"`{rest[0]}` is not supported: {UNSUPPORTED[rest[0]]}")
    # Options may stand before and between the words of a command.
    for name, (function, summary, options) in COMMANDS.items():
        parser = Parser(prog=f"hardway-kind {name}", description=summary, parents=[general])
        if (others := _without_command(rest, name.split())) is not None:
            for flags, settings in options:
                parser.add_argument(*flags, **settings)
            parser.parse_intermixed_args(others, arguments)
            arguments.name = getattr(arguments, "name", "") or os.environ.get("KIND_CLUSTER_NAME", "")
            return function, arguments
    if rest and {"-h", "--help"}.isdisjoint(rest):
        general.error(f"unknown command {' '.join(rest)!r}\n{_overview()}")
    print(_overview())
    raise SystemExit(0)


def _without_command(words: Sequence[str], command: Sequence[str]) -> list[str] | None:
    """Return the words without those of the command, or None if they name another command."""
    wanted, others, is_value = list(command), [], False
    for word in words:
        if wanted and not is_value and not word.startswith("-"):
            if word != wanted.pop(0):
                return None
        else:
            others.append(word)
        is_value = not is_value and word in (
            "-n",
            "--name",
            "--kubeconfig",
            "--config",
            "--image",
            "--wait",
            "--nodes",
        )
    return None if wanted else others


def main(words: Sequence[str] | None = None) -> int:
    """Run one of kind's commands, and return its exit code."""
    function, arguments = parse(sys.argv[1:] if words is None else words)
    importpath.prefer()
    from componentbase import failures, interrupts
    from deploy import ExpectedError
    from hardway.kind import commands

    run: Callable[[argparse.Namespace], None] = getattr(commands, function)
    try:
        with interrupts.like_ctrl_c():
            run(arguments)
    except Exception as error:
        if (message := failures.explain(error, (ExpectedError, ValueError, OSError))) is None:
            raise
        print(f"ERROR: {message}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0
