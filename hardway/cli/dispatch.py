"""The frame in which every command runs.

It finds the command's cluster, takes its lock, reads the cluster again if another command has changed it
meanwhile, and runs the command's checks. Only then does it call the handler for that type of cluster.
Throughout, SIGTERM and SIGHUP act like Ctrl-C, and an error that a user can fix is printed without traceback.
"""

from __future__ import annotations

import argparse
import contextlib
import copy
import os
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from operator import attrgetter
from pathlib import Path

from componentbase import failures, interrupts, pipes, portable, version
from deploy import UMASK, ExpectedError
from deploy.access.host import HOST_ERRORS
from deploy.advice import hardway
from deploy.bringup import privileges, settlement
from deploy.bringup.clusters import NoCluster
from deploy.hosts import started
from deploy.system import packages, rootless
from deploy.topology import Topology
from hardway.cli.command import Command, Run
from hardway.cli.context import Context
from hardway.cli.lookup import is_outdated, locate
from pki.errors import PKIError

# Errors that a user can fix. They are printed in one line, without a traceback.
EXPECTED = (ExpectedError, PKIError, *HOST_ERRORS, OSError, ValueError)


def run(command: Command, arguments: argparse.Namespace, again: Callable[[], int]) -> int:
    """Run a command, and return its exit code."""
    packages.extend_path()
    callers_umask = os.umask(UMASK)
    try:
        with interrupts.like_ctrl_c():
            return _run(command, arguments, again)
    except Exception as error:
        if pipes.is_closed_output(error) or (message := _explained(error)) is None:
            raise
        _report(message, *getattr(error, "__notes__", ()))
        return command.error_code(arguments)
    except KeyboardInterrupt:
        _report("interrupted; run the same command again to continue")
        return 130
    finally:
        privileges.give_back()
        os.umask(callers_umask)


def _report(message: str, *notes: str) -> None:
    with contextlib.suppress(OSError):  # the terminal may be gone, or the output may be on the full disk
        print(f"hardway: {message}", *notes, sep="\n", file=sys.stderr)


def _run(command: Command, arguments: argparse.Namespace, again: Callable[[], int]) -> int:
    """Call the command's handler. In rootless mode, `again` reruns it in the cluster's namespaces."""
    is_alone = command.is_alone is None or command.is_alone(arguments)
    if not portable.IS_LINUX and not (command.portable and is_alone):
        raise ValueError(f"{command.name}: needs Linux; only the test API and the simulation run without it")
    if command.alone is not None and is_alone:
        return command.alone(arguments)
    reread = partial(_reread, command, copy.copy(arguments))
    try:
        topology, state = locate(command, arguments)
    except NoCluster:
        if not command.deletes:
            raise
        print(f"there is no cluster {arguments.name!r}, so there is nothing to remove")
        return 0
    try:
        return _on_the_cluster(command, Context(topology, state, arguments, reread=reread), again)
    finally:
        if topology.is_bare:
            privileges.share(state, starts=True)  # each command may have exported a new kubeconfig
        elif not command.only_reads(arguments):
            privileges.share(state, starts=command.creates or command.teaches)


def _on_the_cluster(command: Command, context: Context, again: Callable[[], int]) -> int:
    topology, state, arguments = context.topology, context.state, context.arguments
    handler = _handler(command, topology)
    if not (topology.is_bare or command.only_reads(arguments) or command.any_version or command.restores):
        _take_version(topology.release)
    is_local = not topology.is_bare and not topology.on_machines
    if is_local and rootless.wanted() and not command.outside and not privileges.runs_as_root(state.root):
        return rootless.run(state.root, again)
    with contextlib.ExitStack() as held:
        holds_lock = command.holds_lock(arguments)
        context = held.enter_context(context.locked()) if holds_lock else _settled(command, context)
        if command.check is not None:
            command.check(context)
        return handler(context)


def _handler(command: Command, topology: Topology) -> Run:
    if topology.is_bare and command.bare is not None:  # `locate` has refused the other commands
        return command.bare
    if topology.on_machines:
        if command.machines is None:
            raise ValueError(f"{command.name}: not supported yet for a cluster on machines")
        return command.machines
    if command.local is None:
        raise ValueError(
            f"{command.name}: only for hosts with a `machine`; this cluster's hosts are simulated"
        )
    return command.local


def _settled(command: Command, context: Context) -> Context:
    """Refuse hosts that another version has started, and adapt a local topology to this machine."""
    topology, state = context.topology, context.state
    if topology.on_machines:
        return context
    if not command.any_version:
        started.refuse_other_version(state)
    if topology.is_bare:
        return context
    topology, notes, why_no_egress = settlement.settle(topology, state)
    return replace(context, topology=topology, notes=notes, closed=why_no_egress)


def _reread(command: Command, given: argparse.Namespace, context: Context) -> Context:
    """Return the cluster as it is now. `given` has the arguments as they were before `locate`."""
    if is_outdated(context):
        arguments, before = copy.copy(given), context.topology
        topology, state = locate(command, arguments)
        # These have decided the lock, the handler, and the version that this process reports.
        fixed = attrgetter("on_machines", "is_bare", "release")
        if fixed(topology) != fixed(before):
            raise ValueError(f"another command has replaced cluster {state.name!r}; run this command again")
        context = replace(context, topology=topology, state=state, arguments=arguments)
    return _settled(command, context)


def _take_version(release: str) -> None:
    """Start this command again if it reports another version of Kubernetes than its cluster.

    The command checks the daemons' flags and forks the daemons, and Python modules read the version when
    they are imported.
    """
    if version.GIT_VERSION.partition("+")[0] != release:
        os.execve(sys.executable, sys.orig_argv, os.environ | {version.VARIABLE: release})


def _explained(error: Exception) -> str | None:
    """Return the message to print for an error, or None if the error is a bug.

    A missing certificate means that there is no cluster yet, because `hardway up` creates the certificates.
    """
    if isinstance(error, FileNotFoundError) and Path(str(error.filename)).parent.name == "pki":
        return f"there is no cluster yet; run `{hardway('up')}` to create it"
    if isinstance(error, PermissionError) and error.filename and os.geteuid() != 0:
        return f"{error.filename}: permission denied; run the command with sudo"
    return failures.explain(error, EXPECTED)
