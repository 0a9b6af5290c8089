"""Draws one run over time: faults, leaders, writes, errors, the Deployment and its Service.

The result is inline SVG. Its colours come from the page's style sheet, for light and dark mode. Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from html import escape
from itertools import pairwise

from hardway.chaos.checks.record import Run, Strike, leaders

WIDTH, LEFT, RIGHT = 1000, 108, 12
LANE, GAP, BAR = 64, 12, 18
BIN = 0.5  # seconds
AXIS = 26
STEPS = (1, 2, 5, 10, 20, 30, 60, 120, 300, 900, 3600, 7200)  # seconds between two marks of the axis
MARKS = 12
LETTER = 7  # its usual width


def _rect(x: float, y: float, width: float, height: float, kind: str, title: str = "") -> str:
    tip = f"<title>{escape(title)}</title>" if title else ""
    box = f'x="{x:.1f}" y="{y:.1f}" width="{max(width, 0.0):.1f}" height="{height:.1f}"'
    return f'<rect class="{kind}" {box}>{tip}</rect>'


def _text(x: float, y: float, words: str, kind: str = "", anchor: str = "start") -> str:
    return f'<text class="{kind}" x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}">{escape(words)}</text>'


def histogram(times: Iterable[float], start: float, end: float) -> list[int]:
    """The number of `times` in each bin between start and end."""
    counts = [0] * max(1, int((end - start) / BIN) + 1)
    for at in times:
        if start <= at <= end:
            counts[int((at - start) / BIN)] += 1
    return counts


def rows_of(spans: Sequence[tuple[float, float]]) -> list[int]:
    """A row for each span, so that spans in one row do not overlap. Each takes the lowest free row."""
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
    """The drawing so far. The next lane begins at `y`."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.start = run.start
        self.violations = run.simulated.violations[:1] if run.simulated else []
        self.end = max(run.end, run.start + 1.0, *(violation.at for violation in self.violations))
        self.parts: list[str] = []
        self.y = 8.0

    def x(self, at: float) -> float:
        inside = min(max(at, self.start), self.end)
        return LEFT + (inside - self.start) / (self.end - self.start) * (WIDTH - LEFT - RIGHT)

    def lane(self, name: str, height: float, draw: Callable[[float, float], None]) -> None:
        """Add a labelled lane."""
        self.parts.append(_text(LEFT - 10, self.y + min(height / 2 + 4, 14), name, "name", "end"))
        draw(self.y, height)
        self.y += height + GAP

    def bar(self, times: tuple[float, float], top: float, height: float, kind: str, title: str) -> None:
        """Add a bar from one time to another. Even the shortest can be seen."""
        left, right = map(self.x, times)
        self.parts.append(_rect(left, top, max(2.0, right - left), height, kind, title))

    def svg(self, content: str) -> str:
        """Finish the picture. `content` names its lanes for a screen reader."""
        bands = self.bands()
        self.axis()
        words = f"Timeline of {self.run.scenario.title}: {content}"
        head = f'<svg viewBox="0 0 {WIDTH} {self.y + AXIS:.0f}" role="img" aria-label="{escape(words)}">'
        return f"{head}{bands}{''.join(self.parts)}</svg>"

    def bands(self) -> str:
        """The background of all lanes: the times at which faults were in force."""
        strikes = self.run.strikes
        return "".join(
            _rect(self.x(one.asked), 0, max(2.0, self.x(one.ended) - self.x(one.asked)), self.y, "band")
            for one in strikes
        )

    def is_late(self, strike: Strike) -> bool:
        """True if its label must stand on its left."""
        return self.x(strike.asked) + LETTER * len(str(strike)) > WIDTH

    def fault_rows(self) -> list[int]:
        """A row for each fault, so that neither bars nor labels overlap."""
        spans = []
        for strike in self.run.strikes:
            begin, end = self.x(strike.asked), self.x(strike.ended)
            label = LETTER * len(str(strike)) + 8
            spans.append((begin - label, end) if self.is_late(strike) else (begin, max(end, begin + label)))
        return rows_of(spans)

    def fault_lane(self) -> None:
        self.lane("faults", (max(self.fault_rows(), default=0) + 1) * (BAR + 2), self.faults)

    def faults(self, top: float, height: float) -> None:
        for one, row in zip(self.run.strikes, self.fault_rows(), strict=True):
            x, y = self.x(one.asked), top + row * (BAR + 2)
            seconds = f"{one.asked - self.start:.1f} s to {one.ended - self.start:.1f} s"
            width = max(3.0, self.x(one.ended) - x)
            self.parts.append(
                _rect(x, y, width, BAR, "fault failed" if one.error else "fault", f"{one}: {seconds}")
            )
            where, anchor = (x - 4, "end") if self.is_late(one) else (x + 5, "start")
            self.parts.append(_text(where, y + 13, str(one), "label", anchor))

    def actions(self, top: float, height: float) -> None:
        assert self.run.simulated is not None
        for at, text in self.run.simulated.actions:
            self.parts.append(
                _rect(self.x(at), top, 2.0, height, "action", f"{at - self.start:.1f} s: {text}")
            )

    def violation(self, top: float, height: float) -> None:
        """A line through all lanes above."""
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
            label = f"{reign.host} ({reign.term})"
            if width > LETTER * len(label):
                self.parts.append(_text(x + 5, top + 13, label, "on"))

    def members(self, top: float, height: float) -> None:
        """Show for each member when it did not respond or had no leader."""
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
            ("etcd", histogram(self.run.etcd_acknowledged(), self.start, self.run.end)),
            ("api", histogram(self.run.api_acknowledged(), self.start, self.run.end)),
        ]
        most = max(1, *(max(counts) for _, counts in series))
        for kind, counts in series:
            self.curve(counts[:-1] or counts, top, height, most, kind)
        self.parts.append(_text(LEFT - 10, top + 28, f"to {most / BIN:.0f}/s", "small", "end"))

    def curve(self, counts: Sequence[int], top: float, height: float, most: int, kind: str) -> None:
        points = [
            (self.x(self.start + (index + 0.5) * BIN), top + height * (1 - count / most))
            for index, count in enumerate(counts)
        ]
        line = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        floor = top + height
        self.parts.append(
            f'<polygon class="area {kind}" points="{points[0][0]:.1f},{floor:.1f} {line} '
            f'{points[-1][0]:.1f},{floor:.1f}"/><polyline class="line {kind}" points="{line}"/>'
        )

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
        self.parts.append(_text(LEFT - 10, top + 28, f"{sum(counts)} in all", "small", "end"))

    def service(self, top: float, height: float) -> None:
        """Show for each worker whether the Service responded."""
        step = height / max(1, len(self.run.workers))
        for row, worker in enumerate(self.run.workers):
            own = [(at, good) for at, host, good in self.run.service.responses if host == worker]
            y = top + row * step
            for (at, good), (following, _) in pairwise(own):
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
            if one.nodes is None:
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
            self.parts.append(f'<line class="grid" x1="{x:.1f}" x2="{x:.1f}" y1="0" y2="{self.y:.1f}"/>')
            self.parts.append(_text(x, self.y + 14, f"{second} s", "small", "middle"))


def draw(run: Run) -> str:
    """The whole picture, or an empty text if the run did not begin."""
    if not run.start or not run.end:
        return ""
    picture = Picture(run)
    picture.fault_lane()
    if run.simulated and run.simulated.actions:
        picture.lane("actions", BAR, picture.actions)
    picture.lane("leader", BAR, picture.leader)
    picture.lane("members", 10.0 * len(run.members), picture.members)
    picture.lane("writes", LANE, picture.throughput)
    picture.lane("errors", LANE / 2, picture.errors)
    picture.lane("Deployment", LANE / 2, picture.deployment)
    picture.lane("Service", 10.0 * len(run.workers), picture.service)
    if picture.violations:
        picture.lane("violation", BAR, picture.violation)
    return picture.svg("faults, leaders, members, writes, errors, Deployment, Service")
