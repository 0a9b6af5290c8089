"""The metrics of flow control. Those that every request changes are plain numbers until a scrape.

Each request takes one seat here, so the series of seats equal those of requests.
Upstream: `util/flowcontrol/metrics`.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from prometheus_client.core import REGISTRY, CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from apiserver.flowcontrol.levels import Level
from apiserver.flowcontrol.queues import Seats
from componentbase import metrics, series

PREFIX = "apiserver_flowcontrol_"
LABELS = ("flow_schema", "priority_level")
_SECONDS = (0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30)

REJECTED = metrics.counter(f"{PREFIX}rejected_requests", "Number of requests rejected.", (*LABELS, "reason"))
WAITED = series.Histogram(
    f"{PREFIX}request_wait_duration_seconds",
    "How long requests waited for a seat.",
    (*LABELS, "execute"),
    _SECONDS,
)
EXECUTED = series.Histogram(
    f"{PREFIX}request_execution_seconds", "How long requests held their seats.", (*LABELS, "type"), _SECONDS
)
QUEUE_LENGTHS = series.Histogram(
    f"{PREFIX}request_queue_length_after_enqueue",
    "The length of a queue after a request had to join it.",
    LABELS,
    (0, 10, 25, 50, 100, 250, 500, 1000),
)
# The next three count the nanoseconds for which a level had each ratio.
SEAT_UTILIZATION = series.Histogram(
    f"{PREFIX}priority_level_seat_utilization",
    "The share of seats in use, for each nanosecond.",
    ("priority_level", "phase"),
    (0, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.99, 1),
)
REQUEST_UTILIZATION = series.Histogram(
    f"{PREFIX}priority_level_request_utilization",
    "Executing or waiting requests as a share of their limit, for each nanosecond.",
    ("priority_level", "phase"),
    (0, 0.001, 0.003, 0.01, 0.03, 0.1, 0.25, 0.5, 0.75, 1),
)
DEMAND = series.Histogram(
    f"{PREFIX}demand_seats",
    "Executing and waiting requests as a share of the nominal seats, for each nanosecond.",
    ("priority_level",),
    (0.2, 0.4, 0.6, 0.8, 1, 1.2, 1.4, 1.7, 2, 2.8, 4, 6),
)


@dataclass(slots=True)
class Count:
    """The requests of one flow schema and priority level."""

    waiting: int = 0
    dispatched: int = 0
    finished: int = 0


COUNTS: defaultdict[tuple[str, str], Count] = defaultdict(Count)


class Utilization:
    """Measures how full one level is over time. A gauge would miss what happens between two scrapes."""

    def __init__(self, name: str, seats: Seats) -> None:
        self._seats = seats
        self._since = time.monotonic()
        self._used_seats = SEAT_UTILIZATION.series[name, "executing"]
        self._executing = REQUEST_UTILIZATION.series[name, "executing"]
        self._waiting = REQUEST_UTILIZATION.series[name, "waiting"]
        self._demand = DEMAND.series[name,]

    def record(self) -> None:
        """Count the time since the last call for the present state. Call this before the state changes."""
        now = time.monotonic()
        nanoseconds = round((now - self._since) * 1e9)
        self._since = now
        seats = self._seats
        used = min(seats.executing / seats.limit, 1)  # a borrowed seat raises the limit too
        self._used_seats.observe_repeatedly(used, nanoseconds)
        self._executing.observe_repeatedly(used, nanoseconds)
        self._waiting.observe_repeatedly(seats.waiting / max(seats.queue_capacity, 1), nanoseconds)
        self._demand.observe_repeatedly((seats.executing + seats.waiting) / seats.limit, nanoseconds)


class _Collector(Collector):
    """Reads the levels at each scrape, so the limits of a deleted level leave with it."""

    def __init__(self) -> None:
        self._levels: Collection[Level] = ()
        self._total_seats = 0
        self.utilizations: dict[str, Utilization] = {}

    def show_levels(self, levels: Mapping[str, Level], total_seats: int) -> None:
        self._levels = levels.values()
        self._total_seats = total_seats
        self.utilizations = {
            name: Utilization(name, level.seats) for name, level in levels.items() if level.seats
        }

    def collect(self) -> Iterator[Metric]:
        for utilization in self.utilizations.values():
            utilization.record()
        yield from _collect_counts()
        yield from self._collect_limits()

    def _collect_limits(self) -> Iterator[Metric]:
        labels = ("priority_level",)
        nominal = _gauge("nominal_limit_seats", "Seats by the level's shares.", labels)
        lower = _gauge("lower_limit_seats", "Seats that the level never lends.", labels)
        upper = _gauge("upper_limit_seats", "Seats with all that the level may borrow.", labels)
        current = _gauge("current_limit_seats", "Seats with those that the level has borrowed.", labels)
        for level in self._levels:
            if level.seats is None:
                continue
            borrowable = self._total_seats if level.borrowable is None else level.borrowable
            nominal.add_metric([level.name], level.seats.limit)
            lower.add_metric([level.name], level.seats.limit - level.lendable)
            upper.add_metric([level.name], level.seats.limit + borrowable)
            current.add_metric([level.name], level.seats.limit + level.borrowed())
        yield from (nominal, lower, upper, current)


def _collect_counts() -> Iterator[Metric]:
    dispatched = CounterMetricFamily(
        f"{PREFIX}dispatched_requests", "Requests that got a seat.", labels=LABELS
    )
    for names, count in COUNTS.items():
        dispatched.add_metric(names, count.dispatched)
    yield dispatched
    for unit in ("requests", "seats"):
        executing = _gauge(f"current_executing_{unit}", f"Number of executing {unit}.", LABELS)
        waiting = _gauge(f"current_inqueue_{unit}", f"Number of {unit} in queues.", LABELS)
        for names, count in COUNTS.items():
            executing.add_metric(names, count.dispatched - count.finished)
            waiting.add_metric(names, count.waiting)
        yield from (executing, waiting)


def _gauge(name: str, description: str, labels: tuple[str, ...]) -> GaugeMetricFamily:
    return GaugeMetricFamily(PREFIX + name, description, labels=labels)


COLLECTOR = _Collector()
REGISTRY.register(COLLECTOR)
