"""Counts of pods per topology domain, updated with every pod change.

Inter-pod affinity and topology spread both need the number of pods that a term selects in the domain of each
node. A `TopologyCounter` gives it with one array lookup: `sums` by label value, read through the column of
label ids. A `TermTable` does the same for terms of the placed pods.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable

import numpy as np

from scheduler.constraints import PodTerm
from scheduler.labelcolumn import ABSENT, Ids, LabelColumn, Mask
from scheduler.podinfo import PodInfo

Eligible = Callable[[], Mask]
MAX_KNOWN = 4096  # cached results per kind of pod


class TopologyCounter:
    """Pods by row and by domain of one topology key. With `eligible`, only those rows count in the sums.

    Invariant: `sums[id]` is the sum of `counts` over the eligible rows whose label has that id.
    `sums[ABSENT]` is 0, so rows without the label read 0. This holds for the version `shape` of the node set.
    """

    def __init__(
        self, terms: tuple[PodTerm, ...], column: LabelColumn, eligible: Eligible | None = None
    ) -> None:
        self.terms = terms
        self.column = column
        self.counts: Ids = np.zeros(len(column.ids), dtype=np.int32)
        self.total = 0
        self.domains: Ids = np.zeros(0, dtype=np.int32)
        self._eligible = eligible
        self._mask: Mask | None = None
        self._sums: Ids = np.zeros(0, dtype=np.int32)
        self._shape = -1

    def add(self, row: int, sign: int) -> None:
        self.counts[row] += sign
        self.total += sign
        index = self.column.ids[row]
        if index >= len(self._sums) or not index:
            return  # the value is newer than the sums; `shape` has changed too, so they will be rebuilt
        if self._mask is None or (row < len(self._mask) and self._mask[row]):
            self._sums[index] += sign

    def grow(self, by: int) -> None:
        self.counts = np.pad(self.counts, (0, by))

    def sums(self, shape: int) -> Ids:
        """Pods by label id, for this version of the node set."""
        if self._shape != shape:
            self._rebuild()
            self._shape = shape
        return self._sums

    def _rebuild(self) -> None:
        ids, counts = self.column.ids, self.counts
        self._mask = None
        if self._eligible is not None:
            self._mask = self._eligible()
            top = len(self._mask)
            ids, counts = ids[:top], np.where(self._mask, counts[:top], 0)
            present = np.zeros(len(self.column.values), dtype=np.bool_)
            present[ids[self._mask]] = True
            present[ABSENT] = False
            self.domains = np.flatnonzero(present).astype(np.int32)
        size = len(self.column.values)
        self._sums = np.bincount(ids, weights=counts, minlength=size).astype(np.int32)
        self._sums[ABSENT] = 0


class TermTable:
    """Terms of placed pods: for each weight and term the number of its pods in each domain."""

    def __init__(self) -> None:
        self.counters: dict[tuple[int, PodTerm], TopologyCounter] = {}
        self._selecting: dict[Hashable, list[tuple[int, PodTerm, TopologyCounter]]] = {}

    def bump(self, weight: int, term: PodTerm, column: LabelColumn, row: int, sign: int) -> None:
        counter = self.counters.get((weight, term))
        if counter is None:
            counter = self.counters[weight, term] = TopologyCounter((term,), column)
            self._selecting.clear()
        counter.add(row, sign)
        if not counter.total:
            del self.counters[weight, term]
            self._selecting.clear()

    def selecting(
        self, pod: PodInfo, selects: Callable[[PodTerm, PodInfo], bool]
    ) -> list[tuple[int, PodTerm, TopologyCounter]]:
        """The terms that select this pod; cached per kind of pod until the set of terms changes."""
        if not self.counters:
            return []
        found = self._selecting.get(pod.signature)
        if found is None:
            if len(self._selecting) >= MAX_KNOWN:
                self._selecting.clear()
            found = [(w, term, counter) for (w, term), counter in self.counters.items() if selects(term, pod)]
            self._selecting[pod.signature] = found
        return found

    def clear_cache(self) -> None:
        """Clear the cache, because namespace labels have changed."""
        self._selecting.clear()
