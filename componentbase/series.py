"""Metrics that every request, key or pod changes. They are plain numbers until Prometheus scrapes them.

The library's own metrics take a lock for each change, and search their buckets one by one. A write records
a dozen values, and would feel that. These need no lock, because only the event loop changes them.

They also write their own text. The library formats the labels anew for each bucket. With thousands of
buckets, each scrape would stop the event loop for a good part of a second.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from itertools import accumulate

from prometheus_client.utils import floatToGoString

from componentbase import metrics

Labels = tuple[str, ...]
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})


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

    def observe_repeatedly(self, value: float, times: int) -> None:
        self.counts[bisect_left(self._bounds, value)] += times
        self.total += value * times


class Counter:
    """`series[labels]` is made at its first use."""

    def __init__(self, name: str, help: str, labels: Labels) -> None:
        self._name = name
        self._help = help
        self._labels = labels
        self.series: defaultdict[Labels, Count] = defaultdict(Count)
        metrics.add_text_source(self.render)

    def render(self) -> str:
        if not self.series:  # as in another daemon that has only imported this module
            return ""
        name = self._name
        if not name.endswith(("_total", "_count")):  # some of Kubernetes' counters predate the convention
            name += "_total"
        lines = [f"# HELP {name} {self._help}\n# TYPE {name} counter\n"]
        for values, count in self.series.items():
            lines.append(f"{name}{_in_braces(self._labels, values)} {count.value}\n")
        return "".join(lines)


class Histogram:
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
        metrics.add_text_source(self.render)

    def render(self) -> str:
        if not self.series:
            return ""
        name = self._name
        lines = [f"# HELP {name} {self._help}\n# TYPE {name} histogram\n"]
        for values, distribution in self.series.items():
            labels = _in_braces(self._labels, values)
            before_bound = labels.removesuffix("}") + "," if labels else "{"
            for bound, count in zip(self._bucket_names, accumulate(distribution.counts), strict=True):
                lines.append(f'{name}_bucket{before_bound}le="{bound}"}} {count}\n')
            lines.append(f"{name}_sum{labels} {distribution.total}\n")
            lines.append(f"{name}_count{labels} {sum(distribution.counts)}\n")
        return "".join(lines)


@cache  # it grows only with the series
def _in_braces(names: Labels, values: Labels) -> str:
    """The labels of one series. A value may come from a request, so it is escaped."""
    pairs = [
        f'{name}="{value.translate(_ESCAPES)}"' for name, value in sorted(zip(names, values, strict=True))
    ]
    return "{" + ",".join(pairs) + "}" if pairs else ""
