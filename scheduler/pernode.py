"""Plugins that judge one node at a time, as upstream's do. They need no numpy.

    def filter(self, pod: PodInfo, node: NodeInfo) -> str | None    the reason for a refusal; None if it fits
    def score(self, pod: PodInfo, node: NodeInfo) -> float          from 0 to MAX_SCORE

A score on another scale needs `normalize_score(pod, scores)`. It gets the list of all scores, and returns the
scaled list. Only feasible nodes are scored. Results are never cached, so a plugin may read any field.

The adapters below make such a method look like one that judges many rows (`framework`).
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Mapping
from numbers import Real
from typing import Any, cast

import numpy as np

from apimachinery import objects
from apimachinery.api import Node
from scheduler.columns import Columns, Ints, Rows, Taint
from scheduler.framework import ANY_EVENT, ClusterEvent, Filter, FilterResult, Score, Scores, describe_error
from scheduler.podinfo import PodInfo


class Unresolvable(str):
    """The reason for a refusal that no eviction would change. Preemption then skips the node."""

    __slots__ = ()


class NodeInfo:
    """One node and the pods on it. It is valid only during the call of the plugin."""

    def __init__(self, nodes: Columns, row: int) -> None:
        self._nodes = nodes
        self._row = row
        self.name = nodes.names[row]
        self.source: Node = nodes.sources[row]  # the informer's object: never change it

    def __repr__(self) -> str:
        return f"NodeInfo(name={self.name!r}, labels={self.labels}, requested={self.requested})"

    @property
    def labels(self) -> Mapping[str, str]:
        return objects.labels(self.source)

    @property
    def annotations(self) -> Mapping[str, str]:
        return objects.annotations_of(self.source)

    @property
    def taints(self) -> tuple[Taint, ...]:
        return self._nodes.taint_sets[int(self._nodes.taint_set[self._row])]

    @property
    def pods(self) -> list[PodInfo]:
        """Those that are bound to the node, or whose binding still runs."""
        return list(self._nodes.pods_on[self._row].values())

    @property
    def allocatable(self) -> dict[str, int]:
        """What pods may request in all: cpu in millicores, everything else in units."""
        return self._by_resource(self._nodes.allocatable)

    @property
    def requested(self) -> dict[str, int]:
        """The sum of its pods' requests, in the same units."""
        return self._by_resource(self._nodes.requested)

    def _by_resource(self, amounts: Ints) -> dict[str, int]:
        return {name: int(amounts[index, self._row]) for name, index in self._nodes.resources.items()}


def as_filter(plugin: Any) -> Filter:
    """The plugin as the decision calls it, whichever form its `filter` has."""
    return cast(Filter, plugin) if _takes_rows(plugin.filter) else _FilterAdapter(plugin)


def as_score(plugin: Any) -> Score:
    """The same for its `score`."""
    return cast(Score, plugin) if _takes_rows(plugin.score) else _ScoreAdapter(plugin)


def _takes_rows(method: Any) -> bool:
    try:
        inspect.signature(method).bind("pod", "nodes", "rows")
    except TypeError:
        return False
    return True


def _nodes_in(nodes: Columns, rows: Rows) -> Iterator[tuple[int, NodeInfo]]:
    """Each node with its position among the rows. The row of a deleted node is skipped."""
    for position, row in enumerate(np.arange(nodes.top)[rows].tolist()):
        if row in nodes.sources:
            yield position, NodeInfo(nodes, row)


class _FilterAdapter:
    local_filter = False

    def __init__(self, plugin: Any) -> None:
        self._plugin = plugin
        self.name: str = plugin.name
        self.events: ClusterEvent = getattr(plugin, "events", ANY_EVENT)

    def filter(self, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult:
        reasons: dict[int, str] = {}
        exceptions: dict[int, Exception] = {}
        for position, node in _nodes_in(nodes, rows):
            try:
                reason = self._reason_against(pod, node)
            except Exception as error:
                # It counts only if no earlier filter refuses this node. Upstream would not have asked then.
                exceptions[position] = error
                reason = describe_error(error)
            if reason is not None:
                reasons[position] = reason
        passes = nodes.live[rows].copy()
        passes[list(reasons)] = False
        return FilterResult(
            passes,
            lambda position: (str(reasons[position]),),
            final=lambda position: isinstance(reasons[position], Unresolvable),
            kinds=lambda positions: _number_equal_reasons([reasons[each] for each in positions.tolist()]),
            errors=list(exceptions),
            exception=exceptions.get,
        )

    def _reason_against(self, pod: PodInfo, node: NodeInfo) -> str | None:
        result = self._plugin.filter(pod, node)
        if result is None or result is True:
            return None
        if result is False:
            return f"node(s) didn't satisfy plugin(s) [{self.name}]"
        if isinstance(result, str):
            return result or None
        raise TypeError(f"filter returned {result!r}. Return the reason as a text, or None if the pod fits")


def _number_equal_reasons(reasons: list[str]) -> Ints:
    numbers: dict[tuple[type, str], int] = {}
    return np.array([numbers.setdefault((type(reason), reason), len(numbers)) for reason in reasons])


class _ScoreAdapter:
    local_score = False

    def __init__(self, plugin: Any) -> None:
        self._plugin = plugin
        self.name: str = plugin.name

    def score(self, pod: PodInfo, nodes: Columns, rows: Rows) -> Scores:
        scores = []
        for _, node in _nodes_in(nodes, rows):
            score = self._plugin.score(pod, node)
            if not isinstance(score, Real):
                raise TypeError(f"score returned {score!r} for {node.name}. Return a number")
            scores.append(score)
        if hasattr(self._plugin, "normalize_score"):
            scaled = self._plugin.normalize_score(pod, scores)
            if scaled is None or len(scaled) != len(scores):
                raise TypeError("normalize_score must return a list with one score for each node")
            scores = scaled
        return np.array(scores, dtype=np.float64)
