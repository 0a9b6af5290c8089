"""Bundles the scripts that run on machines without Hardway, each as a single self-contained file."""

from __future__ import annotations

import re
from pathlib import Path

INSTALL, JOIN, PARTS = (Path(__file__).with_name(name) for name in ("install.py", "join.py", "installer"))
IMPORT = re.compile(r"^from deploy\.machines\.installer\.(\w+) import (?:\([^)]*\)|.*)\n", re.MULTILINE)
FUTURE = "from __future__ import annotations\n"  # allowed only at the beginning of a file


def inlined(program: Path) -> bytes:
    """Return a script's source with the `installer` modules that it imports inlined."""
    included: set[str] = set()

    def part(found: re.Match[str]) -> str:
        if found[1] in included:
            return ""
        included.add(found[1])
        return IMPORT.sub(part, (PARTS / f"{found[1]}.py").read_text().replace(FUTURE, "", 1))

    return IMPORT.sub(part, program.read_text()).encode()
