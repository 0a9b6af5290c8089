"""Builds the console's timeline by comparing each observation with the previous one.

The timeline shows intervals (a fault, a leader's term, an outage), instantaneous events, and the etcd write
rate. This module does no I/O, and the caller passes the current time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

Data = Mapping[str, Any]

WINDOW = 600.0
"""The length of the timeline, in seconds."""
MAX_SPANS = 400
RATE_INTERVAL = 0.5
"""The shortest interval for measuring a rate, in seconds. A busy machine delivers samples in bursts."""


@dataclass(slots=True)
class Span:
    """An interval on the timeline, such as an outage. `end` is None while it is still in progress."""

    lane: str
    text: str
    start: float
    end: float | None = None

    def data(self) -> dict[str, Any]:
        return {"lane": self.lane, "text": self.text, "start": self.start, "end": self.end}


@dataclass
class Timeline:
    """The intervals and etcd write rates that the console shows for the last ten minutes."""

    spans: deque[Span] = field(default_factory=lambda: deque(maxlen=MAX_SPANS))
    rates: deque[tuple[float, float]] = field(default_factory=deque)
    _open: dict[tuple[str, str], Span] = field(default_factory=dict)
    _last: tuple[float, int] | None = None

    def members(self, now: float, members: Sequence[Data]) -> None:
        """Record the current etcd leader, the unreachable members and the write rate on the timeline."""
        leading = {
            ("leader", f"{each['host']} leads term {each['term']}")
            for each in members
            if each["role"] == "leader" and each["term"] == max(found.get("term", 0) for found in members)
        }
        self._follow(now, "leader", leading or {("leader", "no leader")})
        silent = {("etcd", f"{each['host']} silent") for each in members if each["role"] == "unreachable"}
        self._follow(now, "etcd", silent)
        # Use only the leader's revision, since a follower that catches up would look like a write burst.
        self._rate(now, max((each["revision"] for each in members if each["role"] == "leader"), default=0))

    def hosts(self, now: float, hosts: Sequence[Data]) -> None:
        """Record on the timeline which hosts are down and which units are not running."""
        problem = {
            ("hosts", f"{each['name']} {'not reachable' if each.get('unreachable') else 'off'}")
            for each in hosts
            if not each["up"]
        }
        problem |= {
            ("hosts", f"{each['name']}: {unit['name']} {unit['state']}")
            for each in hosts
            for unit in each["units"]
            if each["up"] and unit["state"] != "running"
        }
        self._follow(now, "hosts", problem)

    def nodes(self, now: float, nodes: Sequence[Data]) -> None:
        """Record on the timeline which nodes are not Ready."""
        self._follow(
            now, "nodes", {("nodes", f"{each['name']} not ready") for each in nodes if not each["ready"]}
        )

    def api(self, now: float, error: str) -> None:
        """Record on the timeline whether the API server is reachable. A non-empty `error` means it is not."""
        self._follow(now, "api", {("api", "API unreachable")} if error else set())

    def faults(self, now: float, active: Sequence[Data], injected: str = "") -> None:
        """Record the active faults on the timeline. `injected` names a newly injected fault and its target.

        A fault without a duration, such as a kill, is never active, so it is recorded as an instantaneous
        event.
        """
        in_force = {("faults", f"{each['fault']} {each['target']}") for each in active}
        self._follow(now, "faults", in_force)
        if injected and ("faults", injected) not in in_force:
            self.moment(now, "faults", injected)

    def moment(self, now: float, lane: str, text: str) -> None:
        """Record an instantaneous event, such as a kill, on the timeline."""
        self.spans.append(Span(lane, text, now, now))

    def data(self, now: float) -> dict[str, Any]:
        """Return the intervals and write rates within the time window, for the browser to draw."""
        since = now - WINDOW
        return {
            "now": now,
            "window": WINDOW,
            "spans": [span.data() for span in self.spans if span.end is None or span.end >= since],
            "rates": [[time, rate] for time, rate in self.rates if time >= since],
        }

    def _follow(self, now: float, lane: str, seen: set[tuple[str, str]]) -> None:
        for key in [key for key in self._open if key[0] == lane and key not in seen]:
            self._open.pop(key).end = now
        for key in sorted(seen):
            if key not in self._open:
                self._open[key] = Span(lane, key[1], now)
                self.spans.append(self._open[key])

    def _rate(self, now: float, revision: int) -> None:
        if not revision:  # no leader responded, so the number of writes is unknown
            return
        if self._last is not None and 0 <= now - self._last[0] < RATE_INTERVAL:
            return
        if self._last is not None and now > self._last[0] and revision >= self._last[1]:
            self.rates.append((now, (revision - self._last[1]) / (now - self._last[0])))
        self._last = (now, revision)
        while self.rates and self.rates[0][0] < now - WINDOW:
            self.rates.popleft()
