"""Daemons that are clients of the API start once it responds. Until then, their hosts hold them.

Started with etcd and the apiservers, they would take CPU time from them, and then sleep between tries.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from deploy.access.control import Control, HostDown, Refused
from deploy.plan.units import Unit

STARTED = "clients of the API started"
# All other units need the API.
SERVERS = frozenset({"tracecollector", "etcdlite", "apiserver", "haproxy", "containerd"})


def hold(units: Iterable[Unit]) -> tuple[Unit, ...]:
    """The units of a host, with its clients of the API held."""
    return tuple(replace(unit, held=unit.name not in SERVERS) for unit in units)


def is_held(unit: Mapping[str, Any]) -> bool:
    """True if a unit waits for its first start, by its entry in the status of its host."""
    return bool(unit["state"] == "waiting" and not unit["last_exit"])


def start(controls: Iterable[Control]) -> str | None:
    """Start the held units of these hosts. Returns what went wrong, or None."""
    try:
        for control in controls:
            if any(map(is_held, control.call("status")["units"].values())):
                control.call("release")
    except (HostDown, Refused) as error:
        return str(error)
    return None
