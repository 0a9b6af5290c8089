"""Relates etcd's revisions to the clients' clock.

The time at which etcd created a revision is unknown, but the revision must have existed when a client saw it
in a response or a watch event. The checks assume nothing else about time, so a slow network causes no false
alarms.
"""

from __future__ import annotations

from bisect import bisect_left
from operator import itemgetter

from hardway.chaos.checks.etcd.history import Call, History


class Seen:
    """An index for looking up the highest revision that any client had seen at a given time."""

    def __init__(self, history: History) -> None:
        self._base = history.base
        # One row for each observation. Times and revisions both ascend, so both can be searched.
        self._times: list[float] = []
        self._highest: list[tuple[int, Call | None]] = []
        highest = history.base
        witness: Call | None = None
        for time, revision, call in _observations(history):
            if revision > highest:
                highest, witness = revision, call
            self._times.append(time)
            self._highest.append((highest, witness))

    def before(self, time: float) -> tuple[int, Call | None]:
        """Return the highest revision seen before `time`, and the call that saw it (None for a watch)."""
        position = bisect_left(self._times, time)
        return self._highest[position - 1] if position else (self._base, None)

    def when(self, revision: int) -> float | None:
        """Return the first time at which a client saw this revision or a later one, or None if none did."""
        position = bisect_left(self._highest, revision, key=itemgetter(0))
        return self._times[position] if position < len(self._times) else None


def _observations(history: History) -> list[tuple[float, int, Call | None]]:
    """Return (time, revision, call) for every response and watch event that a client received, by time."""
    observations: list[tuple[float, int, Call | None]] = [
        (call.returned, call.response.revision, call)
        for call in history.calls
        if call.response is not None and call.returned is not None
    ]
    for watch in history.watches:
        observations += [
            (batch.at, batch.events[-1].revision, None) for batch in watch.batches if batch.events
        ]
    return sorted(observations, key=itemgetter(0, 1))
