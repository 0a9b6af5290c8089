"""What simulated containers do. The image decides. All other images run until they are stopped."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Program:
    """The behaviour of an image's containers. Times are in seconds."""

    exits_after: float | None = None
    exit_code: int = 0
    exits_once: bool = False
    """The container keeps running after its first restart."""
    passes_probes: bool = True
    stops_after: float = 0.0
    """The time from SIGTERM to the exit."""


SLOW_TO_STOP = "server:slow-to-stop"
NEVER_READY = "server:never-ready"
CRASHES_ONCE = "server:crashes-once"
SUCCEEDS = "task:succeeds"
FAILS = "task:fails"

_PROGRAMS = {
    SLOW_TO_STOP: Program(stops_after=8.5),
    NEVER_READY: Program(passes_probes=False),
    CRASHES_ONCE: Program(exits_after=6.0, exit_code=1, exits_once=True),
    SUCCEEDS: Program(exits_after=3.0),
    FAILS: Program(exits_after=2.0, exit_code=1),
}


def program_of(image: str) -> Program:
    """The program of an image, which may be named with its registry."""
    return _PROGRAMS.get(image.rpartition("/")[2], Program())
