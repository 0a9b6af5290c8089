"""Starts a node's kubelet only once its containerd has the images from `hardway load`.

A pod that started earlier would pull a loaded name from an outside registry, and might run another image.
So the kubelet does not start with its host, and has no timeout after which it starts anyway. If the import
fails or is interrupted, the kubelet stays stopped until the next `up`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from deploy.access.control import Control, HostDown, Refused
from deploy.access.goals import Goal, Missed, Reporter, pursue
from deploy.bringup import apiclients
from deploy.bringup.plan import Plan
from deploy.bringup.progress import Progress
from deploy.images import stored
from deploy.images.catchup import CatchUp
from deploy.plan.units import Unit

KUBELET = "kubelet"


def are_imported(plan: Plan) -> bool:
    """Return True if the nodes have to import loaded images. The embedded runtime reads them in place."""
    return plan.topology.runtime != "embedded" and any(plan.state.images.glob(stored.PATTERN))


def without_kubelet(units: Iterable[Unit]) -> tuple[Unit, ...]:
    """Return a host's units, with the kubelet marked so that it does not start with the host."""
    return tuple(replace(unit, starts_at_boot=False) if unit.name == KUBELET else unit for unit in units)


def imported(catch_up: CatchUp, logs: tuple[Path, ...] = ()) -> Goal:
    """Return the goal that gives one node its loaded images."""
    name = f"{catch_up.control.host}: loaded images imported"
    return Goal(name, catch_up, logs, acts=True, early=True, progress=catch_up.progress)


def kubelet_running(control: Control, images: Goal) -> Goal:
    """Return the goal that starts a simulated host's kubelet after the goal `images`."""
    name, start = f"{control.host}: kubelet running", partial(_start_kubelet, control)
    return Goal(name, start, acts=True, early=True, after=images.name, prefers=(apiclients.STARTED,))


def _start_kubelet(control: Control) -> str | None:
    try:
        if control.units()[KUBELET].is_stopped:
            control.call("start", unit=KUBELET)
    except (HostDown, Refused) as error:
        return str(error)
    return None


def reach(goals: Sequence[Goal], report: Reporter, timeout: float) -> Sequence[Missed]:
    """Work towards these goals outside a local `up`, until none has advanced for `timeout` seconds."""
    progress = Progress(report, goals, list, timeout)
    return pursue(
        goals,
        timeout=timeout,
        on_reached=progress.reached,
        on_waiting=progress.waiting,
        goes_on=progress.goes_on,
    )
