"""Daemons that are clients of the API start once it responds. Until then, their hosts hold them.

Started with etcd and the apiservers, they would take CPU time from them, and then sleep between tries.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from deploy.access.control import Control, HostDown, Refused
from deploy.access.unitstatus import Phase, UnitStatus
from deploy.plan.units import Unit

STARTED = "clients of the API started"
# All other units need the API.
SERVERS = frozenset({"tracecollector", "etcdlite", "apiserver", "haproxy", "containerd"})


def hold(units: Iterable[Unit]) -> tuple[Unit, ...]:
    """The units of a host, with its clients of the API held."""
    return tuple(replace(unit, held=unit.name not in SERVERS) for unit in units)


def is_held(unit: UnitStatus) -> bool:
    """True if a unit waits for its first start."""
    return unit.phase is Phase.WAITING and not unit.last_exit


def start(controls: Iterable[Control]) -> str | None:
    """Start the held units of these hosts. Returns what went wrong, or None."""
    try:
        for control in controls:
            if any(map(is_held, control.units().values())):
                control.call("release")
    except (HostDown, Refused) as error:
        return str(error)
    return None
