"""Builds the console's timeline by comparing each observation with the previous one.

The timeline shows intervals (a fault, a leader's term, an outage), instantaneous events, and the etcd write
rate. This module does no I/O, and the caller passes the current time.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, NamedTuple

from deploy.access.etcdmember import NO_LEADER

Data = Mapping[str, Any]

WINDOW = 600.0
"""The length of the timeline, in seconds."""
MAX_SPANS = 400
RATE_INTERVAL = 0.5
"""The shortest interval for measuring a rate, in seconds. A busy machine delivers samples in bursts."""
LONGEST_RATE_INTERVAL = 6.0
"""If two samples are further apart than this, the time between them counts as not observed."""


class Sample(NamedTuple):
    """The revision that the leader of a term has reported."""

    time: float
    host: str
    term: int
    revision: int


def leader_of(members: Sequence[Data]) -> Data | None:
    """Return the leader of the latest term. A deposed leader may not know of that term yet."""
    term = max((each.get("term", 0) for each in members), default=0)
    return next((each for each in members if each["role"] == "leader" and each["term"] == term), None)


def is_leaderless(members: Sequence[Data]) -> bool:
    """Return True if the members of the latest term all report that they have no leader.

    A silent leader proves nothing, because it may still reach its followers, or they may all be frozen.
    """
    term = max((each.get("term", 0) for each in members), default=0)
    return {each["role"] for each in members if each.get("term") == term} == {NO_LEADER}


@dataclass(slots=True)
class Span:
    """An interval on the timeline, such as an outage. `end` is None while it is still in progress."""

    lane: str
    text: str
    start: float
    end: float | None = None


@dataclass
class Timeline:
    """The intervals and etcd write rates that the console shows for the last ten minutes."""

    spans: deque[Span] = field(default_factory=lambda: deque(maxlen=MAX_SPANS))
    rates: deque[tuple[float, float, float]] = field(default_factory=deque)  # start, end, writes a second
    _open: dict[tuple[str, str], Span] = field(default_factory=dict)
    _last: Sample | None = None

    def members(self, now: float, members: Sequence[Data], latest: str) -> None:
        """Record the etcd leader, the unreachable members and the write rate on the timeline.

        `members` has the last result for each member, and `latest` is the host whose result has just arrived.
        """
        leader = leader_of(members)
        silent = {f"{each['host']} silent" for each in members if each["role"] == "unreachable"}
        self._follow(now, "etcd", silent)
        if leader is None:
            self._follow(now, "leader", {NO_LEADER} if is_leaderless(members) else set())
            self._last = None
            return
        self._follow(now, "leader", {f"{leader['host']} leads term {leader['term']}"})
        # Use only the leader's revision, since a follower that catches up would look like a write burst.
        if leader["host"] == latest:
            self._rate(Sample(now, latest, leader["term"], leader["revision"]))

    def hosts(self, now: float, hosts: Sequence[Data]) -> None:
        """Record on the timeline which hosts are down and which units are out of service."""
        problems = set()
        for host in hosts:
            if not host["up"]:
                problems.add(f"{host['name']} {'not reachable' if host.get('unreachable') else 'off'}")
            by_state = defaultdict(list)
            for unit in host["units"]:
                if not unit["works"]:
                    by_state[unit["state"]].append(unit["name"])
            problems |= {f"{host['name']}: {', '.join(names)} {state}" for state, names in by_state.items()}
        self._follow(now, "hosts", problems)

    def nodes(self, now: float, nodes: Sequence[Data]) -> None:
        """Record on the timeline which nodes are not Ready."""
        self._follow(now, "nodes", {f"{each['name']} not ready" for each in nodes if not each["ready"]})

    def api(self, now: float, error: str) -> None:
        """Record on the timeline whether the API server is reachable. A non-empty `error` means it is not."""
        self._follow(now, "api", {"API unavailable"} if error else set())

    def faults(self, now: float, active: Sequence[Data], injected: str = "") -> None:
        """Record the active faults on the timeline. `injected` names a newly injected fault and its target.

        A fault without a duration, such as a kill, is active only while it is being injected. If that was too
        short to be observed, it is recorded as an instantaneous event.
        """
        starts = {
            f"{each['fault']} {each['target']} {each['settings']}".rstrip(): min(each["since"], now)
            for each in active
            if not each["isPrerequisite"]
        }
        bars = [*starts, *(text for lane, text in self._open if lane == "faults")]
        has_a_bar = any(f"{text} ".startswith(f"{injected} ") for text in bars)
        self._follow(now, "faults", set(starts))
        for text, start in starts.items():  # a fault may be older than the console
            self._open["faults", text].start = start
        if injected and not has_a_bar:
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
            "spans": [asdict(span) for span in self.spans if span.end is None or span.end >= since],
            "rates": [[start, end, rate] for start, end, rate in self.rates if end >= since],
        }

    def _follow(self, now: float, lane: str, seen: set[str]) -> None:
        for key in [key for key in self._open if key[0] == lane and key[1] not in seen]:
            self._open.pop(key).end = now
        for text in sorted(seen):
            if (lane, text) not in self._open:
                self._open[lane, text] = Span(lane, text, now)
                self.spans.append(self._open[lane, text])

    def _rate(self, sample: Sample) -> None:
        """Record the rate since the previous sample, if the same leader was observed for all that time."""
        last = self._last
        if last and (last.host, last.term) == (sample.host, sample.term):
            seconds, writes = sample.time - last.time, sample.revision - last.revision
            if 0 <= seconds < RATE_INTERVAL:
                return
            if 0 < seconds <= LONGEST_RATE_INTERVAL and writes >= 0:
                self.rates.append((last.time, sample.time, round(writes / seconds, 1)))
        self._last = sample
        while self.rates and self.rates[0][1] < sample.time - WINDOW:
            self.rates.popleft()
