"""Finds the times in which a client had no success, and tells if it really tried. Pure."""

from __future__ import annotations

import bisect
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple


class Interval(NamedTuple):
    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


def without(times: Sequence[float], window: Interval) -> Iterator[Interval]:
    """Split a window at `times`, which are sorted."""
    first, last = bisect.bisect_right(times, window.start), bisect.bisect_left(times, window.end)
    for start, end in pairwise([window.start, *times[first:last], window.end]):
        yield Interval(start, end)


def tried(attempts: Sequence[float], gap: Interval, longest_pause: float) -> Iterator[Interval]:
    """Find the parts of a gap in which the client kept trying. After Ctrl-Z, it has not."""
    start = gap.start
    for pause in without(attempts, gap):
        if pause.seconds > longest_pause:
            yield Interval(start, pause.start)
            start = pause.end
    yield Interval(start, gap.end)
