"""Parses a kubelet's `/metrics/resource`. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

# name{labels} value [milliseconds]; labels have no escaped quotes, because names are DNS labels.
_LINE = re.compile(r"^(\w+)(?:\{([^}]*)\})? (\S+)(?: (\d+))?$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="([^"]*)"')
_LAST_TIME = 2**63 / 1e9  # the most that Go's nanoseconds can hold

PodKey = tuple[str, str]  # namespace, name


class Point(NamedTuple):
    """One sample: time, total core-seconds, memory in bytes, and the container's start (Unix seconds)."""

    at: float
    cpu_seconds: float
    memory_bytes: int
    started: float = 0.0


@dataclass(slots=True)
class Scrape:
    """The samples from one kubelet: its node, and the containers of its pods by name."""

    node: Point | None = None
    pods: dict[PodKey, dict[str, Point]] = field(default_factory=dict)


class BadExposition(ValueError):
    """The kubelet's response contains no resource metrics; the message gives the reason."""


class _Raw(NamedTuple):
    value: float
    at: float


def parse(text: str) -> Scrape:
    """Parse an exposition. Raises BadExposition.

    Containers without both values (cpu and memory) are left out.
    """
    found: dict[tuple[str, PodKey, str], _Raw] = {}
    try:
        for name, labels, value, millis in _LINE.findall(text):
            given = dict(_LABEL.findall(labels))
            where = (given.get("namespace", ""), given.get("pod", "")), given.get("container", "")
            sample = _Raw(float(value), float(millis or 0) / 1000)
            # The format also allows NaN, infinity and negative numbers, of which no usage can be made.
            if 0 <= sample.value < 2**63 and sample.at < _LAST_TIME:
                found[(name, *where)] = sample
    except ValueError as error:
        raise BadExposition(str(error)[:200]) from error
    if not found:
        raise BadExposition("no sample in it")
    out = Scrape(node=_point(found, "node", ("", ""), ""))
    for name, pod, container in found:
        if name == "container_cpu_usage_seconds_total":
            point = _point(found, "container", pod, container)
            if point is not None:
                out.pods.setdefault(pod, {})[container] = point
    return out


def _point(
    found: Mapping[tuple[str, PodKey, str], _Raw], kind: str, pod: PodKey, container: str
) -> Point | None:
    cpu = found.get((f"{kind}_cpu_usage_seconds_total", pod, container))
    memory = found.get((f"{kind}_memory_working_set_bytes", pod, container))
    if cpu is None or memory is None or memory.value <= 0:
        return None
    started = found.get(("container_start_time_seconds", pod, container))
    return Point(cpu.at, cpu.value, int(memory.value), started.value if started else 0.0)


def merged(scrapes: Iterable[Scrape]) -> Iterator[tuple[PodKey, dict[str, Point]]]:
    """The pods of several kubelets."""
    for scrape in scrapes:
        yield from scrape.pods.items()
