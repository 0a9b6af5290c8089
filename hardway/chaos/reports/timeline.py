"""Draws the timeline of one chaos run: faults, leaders, writes, errors, the Deployment and its Service.

The result is inline SVG. Its colours come from the page's style sheet, for light and dark mode.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple

from hardway.chaos.checks import cpu
from hardway.chaos.checks.record import Run, Strike, leaders
from hardway.chaos.reports.rendering import render

WIDTH, LEFT, RIGHT = 1000, 150, 16
LANE, GAP, BAR = 64, 12, 18
BIN = 0.5  # seconds
AXIS = 26
STEPS = (1, 2, 5, 10, 20, 30, 60, 120, 300, 900, 3600, 7200)  # seconds between axis ticks
MARKS = 12
HOST_ROW = 14.0
LONGEST_LABEL = 90  # characters
LONGEST_HOST = 13
LETTER = 7  # the typical width of a character


class Shape(NamedTuple):
    """An SVG element. The text of a rectangle is its tooltip."""

    tag: str
    attributes: dict[str, str]
    text: str = ""


def _shape(tag: str, kind: str, text: str = "", **numbers: float) -> Shape:
    return Shape(tag, {"class": kind} | {name: f"{number:.1f}" for name, number in numbers.items()}, text)


def _rect(x: float, y: float, width: float, height: float, kind: str, title: str = "") -> Shape:
    return _shape("rect", kind, title, x=x, y=y, width=max(width, 0.0), height=height)


def _text(x: float, y: float, words: str, kind: str = "", anchor: str = "start") -> Shape:
    return Shape("text", {"class": kind, "x": f"{x:.1f}", "y": f"{y:.1f}", "text-anchor": anchor}, words)


def histogram(times: Iterable[float], start: float, end: float, width: float = BIN) -> list[int]:
    """Count how many of `times` fall into each bin between `start` and `end`."""
    counts = [0] * max(1, int((end - start) / width) + 1)
    for at in times:
        if start <= at <= end:
            counts[int((at - start) / width)] += 1
    return counts


def rows_of(spans: Sequence[tuple[float, float]]) -> list[int]:
    """Assign each span to the lowest row in which it overlaps no other span."""
    chosen = [0] * len(spans)
    free: list[float] = []  # per row, the end of its last span
    for index in sorted(range(len(spans)), key=lambda number: spans[number]):
        begin, end = spans[index]
        row = next((number for number, at in enumerate(free) if at <= begin), len(free))
        if row == len(free):
            free.append(end)
        free[row] = end
        chosen[index] = row
    return chosen


class Picture:
    """An SVG timeline under construction. `y` is the position of the next lane."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.start = run.start
        self.violations = run.simulated.violations[:1] if run.simulated else []
        self.end = max(run.end, run.start + 1.0, *(violation.at for violation in self.violations))
        # In narrow bins, the pauses of a light load would look like outages.
        self.bin = BIN if run.scenario.work.pause < BIN / 2 else math.ceil(2 * run.scenario.work.pause)
        self.parts: list[Shape] = []
        self.y = 8.0

    def x(self, at: float) -> float:
        inside = min(max(at, self.start), self.end)
        return LEFT + (inside - self.start) / (self.end - self.start) * (WIDTH - LEFT - RIGHT)

    def lane(self, name: str, height: float, draw: Callable[[float, float], None]) -> None:
        """Add a labelled lane."""
        self.parts.append(_text(0, self.y + min(height / 2 + 4, 14), name, "name"))
        draw(self.y, height)
        self.y += height + GAP

    def host_lane(self, name: str, hosts: Sequence[str], draw: Callable[[float, float], None]) -> None:
        """Add a lane that has a labelled row for each host."""
        self.parts.append(_text(0, self.y + 11, name, "name"))
        for row, host in enumerate(hosts):
            # Keep the end of a long name, because that is where host names differ.
            label = host if len(host) <= LONGEST_HOST else f"…{host[1 - LONGEST_HOST :]}"
            self.parts.append(_text(LEFT - 10, self.y + row * HOST_ROW + 11, label, "small", "end"))
        draw(self.y, HOST_ROW * len(hosts))
        self.y += HOST_ROW * len(hosts) + GAP

    def bar(self, times: tuple[float, float], top: float, height: float, kind: str, title: str) -> None:
        """Add a bar between two times, with a minimum width so that it is always visible."""
        left, right = map(self.x, times)
        self.parts.append(_rect(left, top, max(2.0, right - left), height, kind, title))

    def svg(self, content: str) -> str:
        """Return the finished SVG. `content` describes its lanes for screen readers."""
        bands = self.bands()
        self.axis()
        words = f"Timeline of {self.run.scenario.title}: {content}"
        return render(
            "timeline.html", width=WIDTH, height=self.y + AXIS, description=words, shapes=bands + self.parts
        )

    def bands(self) -> list[Shape]:
        """Return the background bands that mark when faults were active."""
        edges = [self.edges(strike) for strike in self.run.strikes if strike.has_happened]
        return [_rect(left, 0, right - left, self.y, "band") for left, right in edges]

    def edges(self, strike: Strike) -> tuple[float, float]:
        """Return the left and right edges of a fault's bar in the timeline.

        The bar has a minimum width, so that it is always visible.
        """
        left, right = map(self.x, self.run.lasted(strike))
        return left, max(right, left + 3.0)

    def label(self, strike: Strike) -> tuple[float, str]:
        """Return the x position and text of a fault's label, shifted left if it would not fit the picture."""
        text = str(strike)
        if len(text) > LONGEST_LABEL:
            text = text.replace(", ".join(strike.targets), f"{len(strike.targets)} targets")
        text += f" ({self.run.lasted(strike).seconds:.1f} s)" if strike.has_happened else " (failed)"
        return max(LEFT, min(self.x(strike.asked) + 5, WIDTH - LETTER * len(text))), text

    def fault_rows(self) -> list[int]:
        """Assign each fault to a row, so that neither bars nor labels overlap."""
        spans = []
        for strike in self.run.strikes:
            (left, right), (x, text) = self.edges(strike), self.label(strike)
            spans.append((min(left, x), max(right, x + LETTER * len(text))))
        return rows_of(spans)

    def fault_lane(self) -> None:
        self.lane("faults", (max(self.fault_rows(), default=0) + 1) * (BAR + 2), self.faults)
        if any(sample.end > self.start for sample in cpu.starvation(self.run)):
            self.lane("too little CPU", BAR, self.starvation)

    def starvation(self, top: float, height: float) -> None:
        for sample in cpu.starvation(self.run):
            words = f"the cluster's threads ran for {sample.ran:.2f} s, and waited for {sample.waited:.0f} s"
            self.bar((sample.start, sample.end), top, height, "bad", words)

    def faults(self, top: float, height: float) -> None:
        for one, row in zip(self.run.strikes, self.fault_rows(), strict=True):
            y = top + row * (BAR + 2)
            lasted = self.run.lasted(one)
            title = f"{one}: {lasted.start - self.start:.1f} s to {lasted.end - self.start:.1f} s"
            left, right = self.edges(one)
            self.parts.append(
                _rect(left, y, right - left, BAR, "fault" if one.has_happened else "failed", title)
            )
            x, text = self.label(one)
            self.parts.append(_text(x, y + 13, text, "label"))

    def actions(self, top: float, height: float) -> None:
        assert self.run.simulated is not None
        for at, text in self.run.simulated.actions:
            self.parts.append(
                _rect(self.x(at), top, 2.0, height, "action", f"{at - self.start:.1f} s: {text}")
            )

    def violation(self, top: float, height: float) -> None:
        """Draw the violation as a vertical line through all lanes above it."""
        (violation,) = self.violations
        x = self.x(violation.at)
        self.parts.append(_rect(x - 1, 0, 3.0, top + height, "bad", violation.what))
        where, anchor = (x - 6, "end") if x > WIDTH / 2 else (x + 6, "start")
        self.parts.append(_text(where, top + 13, violation.rule, "label", anchor))

    def leader(self, top: float, height: float) -> None:
        for number, reign in enumerate(leaders(self.run.samples)):
            if reign.end < self.start:
                continue
            x = self.x(reign.start)
            width = max(2.0, self.x(reign.end) - x - 1)
            words = f"{reign.host} leads in term {reign.term}"
            self.parts.append(_rect(x, top, width, height, f"leader reign{number % 2}", words))
            labels = (f"{reign.host}, term {reign.term}", reign.host, f"…{reign.host[-2:]}")
            if label := next((each for each in labels if LETTER * len(each) + 5 < width), ""):
                self.parts.append(_text(x + 5, top + 13, label, "on"))

    def members(self, top: float, height: float) -> None:
        """Draw when each etcd member did not respond or had no leader."""
        step = height / max(1, len(self.run.members))
        for row, host in enumerate(self.run.members):
            y = top + row * step
            self.parts.append(_rect(LEFT, y + 1, self.x(self.run.end) - LEFT, step - 2, "good"))
            own = [sample for sample in self.run.samples if sample.host == host and sample.at >= self.start]
            for one, following in pairwise(own):
                if one.role < 0:
                    kind, words = ("bad", "silent") if one.role == -2 else ("warn", "without a leader")
                    width = self.x(following.at) - self.x(one.at)
                    self.parts.append(_rect(self.x(one.at), y + 1, width, step - 2, kind, f"{host}: {words}"))

    def throughput(self, top: float, height: float) -> None:
        series = [
            ("etcd", histogram(self.run.etcd_acknowledged(), self.start, self.run.end, self.bin)),
            ("api", histogram(self.run.api_acknowledged(), self.start, self.run.end, self.bin)),
        ]
        most = max(1, *(max(counts) for _, counts in series))
        for kind, counts in series:
            self.curve(counts[:-1] or counts, top, height, most, kind)
        self.parts.append(_text(LEFT - 10, top + 14, f"to {round(most / self.bin, 1):g}/s", "small", "end"))

    def curve(self, counts: Sequence[int], top: float, height: float, most: int, kind: str) -> None:
        points = [
            (self.x(self.start + (index + 0.5) * self.bin), top + height * (1 - count / most))
            for index, count in enumerate(counts)
        ]
        line = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        floor = top + height
        area = f"{points[0][0]:.1f},{floor:.1f} {line} {points[-1][0]:.1f},{floor:.1f}"
        self.parts.append(Shape("polygon", {"class": f"area {kind}", "points": area}))
        self.parts.append(Shape("polyline", {"class": f"line {kind}", "points": line}))

    def errors(self, top: float, height: float) -> None:
        failed = [*self.run.etcd_failed(), *self.run.counters.failed_at]
        counts = histogram(failed, self.start, self.end)
        most = max(1, *counts)
        width = self.x(self.start + BIN) - self.x(self.start)
        for index, count in enumerate(counts):
            if count:
                at, tall = self.start + index * BIN, height * count / most
                words = f"{count} failed requests at {index * BIN:.1f} s"
                self.parts.append(_rect(self.x(at), top + height - tall, width - 0.5, tall, "bad", words))
        self.parts.append(_text(LEFT - 10, top + 14, f"{sum(counts)} total", "small", "end"))

    def service(self, top: float, height: float) -> None:
        """Draw whether the Service responded to the requests from each worker."""
        step = height / max(1, len(self.run.workers))
        for row, worker in enumerate(self.run.workers):
            own = [(at, good) for at, host, good in self.run.service.responses if host == worker]
            y = top + row * step
            for (at, _), (following, good) in pairwise(own):  # timestamps mark the end of a request
                if following >= self.start:
                    width = self.x(following) - self.x(at)
                    words = f"{worker}: {'responded' if good else 'no response'}"
                    self.parts.append(
                        _rect(self.x(at), y + 1, width, step - 2, "good" if good else "bad", words)
                    )

    def deployment(self, top: float, height: float) -> None:
        wanted = self.run.scenario.work.replicas
        for one, following in pairwise(self.run.service.looks):
            if following.at < self.start:
                continue
            x, width = self.x(one.at), self.x(following.at) - self.x(one.at)
            if one.nodes is None or following.nodes is None:  # a timeout is recorded when it expires
                self.parts.append(_rect(x, top, width, height, "unknown", "the API did not respond"))
                continue
            tall = height * min(1.0, len(one.nodes) / wanted)
            kind = "good" if len(one.nodes) >= wanted else "warn"
            words = f"{len(one.nodes)} of {wanted} pods ready"
            self.parts.append(_rect(x, top + height - tall, width, tall, kind, words))

    def axis(self) -> None:
        length = self.end - self.start
        step = next((step for step in STEPS if length / step <= MARKS), STEPS[-1])
        for second in range(0, int(length) + 1, step):
            x = self.x(self.start + second)
            self.parts.insert(0, _shape("line", "grid", x1=x, x2=x, y1=0, y2=self.y))
            self.parts.append(_text(x, self.y + 14, f"{second} s", "small", "middle"))


def draw(run: Run) -> str:
    """Render a run's timeline as SVG, or return an empty string if the run did not start."""
    if not run.start or not run.end:
        return ""
    picture = Picture(run)
    picture.fault_lane()
    if run.simulated and run.simulated.actions:
        picture.lane("actions", BAR, picture.actions)
    picture.lane("leader", BAR, picture.leader)
    picture.host_lane("members", run.members, picture.members)
    picture.lane("writes", LANE, picture.throughput)
    picture.lane("errors", LANE / 2, picture.errors)
    picture.lane("Deployment", LANE / 2, picture.deployment)
    picture.host_lane("Service", run.workers, picture.service)
    if picture.violations:
        picture.lane("violation", BAR, picture.violation)
    return picture.svg("faults, leaders, members, writes, errors, Deployment, Service")
