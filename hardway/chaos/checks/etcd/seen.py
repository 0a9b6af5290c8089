"""Ties etcd's revisions to the clients' clock.

Nobody knows when etcd made a revision. But it existed at the latest when a client saw it, in a response or in
a watch event. That is the only fact about time that the checks use, so a slow network causes no false alarm.
"""

from __future__ import annotations

from bisect import bisect_left
from operator import itemgetter

from hardway.chaos.checks.etcd.history import Call, History


class Seen:
    """The highest revision that any client had seen at a given time."""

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
        """The highest revision seen before `time`, and the call that showed it (None if it was a watch)."""
        position = bisect_left(self._times, time)
        return self._highest[position - 1] if position else (self._base, None)

    def when(self, revision: int) -> float | None:
        """The first time at which this revision or a later one was seen, or None."""
        position = bisect_left(self._highest, revision, key=itemgetter(0))
        return self._times[position] if position < len(self._times) else None


def _observations(history: History) -> list[tuple[float, int, Call | None]]:
    """Time, revision and call of everything that a client has received, in the order of time."""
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
