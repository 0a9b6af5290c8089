"""Metrics that every request changes. They are plain numbers until Prometheus scrapes them.

The library's own metrics take a lock for each change, and search their buckets one by one. A write records
a dozen values, and would feel that. These need no lock, because only the event loop changes them.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from itertools import accumulate

from prometheus_client.core import REGISTRY, CounterMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

Labels = tuple[str, ...]

EXCUSED_SECONDS: ContextVar[float] = ContextVar("excused_seconds", default=0.0)
"""The time that the running task has waited for webhooks and in queues. The SLI of latency leaves it out."""


def excuse(seconds: float) -> None:
    EXCUSED_SECONDS.set(EXCUSED_SECONDS.get() + seconds)


@dataclass(slots=True)
class Count:
    value: int = 0


class Distribution:
    """One series of a histogram."""

    __slots__ = ("_bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self._bounds = bounds
        self.counts = [0] * (len(bounds) + 1)  # the last is for values above all bounds
        self.total = 0.0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self._bounds, value)] += 1
        self.total += value


class Counter(Collector):
    """`series[labels]` is made at its first use."""

    def __init__(self, name: str, help: str, labels: Labels) -> None:
        self._name = name
        self._help = help
        self._labels = labels
        self.series: defaultdict[Labels, Count] = defaultdict(Count)
        REGISTRY.register(self)

    def collect(self) -> Iterator[Metric]:
        if not self.series:  # as in another daemon that has only imported this module
            return
        family = CounterMetricFamily(self._name, self._help, labels=self._labels)
        for labels, count in list(self.series.items()):
            family.add_metric(labels, count.value)
        yield family


class Histogram(Collector):
    """`series[labels]` is made at its first use."""

    def __init__(self, name: str, help: str, labels: Labels, bounds: Sequence[float]) -> None:
        self._name = name
        self._help = help
        self._labels = labels
        # Go writes le="1" where Python would write "1.0", and the public alerts compare this text.
        texts = [floatToGoString(bound).removesuffix(".0") for bound in bounds]  # type: ignore[no-untyped-call]
        self._bucket_names = [*texts, "+Inf"]
        floats = tuple(map(float, bounds))
        self.series: defaultdict[Labels, Distribution] = defaultdict(lambda: Distribution(floats))
        REGISTRY.register(self)

    def collect(self) -> Iterator[Metric]:
        if not self.series:
            return
        family = HistogramMetricFamily(self._name, self._help, labels=self._labels)
        for labels, distribution in list(self.series.items()):
            buckets = list(zip(self._bucket_names, accumulate(distribution.counts), strict=True))
            family.add_metric(labels, buckets, distribution.total)
        yield family
