"""Decides from measurements if a lack of CPU time can explain why something came late. Pure."""

from __future__ import annotations

from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.record import CpuSample, Run

STARVED = 0.03  # with a smaller share of the CPU time that they ask for, healthy daemons miss deadlines
ENOUGH_TO_EXPLAIN = 10.0  # seconds of starvation. In a shorter time, half of that time is enough.


def shortage(run: Run, during: Interval) -> str:
    """Describe the lack of CPU time that was measured in this time. Empty if there was none."""
    samples = [each for each in run.cpu if _overlap(each, during) > 0 and _is_starved(each)]
    samples = [each for each in samples if not _is_intended(run, each)]
    seconds = sum(_overlap(each, during) for each in samples)
    if not samples or seconds < min(ENOUGH_TO_EXPLAIN, during.seconds / 2):
        return ""
    ran, waited = sum(each.ran for each in samples), sum(each.waited for each in samples)
    percent = 100 * ran / (ran + waited)
    return f"for {seconds:.0f} s, the cluster got only {percent:.1f} % of the CPU time that it asked for"


def _overlap(sample: CpuSample, during: Interval) -> float:
    return min(sample.end, during.end) - max(sample.start, during.start)


def _is_starved(sample: CpuSample) -> bool:
    """True if on average at least one thread waited, and the threads hardly ran."""
    has_waited = sample.waited >= sample.end - sample.start
    return has_waited and sample.ran < STARVED * (sample.ran + sample.waited)


def _is_intended(run: Run, sample: CpuSample) -> bool:
    """True during the fault `starve`, which the cluster must survive."""
    faults = (each for each in (*run.prepared, *run.strikes) if each.fault == "starve")
    return any(_overlap(sample, Interval(each.asked, each.over)) > 0 for each in faults)
