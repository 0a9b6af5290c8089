"""Resolves what a topology leaves to the machine or the state folder: the runtime, egress and the version.

Every process that starts hosts or lists their units must use the resolved topology, not the raw file.
"""

from __future__ import annotations

from typing import NamedTuple

from deploy.access import runtimes
from deploy.gateway import egress
from deploy.plan import versions
from deploy.plan.state import State
from deploy.topology import Topology


class Settled(NamedTuple):
    """A topology resolved for this machine, with `notes` that explain each decision to the user.

    `why_no_egress` is empty if the machine allows egress.
    """

    topology: Topology
    notes: tuple[str, ...]
    why_no_egress: str


def settle(topology: Topology, state: State) -> Settled:
    """Resolve a local cluster's runtime, egress and version of Kubernetes. Raises TopologyError."""
    topology, runtime = runtimes.settled(versions.resolved(topology, state.root), state)
    topology, why_no_egress = egress.settled(topology)
    notes = [f"runtime: {runtime.name}, since {runtime.why}"] if runtime.why else []
    notes += [f"no egress, since {why_no_egress}"] if why_no_egress else []
    return Settled(topology, tuple(notes), why_no_egress)
