"""Builds the commands that messages and reports print, so that a pasted command acts on the right cluster.

A process works on one cluster, and calls `select` when it knows which. Call `hardway` and `kubectl` when the
message is needed: a constant that is built at import time would always name the default cluster.
"""

import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

KIND_PREFIX = "kind-"  # kind's cluster NAME is Hardway's cluster `kind-NAME`
BARE_NAME = "bare"  # the name that `hardway bare` assumes


@dataclass(frozen=True)
class Cluster:
    """How a printed command reaches a cluster. Without arguments, it describes the default cluster."""

    options: tuple[str, ...] = ()  # the values of --name, --topology and --state, with their flags
    kubeconfig: Path | None = None
    made_by: Literal["up", "bare", "kind"] = "up"


_selected = Cluster()


def select(cluster: Cluster) -> None:
    """Make all commands that this process prints from now on select this cluster."""
    global _selected
    _selected = cluster


def selected() -> Cluster:
    return _selected


def hardway(command: str, *operands: object, on: Cluster | None = None) -> str:
    """Return a `hardway` command line for the selected cluster, or for the cluster `on`.

    `command` is fixed text and may have several words. Each operand is one word, and is quoted for the shell:
    `hardway("logs", host, unit)`, or `hardway("chaos undo")`.
    """
    cluster = on or _selected
    words, options = command.split(), cluster.options
    if cluster.made_by == "bare" and words[0] in ("up", "down", "clean"):
        words.insert(0, "bare")
    if words[0] == "bare" and options[:2] == ("--name", BARE_NAME):
        options = options[2:]
    return shlex.join(["hardway", *options, *words, *map(str, operands)])


def kubectl(command: str, *operands: object) -> str:
    """Return a kubectl command line for the selected cluster. The arguments are those of `hardway`."""
    options = ["--kubeconfig", str(_selected.kubeconfig)] if _selected.kubeconfig else []
    return shlex.join(["kubectl", *options, *command.split(), *map(str, operands)])
