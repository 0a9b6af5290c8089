"""Finds the state directory and topology of the cluster that a command line selects."""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from deploy import advice, topology
from deploy.advice import hardway
from deploy.bare import installed, layout
from deploy.bringup import applied, clusters, privileges, selection
from deploy.bringup.selection import Selection
from deploy.inventory import replacement
from deploy.plan import losses, versions
from deploy.plan.folder import VERSION, has_cluster
from deploy.plan.state import State
from deploy.system import rootless
from deploy.topology import Topology
from deploy.topology.origin import APPLIED
from hardway.cli import output
from hardway.cli.command import Command
from hardway.cli.context import Context, use_draft
from hardway.labs import ownstate


def _chosen_version(arguments: argparse.Namespace) -> str | None:
    return getattr(arguments, "kubernetes_version", None)


def _wanted_file(
    command: Command, arguments: argparse.Namespace, chosen: Selection, root: Path
) -> Path | clusters.Draft:
    """Return the topology file or draft that the command should apply. Raises TopologyError or OSError."""
    given = chosen.wanted_file(root)
    name = None if given else arguments.name
    # The existing cluster's size must not change.
    is_refused = command.restores and has_cluster(root)
    if command.restores:
        # A topology file that the user put in an empty state folder counts like one given on the command
        # line.
        is_prepared = not is_refused and (given is not None or (root / clusters.KEPT).exists())
        arguments.gives_topology = chosen.file is not None or is_prepared
        if not arguments.gives_topology and not is_refused:
            return clusters.DEFAULT  # until the backup is read
    if command.creates and not is_refused:
        size = (arguments.controllers, arguments.workers)
        tracing, ip_family = (getattr(arguments, name, None) for name in ("tracing", "ip_family"))
        if any(option is not None for option in (*size, tracing, ip_family)):
            ownstate.refuse_other_topology(root)
        return clusters.settle_up(given, name, root, *size, tracing, ip_family, _chosen_version(arguments))
    if command.previews:
        return clusters.settle_up(given, name, root, None, None)
    return clusters.find(given, name, root)


def locate(command: Command, arguments: argparse.Namespace) -> tuple[Topology, State]:
    """Return the topology and state of the command's cluster, and acquire the privileges needed to use it.

    Sets `arguments.topology` to the topology file, and `arguments.read_from` for `is_outdated`. Raises
    TopologyError, Denied or OSError.
    """
    given = None if arguments.topology is None else Path(arguments.topology)
    chosen = Selection(arguments.name, arguments.state, given, output.warn)
    folder = chosen.folder(creates=command.creates, deletes=command.deletes)
    root = State(topology.DEFAULT_NAME, folder).root
    privileges.settle(root, command.name, reads=command.only_reads(arguments))
    advice.select(chosen.for_advice(root, is_bare=layout.has_bare_hosts(root)))
    arguments.read_from = _records(root)
    if given is None and command.bare is not None and layout.has_bare_hosts(root):
        name = arguments.name or applied.certified_name(root) or layout.DEFAULT_NAME
        return _bare_hosts(command, State(name, root))
    _refuse_bare(root)
    if command.creates or command.applies(arguments):
        _finish_restore(root)
        wanted = _wanted_file(command, arguments, chosen, root)
        if isinstance(wanted, clusters.Draft):
            loaded = use_draft(arguments, wanted)
        else:
            loaded, arguments.topology = chosen.load(wanted), wanted
        loaded = versions.resolved(loaded, root, _chosen_version(arguments))
        return _for_the_labs(command, loaded, root), State(loaded.name, folder)
    loaded, arguments.topology = chosen.current(root)
    state = State(loaded.name, folder)
    selection.provide_kubeconfig(loaded, state)
    return _for_the_labs(command, versions.resolved(loaded, root), root), state


def _records(root: Path) -> list[bytes | None]:
    """Return the content of the files that describe a cluster, or None for a missing file."""
    found: list[bytes | None] = []
    for name in (APPLIED, clusters.KEPT, VERSION, "pki/ca.pem"):
        try:
            found.append((root / name).read_bytes())
        except OSError:
            found.append(None)
    return found


def is_outdated(context: Context) -> bool:
    """Return True if another command has changed, created or removed the cluster since `locate`."""
    return bool(context.arguments.read_from != _records(context.state.root))


def _for_the_labs(command: Command, loaded: Topology, root: Path) -> Topology:
    """Allow substitutes for any tag in the labs' cluster, where readers also follow public exercises."""
    is_of_the_labs = command.teaches or ownstate.is_of_the_labs(root)
    return replace(loaded, substitute_any_tag=True) if is_of_the_labs else loaded


def _finish_restore(root: Path) -> None:
    """Finish an interrupted restore. Call this before reading the topology, which a restore may replace."""
    # In rootless mode the lock exists only in the cluster's namespaces, where the command is rerun.
    if (root / losses.RESTORING / losses.READY).exists() and not rootless.wanted():
        state = State(applied.name_of(root), root)
        with state.lock():
            print(replacement.settle(state))


def _bare_hosts(command: Command, state: State) -> tuple[Topology, State]:
    if os.geteuid() != 0:
        privileges.ask_sudo(f"`{command.name}` needs root to inspect bare hosts")
    layout.refuse_foreign(state)
    if warning := installed.export_kubeconfig(state):
        output.warn(warning)
    if command.needs_api and not state.kubeconfig.exists():
        raise ValueError(
            f"{command.name}: the bare hosts have no cluster yet, since {layout.SERVER.name} has neither "
            f"{' nor '.join(installed.ADMIN_FILES)}. `{hardway('bare up --kubeadm')}` builds one"
        )
    return installed.topology(state), state


def _refuse_bare(root: Path) -> None:
    if layout.has_bare_hosts(root):
        raise ValueError(f"{root} contains bare hosts: `hardway help bare` lists their commands")


def peek(shared: Mapping[str, str]) -> Topology:
    """Return the topology that a partly typed command line selects. Raises TopologyError or OSError."""
    name, state = shared.get("--name"), shared.get("--state")
    given = shared.get("--topology") or os.environ.get("HARDWAY_TOPOLOGY")
    chosen = Selection(
        name, Path(state).expanduser() if state else None, Path(given).expanduser() if given else None
    )
    return chosen.current(chosen.folder())[0]
