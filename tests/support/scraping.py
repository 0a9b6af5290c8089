"""Reads the metrics of this process, as Prometheus would."""

from __future__ import annotations

from prometheus_client.parser import text_string_to_metric_families

from componentbase import metrics


def scraped_sum(metric: str, **labels: str) -> float:
    """The sum of all series of this name that have these labels."""
    lines = [line for line in metrics.render().decode().splitlines() if line.startswith(metric)]
    samples = [
        sample for family in text_string_to_metric_families("\n".join(lines)) for sample in family.samples
    ]
    return sum(
        each.value for each in samples if each.name == metric and each.labels.items() >= labels.items()
    )
