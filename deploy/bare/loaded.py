"""Imports images added with `hardway load` on the bare nodes that do not have them yet."""

from __future__ import annotations

from collections.abc import Callable

from deploy.access.goals import Goal, pursue
from deploy.advice import hardway
from deploy.bare import layout
from deploy.bare.access import with_containerd
from deploy.images import cleanup, retired, stored
from deploy.images.catchup import CatchUp
from deploy.plan.state import State

TIMEOUT = 600.0


def catch_up(state: State, say: Callable[[str], None]) -> None:
    """Import the images that new or previously stopped nodes are missing, and delete replaced versions."""
    if not stored.current(state.images) and not retired.read(state.images):
        return
    running = with_containerd(state)
    goals = [Goal(node.host, CatchUp(node, state.images)) for node in running]
    for missed in pursue(goals, timeout=TIMEOUT, on_reached=lambda _: None):
        say(f"warning: {missed.goal.name} is missing images from `{hardway('load')}`: {missed.problem}")
    workers = cleanup.Workers.of_cluster(running, state.kubeconfig, are_all=len(running) == len(layout.NODES))
    cleanup.free_loaded_after_up(state.images, workers, say)
