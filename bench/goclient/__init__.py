"""Builds and runs the load of client-go in this folder."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

from bench.harness import equalwork
from bench.harness.plane import Plane
from tests.programs import go

SOURCE = Path(__file__).resolve().parent
PROGRAM = SOURCE.parents[1] / "build" / "goclient-load"


def build() -> Path:
    """The program. Needs Go and client-go (`make programs`). Raises OSError, CalledProcessError."""
    return go.build(PROGRAM, *sorted(SOURCE.glob("*.go")))


async def run(program: Path, side: Plane, measure: str, argument: int) -> float:
    """Run one measure of the Go client. Raises CalledProcessError."""
    argv = [program, await equalwork.ordinary_kubeconfig(side), measure, str(argument)]
    return float(await asyncio.to_thread(subprocess.check_output, argv))
