"""Quotes the logs of daemons that have died.

`python -m hardway.labs.check.crashes` prints those of $HARDWAY_STATE, for the shell's function `retry`.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from deploy.access import logs
from deploy.access.control import Control, HostDown, Refused
from deploy.access.unitstatus import UnitStatus
from deploy.plan.state import State
from deploy.system import statedir
from deploy.topology import DEFAULT_NAME
from hardway.probes.daemons import LOG_END, last_complaint


def has_died(unit: UnitStatus) -> bool:
    """True if a unit has failed for good, or keeps crashing."""
    return unit.failed or unit.is_crashing


def last_words(state: State, host: str, unit: str) -> str:
    """Quote the line of a daemon's log that says best what is wrong."""
    line = ""
    with contextlib.suppress(OSError):
        line = last_complaint(logs.last_lines(state.log(host, unit), LOG_END))
    return f"Its log says: {line.removesuffix('.')}" if line else "Its log is empty"


def main() -> None:
    root = Path(os.environ.get("HARDWAY_STATE") or statedir.state(DEFAULT_NAME)).absolute()
    state = State(DEFAULT_NAME, root)
    for host in sorted(folder.name for folder in root.glob("hosts/*")):
        with contextlib.suppress(HostDown, Refused, OSError):
            for name, unit in Control(host, state.socket(host)).units().items():
                if has_died(unit) and not unit.is_running:
                    print(f"retry: {host}: {name} has exited. {last_words(state, host, name)}")


if __name__ == "__main__":
    main()
