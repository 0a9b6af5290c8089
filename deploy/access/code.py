"""Asks a host how the code of its daemons differs from the sources on disk."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy.access.control import Control, Refused
from deploy.system import importcheck


@dataclass(frozen=True)
class HostCode:
    """The response to the command `code`. Units that do not run our sources are not in it."""

    root: Path
    edited: Sequence[str]  # the files that have changed since the host started
    packages: Mapping[str, str]  # by unit
    changed: Mapping[str, Sequence[str]]  # by running unit: the files that have changed since it started


def ask(control: Control) -> HostCode | None:
    """None if an earlier version has started the host. Raises HostDown."""
    try:
        response = control.call("code")
    except Refused:
        return None
    return HostCode(Path(response["root"]), response["edited"], response["packages"], response["changed"])


def check_before_restart(control: Control, unit: str) -> None:
    """Make sure that edited code imports. Without edits this is quick. Raises BrokenCode, HostDown."""
    code = ask(control)
    if code is None or unit not in code.packages:
        return
    changed = sorted({*code.edited, *code.changed.get(unit, ())})
    if changed:
        importcheck.check(code.packages[unit], changed, code.root)


def start_from_disk(control: Control, unit: str, *, fresh: bool = False) -> None:
    """Start a unit. A host of an earlier version does not look for edits, so it is told not to fork.

    Raises HostDown, Refused.
    """
    control.call("start", unit=unit, fresh=fresh or ask(control) is None)
