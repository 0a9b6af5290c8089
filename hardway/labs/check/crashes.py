"""Quotes the logs of daemons that have died.

`python -m hardway.labs.check.crashes` prints those of $HARDWAY_STATE, for the shell's function `retry`.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from deploy.access.control import Control, HostDown, Refused
from deploy.plan.state import State
from deploy.system import statedir
from deploy.topology import DEFAULT_NAME
from hardway.probes.daemons import last_complaint

CRASH_LOOP = 2  # exits in a row. After one, the daemon may only have lost its Lease


def has_died(unit: Mapping[str, Any]) -> bool:
    """Tell from a supervisor's status whether a unit has failed for good, or again and again."""
    return bool(unit.get("failed")) or unit.get("failures", 0) >= CRASH_LOOP


def last_words(state: State, host: str, unit: str) -> str:
    """Quote the line of a daemon's log that says best what is wrong."""
    line = last_complaint(state.log(host, unit))
    return f"Its log says: {line.removesuffix('.')}" if line else "Its log is empty"


def main() -> None:
    root = Path(os.environ.get("HARDWAY_STATE") or statedir.state(DEFAULT_NAME)).absolute()
    state = State(DEFAULT_NAME, root)
    for host in sorted(folder.name for folder in root.glob("hosts/*")):
        with contextlib.suppress(HostDown, Refused, OSError):
            for name, unit in Control(host, state.socket(host)).call("status")["units"].items():
                if has_died(unit) and unit["state"] != "running":
                    print(f"retry: {host}: {name} has exited. {last_words(state, host, name)}")


if __name__ == "__main__":
    main()
