"""Reads the text of /metrics."""

from __future__ import annotations

from collections import Counter

from prometheus_client.parser import text_string_to_metric_families

Series = tuple[str, frozenset[tuple[str, str]]]


def parse(text: str, prefix: str | tuple[str, ...] = ("apiserver_", "aggregator_")) -> Counter[Series]:
    """The values of the series whose names begin with `prefix`.

    All servers of a process share their metrics. After many tests, it takes seconds to parse them all.
    """
    own = "\n".join(line for line in text.splitlines() if line.startswith(prefix))
    samples = [sample for family in text_string_to_metric_families(own) for sample in family.samples]
    return Counter({(sample.name, frozenset(sample.labels.items())): sample.value for sample in samples})


def select(values: Counter[Series], metric: str, **labels: str) -> dict[frozenset[tuple[str, str]], float]:
    return {own: value for (name, own), value in values.items() if name == metric and own >= labels.items()}


def total(values: Counter[Series], metric: str, **labels: str) -> float:
    return sum(select(values, metric, **labels).values())
