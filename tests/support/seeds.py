"""The seed of this run, and the cases that a generated or exhaustive test takes with it.

The seed changes with the commit, and `HARDWAY_SEED` sets it. pytest prints it if a test has failed.
Quick and medium tests do not depend on it, so that a change is not blamed for an older fault.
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


@functools.cache
def commit() -> str:
    """The commit that is checked out; "" outside a repository."""
    command = ["git", "-c", f"safe.directory={ROOT}", "-C", ROOT, "rev-parse", "HEAD"]
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout.strip()
    except OSError, subprocess.CalledProcessError:
        return ""


def seed() -> int:
    return int(os.environ.get("HARDWAY_SEED") or int(commit()[:6] or "0", 16))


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
