"""The `hardway` command: parses the line, finds the cluster, and calls the function that the table names."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType

from componentbase import pipes, portable
from deploy import UMASK
from deploy.access.api import APIError, Unreachable
from deploy.access.host import HOST_ERRORS
from deploy.bringup import privileges, settlement
from deploy.bringup.crashloop import CannotStart
from deploy.bringup.drain import DrainError
from deploy.bringup.start import UpError
from deploy.gateway.urls import NotReachable
from deploy.hosts.network import NetworkError
from deploy.hosts.start import HostError
from deploy.images.errors import ImageError, LoadError
from deploy.machines.ssh import MachineError
from deploy.plan.state import Busy
from deploy.system import packages, rootless
from deploy.system.rootless import RootlessError
from hardway.chaos.faults.fault import FaultError
from hardway.cli import commandline, completion, table
from hardway.cli.command import Command
from hardway.cli.context import Context
from hardway.cli.lookup import locate
from hardway.labs import solo
from pki.ca import PKIError

# Errors that a user can fix. They are printed in one line, without a traceback.
EXPECTED = (
    PKIError,
    UpError,
    CannotStart,
    ImageError,
    HostError,
    MachineError,
    NetworkError,
    *HOST_ERRORS,
    Busy,
    FaultError,
    RootlessError,
    NotReachable,
    DrainError,
    LoadError,
    Unreachable,
    APIError,
    OSError,
    ValueError,
)
NONE: Mapping[str, str] = MappingProxyType({})


def _not_first(arguments: argparse.Namespace) -> int:
    raise ValueError(f"{arguments.verb}: must be the first word, since it uses no cluster")


def _groups(others: Mapping[str, str]) -> commandline.Groups:
    foreign = [Command(name, help_, alone=_not_first, portable=True) for name, help_ in others.items()]
    groups: list[tuple[str, Sequence[Command]]] = list(table.GROUPS.items())
    if foreign:
        groups.insert(1, ("Test operators and clients", foreign))
    return dict(groups)


def parser(others: Mapping[str, str] = NONE) -> argparse.ArgumentParser:
    """The command line. Its help also lists `others`, commands that the caller runs itself."""
    return commandline.build(_groups(others))


def _run(command: Command, arguments: argparse.Namespace, again: Callable[[], int]) -> int:
    """Call the command's function. Without root, the whole command runs `again` inside the cluster."""
    is_alone = command.is_alone is None or command.is_alone(arguments)
    if not portable.IS_LINUX and not (command.portable and is_alone):
        raise ValueError(f"{command.name}: needs Linux; only the test API and the simulation run without it")
    if command.alone is not None and is_alone:
        return command.alone(arguments)
    topology, state = locate(command, arguments)
    solo.refuse_inspection(command.name, topology)
    try:
        return _on_the_cluster(command, Context(topology, state, arguments), again)
    finally:
        if topology.is_bare:
            privileges.share(state, starts=True)  # each command may have exported a new kubeconfig
        elif not command.only_reads(arguments):
            privileges.share(state, starts=command.creates or command.name == "lab")


def _on_the_cluster(command: Command, context: Context, again: Callable[[], int]) -> int:
    topology, state, arguments = context.topology, context.state, context.arguments
    if topology.is_bare and command.bare is not None:  # `locate` has refused the other commands
        return command.bare(context)
    if topology.on_machines:
        if command.machines is None:
            raise ValueError(f"{command.name}: not supported yet for a cluster on machines")
        return command.machines(context)
    if command.local is None:
        raise ValueError(f"{command.name}: only for hosts with a `machine`; those here are simulated")
    if rootless.wanted() and not command.outside and not privileges.runs_as_root(state.root):
        return rootless.run(state.root, again)
    topology, notes, why_no_egress = settlement.settle(topology, state)
    return command.local(Context(topology, state, arguments, notes, why_no_egress))


def _explained(error: Exception) -> str:
    """The text for an error. Commands that talk to the API first read its certificates, which `up` makes."""
    if isinstance(error, FileNotFoundError) and Path(str(error.filename)).parent.name == "pki":
        return "there is no cluster yet: `hardway up` makes it"
    if isinstance(error, PermissionError) and error.filename and os.geteuid() != 0:
        return f"{error.filename}: this account may not use it; run the command with sudo"
    return str(error)


def main(argv: Sequence[str] | None = None, others: Mapping[str, str] = NONE) -> int:
    """Run one command, and return its exit code. It exits quietly if nobody reads its output any more."""
    return pipes.quietly(lambda: _main(argv, others))


def _main(argv: Sequence[str] | None, others: Mapping[str, str]) -> int:
    words = list(sys.argv[1:] if argv is None else argv)
    if words[:1] == [completion.ASK]:
        sys.stdout.writelines(f"{word}\n" for word in completion.candidates(parser(others), words[1:]))
        return 0
    arguments = commandline.parse(parser(others), words)
    commands = {command.name: command for group in _groups(others).values() for command in group}
    packages.extend_path()
    callers_umask = os.umask(UMASK)
    try:
        return _run(commands[arguments.verb], arguments, lambda: main(argv, others))
    except EXPECTED as error:
        if pipes.is_closed_output(error):
            raise
        print(f"hardway: {_explained(error)}", *getattr(error, "__notes__", ()), sep="\n", file=sys.stderr)
        return commands[arguments.verb].error_code(arguments)
    except KeyboardInterrupt:
        print("hardway: interrupted; run the same command again to go on", file=sys.stderr)
        return 130
    finally:
        privileges.give_back()
        os.umask(callers_umask)


if __name__ == "__main__":
    sys.exit(main())
