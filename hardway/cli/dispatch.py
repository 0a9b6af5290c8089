"""Runs a parsed command: finds its cluster, calls the handler for that cluster type, and prints errors."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable
from pathlib import Path

from componentbase import pipes, portable, version
from deploy import UMASK, ExpectedError
from deploy.access.host import HOST_ERRORS
from deploy.bringup import privileges, settlement
from deploy.bringup.clusters import NoCluster
from deploy.hosts import started
from deploy.system import packages, rootless
from hardway.cli.command import Command
from hardway.cli.context import Context
from hardway.cli.lookup import locate
from pki.errors import PKIError

# Errors that a user can fix. They are printed in one line, without a traceback.
EXPECTED = (ExpectedError, PKIError, *HOST_ERRORS, OSError, ValueError)


def run(command: Command, arguments: argparse.Namespace, again: Callable[[], int]) -> int:
    """Run a command, and return its exit code."""
    packages.extend_path()
    callers_umask = os.umask(UMASK)
    try:
        return _run(command, arguments, again)
    except EXPECTED as error:
        if pipes.is_closed_output(error):
            raise
        print(f"hardway: {_explained(error)}", *getattr(error, "__notes__", ()), sep="\n", file=sys.stderr)
        return command.error_code(arguments)
    except KeyboardInterrupt:
        print("hardway: interrupted; run the same command again to continue", file=sys.stderr)
        return 130
    finally:
        privileges.give_back()
        os.umask(callers_umask)


def _run(command: Command, arguments: argparse.Namespace, again: Callable[[], int]) -> int:
    """Call the command's handler. In rootless mode, `again` reruns it in the cluster's namespaces."""
    is_alone = command.is_alone is None or command.is_alone(arguments)
    if not portable.IS_LINUX and not (command.portable and is_alone):
        raise ValueError(f"{command.name}: needs Linux; only the test API and the simulation run without it")
    if command.alone is not None and is_alone:
        return command.alone(arguments)
    try:
        topology, state = locate(command, arguments)
    except NoCluster:
        if not command.deletes:
            raise
        print(f"there is no cluster {arguments.name!r}, so there is nothing to remove")
        return 0
    try:
        return _on_the_cluster(command, Context(topology, state, arguments), again)
    finally:
        if topology.is_bare:
            privileges.share(state, starts=True)  # each command may have exported a new kubeconfig
        elif not command.only_reads(arguments):
            privileges.share(state, starts=command.creates or command.teaches)


def _on_the_cluster(command: Command, context: Context, again: Callable[[], int]) -> int:
    topology, state, arguments = context.topology, context.state, context.arguments
    if topology.is_bare and command.bare is not None:  # `locate` has refused the other commands
        if not command.any_version:
            started.refuse_other_version(state, "hardway bare")
        return command.bare(context)
    if topology.on_machines:
        if command.machines is None:
            raise ValueError(f"{command.name}: not supported yet for a cluster on machines")
        return command.machines(context)
    if command.local is None:
        raise ValueError(
            f"{command.name}: only for hosts with a `machine`; this cluster's hosts are simulated"
        )
    if not command.only_reads(arguments):
        _take_version(topology.kubernetes_version)
    if rootless.wanted() and not command.outside and not privileges.runs_as_root(state.root):
        return rootless.run(state.root, again)
    if not command.any_version:
        started.refuse_other_version(state)
    topology, notes, why_no_egress = settlement.settle(topology, state)
    return command.local(Context(topology, state, arguments, notes, why_no_egress))


def _take_version(release: str) -> None:
    """Start this command again if it reports another version of Kubernetes than its cluster.

    Daemons are forked from the command, and Python modules read the version when they are imported.
    """
    if os.environ.get(version.VARIABLE, "") != release:
        os.execve(sys.executable, sys.orig_argv, os.environ | {version.VARIABLE: release})


def _explained(error: Exception) -> str:
    """Return the message to print for an error.

    A missing certificate means that there is no cluster yet, because `hardway up` creates the certificates.
    """
    if isinstance(error, FileNotFoundError) and Path(str(error.filename)).parent.name == "pki":
        return "there is no cluster yet; run `hardway up` to create it"
    if isinstance(error, PermissionError) and error.filename and os.geteuid() != 0:
        return f"{error.filename}: permission denied; run the command with sudo"
    return str(error)
