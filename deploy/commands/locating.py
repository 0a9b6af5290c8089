"""Finds the cluster that a command line means: its state folder and its topology."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from deploy import ROOT, topology
from deploy.bringup import clusters
from deploy.commands.command import Command
from deploy.plan.state import State
from deploy.topology import Topology


def state_for(chosen: Path | None, name: str) -> State:
    """The state directory: the flag, else $HARDWAY_STATE, else `.state/<name>` beside the source."""
    from_environment = os.environ.get("HARDWAY_STATE")
    beside = ROOT.parents[1] if ROOT.name == "rooms" else ROOT  # an installation, or a checkout
    root = chosen or (Path(from_environment) if from_environment else beside / ".state" / name)
    return State(name, root.absolute())


def _topology_file(command: Command, arguments: argparse.Namespace, root: Path) -> Path:
    """The file that describes the cluster whose state is in `root`. Raises TopologyError, OSError."""
    given = None if arguments.topology is None else Path(arguments.topology)
    if command.creates:
        return clusters.settle_up(given, arguments.name, root, arguments.controllers, arguments.workers)
    return clusters.find(given, arguments.name, root)


def locate(command: Command, arguments: argparse.Namespace) -> tuple[Topology, State]:
    """The cluster of a command. Sets `arguments.topology` to its file. Raises TopologyError, OSError."""
    root = state_for(arguments.state, arguments.name or topology.DEFAULT_NAME).root
    arguments.topology = _topology_file(command, arguments, root)
    loaded = topology.load(arguments.topology)
    return loaded, state_for(arguments.state, loaded.name)
