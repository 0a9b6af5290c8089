"""Cached results of local plugins for every node and one kind of pod, updated row by row.

Many pods in a row usually come from one template, and each decision changes one node. So filter results and
scores that depend only on a row are cached per pod signature, and only rows in the journal since then are
evaluated again. Plugins that compare nodes, or do not sign pods (`framework.Sign`), run each time.

Invariant: after `refresh`, `ranked` equals the content of a new entry (`test_resultcache.py`).
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable

import numpy as np

from scheduler.columns import Columns, Rows
from scheduler.framework import Lap, Profile, Scores, untimed
from scheduler.podinfo import PodInfo
from scheduler.runtime import check_filter_errors, run_filter, run_score

MAX_ENTRIES = 256
UNFIT = -1.0  # below every score: the row cannot take the pod


class CacheEntry:
    """For each row the weighted sum of the local scores, or UNFIT if a local filter refuses it."""

    def __init__(self) -> None:
        self.ranked: Scores = np.zeros(0)
        self._position = -1

    def refresh(self, profile: Profile, pod: PodInfo, nodes: Columns, lap: Lap = untimed) -> Scores:
        """Update the entry. The result belongs to the entry and must not be changed."""
        changed = nodes.journal.since(self._position) if len(self.ranked) == nodes.top else None
        if changed is None or len(changed) > nodes.top // 2:
            self.ranked = evaluate(profile, pod, nodes, nodes.every, lap)
        elif changed:
            rows = np.array(changed, dtype=np.intp)
            self.ranked[rows] = evaluate(profile, pod, nodes, rows, lap)
        self._position = nodes.journal.position
        return self.ranked


def evaluate(profile: Profile, pod: PodInfo, nodes: Columns, rows: Rows, lap: Lap) -> Scores:
    """Evaluate the local filters and scores for these rows."""
    passes = nodes.live[rows].copy()
    for plugin in profile.local_filters:
        result = run_filter(plugin, pod, nodes, rows)
        if result is not None:
            if result.errors:
                check_filter_errors(plugin, result, passes)
            passes &= result.passes
    lap("Filter")
    skipped = profile.scores_to_skip(pod, nodes)
    lap("PreScore")
    totals = np.zeros(passes.size)
    for scorer, weight in profile.local_scores:
        scores = None if scorer.name in skipped else run_score(scorer, pod, nodes, rows, passes)
        if scores is not None:
            totals += weight * scores
    totals[~passes] = UNFIT
    lap("Score")
    return totals


class ResultCache:
    """The entries of the most recently used kinds of pods."""

    def __init__(self) -> None:
        self._entries: OrderedDict[Hashable, CacheEntry] = OrderedDict()

    def of(self, profile: Profile, pod: PodInfo) -> CacheEntry:
        kind = (profile.scheduler_name, *[plugin.sign_pod(pod) for plugin in profile.signers])
        entry = self._entries.get(kind)
        if entry is None:
            entry = self._entries[kind] = CacheEntry()
            if len(self._entries) > MAX_ENTRIES:
                self._entries.popitem(last=False)
        else:
            self._entries.move_to_end(kind)
        return entry
