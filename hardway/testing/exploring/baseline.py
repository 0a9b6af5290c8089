"""Learns the expected state from fault-free runs, and checks runs with faults against it. Does no I/O.

Values that are the same in all fault-free runs are expected. Values that differ between them may vary.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from hardway.testing.exploring import patterns, unchanged
from hardway.testing.exploring.names import RandomNames
from hardway.testing.exploring.state import Finding, Snapshot, State, stuck
from hardway.testing.exploring.unchanged import Change

FIELD_FINDINGS = ("difference", "overwritten")
"""The kinds of findings that concern individual fields rather than whole objects."""


@dataclass(frozen=True, slots=True)
class StepRecord:
    """Snapshots of the API objects before and after one step of a run."""

    before: Snapshot
    settled: Snapshot
    """The state when the step finished. The run may then have waited longer, or restarted the operator."""
    after: Snapshot


class Baseline:
    def __init__(self, runs: Sequence[Sequence[StepRecord]]) -> None:
        self._runs = runs
        self._touched = _touched(step for run in runs for step in run)
        self._names = RandomNames([self._names_in(run) for run in runs])
        self._idle: dict[str, list[Change]] = defaultdict(list)
        for step in (step for run in runs for step in run if step.settled is not step.after):
            for title, change in self._between(step.settled, step.after, self._touched).items():
                self._idle[title].append(change)

    def _names_in(self, run: Sequence[StepRecord]) -> set[tuple[str, str]]:
        snapshots = [each for step in run for each in (step.before, step.settled, step.after)]
        return {name for each in snapshots for name in State(each, also=self._touched).names}

    def _between(self, before: Snapshot, after: Snapshot, touched: set[str]) -> dict[str, Change]:
        return unchanged.between(State(before, self._names, touched), State(after, self._names, touched))

    def _states(self, number: int, touched: set[str]) -> list[State]:
        return [State(run[number].after, self._names, touched) for run in self._runs]

    def judge(self, number: int, step: StepRecord) -> list[Finding]:
        """Compare step `number` of a run with the fault-free runs.

        Return at most one finding per object group.
        """
        touched = self._touched | _touched([step])
        expected, found = self._states(number, touched), State(step.after, self._names, touched)
        findings = [_compare(title, expected, found) for title in _titles([*expected, found])]

        steps = [step, *(run[number] for run in self._runs)]
        findings += self._within_run([self._between(each.before, each.settled, touched) for each in steps])
        if step.settled is not step.after:
            findings += self._within_run([self._between(each.settled, each.after, touched) for each in steps])

        by_title: dict[str, Finding] = {}
        for finding in sorted(filter(None, findings), key=lambda each: each.kind in FIELD_FINDINGS):
            by_title.setdefault(finding.subject, finding)
        return list(by_title.values())

    def _within_run(self, changes: list[dict[str, Change]]) -> list[Finding | None]:
        found, *usual = changes
        return [
            unchanged.judge(title, change, [run.get(title, Change()) for run in usual], self._idle[title])
            for title, change in sorted(found.items())
        ]

    def variables(self) -> list[str]:
        """Describe what varies between the fault-free runs, with one line for each group of objects."""
        found: dict[str, set[str]] = defaultdict(set)
        for kind, template in self._names.templates:
            if patterns.RANDOM in template:
                found[f"{kind} {template.replace(patterns.RANDOM, '*')}"].add("the name")
        for number in range(len(self._runs[0])):
            states = self._states(number, self._touched)
            for title in _titles(states):
                groups = [state.masked(title) for state in states]
                counts = sorted({len(group) for group in groups})
                if len(counts) > 1:
                    found[title].add(f"the number after step {number} ({counts[0]} to {counts[-1]})")
                    continue
                for pattern in _learn_group(groups):
                    found[title].update(patterns.variables(pattern))
        return [f"{title}: {', '.join(sorted(parts))}" for title, parts in sorted(found.items()) if parts]


def _touched(steps: Iterable[StepRecord]) -> set[str]:
    """Return the API paths of the pre-existing objects that changed. The others need not be compared."""
    snapshots = (each for step in steps for each in (step.before, step.settled, step.after))
    return {path for each in snapshots for path in each.changed if path in each.initial}


def _titles(states: Iterable[State]) -> list[str]:
    return sorted({title for state in states for title in state.groups})


def _learn_group(groups: Sequence[Sequence[object]]) -> list[object]:
    """Learn a pattern for each object in a group, given that group from each run. The sizes must be equal."""
    arranged = [patterns.arrange(groups[0], group) for group in groups]
    return [patterns.learn(column) for column in zip(*arranged, strict=True)]


def _compare(title: str, expected: Sequence[State], found: State) -> Finding | None:
    items, groups = found.groups.get(title, []), [state.groups.get(title, []) for state in expected]
    may_terminate = max(sum(item.is_terminating for item in group) for group in groups)
    if sum(item.is_terminating for item in items) > may_terminate and (held := stuck(title, items)):
        return held
    fewest, most = min(map(len, groups)), max(map(len, groups))
    if fewest != most and (items or not fewest):
        return None  # the count varies, and a few runs cannot show its valid range
    if items and not most:
        return Finding("leak", f"{title} exists, but should not", title)
    if len(items) != fewest:
        kind = "duplicate" if len(items) > fewest else "missing"
        return Finding(kind, f"{len(items)} of {title}, not {fewest}", title)
    learned = _learn_group([state.masked(title) for state in expected])
    for pattern, content in zip(learned, patterns.arrange(learned, found.masked(title)), strict=True):
        if differences := list(patterns.differences(pattern, content)):
            return Finding("difference", f"{title}: {patterns.describe(differences)}", title)
    return None
