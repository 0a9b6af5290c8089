"""Builds a run's timeline, which shows at each moment which components could run and reach each other.

The timeline is built from the faults that were actually injected, with their actual targets and times.
Expectations read the timeline instead of the faults.
"""

from __future__ import annotations

import bisect
import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from hardway.chaos.checks import losses
from hardway.chaos.checks.losses import Effect, Losses
from hardway.chaos.checks.record import Run, Strike
from hardway.chaos.scenarios.schema import Step
from hardway.chaos.targets import View

RETURN = 5.0  # seconds that a daemon needs after a fault to start, connect and catch up
NOTICE = 20.0  # seconds that a daemon needs to notice a stalled connection
POWER_FAULTS = ("power-off", "power-on")
ONLY_STOPPING = ("kill", "balancer", "pause", "restart", "sleep", "power-off")
"""Faults that start no daemon until they end. Other faults may restart a daemon in order to take effect."""


@dataclass(frozen=True)
class Period:
    """An interval in which the losses stay the same.

    `certain` is a subset of `possible`, and `faults` are the faults that cause them.
    """

    start: float
    end: float
    certain: Losses
    possible: Losses
    faults: tuple[str, ...]

    @property
    def seconds(self) -> float:
        return self.end - self.start

    @property
    def circumstances(self) -> str:
        return f"during {'; '.join(self.faults)}" if self.faults else "without a fault"


@dataclass(frozen=True)
class Timeline:
    """A gapless sequence of periods with their losses, from the start of the schedule until the load ends."""

    hosts: View
    periods: Sequence[Period]

    def between(self, start: float, end: float) -> Sequence[Period]:
        """Return the periods that overlap the interval from `start` to `end`."""
        first = bisect.bisect_right(self.periods, start, key=lambda period: period.end)
        last = bisect.bisect_right(self.periods, end, key=lambda period: period.start)
        return self.periods[first:last]

    def during(self, start: float, end: float) -> Period:
        """Merge an interval into one period.

        Its certain losses were certain throughout the interval, and its possible losses were possible at any
        time in it.
        """
        return joined(self.between(start, end), start, end)

    def first(self, worker: str, *parts: str) -> float:
        """Return when a worker may first have lost any of these components, or infinity if it never did."""
        return next((each.start for each in self.periods if each.possible.lacks(worker, *parts)), math.inf)


def joined(periods: Sequence[Period], start: float, end: float) -> Period:
    is_covered = bool(periods) and periods[0].start <= start and end <= periods[-1].end
    return Period(
        start,
        end,
        losses.all_the_time([period.certain for period in periods] if is_covered else []),
        losses.at_some_time(period.possible for period in periods),
        tuple(dict.fromkeys(fault for period in periods for fault in period.faults)),
    )


class _Hit(NamedTuple):
    """The effect of one injected fault on one host."""

    strike: Strike
    host: str
    effect: Effect


class _Span(NamedTuple):
    start: float
    end: float
    lost: Losses
    is_certain: bool
    fault: str


def timeline(run: Run) -> Timeline:
    """Build the timeline of a run from its injected faults, including the faults in `prepare`."""
    scenario, hosts = run.scenario, run.hosts
    by_host: dict[str, list[_Hit]] = {}
    for hit in (*_hits(run.prepared, scenario.prepare, hosts), *_hits(run.strikes, scenario.steps, hosts)):
        by_host.setdefault(hit.host, []).append(hit)
    spans = [span for hits in by_host.values() for hit in hits for span in _spans(hit, hits)]
    spans = [span for span in spans if span.lost and span.end > span.start]
    changes = {moment for span in spans for moment in (span.start, span.end) if run.start < moment < run.end}
    return Timeline(hosts, list(_periods(sorted({run.start, *changes, run.end}), spans)))


def _hits(strikes: Iterable[Strike], steps: Sequence[Step], hosts: View) -> Iterator[_Hit]:
    for strike in strikes:
        values = {**steps[strike.step].values, **strike.parameters}
        effects = losses.effects(strike.fault, values, strike.victims, hosts)
        yield from (_Hit(strike, host, effect) for host, effect in effects.items())


def _spans(hit: _Hit, on_its_host: Sequence[_Hit]) -> Iterator[_Span]:
    """Yield the time spans of the losses that a fault causes on one host.

    A fault that failed may have been applied only in part, so none of its losses is certain.
    """
    strike, effect, name = hit.strike, hit.effect, str(hit.strike)
    over = strike.over + RETURN
    if not strike.error and strike.ended > strike.began:
        yield _Span(strike.began, _certain_until(hit, on_its_host), effect.certain, True, name)
    yield _Span(strike.asked, over, effect.possible, False, name)
    yield _Span(strike.asked, strike.began + RETURN, effect.restarted, False, name)
    yield _Span(strike.ended, over, effect.restarted, False, name)
    yield _Span(strike.asked, min(strike.began + NOTICE, over), effect.silenced, False, name)


def _certain_until(hit: _Hit, on_its_host: Sequence[_Hit]) -> float:
    """Return the time until which a fault's losses are certain.

    Another fault can end them early by starting the same daemon or by rebooting the host.
    """
    until = hit.strike.ended
    for other in on_its_host:
        if other is hit or not _can_end(other, hit):
            continue
        strike = other.strike
        actions = [(strike.ended, strike.over)]
        if strike.fault not in ONLY_STOPPING or strike.error:
            actions.append((strike.asked, strike.began))
        until = min([until, *(start for start, end in actions if end >= hit.strike.asked)])
    return until


def _can_end(other: _Hit, hit: _Hit) -> bool:
    if other.strike.fault in POWER_FAULTS:
        return True
    started = other.effect.possible.parts | other.effect.restarted.parts
    return hit.strike.fault not in POWER_FAULTS and not started.isdisjoint(hit.effect.certain.parts)


def _periods(moments: Sequence[float], spans: Sequence[_Span]) -> Iterator[Period]:
    coming = sorted(spans, key=lambda span: span.start, reverse=True)
    current: list[_Span] = []
    for start, end in pairwise(moments):
        while coming and coming[-1].start <= start:
            current.append(coming.pop())
        current = [span for span in current if span.end > start]
        yield Period(
            start,
            end,
            losses.together(span.lost for span in current if span.is_certain),
            losses.together(span.lost for span in current if not span.is_certain),
            tuple(dict.fromkeys(span.fault for span in current)),
        )
