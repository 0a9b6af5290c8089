"""Queries a host for differences between the code its daemons are running and the sources on disk."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy.access.control import Control
from deploy.system import importcheck


@dataclass(frozen=True)
class HostCode:
    """A host's report of the source files that changed since it and its units started.

    This is the response to the supervisor's `code` command. Units that do not run Hardway's sources are
    omitted.
    """

    root: Path
    edited: Sequence[str]  # the files that have changed since the host started
    packages: Mapping[str, str]  # by unit
    changed: Mapping[str, Sequence[str]]  # by running unit: the files that have changed since it started


def ask(control: Control) -> HostCode:
    """Ask a host which source files have changed. Raises HostDown, or Refused if it is shutting down."""
    response = control.call("code")
    return HostCode(Path(response["root"]), response["edited"], response["packages"], response["changed"])


def check_before_restart(control: Control, unit: str) -> None:
    """Check that a unit's edited code can be imported before the unit is restarted.

    Raises BrokenCode, HostDown or Refused.
    """
    code = ask(control)
    if unit not in code.packages:
        return
    changed = sorted({*code.edited, *code.changed.get(unit, ())})
    if changed:
        importcheck.check(code.packages[unit], changed, code.root)
