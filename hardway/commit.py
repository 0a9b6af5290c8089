"""Finds Hardway's Git commit: from git in a checkout, or from a file written by a build or `git archive`."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
FILE = "hardway/commit.txt"
UNKNOWN = "unknown"


def current(root: Path = ROOT) -> str:
    """Return the Git commit of the source tree at `root`, with `-dirty` appended if tracked files changed."""
    if (root / ".git").exists():  # a repository in a parent directory would belong to another project
        return _ask_git(root)
    written = (root / FILE).read_text().strip()
    return UNKNOWN if written.startswith("$") else written


def _ask_git(root: Path) -> str:
    # Disable optional locks, so that git run under sudo does not rewrite the user's index.
    command = ["git", "--no-optional-locks", "status", "--porcelain=v2", "--branch", "--untracked-files=no"]
    try:
        status = subprocess.run(command, cwd=root, capture_output=True, timeout=30, check=True).stdout
    except OSError, subprocess.SubprocessError:
        return UNKNOWN
    head = re.search(rb"(?m)^# branch\.oid (\w+)$", status)
    changed = any(not line.startswith(b"#") for line in status.splitlines())
    return head[1].decode() + ("-dirty" if changed else "") if head else UNKNOWN
