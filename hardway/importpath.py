"""Locates Hardway's packages, and makes our processes import them instead of others with the same names.

Our packages have common names (`controllers`, `scheduler`, `deploy`), so an installation keeps them in a
separate directory. It comes last in the search path of other programs, and first in that of our processes.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path

_HERE = Path(__file__).resolve().parent


def folder() -> Path:
    """Return the directory with Hardway's packages: `hardway/packages` if installed, or the checkout."""
    installed = _HERE / "packages"
    return installed if installed.is_dir() else _HERE.parent


def environment(given: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return the environment for Hardway's subprocesses, without the caller's Python and proxy settings."""
    kept = {name: value for name, value in given.items() if not _is_unsafe_to_inherit(name)}
    return {**kept, "PYTHONPATH": str(folder()), "PYTHONSAFEPATH": "1"}


def _is_unsafe_to_inherit(name: str) -> bool:
    return name.startswith("PYTHON") or name.lower().endswith("_proxy")


def command(module: str, *arguments: str) -> list[str]:
    """Return the command line that runs one of Hardway's modules. Run it with `environment()`."""
    return [sys.executable, "-m", module, *arguments]


def prefer() -> None:
    """Put Hardway's packages first in `sys.path`, so that they win over others with the same names."""
    where = str(folder())
    sys.path[:] = [where, *(path for path in sys.path if path not in (where, ""))]
