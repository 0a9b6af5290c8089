"""Queries a host for differences between the code its daemons are running and the sources on disk."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy.access.control import Control, Refused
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


def ask(control: Control) -> HostCode | None:
    """Ask a host which source files have changed.

    Returns None if the host was started by a version that cannot report this. Raises HostDown.
    """
    try:
        response = control.call("code")
    except Refused:
        return None
    return HostCode(Path(response["root"]), response["edited"], response["packages"], response["changed"])


def check_before_restart(control: Control, unit: str) -> None:
    """Check that a unit's edited code can be imported before the unit is restarted.

    Raises BrokenCode or HostDown.
    """
    code = ask(control)
    if code is None or unit not in code.packages:
        return
    changed = sorted({*code.edited, *code.changed.get(unit, ())})
    if changed:
        importcheck.check(code.packages[unit], changed, code.root)


def start_from_disk(control: Control, unit: str, *, fresh: bool = False) -> None:
    """Start a unit with the code that is now on disk. Raises HostDown or Refused.

    A host started by an older version does not detect edits, so it is instructed to start a new interpreter
    instead of forking.
    """
    control.call("start", unit=unit, fresh=fresh or ask(control) is None)
