"""What this process counts and times while it works. `server/metrics.py` shows it under etcd's names.

Every write passes several of these, so they are plain numbers. The metrics of `prometheus_client` take a lock
each time. None is needed here: only one thread at a time changes each of them.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final


class Durations:
    """A histogram. `counts` has one number for each upper bound, and a last one for all above."""

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.seconds = 0.0

    def add(self, seconds: float) -> None:
        self.counts[bisect_left(self.bounds, seconds)] += 1
        self.seconds += seconds


def _doubling(first: float, buckets: int) -> Durations:
    return Durations([first * 2**step for step in range(buckets)])


@dataclass(slots=True)
class Peer:
    """The traffic with one other member."""

    sent_bytes: int = 0
    received_bytes: int = 0
    unsent_messages: int = 0
    round_trips: Durations = field(default_factory=lambda: _doubling(0.0001, 16))


@dataclass(slots=True)
class Check:
    """The outcomes of one check of /livez or /readyz."""

    passed: bool = False  # the last time
    counts: Counter[str] = field(default_factory=Counter)  # by status

    def add(self, *, passed: bool) -> None:
        self.passed = passed
        self.counts["success" if passed else "error"] += 1


WAL_SYNCS: Final = _doubling(0.001, 14)
BACKEND_COMMITS: Final = _doubling(0.001, 14)
PEERS: Final[defaultdict[int, Peer]] = defaultdict(Peer)  # by member id
HEALTH_CHECKS: Final = {"success": 0, "failures": 0}
PROBE_CHECKS: Final[defaultdict[tuple[str, str], Check]] = defaultdict(Check)  # by probe and name
