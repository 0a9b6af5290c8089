"""Brings the images of `hardway load` to the nodes."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Sequence

from deploy.access.goals import Goal, pursue
from deploy.bare import layout
from deploy.bare.access import BareHost
from deploy.images import nodes, stored
from deploy.plan.state import State

TIMEOUT = 600.0
STARTED = ("start-pre", "start", "running")


class _Node(BareHost):
    def start(self, command: Sequence[str], stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
        """The tutorial installs containerd without `ctr`."""
        return super().start(["env", f"PATH={layout.PATH}:{layout.DOWNLOADS}/worker", *command], stdin)


def with_containerd(state: State) -> list[BareHost]:
    """The nodes whose containerd runs, or is just starting."""
    up = filter(BareHost.is_up, (_Node(state, host.name) for host in layout.NODES))
    return [node for node in up if any(u.state in STARTED for u in node.services(["containerd"]).values())]


def catch_up(state: State, say: Callable[[str], None]) -> None:
    """Import what a node lacks, since it is new or was down."""
    if not stored.current(state.images):
        return
    goals = [
        Goal(node.host, nodes.Catch(node, state.images, lambda: True)) for node in with_containerd(state)
    ]
    for missed in pursue(goals, timeout=TIMEOUT, on_reached=lambda _: None):
        say(f"warning: {missed.goal.name} lacks images of `hardway load`: {missed.lacking}")
