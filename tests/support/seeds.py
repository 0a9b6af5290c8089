"""The seed of this run, and the cases that a generated or exhaustive test takes with it.

The seed changes with the commit, and `HARDWAY_SEED` sets it. `make test` and CI do not depend on it, so that
a change is not blamed for an older fault.
"""

from __future__ import annotations

import functools
import os
import random
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
IS_LONG = os.environ.get("HARDWAY_LONG") == "1"


def git(checkout: Path, *arguments: str) -> str:
    """The output of git; "" outside a repository."""
    command = ["git", "-c", f"safe.directory={checkout}", "-C", checkout, *arguments]
    try:
        return os.fsdecode(subprocess.run(command, capture_output=True, timeout=60, check=True).stdout)
    except OSError, subprocess.CalledProcessError:
        return ""


@functools.cache
def seed() -> int:
    return int(os.environ.get("HARDWAY_SEED") or int(git(ROOT, "rev-parse", "HEAD")[:6] or "0", 16))


def sample[Case](cases: Iterable[Case], count: int) -> list[Case]:
    """`count` of the cases, in their order. With `HARDWAY_LONG=1`, all of them."""
    listed = list(cases)
    if IS_LONG or count >= len(listed):
        return listed
    return [listed[index] for index in sorted(random.Random(seed()).sample(range(len(listed)), count))]


def seeds(count: int, *, quick: int, slow: int = 3) -> list[object]:
    """The values for `parametrize`: the first seeds are quick, and a sample of the others is slow."""
    others = sample(range(quick, count), slow)
    return [*range(quick), *(pytest.param(each, marks=pytest.mark.slow) for each in others)]
