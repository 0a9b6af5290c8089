"""Calls a Filter or Score plugin, and names it in the error if it fails. Upstream: framework/runtime."""

from __future__ import annotations

import numpy as np

from scheduler.columns import Columns, Rows
from scheduler.framework import MAX_SCORE, Filter, FilterResult, PluginError, Score, Scores, describe_error
from scheduler.labelcolumn import Mask
from scheduler.podinfo import PodInfo


def run_filter(plugin: Filter, pod: PodInfo, nodes: Columns, rows: Rows) -> FilterResult | None:
    """The plugin's result for these rows. Raises PluginError."""
    try:
        return plugin.filter(pod, nodes, rows)
    except Exception as error:
        raise PluginError(f'running "{plugin.name}" filter plugin: {describe_error(error)}') from error


def check_filter_errors(plugin: Filter, result: FilterResult, feasible: Mask) -> None:
    """Raise PluginError if the plugin could not judge a node that the filters before it have passed."""
    for position in result.errors:
        if feasible[position]:
            cause = result.exception(position) if result.exception else None
            reason = result.reasons(position)[0]
            raise PluginError(f'running "{plugin.name}" filter plugin: {reason}') from cause


def run_score(
    plugin: Score, pod: PodInfo, nodes: Columns, rows: Rows, feasible: Mask | None = None
) -> Scores | float | None:
    """The plugin's scores for these rows. Raises PluginError, also for a score that is out of range.

    Such a score would outvote all other plugins. It does not matter on a row that `feasible` rules out.
    """
    try:
        scores = plugin.score(pod, nodes, rows)
        invalid = None if scores is None else _score_out_of_range(scores, feasible)
    except Exception as error:
        message = f'plugin "{plugin.name}" failed with: {describe_error(error)}'
        raise PluginError(f"running Score plugins: {message}") from error
    if invalid is not None:
        raise PluginError(
            f'plugin "{plugin.name}" returns an invalid score {invalid:g}: it must be from 0 to {MAX_SCORE}'
        )
    return scores


def _score_out_of_range(scores: Scores | float, feasible: Mask | None) -> float | None:
    if not isinstance(scores, np.ndarray):
        return None if 0 <= scores <= MAX_SCORE else scores
    if scores.size == 0:
        return None
    # This runs in every decision. `min` and `max` are slower. A NaN counts as both.
    if scores.item(scores.argmin()) >= 0 and scores.item(scores.argmax()) <= MAX_SCORE:
        return None
    relevant = scores if feasible is None else scores[feasible]
    return next((score for score in relevant.tolist() if not 0 <= score <= MAX_SCORE), None)
