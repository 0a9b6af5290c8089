"""Compares the speed of Python interpreters, because an unoptimised build slows down every daemon."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from deploy import ROOT

_NAME = f"python3.{sys.version_info.minor}"
SYSTEM_PYTHONS = (Path("/usr/bin", _NAME), Path("/usr/local/bin", _NAME))
MIN_SPEEDUP = 1.25  # smaller differences may be noise

# Prints the CPU seconds that a small benchmark takes. Fails if the interpreter cannot host our environment.
_PROGRAM = """
import ensurepip, sys, time, venv

sys.path.append(sys.argv[1])
from componentbase import peerverify

assert not peerverify.obstacle()

class Item:
    def __init__(self, value):
        self.value = value

    def plus(self, more):
        return self.value + more

def work():
    kept = {}
    for number in range(5000):
        kept[number & 63] = Item(number).plus(1)

times = []
for _ in range(20):
    began = time.thread_time()
    work()
    times.append(time.thread_time() - began)
print(min(times))
"""


def seconds(python: Path) -> float | None:
    """Return the CPU time of a small benchmark, or None if the interpreter is missing or unsuitable."""
    command = [str(python), "-I", "-B", "-c", _PROGRAM, str(ROOT)]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
        return float(done.stdout)
    except OSError, ValueError, subprocess.SubprocessError:
        return None


def faster(
    own: Path = Path(sys.executable), others: Sequence[Path] = SYSTEM_PYTHONS
) -> tuple[Path, float] | None:
    """Return the fastest other interpreter and its speedup over `own`, or None if none is clearly faster."""
    known = {own.resolve()}
    ours, found = seconds(own), []
    for python in others:
        if python.resolve() not in known and (theirs := seconds(python)):
            found.append((theirs, python))
        known.add(python.resolve())
    if not ours or not found or ours / min(found)[0] < MIN_SPEEDUP:
        return None
    theirs, python = min(found)
    return python, ours / theirs
