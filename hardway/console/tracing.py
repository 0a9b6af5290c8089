"""Finds the traces of a cluster, or explains why it has none."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from deploy.advice import hardway
from deploy.bringup import applied
from deploy.plan.state import State
from deploy.topology import Topology
from hardway.observe.traces import Traces


@dataclass(frozen=True)
class Tracing:
    """The traces of a cluster with this topology. The methods block."""

    topology: Topology
    state: State
    warn: Callable[[str], None]

    def traces(self) -> Traces:
        return Traces(self.topology, self.state, self.warn)

    def advice(self) -> str:
        """Explain why a cluster that collects no traces does not, and how to change that."""
        if endpoint := self.topology.tracing_endpoint:
            return f"This cluster sends its traces to `{endpoint}`, so the console cannot show them."
        steps = f"run `{hardway('down')}` and then `{hardway('up --tracing')}`"
        if file := applied.named_file(self.state.root):
            steps = f"set `tracing: true` in `{file}`, and run `{hardway('down')}` and then `{hardway('up')}`"
        return f"This cluster collects no traces. To collect them, {steps}."
