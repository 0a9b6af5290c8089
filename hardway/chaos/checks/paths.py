"""Finds periods in which pods on two workers could not reach each other, although no fault explains it.

Pod-to-pod traffic does not depend on any Kubernetes daemon. Such a gap therefore means that the testbed has
failed, and the run is inconclusive.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import replace

from hardway.chaos.checks.losses import POWER
from hardway.chaos.checks.outages import Timeline, timeline
from hardway.chaos.checks.record import NOT_UNDONE, PathGap, Run

PROBE_INTERVAL = 0.25  # seconds between datagrams on each path
LONGEST_GAP = 2.0  # seconds


def why_testbed_failed(run: Run) -> str:
    """Describe the longest pod network outage that no fault explains, or return "" if none is long enough."""
    gaps = [gap for gap in run.path_gaps if _is_long(gap)]
    if not gaps or not run.start:
        return ""
    end = run.end or max(gap.lost[-1] for gap in gaps)  # a run that stopped with an error has no end time
    strikes = [
        replace(each, undone=end) if each.error.startswith(NOT_UNDONE) else each for each in run.strikes
    ]
    outages = timeline(replace(run, end=end, strikes=strikes))
    unexplained = [part for gap in gaps for part in _unexplained(gap, outages) if _is_long(part)]
    if not unexplained:
        return ""
    longest = max(unexplained, key=lambda gap: len(gap.lost))
    seconds = longest.lost[-1] - longest.lost[0] + PROBE_INTERVAL
    text = (
        f"a pod on {longest.source} could not reach a pod on {longest.destination} over {longest.family} "
        f"for {seconds:.1f} s, from second {longest.lost[0] - run.start:.1f}, "
        "although no fault in the scenario affected that path"
    )
    pairs = {frozenset((gap.source, gap.destination)) for gap in unexplained}
    return f"{text} ({len(pairs)} pairs of workers had such a gap)" if len(pairs) > 1 else text


def _is_long(gap: PathGap) -> bool:
    """Return True if a gap is too long, measured in lost datagrams.

    The clock is not used, because no datagrams are sent while the run is suspended by Ctrl-Z.
    """
    return len(gap.lost) * PROBE_INTERVAL > LONGEST_GAP


def _unexplained(gap: PathGap, outages: Timeline) -> Iterator[PathGap]:
    """Yield the parts of a connectivity gap in which the network path should have worked."""
    ends = (gap.source, gap.destination)

    def has_power(at: float) -> bool:
        lost = outages.during(at, at).possible
        return not any(lost.lacks(worker, POWER) for worker in ends)

    def should_work(at: float) -> bool:
        lost = outages.during(at, at).possible
        is_in_the_run = bool(outages.between(at, at))
        return is_in_the_run and lost.connects(*ends) and lost.delays.keys().isdisjoint(ends)

    # A power loss explains the rest of the gap, because the pod returns only after its kubelet has reached
    # the API server.
    with_power = itertools.takewhile(has_power, gap.lost)
    for is_unexplained, times in itertools.groupby(with_power, should_work):
        if is_unexplained:
            yield replace(gap, lost=list(times))
