"""Builds the commands that messages and reports print, so that a pasted command acts on the right cluster.

A process works on one cluster, and calls `select` when it knows which. Call `hardway` and `kubectl` when the
message is needed: a constant that is built at import time would always name the default cluster.
"""

import re
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Self

KIND_PREFIX = "kind-"  # kind's cluster NAME is Hardway's cluster `kind-NAME`
BARE_NAME = "bare"  # the name that `hardway bare` assumes
KIND_CLOUD_PROVIDER = (
    "For the built-in load balancer and ingress controller, create the cluster again with the environment "
    "variable `HARDWAY_KIND_CLOUD_PROVIDER=true`."
)
# These commands act on no cluster, so they get no options.
WITHOUT_CLUSTER = frozenset(
    {"api", "completion", "envtest", "etcd", "explore", "help", "install-packages", "list", "version"}
)


@dataclass(frozen=True)
class Cluster:
    """How a printed command reaches a cluster. Without arguments, it describes the default cluster."""

    options: tuple[str, ...] = ()  # the values of --name, --topology and --state, with their flags
    kubeconfig: Path | None = None
    made_by: str = "up"  # or "bare", "kind" or "simulation"

    def encoded(self) -> str:
        """Return the value for the flag `--advice-for` of a daemon that prints commands."""
        return shlex.join([self.made_by, str(self.kubeconfig or ""), *self.options])

    @classmethod
    def decoded(cls, text: str) -> Self:
        """Parse the result of `encoded`. The empty text means the default cluster."""
        made_by, kubeconfig, *options = shlex.split(text) or ["up", ""]
        return cls(tuple(options), Path(kubeconfig) if kubeconfig else None, made_by)


_selected = Cluster()


def select(cluster: Cluster) -> None:
    """Make all commands that this process prints from now on select this cluster."""
    global _selected
    _selected = cluster


def selected() -> Cluster:
    return _selected


def or_in_topology(setting: str) -> str:
    """Return a clause that offers a topology setting as an alternative. A kind cluster gets none."""
    return "" if _selected.made_by == "kind" else f", or set `{setting}` in the topology"


def hardway(command: str = "", *operands: object, on: Cluster | None = None) -> str:
    """Return a `hardway` command line for the selected cluster, or for the cluster `on`.

    `command` is fixed text and may have several words. Each operand is one word, and is quoted for the shell:
    `hardway("logs", host, unit)`, or `hardway("chaos undo")`. Without a command, the result is the
    beginning of a command line, which a page or a manifest completes.
    """
    cluster = on or _selected
    words, options = command.split(), cluster.options
    verb = words[0] if words else ""
    if cluster.made_by == "bare" and verb in ("up", "down", "clean"):
        verb, words = "bare", ["bare", *words]
    if verb in WITHOUT_CLUSTER or (verb == "bare" and cluster.made_by != "bare"):
        options = ()
    elif verb == "bare" and options[:2] == ("--name", BARE_NAME):
        options = options[2:]
    return shlex.join(["hardway", *options, *words, *map(str, operands)])


def kubectl(command: str = "", *operands: object) -> str:
    """Return a kubectl command line for the selected cluster. The arguments are those of `hardway`."""
    options = ["--kubeconfig", str(_selected.kubeconfig)] if _selected.kubeconfig else []
    return shlex.join(["kubectl", *options, *command.split(), *map(str, operands)])


def filled(template: str) -> str:
    """Return advice that was written as data, such as a drill's hint, with its commands built by `hardway`.

    Never pass a finished message, because it may quote the user's own text.
    """
    return re.sub(r"(?<=`)hardway ([a-z][a-z-]*)", lambda match: hardway(match[1]), template)
