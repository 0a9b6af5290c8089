"""The code that gets mutants: every source file of the product that is not generated."""

from __future__ import annotations

import re
import subprocess
import tomllib
from collections.abc import Sequence
from pathlib import Path

from tests.support.needs import ROOT

PACKAGES = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]["packages"]
GENERATED = ("_pb2.py", "_pb2_grpc.py")


def sources(prefixes: Sequence[str] = ()) -> list[str]:
    """All files, or those whose path starts with one of the prefixes."""
    paths = [str(path) for package in PACKAGES for path in Path(package).rglob("*.py")]
    in_scope = [path for path in paths if not path.endswith(GENERATED)]
    return sorted(path for path in in_scope if path.startswith(tuple(prefixes) or ""))


def added_lines(commit: str) -> dict[str, set[int]]:
    """The numbers of the lines that are new or changed since a commit, by file. A renamed file is not new."""
    command = [
        "git",
        "diff",
        "--unified=0",
        "--no-prefix",
        "--no-color",
        "--find-renames",
        commit,
        "--",
        "*.py",
    ]
    added: dict[str, set[int]] = {}
    path = ""
    for line in subprocess.check_output(command, text=True).split("\n"):
        if line.startswith("+++ "):
            path = line.removeprefix("+++ ")
        elif hunk := re.match(r"@@ \S+ \+(\d+)(?:,(\d+))? @@", line):
            first, count = int(hunk[1]), int(hunk[2] or 1)
            added.setdefault(path, set()).update(range(first, first + count))
    return added
