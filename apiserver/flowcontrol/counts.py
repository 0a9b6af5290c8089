"""The two metrics that flow control changes for every request. They are plain numbers until a scrape."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from prometheus_client.core import REGISTRY, CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

LABELS = ("flow_schema", "priority_level")


@dataclass(slots=True)
class Count:
    """The requests of one flow schema and priority level."""

    dispatched: int = 0
    finished: int = 0


COUNTS: defaultdict[tuple[str, str], Count] = defaultdict(Count)


class _Counts(Collector):
    def collect(self) -> Iterator[Metric]:
        dispatched = CounterMetricFamily(
            "apiserver_flowcontrol_dispatched_requests",
            "Number of requests executed after they were seated.",
            labels=LABELS,
        )
        executing = GaugeMetricFamily(
            "apiserver_flowcontrol_current_executing_requests", "Number of requests executing.", labels=LABELS
        )
        for names, count in list(COUNTS.items()):
            dispatched.add_metric(names, count.dispatched)
            executing.add_metric(names, count.dispatched - count.finished)
        yield dispatched
        yield executing


REGISTRY.register(_Counts())
