"""Compares the command line of a running daemon with the expected one."""

from __future__ import annotations

from pathlib import Path

from deploy.plan.units import Unit
from deploy.systemd import unitfile


def running(root: Path, pid: int) -> tuple[str, ...]:
    """Return the command-line arguments of process `pid`, without the program name. Raises OSError.

    `root` is the root directory of the host on which the process runs.
    """
    text = (root / "proc" / str(pid) / "cmdline").read_bytes().decode(errors="replace")
    return tuple(text.rstrip("\0").split("\0"))[1:]


def wanted(unit: Unit) -> tuple[str, ...]:
    """Return the arguments that the unit's service file passes to its program, without /usr/bin/env."""
    return unitfile.command_line(unit)[2:]


def difference(expected: tuple[str, ...], found: tuple[str, ...]) -> str | None:
    """Describe the first argument that differs, or return None."""
    for argument in expected:
        if argument not in found:
            flag = argument.partition("=")[0]
            instead = next((other for other in found if other.partition("=")[0] == flag), None)
            if instead:
                return f"is running with {instead}, expected {argument}"
            return f"is running without {argument}"
    extra = next((argument for argument in found if argument not in expected), None)
    return None if extra is None else f"is running with the unexpected argument {extra}"
