"""Command-line options for simulations.

Every `hardway` command imports this module, so it must not import any daemon.
"""

from __future__ import annotations

import argparse
import contextlib
import re
from collections.abc import Callable, Collection
from pathlib import Path

from componentbase.flags import parse_duration
from hardway.chaos.scenarios.schema import GENERATED

DEFAULT_LENGTH = 120.0
DEFAULT_TIME = 300.0
DEFAULT_SHRINK_RUNS = 40
LONGEST = 24 * 3600.0
MAX_JOBS = 1024
_RANGE = re.compile(r"([1-9][0-9]{0,5})(?:-([1-9][0-9]{0,5}))?")


def add_to_run(run: argparse.ArgumentParser) -> None:
    """Add the simulation options to the parser of `chaos run`."""
    run.add_argument(
        "--simulate",
        action="store_true",
        help="run on a simulated cluster, which needs no root and replays exactly from its seed",
    )
    _add_length(run)
    run.add_argument(
        "--only",
        type=parse_numbers,
        metavar="N,N-N",
        help=f"run only these numbered faults and actions of `{GENERATED}`",
    )
    run.add_argument(
        "--stop-at",
        type=_moment,
        metavar="TIME",
        help="stop at this time, and run a shell or the command after `--` to inspect it with kubectl",
    )


def add_to_search(search: argparse.ArgumentParser) -> None:
    """Add the options of `chaos search` to its parser."""
    add = search.add_argument
    add("scenarios", nargs="*", metavar="scenario", help=f"a scenario name or file (default: {GENERATED})")
    add("--seed", type=int, default=1, help="the first seed (default 1)")
    add("--seeds", type=whole(1), metavar="N", help="stop after this many seeds")
    add(
        "--for",
        dest="duration",
        type=_duration,
        metavar="TIME",
        help="stop after this much real time (default: 5m, unless --seeds is given)",
    )
    add(
        "--jobs", type=whole(1, MAX_JOBS), metavar="N", help="number of parallel runs (default: one per core)"
    )
    _add_length(search)
    add("--keep-going", action="store_true", help="continue searching after a failure")
    add(
        "--shrink",
        type=whole(0),
        default=DEFAULT_SHRINK_RUNS,
        metavar="RUNS",
        help=f"maximum number of runs for shrinking a failure (default {DEFAULT_SHRINK_RUNS})",
    )
    add("--report", type=Path, help="where to write the HTML report of a failure")
    add("--simulate", action="store_true", default=True, help="has no effect: a search always simulates")


def _add_length(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--length",
        type=_duration,
        metavar="TIME",
        help=f"simulated time for the faults and actions of `{GENERATED}` (default {DEFAULT_LENGTH:g}s)",
    )


def _duration(text: str) -> float:
    problem = argparse.ArgumentTypeError(f"{text!r} is not a time from 1s to 24h, such as 90s or 10m")
    try:
        seconds = parse_duration(text)
    except ValueError:
        raise problem from None
    if not 1 <= seconds <= LONGEST:
        raise problem
    return seconds


def _moment(text: str) -> float:
    """Parse the `--stop-at` time. The unit is optional, because a run prints its times as plain seconds."""
    with contextlib.suppress(ValueError):
        seconds = parse_duration(f"{text}s" if re.fullmatch(r"[0-9.]+", text) else text)
        if seconds >= 0:
            return seconds
    raise argparse.ArgumentTypeError(f"{text!r} is not a time since the start, such as 18.6s")


def whole(least: int, most: int = 10**9) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not text.isdecimal() or not least <= int(text) <= most:
            raise argparse.ArgumentTypeError(f"{text!r} is not a whole number from {least} to {most}")
        return int(text)

    return parse


def parse_numbers(text: str) -> list[int]:
    """Parse a list of numbers and ranges such as `3,7-9`, or `none`.

    Raises ArgumentTypeError if the text is invalid.
    """
    if text == "none":
        return []
    numbers: set[int] = set()
    for part in text.split(","):
        match = _RANGE.fullmatch(part.strip())
        span = range(int(match[1]), int(match[2] or match[1]) + 1) if match else ()
        if not span:
            raise argparse.ArgumentTypeError(f"{part!r} is neither a positive number nor a range such as 7-9")
        numbers.update(span)
    return sorted(numbers)


def format_numbers(numbers: Collection[int]) -> str:
    """Format numbers as a list of ranges such as `3,7-9`, which `parse_numbers` can read back."""
    present = set(numbers)
    firsts = sorted(number for number in present if number - 1 not in present)
    lasts = sorted(number for number in present if number + 1 not in present)
    parts = [
        str(first) if first == last else f"{first}-{last}" for first, last in zip(firsts, lasts, strict=True)
    ]
    return ",".join(parts) or "none"
