"""Defines `Command`, an entry in the table of `hardway` subcommands."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from hardway.cli.lazy import LazyFunction

if TYPE_CHECKING:
    from hardway.cli.context import Context

Run = Callable[["Context"], int]


@dataclass(frozen=True)
class Command:
    """A `hardway` subcommand and its handlers, each of which returns the exit code.

    A command that works on a cluster has one handler each for local clusters, remote machines and bare hosts,
    and is refused where the handler is missing. A command that needs no cluster sets `alone` instead. If that
    depends on the arguments, `is_alone` decides.

    A command that works on a cluster holds the cluster's lock, unless it is declared as `reads` or as
    `concurrent`. `dispatch` takes the lock, and then calls `check` and the handler.
    """

    name: str
    help: str
    options: Callable[[argparse.ArgumentParser], None] | None = None
    local: Run | None = None
    machines: Run | None = None
    bare: Run | None = None
    alone: Callable[[argparse.Namespace], int] | None = None
    is_alone: Callable[[argparse.Namespace], bool] | None = None
    reads: bool | tuple[str, ...] = (
        False  # True if it is read-only and so needs no root, or a tuple of its read-only actions
    )
    # True if the call may run while another command changes the cluster. If one of its steps needs the lock,
    # it uses `Context.locked`.
    concurrent: Callable[[argparse.Namespace], bool] = lambda arguments: False
    check: Callable[[Context], None] | None = None  # raises an error to refuse the call, and changes nothing
    outside: bool = False  # in rootless mode, it runs outside the cluster's namespaces
    portable: bool = False  # its `alone` handler also works on systems other than Linux
    creates: bool = False  # it may create a cluster, sized by --controllers and --workers
    previews: bool = False  # without a cluster, it examines the one that `up` would create
    restores: bool = False  # it takes the topology from a backup, unless the user gives one
    deletes: bool = False  # it removes the cluster, so it succeeds if there is none
    any_version: bool = False  # it also works on hosts that another version of Hardway started
    teaches: bool = False  # it starts and checks the hosts of the labs' cluster
    needs_api: bool = False  # on bare hosts, it needs a cluster that has been built
    # True if the call uses the current topology file. Other calls use the last applied topology.
    applies: Callable[[argparse.Namespace], bool] = lambda arguments: False
    error_code: Callable[[argparse.Namespace], int] = lambda arguments: 1  # the exit code after an error

    def only_reads(self, arguments: argparse.Namespace) -> bool:
        """Return True if the command does not modify the cluster when run with these arguments."""
        return self.reads if isinstance(self.reads, bool) else arguments.action in self.reads

    def holds_lock(self, arguments: argparse.Namespace) -> bool:
        """Return True if the command needs the cluster's lock from its start to its end."""
        return not self.only_reads(arguments) and not self.concurrent(arguments)

    def load(self) -> None:
        """Import the modules that define this command's handlers."""
        for value in vars(self).values():
            if isinstance(value, LazyFunction):
                value.load()
