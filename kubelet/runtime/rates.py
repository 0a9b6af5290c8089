"""Turns the CPU time that a container or node has used so far into its present use."""

from __future__ import annotations

SHORTEST = 5.0  # seconds between the two samples of a rate; more frequent readers get the last one
FORGOTTEN = 600.0  # seconds after which a sample is dropped


class Rates:
    """The last sample and rate of each key. `since` is the time at which this kubelet began."""

    def __init__(self, since: float) -> None:
        self.since = self._swept = since
        self._last: dict[str, tuple[float, int, int | None]] = {}

    def of(self, key: str, now: float, used: int, started: float = 0.0) -> int | None:
        """The nanocores since the last sample, or else since `started`. None if there is neither."""
        if now - self._swept > FORGOTTEN:
            recent = {k: sample for k, sample in self._last.copy().items() if now - sample[0] < FORGOTTEN}
            self._swept, self._last = now, recent
        then, before, rate = self._last.get(key, (started, 0, None))
        if rate is not None and now - then < SHORTEST:
            return rate
        if 0 < then < now:
            rate = int(max(0, used - before) / (now - then))
        self._last[key] = now, used, rate
        return rate
