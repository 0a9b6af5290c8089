"""Daemons that need the API start once it answers.

Started with the store and the apiservers, they would take CPU time from them, and then sleep between tries.
The balancer, too, would find the apiservers not ready, and ask again only after two seconds.
The clients on all controllers but the first only stand by, so they come last. So does the add-on manager:
`up` applies the add-ons itself.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from deploy.access.control import Control, HostDown, Refused
from deploy.access.goals import Goal
from deploy.plan.units import Unit


@dataclass(frozen=True)
class Stage:
    """A start of held units, `pause` seconds after it is reached. The units for `later` stay held."""

    name: str
    later: tuple[str, ...] = ()
    pause: float = 0.0


BALANCER = Stage("balancer started")
CORE = Stage(
    "kubelets and controllers started", ("cloudcontroller", "kubeproxy", "metricsserver", "addonmanager")
)
WITH_ROLES = Stage("clients of the API started", ("addonmanager",))  # add-ons have brought their roles
STANDBY = Stage("standby daemons started", pause=0.2)  # meanwhile, `up` has the processor for its report
CLIENTS = frozenset(
    {
        "controllers",
        "scheduler",
        "cloudcontroller",
        "metricsserver",
        "addonmanager",
        "kubelet",
        "kubeproxy",
        "haproxy",
    }
)


def hold(units: Iterable[Unit]) -> tuple[Unit, ...]:
    """The units of a host, with its clients of the API held."""
    return tuple(replace(unit, held=unit.name in CLIENTS) for unit in units)


def is_held(unit: Mapping[str, Any]) -> bool:
    """True if a unit waits for its first start, by its entry in the status of its host."""
    return bool(unit["state"] == "waiting" and not unit["last_exit"])


def start(controls: Iterable[Control], later: Collection[str] = (), pause: float = 0.0) -> str | None:
    """Start the held units of all hosts, except those for `later`. Returns what went wrong, or None."""
    try:
        for control in controls:
            if any(map(is_held, control.call("status")["units"].values())):
                control.call("release", later=list(later), pause=pause)
    except (HostDown, Refused) as error:
        return str(error)
    return None


def goal(stage: Stage, controls: Iterable[Control], *, after: str = "", prefers: Iterable[str] = ()) -> Goal:
    """The goal that starts the held units of these hosts."""
    act = partial(start, list(controls), stage.later, stage.pause)
    return Goal(stage.name, act, acts=True, after=after, prefers=tuple(prefers))
