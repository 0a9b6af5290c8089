"""Reports crashed daemons, with the most relevant line from each daemon's log.

The labs' shell function `retry` runs `python -m hardway.labs.check.crashes` to print the crashed daemons of
the cluster in $HARDWAY_STATE.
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
    """Return True if a unit has failed permanently or is in a crash loop."""
    return unit.failed or unit.is_crashing


def last_words(state: State, host: str, unit: str) -> str:
    """Return a sentence that quotes the line in a daemon's log that is most likely to explain its failure."""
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
